//! Handshakes with certificates as OpenSSL makes them.
#![cfg(not(madsim))]
#![allow(clippy::disallowed_methods, reason = "openssl writes real files")]

use std::{fs, io, process::Command, sync::Arc, time::Duration};

use keelstone_env::{ClientTls, Env, ServerTls, TLS_FILES_INTERVAL, TlsAcceptor, TlsConnector, TlsFiles, TlsVersion};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const VERSIONS: [TlsVersion; 2] = [TlsVersion::Tls12, TlsVersion::Tls13];
const NAMED: &str = "-addext subjectAltName=DNS:server";

#[expect(deprecated, reason = "ring has no post-quantum key exchange, but is the only provider")]
fn provider() -> Arc<rustls::crypto::CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

fn client_builder() -> rustls::ConfigBuilder<rustls::ClientConfig, rustls::WantsVerifier> {
    rustls::ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions().unwrap()
}

/// A folder with the authority `ca` and the self-signed `server`.
struct Folder(tempfile::TempDir);

impl Folder {
    fn new() -> Option<Self> {
        if Command::new("openssl").arg("version").output().is_err() {
            keelstone_skip::test("openssl is not installed");
            return None;
        }
        let folder = Self(tempfile::tempdir().unwrap());
        folder.self_signed("ca", "P-256", "");
        folder.self_signed("server", "P-256", NAMED);
        Some(folder)
    }

    fn openssl(&self, arguments: &str) -> String {
        let done = Command::new("openssl").current_dir(&self.0).args(arguments.split_whitespace()).output().unwrap();
        assert!(done.status.success(), "{arguments}: {}", String::from_utf8_lossy(&done.stderr));
        String::from_utf8(done.stdout).unwrap()
    }

    fn request(&self, name: &str, curve: &str, more: &str) {
        let key = format!("-newkey ec -pkeyopt ec_paramgen_curve:{curve} -nodes -keyout {name}.key");
        self.openssl(&format!("req {key} -subj /O=people/CN={name} {more}"));
    }

    /// OpenSSL marks it `CA:TRUE`.
    fn self_signed(&self, name: &str, curve: &str, more: &str) {
        self.request(name, curve, &format!("-x509 -out {name}.crt {more}"));
    }

    /// A certificate of version 1, as OpenSSL makes it before its release 3.2.
    fn version_1(&self, name: &str, authority: &str, days: i32) {
        self.request(name, "P-256", "-out request");
        let signer = format!("-CA {authority}.crt -CAkey {authority}.key -set_serial 1");
        self.openssl(&format!("x509 -req -in request {signer} -days {days} -out {name}.crt"));
    }

    fn text(&self, file: &str) -> String {
        fs::read_to_string(self.0.path().join(file)).unwrap()
    }

    fn pair(&self, name: &str) -> (String, String) {
        (self.text(&format!("{name}.crt")), self.text(&format!("{name}.key")))
    }

    fn server(&self, name: &str, client_ca: &str, version: TlsVersion) -> ServerTls {
        let ((certificate, key), client_ca) = (self.pair(name), Some(self.text(&format!("{client_ca}.crt"))));
        ServerTls { certificate, key, client_ca, only_version: Some(version), ..ServerTls::default() }
    }

    fn client(&self, name: Option<&str>, ca: &str) -> ClientTls {
        ClientTls { ca: self.text(&format!("{ca}.crt")), identity: name.map(|name| self.pair(name)), alpn: Vec::new() }
    }

    /// One's certificate with another's key.
    fn mismatched(&self, certificate: &str, key: &str) -> Arc<SingleCertAndKey> {
        let certificate = CertificateDer::from_pem_slice(self.pair(certificate).0.as_bytes()).unwrap();
        let key = PrivateKeyDer::from_pem_slice(self.pair(key).1.as_bytes()).unwrap();
        let key = rustls::crypto::ring::sign::any_supported_type(&key).unwrap();
        Arc::new(CertifiedKey::new(vec![certificate], key).into())
    }
}

/// What a server makes of a client.
#[derive(Debug, PartialEq)]
enum Seen {
    User(String),
    Nobody,
    Untrusted,
    Refused,
}

