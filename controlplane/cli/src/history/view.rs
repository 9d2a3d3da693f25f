//! `keelstone history --at TIME -- COMMAND`.

use std::os::unix::process::ExitStatusExt;

use base64::{Engine, engine::general_purpose::STANDARD};
use keelstone_env::{Env, ServerTls, private::with_usual_umask};
use keelstone_undo::{Error, serve_view, show};
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};

use super::Session;
use crate::failure::Failure;

/// Returns the command's exit code.
pub async fn run(session: &Session, time: &str, command: &[String]) -> Result<u8, Failure> {
    let (env, cluster, time) = (Env::os(), &session.cluster, session.time(time)?);
    let (reach, namespace) = match cluster.reach("", Some(&time)).await {
        Err(Error::NoPermission(_)) => (cluster.reach(&session.namespace, Some(&time)).await?, &*session.namespace),
        reach => (reach?, ""),
    };
    let at = reach.at.unwrap_or_default();
    eprintln!("The cluster at {}, read-only.", show::moment(&at, &session.zone));

    // kubectl sends a token only over TLS.
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
    let (certificate, key, token) = (own.cert.pem(), own.signing_key.serialize_pem(), env.random().uuid());
    let (listener, ca) = (env.net().bind("127.0.0.1:0").await?, STANDARD.encode(&certificate));
    let tls = ServerTls {
        certificate,
        key,
        client_ca: None,
        client_certificate_required: false,
        alpn: Vec::new(),
        only_version: None,
    };
    let name = format!("revision-{}", at.revision);
    let kubeconfig = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": name,
        "clusters": [{"name": name, "cluster": {"server": format!("https://{}", listener.address()), "certificate-authority-data": ca}}],
        "users": [{"name": name, "user": {"token": token}}],
        "contexts": [{"name": name, "context": {"cluster": name, "user": name, "namespace": session.namespace}}],
    });
    let dir = tempfile::Builder::new().prefix("keelstone-history").tempdir()?;
    let path = dir.path().join("kubeconfig");
    std::fs::write(&path, kubeconfig.to_string())?;

    // Ctrl-C also reaches the command, and this process has to clean up after it.
    let _interrupts = signal(SignalKind::interrupt())?;
    let mut child = tokio::process::Command::new(&command[0]);
    child.args(&command[1..]).env("KUBECONFIG", path).env("KUBECACHEDIR", dir.path().join("cache"));
    // These would take Helm to the present.
    for variable in ["HELM_KUBEAPISERVER", "HELM_KUBECAFILE", "HELM_KUBECONTEXT", "HELM_KUBETOKEN"] {
        child.env_remove(variable);
    }
    let mut child =
        with_usual_umask(|| child.spawn()).map_err(|error| Failure::Usage(format!("{}: {error}", command[0])))?;
    let status = tokio::select! {
        status = child.wait() => status?,
        never = serve_view(&env, (listener, env.tls().server(&tls)?), &token, cluster.view(at.revision, namespace)) => match never {},
    };
    Ok(status.code().or(status.signal().map(|signal| 128 + signal)).and_then(|code| code.try_into().ok()).unwrap_or(1))
}
