use std::{net::Ipv4Addr, path::PathBuf};

use ipnet::{IpNet, Ipv6Net};
use keelstone_access::{admission::AdmissionConfig, authz::AuthorizationConfig};
use keelstone_env::{ClientTls, ServerTls, TlsFiles};
use keelstone_storage::Encryption;

use crate::{
    audit::{AuditConfig, AuditWebhookConfig},
    authentication::TokenWebhookConfig,
    constants::{READS_IN_FLIGHT_MAX, WRITES_IN_FLIGHT_MAX},
    issuer_client::HttpsProxy,
    perturb::Plan,
    version::BuildInfo,
};

/// The settings that an API server is started with. Texts of keys and certificates are PEM.
#[derive(Clone, Debug)]
pub struct ApiServerConfig {
    /// This master's name; unique among the masters.
    pub name: String,
    /// Where to listen, as `host:port`; port 0 takes a free one. `None`: only in-process clients are served.
    pub listen: Option<String>,
    /// `None` serves without TLS (tests): then no client can show a certificate.
    pub tls: Option<ServerTls>,
    /// The files that `tls` comes from, if any. They are read again when they change, as are the other `_files`.
    pub tls_files: Option<TlsFiles>,
    /// The address under which clients and other masters reach this one; shown by `/api` and listed in the
    /// `kubernetes` Service.
    pub advertise_host: String,
    /// 0: the port that is listened on.
    pub advertise_port: u16,
    /// Lines `token,user,uid,"groups"`; empty for none.
    pub static_tokens: String,
    pub anonymous: bool,
    /// A file in kube-apiserver's format (`AuthenticationConfiguration`) that names issuers whose tokens are accepted.
    pub authentication_file: Option<PathBuf>,
    /// The proxy through which those issuers are reached.
    pub issuer_proxy: Option<HttpsProxy>,
    /// The webhook that is asked about tokens that no other authenticator accepts.
    pub token_webhook: Option<TokenWebhookConfig>,
    /// The authorizers that decide on requests, unless a file names them.
    pub authorization: AuthorizationConfig,
    /// A file in kube-apiserver's format (`AuthorizationConfiguration`) that names the authorizers.
    pub authorization_file: Option<PathBuf>,
    /// The `iss` of service account tokens.
    pub service_account_issuer: String,
    /// Other issuers whose service account tokens are accepted.
    pub service_account_old_issuers: Vec<String>,
    /// Where discovery says that the public keys are; `None`: at this server's advertised address.
    pub service_account_jwks_uri: Option<String>,
    /// The private key that signs service account tokens, EC or RSA; the same on all masters.
    pub service_account_key: String,
    /// Other keys whose tokens are accepted: each text has public keys, private keys or certificates.
    pub service_account_old_keys: Vec<String>,
    /// The token that admission gives to pods is signed for a year in place of an hour.
    pub extend_pod_tokens: bool,
    /// Audiences that this API server answers to; empty: the issuers.
    pub api_audiences: Vec<String>,
    /// The addresses of Services.
    pub service_cidr: ServiceCidr,
    /// The second range of a dual-stack cluster.
    pub service_cidr_ipv6: Option<Ipv6Net>,
    /// Bootstrap tokens in kube-system authenticate their holders.
    pub bootstrap_tokens: bool,
    /// The ports of Services of type NodePort, both ends included.
    pub node_port_range: (u16, u16),
    /// Requests that are worked on at once, reading and writing ones. Priority levels share the sum of both.
    pub reads_in_flight_max: usize,
    pub writes_in_flight_max: usize,
    pub admission: AdmissionConfig,
    /// The resources that are encrypted in the store; the same on all masters.
    pub encryption: Encryption,
    /// How this server shows itself to node agents when it fetches logs; `None`: logs cannot be fetched.
    pub node_client: Option<ClientTls>,
    pub node_client_files: Option<TlsFiles>,
    /// How this server shows itself to aggregated API servers, with `ca` as the authority of that certificate; `None`: with
    /// the certificate of `node_client`.
    pub front_proxy: Option<ClientTls>,
    pub front_proxy_files: Option<TlsFiles>,
    /// The plan of the requests that are disturbed on purpose; `None`: none are.
    pub perturbation: Option<Plan>,
    /// The audit log of requests; `None`: no log is written.
    pub audit: Option<AuditConfig>,
    /// The webhook that is sent audit events of requests.
    pub audit_webhook: Option<AuditWebhookConfig>,
    /// What `/version` and `kubernetes_build_info` report.
    pub build: BuildInfo,
    /// Connections wait until the server has been ready once: for clients that take its first answer for that.
    pub accepts_only_when_ready: bool,
    /// Makes the StorageClass `local` and the Service `kube-dns`, which Keelstone's own nodes serve.
    pub bootstraps_node_services: bool,
}

impl ApiServerConfig {
    /// Takes the ranges of `--service-cluster-ip-range`: one of IPv4, and after a comma one of IPv6.
    ///
    /// # Errors
    /// A text that says which range is wrong.
    pub fn set_service_ranges(&mut self, text: &str) -> Result<(), String> {
        let (first, second) = text.split_once(',').map_or((text, None), |(first, second)| (first, Some(second)));
        let ipv6 = |text: &str| {
            let range = text.trim().parse::<Ipv6Net>().ok().filter(|range| range.prefix_len() <= 126);
            range
                .map(|range| range.trunc())
                .ok_or_else(|| format!("{text:?} is not an IPv6 range such as fd00:96::/112"))
        };
        self.service_cidr = ServiceCidr::parse(first.trim())?;
        self.service_cidr_ipv6 = second.map(ipv6).transpose()?;
        Ok(())
    }

