use std::net::IpAddr;

use keelstone_env::{ClientTls, ServerTls};
use rcgen::{BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, SanType};

/// An authority and what it signs.
pub struct Pki {
    issuer: Issuer<'static, KeyPair>,
    pub ca: String,
}

impl Pki {
    pub fn new() -> Self {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "test-ca");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let ca = params.self_signed(&key).unwrap().pem();
        Self { issuer: Issuer::new(params, key), ca }
    }

    pub fn sign(&self, common_name: &str, organization: &str) -> (String, String) {
        self.sign_subject(&[(DnType::CommonName, common_name), (DnType::OrganizationName, organization)])
    }

    pub fn sign_subject(&self, subject: &[(DnType, &str)]) -> (String, String) {
        let mut params = CertificateParams::default();
        params.distinguished_name = rcgen::DistinguishedName::new();
        subject.iter().for_each(|(kind, value)| params.distinguished_name.push(kind.clone(), *value));
        params.subject_alt_names = vec![
            SanType::IpAddress(IpAddr::from([127, 0, 0, 1])),
            SanType::DnsName("hook.default.svc".try_into().unwrap()),
        ];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth];
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        (params.signed_by(&key, &self.issuer).unwrap().pem(), key.serialize_pem())
    }

    pub fn server(&self, required: bool) -> ServerTls {
        self.server_of("server", required)
    }

    pub fn server_of(&self, common_name: &str, required: bool) -> ServerTls {
        let (certificate, key) = self.sign(common_name, "x");
        ServerTls {
            certificate,
            key,
            client_ca: Some(self.ca.clone()),
            client_certificate_required: required,
            alpn: vec!["h2".into(), "http/1.1".into()],
            only_version: None,
        }
    }

    pub fn client(&self, identity: Option<(&str, &str)>, alpn: &str) -> ClientTls {
        ClientTls {
            ca: self.ca.clone(),
            identity: identity.map(|(name, organization)| self.sign(name, organization)),
            alpn: vec![alpn.into()],
        }
    }
}