async fn meet(server: &dyn TlsAcceptor, is_lenient: bool, client: &dyn TlsConnector) -> Seen {
    let (near, far) = tokio::io::duplex(1 << 16);
    let accept = async {
        let (mut stream, untrusted) = match is_lenient {
            true => server.accept_untrusted(Box::new(far)).await?,
            false => (server.accept(Box::new(far)).await?, None),
        };
        stream.io.write_u8(1).await?;
        stream.io.flush().await?;
        io::Result::Ok((stream, untrusted))
    };
    // With that byte the client reads its ticket, and resumes the session at the next meeting.
    let connect = async {
        let mut stream = client.connect(Box::new(near), "server").await?;
        stream.io.read_u8().await.map(|_| stream)
    };
    match tokio::join!(accept, connect).0.map(|(stream, untrusted)| (stream.peer, untrusted)) {
        Ok((Some(peer), None)) => Seen::User(peer.common_name),
        Ok((None, None)) => Seen::Nobody,
        Ok((None, Some(_))) => Seen::Untrusted,
        Ok((Some(peer), Some(_))) => panic!("{peer:?} is not trusted"),
        Err(_) => Seen::Refused,
    }
}

fn sides(server: &ServerTls, client: &ClientTls) -> (Arc<dyn TlsAcceptor>, Arc<dyn TlsConnector>) {
    (Env::os().tls().server(server).unwrap(), Env::os().tls().client(client).unwrap())
}

#[tokio::test]
async fn a_server_in_the_bundle_is_trusted_for_its_name_and_purpose() {
    let Some(folder) = Folder::new() else { return };
    folder.self_signed("twin", "P-256", NAMED);
    folder.self_signed("elsewhere", "P-256", "-addext subjectAltName=DNS:elsewhere");
    folder.self_signed("client", "P-256", &format!("{NAMED} -addext extendedKeyUsage=clientAuth"));
    folder.openssl("x509 -in server.crt -signkey server.key -days -1 -out ended.crt");
    fs::write(folder.0.path().join("ended.key"), folder.text("server.key")).unwrap();
    let cases = [
        ("server", "server", Seen::Nobody),
        ("twin", "server", Seen::Refused),
        ("elsewhere", "elsewhere", Seen::Refused),
        ("client", "client", Seen::Refused),
        ("ended", "ended", Seen::Refused),
    ];
    for (name, bundle, expected) in cases {
        for version in VERSIONS {
            let (server, client) = sides(&folder.server(name, "ca", version), &folder.client(None, bundle));
            assert_eq!(meet(&*server, false, &*client).await, expected, "{name} {version:?}");
        }
    }
}

#[tokio::test]
async fn only_a_verified_certificate_names_a_client() {
    let Some(folder) = Folder::new() else { return };
    folder.self_signed("large", "P-521", "");
    folder.self_signed("constrained", "P-256", "-addext nameConstraints=permitted;DNS:example");
    folder.self_signed("alone", "P-256", "");
    // An authority with the name of the real one.
    folder.self_signed("false", "P-256", "-subj /O=people/CN=ca");
    for (name, authority) in [("ann", "ca"), ("bob", "large"), ("eve", "false"), ("joe", "constrained"), ("kid", "ann")]
    {
        folder.version_1(name, authority, 1);
    }
    folder.version_1("late", "ca", -1);
    if !folder.openssl("x509 -in ann.crt -text").contains("Version: 1") {
        return keelstone_skip::test("this openssl makes no certificates of version 1");
    }
    let cases = [
        ("ann", "ca", true),
        ("bob", "large", true),
        ("alone", "alone", true),
        ("alone", "ca", false),
        ("eve", "ca", false),
        ("late", "ca", false),
        ("kid", "ca", false),
        ("joe", "constrained", false),
    ];
    for (name, bundle, is_trusted) in cases {
        let expected = |otherwise| if is_trusted { Seen::User(name.into()) } else { otherwise };
        for version in VERSIONS {
            let optional = folder.server("server", bundle, version);
            let (server, client) = sides(&optional, &folder.client(Some(name), "server"));
            // Neither kind of handshake takes a resumed session on trust.
            for (is_lenient, otherwise) in [(true, Seen::Untrusted), (true, Seen::Untrusted), (false, Seen::Refused)] {
                assert_eq!(meet(&*server, is_lenient, &*client).await, expected(otherwise), "{name} {version:?}");
            }
            let required =
                Env::os().tls().server(&ServerTls { client_certificate_required: true, ..optional }).unwrap();
            assert_eq!(meet(&*required, true, &*client).await, expected(Seen::Refused), "{name} {version:?}");
        }
    }
}

