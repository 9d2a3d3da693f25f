//! The run's CA. It also stands in for cert-manager.

use base64::{Engine, engine::general_purpose::STANDARD};
use keelstone_env::ServerTls;
use keelstone_machinery::meta;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose};
use serde_json::{Value, json};

use crate::shipped::items;

pub struct Ca {
    pub certificate: String,
    issuer: Issuer<'static, KeyPair>,
}

impl Ca {
    pub fn new() -> Result<Self, rcgen::Error> {
        let (key, mut ca) = (KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?, CertificateParams::default());
        ca.distinguished_name.push(DnType::CommonName, "keelstone-test");
        (ca.is_ca, ca.key_usages) = (IsCa::Ca(BasicConstraints::Unconstrained), vec![KeyUsagePurpose::KeyCertSign]);
        Ok(Self { certificate: ca.self_signed(&key)?.pem(), issuer: Issuer::new(ca, key) })
    }

    pub fn issue<'a>(&self, names: impl Iterator<Item = &'a str>) -> Result<ServerTls, rcgen::Error> {
        let (key, mut server) = (
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?,
            CertificateParams::new(names.map(str::to_owned).collect::<Vec<_>>())?,
        );
        // Strict verifiers, such as Python's, insist on it.
        server.use_authority_key_identifier_extension = true;
        let certificate = server.signed_by(&key, &self.issuer)?.pem();
        Ok(ServerTls { certificate, key: key.serialize_pem(), alpn: vec!["http/1.1".into()], ..ServerTls::default() })
    }

    pub fn bundle(&self) -> String {
        STANDARD.encode(&self.certificate)
    }

    /// The Secret that cert-manager would make for one of its Certificates.
    pub fn secret_for(&self, certificate: &Value) -> Result<Value, rcgen::Error> {
        let spec = &certificate["spec"];
        let tls = self.issue(items(&spec["dnsNames"]).chain(items(&spec["ipAddresses"])).filter_map(Value::as_str))?;
        Ok(json!({
            "apiVersion": "v1", "kind": "Secret", "type": "kubernetes.io/tls",
            "metadata": {"name": spec["secretName"], "namespace": meta::namespace(certificate)},
            "data": {"ca.crt": self.bundle(), "tls.crt": STANDARD.encode(tls.certificate), "tls.key": STANDARD.encode(tls.key)},
        }))
    }
}
