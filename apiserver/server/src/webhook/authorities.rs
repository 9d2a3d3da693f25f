//! The certificate authorities that this machine trusts.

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
        let text = text.unwrap_or_default();
        let is_usable = |one: &&str| {
            let tls = ClientTls { ca: (*one).to_owned(), ..ClientTls::default() };
            one.contains(END) && world.tls().client(&tls).is_ok()
        };
        text.split_inclusive(END).filter(is_usable).collect::<String>()
    });
    read.await
}