#[tokio::test]
async fn a_certificate_without_its_key_opens_nothing() {
    let Some(folder) = Folder::new() else { return };
    folder.version_1("ann", "ca", 1);
    let leaf = rcgen::generate_simple_self_signed(["server".to_owned()]).unwrap();
    let mut roots = rustls::RootCertStore::empty();
    roots.add(leaf.cert.der().clone()).unwrap();
    for version in VERSIONS {
        let (certificate, key) = (leaf.cert.pem(), leaf.signing_key.serialize_pem());
        let server = ServerTls { certificate, key, ..folder.server("server", "ca", version) };
        let server = Env::os().tls().server(&server).unwrap();
        for (certificate, key) in [("ann", "ann"), ("ann", "server"), ("ca", "ca"), ("ca", "server")] {
            let client = client_builder().with_root_certificates(roots.clone());
            let client = client.with_client_cert_resolver(folder.mismatched(certificate, key));
            let (near, far) = tokio::io::duplex(1 << 16);
            let connect =
                tokio_rustls::TlsConnector::from(Arc::new(client)).connect("server".try_into().unwrap(), near);
            let (accepted, _client) = tokio::join!(server.accept_untrusted(Box::new(far)), connect);
            assert_eq!(accepted.is_ok(), certificate == key, "{certificate} {key} {version:?}");
        }
    }
    let crossed = ServerTls { key: folder.text("ca.key"), ..folder.server("server", "ca", TlsVersion::Tls13) };
    assert!(Env::os().tls().server(&crossed).is_err());
}

