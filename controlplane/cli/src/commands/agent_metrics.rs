//! The kubelet's metrics that only the program around the agent knows: its build and its certificate.

use std::sync::atomic::AtomicU64;

use keelstone_env::Env;
use keelstone_lifecycle::kubeconfig::Credentials;
use keelstone_metrics::Scrape;

/// An agent has one certificate, as a client and as a server.
pub fn collect(scrape: &mut Scrape, credentials: &Credentials, renew_errors: &AtomicU64) {
    crate::version::build().collect(scrape);
    let renewed = credentials.files.certificate.as_ref().and_then(|file| std::fs::read(file).ok());
    let certificates = keelstone_pki::certificates(renewed.as_deref().unwrap_or(credentials.certificate.as_bytes()));
    let Some(Ok(certificate)) = certificates.first() else { return };
    let left_s = certificate.not_after_unix_s - Env::os().unix_time_s();
    for name in ["kubelet_certificate_manager_client_ttl_seconds", "kubelet_certificate_manager_server_ttl_seconds"] {
        scrape.gauge(name, "The time until the agent's certificate expires.").value(left_s);
    }
    for name in ["kubelet_certificate_manager_client_expiration_renew_errors", "kubelet_server_expiration_renew_errors"]
    {
        scrape.counter(name, "Failed attempts to renew the agent's certificate.").value(renew_errors);
    }
}
