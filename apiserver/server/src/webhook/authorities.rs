//! The CAs that this machine or a `caBundle` trusts.

use std::path::Path;

use keelstone_env::{ClientTls, Env};

/// Where distributions keep them.
const FILES: [&str; 6] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/pki/tls/cacert.pem",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/cert.pem",
];
const END: &str = "-----END CERTIFICATE-----";

/// The machine's usable certificate authorities, as PEM; empty if the machine has none.
pub async fn of_this_machine(env: &Env) -> String {
    let world = env.clone();
    let read = env.offload(move || {
        let disk = world.disk();
        let text = FILES.iter().find_map(|file| String::from_utf8(disk.read(Path::new(file)).ok()?).ok());
        usable(&world, &text.unwrap_or_default())
    });
    read.await
}

/// The CAs of a bundle that can be used. Like Go, it skips the others.
pub(super) fn usable(env: &Env, bundle: &str) -> String {
    let is_usable = |one: &&str| env.tls().client(&ClientTls { ca: (*one).to_owned(), ..ClientTls::default() }).is_ok();
    bundle.split_inclusive(END).filter(|one| one.contains(END)).filter(is_usable).collect()
}