#[tokio::test]
async fn a_client_that_does_not_verify_takes_any_server_and_learns_no_identity() {
    let Some(folder) = Folder::new() else { return };
    folder.version_1("old", "ca", -1);
    let env = Env::os();
    let (unverified, verifying) = (env.tls().unverified(), env.tls().client(&folder.client(None, "server")));
    let (unverified, verifying) = (unverified.unwrap(), verifying.unwrap());
    for version in [&rustls::version::TLS12, &rustls::version::TLS13] {
        for (certificate, key) in [("old", "old"), ("server", "old")] {
            let server = rustls::ServerConfig::builder_with_provider(provider()).with_protocol_versions(&[version]);
            let server = server.unwrap().with_no_client_auth();
            let server = Arc::new(server.with_cert_resolver(folder.mismatched(certificate, key)));
            for (client, expected) in [(&unverified, Some(None)), (&verifying, None)] {
                let (near, far) = tokio::io::duplex(1 << 16);
                let accept = tokio_rustls::TlsAcceptor::from(server.clone()).accept(far);
                let (_server, connected) = tokio::join!(accept, client.connect(Box::new(near), "server"));
                assert_eq!(connected.ok().map(|stream| stream.peer), expected, "{certificate} {version:?}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_world_with_files_follows_them() {
    let Some(folder) = Folder::new() else { return };
    let path = |name: &str| Some(folder.0.path().join(name));
    folder.self_signed("next", "P-256", "");
    folder.version_1("ann", "ca", 1);
    let env =
        Env::os().with_tls_files(Some(&TlsFiles { certificate: path("ann.crt"), key: path("ann.key"), ca: None }));
    let verifying = env.tls().client(&folder.client(None, "server")).unwrap();
    let unverified = env.tls().unverified_as(Some(&folder.pair("ann"))).unwrap();
    let server = Env::os().tls().server(&folder.server("server", "next", TlsVersion::Tls13)).unwrap();
    for expected in [Seen::Untrusted, Seen::User("ann".into())] {
        for client in [&verifying, &unverified] {
            assert_eq!(meet(&*server, true, &**client).await, expected);
        }
        folder.version_1("ann", "next", 1);
        tokio::time::advance(TLS_FILES_INTERVAL).await;
    }
}

/// A list of the authority `name` that revokes `certificate`.
fn revocation(folder: &Folder, name: &str, certificate: &str) -> String {
    fs::write(folder.0.path().join("index"), "").unwrap();
    fs::write(folder.0.path().join("ca.cnf"), "[ca]\ndefault_ca=own\n[own]\ndatabase=index\ndefault_md=sha256\n")
        .unwrap();
    let ca = format!("ca -config ca.cnf -cert {name}.crt -keyfile {name}.key");
    folder.openssl(&format!("{ca} -revoke {certificate}.crt"));
    folder.openssl(&format!("{ca} -gencrl -crldays 1"))
}

#[tokio::test(start_paused = true)]
async fn a_revoked_certificate_is_refused_also_in_a_resumed_session_and_its_connection_ends() {
    let Some(folder) = Folder::new() else { return };
    folder.self_signed("other", "P-256", "");
    folder.version_1("ann", "ca", 1);
    folder.version_1("bob", "other", 1);
    let (of_ann, of_bob) = (revocation(&folder, "ca", "ann"), revocation(&folder, "other", "bob"));
    let files = TlsFiles { ca: Some(folder.0.path().join("ca.crt")), ..TlsFiles::default() };
    let env = Env::os().with_tls_files(Some(&files));
    let list = folder.0.path().join("ca.crl");
    let change = async |text: &str| {
        fs::write(&list, text).unwrap();
        tokio::time::sleep(2 * TLS_FILES_INTERVAL).await;
    };
    for version in VERSIONS {
        let server = env.tls().server(&folder.server("server", "ca", version)).unwrap();
        let ann = || Env::os().tls().client(&folder.client(Some("ann"), "server")).unwrap();
        let resuming = [ann(), ann()];
        change(&of_bob).await;
        for (is_lenient, client) in [false, true].into_iter().zip(&resuming) {
            assert_eq!(meet(&*server, is_lenient, &**client).await, Seen::User("ann".into()), "another's serial 1");
        }
        let ((near, far), client) = (tokio::io::duplex(1 << 16), ann());
        let (open, _near) = tokio::join!(server.accept(Box::new(far)), client.connect(Box::new(near), "server"));
        let (mut reader, mut writer) = tokio::io::split(open.unwrap().io);
        let reading = tokio::spawn(async move { reader.read_u8().await });

        change(&format!("{of_bob}{of_ann}")).await;
        assert!(reading.is_finished() && writer.write_u8(1).await.is_err());
        change("damaged").await;
        assert!(
            env.tls().server(&folder.server("server", "ca", version)).is_err_and(|e| e.to_string().contains("ca.crl"))
        );
        assert_eq!(meet(&*server, false, &*resuming[0]).await, Seen::Refused);
        assert_eq!(meet(&*server, true, &*resuming[1]).await, Seen::Untrusted);
        assert_eq!(meet(&*server, false, &*ann()).await, Seen::Refused);
        change("").await;
        assert_eq!(meet(&*server, false, &*ann()).await, Seen::User("ann".into()));
    }
}

#[tokio::test]
async fn only_a_valid_ca_that_may_sign_vouches_for_others() {
    let now = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(Env::os().unix_time_s().cast_unsigned());
    let day = Duration::from_secs(86_400);
    let ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let (signs, other) = (rcgen::KeyUsagePurpose::KeyCertSign, rcgen::KeyUsagePurpose::DigitalSignature);
    let cases = [
        ("a CA", ca, vec![signs], now - day, None),
        ("a CA without usages", ca, vec![], now - day, None),
        ("a CA for other usages", ca, vec![other], now - day, Some("UnknownIssuer")),
        ("CA:FALSE", rcgen::IsCa::ExplicitNoCa, vec![], now - day, Some("UnknownIssuer")),
        ("no basic constraints", rcgen::IsCa::NoCa, vec![], now - day, Some("UnknownIssuer")),
        ("an expired CA", ca, vec![signs], now - 3 * day, Some("Expired")),
        ("a future CA", ca, vec![signs], now + day, Some("NotValidYet")),
    ];
    let own = rcgen::generate_simple_self_signed(["server".to_owned()]).unwrap();
    let own = (own.cert.pem(), own.signing_key.serialize_pem());
    for (what, is_ca, key_usages, not_before, refusal) in cases {
        let mut params = rcgen::CertificateParams::default();
        params.distinguished_name.push(rcgen::DnType::CommonName, "issuer");
        (params.is_ca, params.key_usages) = (is_ca, key_usages);
        (params.not_before, params.not_after) = (not_before, not_before + 2 * day);
        let (issuer_key, key) = (
            rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
            rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
        );
        let bundle = params.self_signed(&issuer_key).unwrap().pem();
        let leaf = rcgen::CertificateParams::new(["server".to_owned()]).unwrap();
        let leaf = (leaf.signed_by(&key, &rcgen::Issuer::new(params, issuer_key)).unwrap().pem(), key.serialize_pem());

        let serving = |(certificate, key), client_ca| ServerTls { certificate, key, client_ca, ..ServerTls::default() };
        let as_client = ClientTls { ca: own.0.clone(), identity: Some(leaf.clone()), alpn: Vec::new() };
        let as_server = ClientTls { ca: bundle.clone(), identity: None, alpn: Vec::new() };
        for (server, client) in [(serving(own.clone(), Some(bundle)), as_client), (serving(leaf, None), as_server)] {
            let ((server, client), (near, far)) = (sides(&server, &client), tokio::io::duplex(1 << 16));
            let met = tokio::join!(server.accept(Box::new(far)), client.connect(Box::new(near), "server"));
            let said = [met.0.err(), met.1.err()].into_iter().flatten().map(|e| format!("{e:?}")).collect::<String>();
            assert!(refusal.map_or(said.is_empty(), |refusal| said.contains(refusal)), "{what}: {said}");
        }
    }
}

/// A resumed session would go on after the certificate has expired.
#[tokio::test]
async fn a_port_that_verifies_clients_in_the_handshake_resumes_no_session() {
    let [own, ann] = ["server", "ann"].map(|name| rcgen::generate_simple_self_signed([name.to_owned()]).unwrap());
    for version in VERSIONS {
        let (certificate, key) = (own.cert.pem(), own.signing_key.serialize_pem());
        let (client_ca, only_version) = (Some(ann.cert.pem()), Some(version));
        let server = ServerTls { certificate, key, client_ca, only_version, ..ServerTls::default() };
        let server = Env::os().tls().server(&server).unwrap();
        let mut roots = rustls::RootCertStore::empty();
        roots.add(own.cert.der().clone()).unwrap();
        let key = PrivateKeyDer::try_from(ann.signing_key.serialize_der()).unwrap();
        let client = client_builder().with_root_certificates(roots);
        let client = client.with_client_auth_cert(vec![ann.cert.der().clone()], key).unwrap();
        let client = tokio_rustls::TlsConnector::from(Arc::new(client));
        for _ in 0..2 {
            let (near, far) = tokio::io::duplex(1 << 16);
            let met = tokio::join!(server.accept(Box::new(far)), client.connect("server".try_into().unwrap(), near));
            let (mut accepted, mut connected) = (met.0.unwrap(), met.1.unwrap());
            accepted.io.write_u8(1).await.unwrap();
            accepted.io.flush().await.unwrap();
            connected.read_u8().await.unwrap();
            assert_eq!(connected.get_ref().1.handshake_kind(), Some(rustls::HandshakeKind::Full), "{version:?}");
        }
    }
}

/// Python's http.server ends a body in this way, and Go's clients accept that.
#[tokio::test]
async fn a_server_may_close_without_notice_but_not_within_a_record() {
    let own = rcgen::generate_simple_self_signed(["server".to_owned()]).unwrap();
    for (version, lost_bytes) in VERSIONS.into_iter().flat_map(|version| [(version, 0), (version, 1)]) {
        let (certificate, key) = (own.cert.pem(), own.signing_key.serialize_pem());
        let client = ClientTls { ca: certificate.clone(), ..ClientTls::default() };
        let server = ServerTls { certificate, key, only_version: Some(version), ..ServerTls::default() };
        let (server, client) = sides(&server, &client);
        let ((near, mut to_client), (mut to_server, far)) = (tokio::io::duplex(1 << 16), tokio::io::duplex(1 << 16));
        let (mut accepted, mut connected) = tokio::select! {
            met = async { tokio::try_join!(server.accept(Box::new(far)), client.connect(Box::new(near), "server")) } => met.unwrap(),
            ended = tokio::io::copy_bidirectional(&mut to_client, &mut to_server) => panic!("{ended:?}"),
        };
        for record in ["first", " second"] {
            accepted.io.write_all(record.as_bytes()).await.unwrap();
            accepted.io.flush().await.unwrap();
        }
        drop(accepted);
        let (mut sent, mut text) = (Vec::new(), Vec::new());
        to_server.read_to_end(&mut sent).await.unwrap();
        to_client.write_all(&sent[..sent.len() - lost_bytes]).await.unwrap();
        drop(to_client);
        let end = connected.io.read_to_end(&mut text).await.map(drop).map_err(|error| error.to_string());
        let expected = match lost_bytes {
            0 => ("first second", Ok(())),
            _ => ("first", Err("the connection ended within a TLS record".to_owned())),
        };
        assert_eq!((std::str::from_utf8(&text).unwrap(), end), expected, "{version:?}");
    }
}