    /// The issuers whose service account tokens are accepted; the first signs.
    pub fn service_account_issuers(&self) -> Vec<String> {
        std::iter::once(&self.service_account_issuer).chain(&self.service_account_old_issuers).cloned().collect()
    }

    /// How this server shows itself to aggregated API servers, and the files of that.
    pub(crate) fn aggregation_client(&self) -> Option<(&ClientTls, Option<&TlsFiles>)> {
        let front_proxy = self.front_proxy.as_ref().map(|tls| (tls, self.front_proxy_files.as_ref()));
        front_proxy.or(self.node_client.as_ref().map(|tls| (tls, self.node_client_files.as_ref())))
    }

    pub(crate) fn service_ranges(&self) -> Vec<IpNet> {
        let first = IpNet::new(Ipv4Addr::from(self.service_cidr.base).into(), self.service_cidr.bits);
        first.into_iter().chain(self.service_cidr_ipv6.map(IpNet::V6)).collect()
    }

    /// Defaults around the parts that have none.
    pub fn new(name: &str, service_account_key: &str) -> Self {
        Self {
            name: name.into(),
            listen: None,
            tls: None,
            tls_files: None,
            advertise_host: "127.0.0.1".into(),
            advertise_port: 0,
            static_tokens: String::new(),
            anonymous: true,
            authentication_file: None,
            issuer_proxy: None,
            token_webhook: None,
            authorization: AuthorizationConfig::default(),
            authorization_file: None,
            service_account_issuer: "https://kubernetes.default.svc.cluster.local".into(),
            service_account_old_issuers: Vec::new(),
            service_account_jwks_uri: None,
            service_account_key: service_account_key.into(),
            service_account_old_keys: Vec::new(),
            extend_pod_tokens: true,
            api_audiences: Vec::new(),
            service_cidr: ServiceCidr::default(),
            service_cidr_ipv6: None,
            bootstrap_tokens: false,
            node_port_range: (30_000, 32_767),
            reads_in_flight_max: READS_IN_FLIGHT_MAX,
            writes_in_flight_max: WRITES_IN_FLIGHT_MAX,
            admission: AdmissionConfig::default(),
            encryption: Encryption::default(),
            node_client: None,
            node_client_files: None,
            front_proxy: None,
            front_proxy_files: None,
            perturbation: None,
            audit: None,
            audit_webhook: None,
            build: BuildInfo::default(),
            accepts_only_when_ready: false,
            bootstraps_node_services: true,
        }
    }
}

/// A range of IPv4 addresses for Services, such as `10.96.0.0/16`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServiceCidr {
    base: u32,
    bits: u8,
}

impl Default for ServiceCidr {
    fn default() -> Self {
        Self { base: u32::from(Ipv4Addr::new(10, 96, 0, 0)), bits: 16 }
    }
}

impl ServiceCidr {
    /// # Errors
    /// A text that says what is wrong; prefixes of 8 to 30 bits are taken.
    pub fn parse(text: &str) -> Result<Self, String> {
        let bad = || format!("{text:?} is not an IPv4 range such as 10.96.0.0/16, of 8 to 30 bits");
        let (address, bits) = text.split_once('/').ok_or_else(bad)?;
        let address: Ipv4Addr = address.parse().map_err(|_| bad())?;
        let bits: u8 = bits.parse().map_err(|_| bad())?;
        if !(8..=30).contains(&bits) {
            return Err(bad());
        }
        let size = 1u32 << (32 - bits);
        Ok(Self { base: u32::from(address) & !(size - 1), bits })
    }

    /// How many addresses can be given: all but the network's own and the broadcast address.
    pub fn usable(self) -> u32 {
        (1u32 << (32 - self.bits)) - 2
    }

    /// The `index`th usable address, from 0.
    pub fn address(self, index: u32) -> Ipv4Addr {
        Ipv4Addr::from(self.base + 1 + index % self.usable())
    }

    /// The address of the `kubernetes` Service.
    pub fn first(self) -> Ipv4Addr {
        self.address(0)
    }

    pub fn contains(self, address: Ipv4Addr) -> bool {
        let offset = u32::from(address).wrapping_sub(self.base);
        (1..=self.usable()).contains(&offset)
    }
}

impl std::fmt::Display for ServiceCidr {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", Ipv4Addr::from(self.base), self.bits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_have_their_first_and_last_address_and_not_one_more() {
        let range = ServiceCidr::parse("10.96.3.4/16").unwrap();
        assert_eq!(range.to_string(), "10.96.0.0/16");
        assert_eq!(range.first(), Ipv4Addr::new(10, 96, 0, 1));
        assert_eq!(range.address(range.usable() - 1), Ipv4Addr::new(10, 96, 255, 254));
        assert!(range.contains(Ipv4Addr::new(10, 96, 0, 1)));
        assert!(!range.contains(Ipv4Addr::new(10, 96, 0, 0)));
        assert!(range.contains(Ipv4Addr::new(10, 96, 255, 254)));
        assert!(!range.contains(Ipv4Addr::new(10, 96, 255, 255)));
        assert!(!range.contains(Ipv4Addr::new(10, 97, 0, 1)));
        for bad in ["10.96.0.0", "10.96.0.0/31", "10.96.0.0/7", "::1/64", "x/16"] {
            assert!(ServiceCidr::parse(bad).is_err(), "{bad}");
        }
    }
}
