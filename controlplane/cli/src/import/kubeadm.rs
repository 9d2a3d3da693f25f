//! Pure: the settings of a kubeadm cluster, from the flags in its static pods.

use std::net::IpAddr;

use keelstone_lifecycle::plan::Machine;
use keelstone_machinery::codec;
use serde_json::Value;

const API_SERVER: &str = "kube-apiserver";
const CONTROLLERS: &str = "kube-controller-manager";
const SCHEDULER: &str = "kube-scheduler";

/// The flags that `keelstone server` takes as they are.
const CARRIED: [&str; 10] = [
    "allocate-node-cidrs",
    "api-audiences",
    "cluster-cidr",
    "enable-bootstrap-token-auth",
    "node-cidr-mask-size-ipv4",
    "node-cidr-mask-size-ipv6",
    "service-account-issuer",
    "service-account-jwks-uri",
    "service-cluster-ip-range",
    "service-node-port-range",
];

/// What kubeadm sets to connect its parts, or as a master has it anyway. An entry without `=` stands for any value.
const IMPLIED: [&str; 38] = [
    "advertise-address",
    "allow-privileged=true",
    "authentication-kubeconfig",
    "authorization-kubeconfig",
    "authorization-mode=Node,RBAC",
    "bind-address",
    "client-ca-file",
    "cluster-name",
    "cluster-signing-cert-file",
    "cluster-signing-key-file",
    "controllers=*,bootstrapsigner,tokencleaner",
    "enable-admission-plugins=NodeRestriction",
    "encryption-provider-config",
    "etcd-cafile",
    "etcd-certfile",
    "etcd-keyfile",
    "etcd-servers",
    "kubeconfig",
    "kubelet-certificate-authority",
    "kubelet-client-certificate",
    "kubelet-client-key",
    "kubelet-preferred-address-types=InternalIP,ExternalIP,Hostname",
    "leader-elect=true",
    "proxy-client-cert-file",
    "proxy-client-key-file",
    "requestheader-allowed-names=front-proxy-client",
    "requestheader-client-ca-file",
    "requestheader-extra-headers-prefix=X-Remote-Extra-",
    "requestheader-group-headers=X-Remote-Group",
    "requestheader-username-headers=X-Remote-User",
    "root-ca-file",
    "secure-port=6443",
    "service-account-key-file=/etc/kubernetes/pki/sa.pub",
    "service-account-private-key-file",
    "service-account-signing-key-file",
    "tls-cert-file",
    "tls-private-key-file",
    "use-service-account-credentials=true",
];

#[derive(Debug, PartialEq, Eq)]
pub struct ControlPlane {
    /// The files that go into the folder `pki`: the name there, and the path on kubeadm's master.
    pub keys: Vec<(&'static str, String)>,
    pub serving_certificate: String,
    pub encryption: Option<String>,
    /// The file of the CAs that verify kubelets, unless that is the cluster's own.
    pub kubelet_ca: Option<String>,
    /// kube-apiserver has listened on all addresses of its machine.
    listens_everywhere: bool,
    /// For the masters' units: flags with their values, which may be empty.
    flags: Vec<(String, String)>,
    /// The flags that the user has to decide on, each after the name of its program.
    pub other_flags: Vec<String>,
}

impl ControlPlane {
    /// # Errors
    /// A manifest that is no pod, or that names no file for one of the keys.
    pub fn parse(api_server: &str, controllers: &str, scheduler: &str) -> Result<Self, String> {
        let mut all = Vec::new();
        for (program, manifest) in [(API_SERVER, api_server), (CONTROLLERS, controllers), (SCHEDULER, scheduler)] {
            all.extend(flags(program, manifest)?);
        }
        let find = |program, name| all.iter().rfind(|flag| (flag.program, &*flag.name) == (program, name));
        let path = |program, name| match find(program, name) {
            Some(flag) if !flag.value.is_empty() => Ok(flag.value.clone()),
            _ => Err(format!("{program} has no --{name}; a cluster with an external CA cannot be imported")),
        };
        let front_proxy = path(API_SERVER, "requestheader-client-ca-file")?;
        let (ca, kubelet_ca) =
            (path(API_SERVER, "client-ca-file")?, path(API_SERVER, "kubelet-certificate-authority").ok());
        let is_everywhere = |flag: &Flag| flag.value.parse().is_ok_and(|address: IpAddr| address.is_unspecified());
        let mut plane = Self {
            // Without that flag kubeadm's kubelets sign their own certificates.
            flags: Vec::from_iter(kubelet_ca.is_none().then(|| ("--kubelet-insecure-tls".to_owned(), String::new()))),
            kubelet_ca: kubelet_ca.filter(|file| *file != ca),
            listens_everywhere: find(API_SERVER, "bind-address").is_none_or(is_everywhere),
            keys: vec![
                ("ca.crt", ca),
                ("ca.key", path(CONTROLLERS, "cluster-signing-key-file")?),
                ("front-proxy-ca.key", format!("{}.key", front_proxy.trim_end_matches(".crt"))),
                ("front-proxy-ca.crt", front_proxy),
                ("sa.key", path(API_SERVER, "service-account-signing-key-file")?),
            ],
            serving_certificate: path(API_SERVER, "tls-cert-file")?,
            encryption: path(API_SERVER, "encryption-provider-config").ok(),
            other_flags: Vec::new(),
        };
        for Flag { program, name, value } in &all {
            if IMPLIED.contains(&name.as_str()) || IMPLIED.contains(&format!("{name}={value}").as_str()) {
                continue;
            }
            match carried(name, value) {
                Some(flag) if plane.flags.contains(&flag) => {}
                Some(flag) => plane.flags.push(flag),
                None => plane.other_flags.push(format!("{program} --{name}={value}")),
            }
        }
        Ok(plane)
    }

    /// The flags of these masters. They listen where kube-apiserver did: kube-vip and keepalived only add an address to a machine.
    pub fn flags_for(&self, masters: &[Machine]) -> Vec<(String, String)> {
        let everywhere = if masters.iter().any(|master| master.address.is_ipv6()) { "::" } else { "0.0.0.0" };
        let bind = self.listens_everywhere.then(|| ("--bind-address".to_owned(), everywhere.to_owned()));
        self.flags.iter().cloned().chain(bind).collect()
    }
}

/// A flag as `keelstone server` takes it. A value that systemd would read as more than text is left to the user.
fn carried(name: &str, value: &str) -> Option<(String, String)> {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_.,:/".contains(letter);
    let (name, value) = match (name, value) {
        ("allocate-node-cidrs" | "enable-bootstrap-token-auth", "true") => (name, ""),
        ("allocate-node-cidrs" | "enable-bootstrap-token-auth", _) | (_, "") => return None,
        ("node-cidr-mask-size", _) if value.parse::<u8>().ok()? > 32 => ("node-cidr-mask-size-ipv6", value),
        ("node-cidr-mask-size", _) => ("node-cidr-mask-size-ipv4", value),
        _ => (name, value),
    };
    (CARRIED.contains(&name) && value.chars().all(is_plain)).then(|| (format!("--{name}"), value.to_owned()))
}

struct Flag {
    program: &'static str,
    name: String,
    value: String,
}

fn flags(program: &'static str, manifest: &str) -> Result<Vec<Flag>, String> {
    let pod = codec::decode_yaml(manifest.as_bytes());
    let pod = pod.map_err(|error| format!("{program}.yaml: {}", error.message))?.object;
    let container = pod.pointer("/spec/containers/0").ok_or_else(|| format!("{program}.yaml is not a Pod manifest"))?;
    let words = ["command", "args"].into_iter().flat_map(|field| container[field].as_array()).flatten();
    let mut words = words.filter_map(Value::as_str).skip(1).peekable();
    let mut flags = Vec::new();
    while let Some(word) = words.next() {
        let (name, value) = word
            .split_once('=')
            .unwrap_or_else(|| (word, words.next_if(|next| !next.starts_with('-')).unwrap_or("true")));
        flags.push(Flag { program, name: name.trim_start_matches('-').to_owned(), value: value.to_owned() });
    }
    Ok(flags)
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEYS: &str = "--client-ca-file=/k/ca.crt, --requestheader-client-ca-file=/k/proxy.crt, \
                        --service-account-signing-key-file=/k/sa.key, --tls-cert-file=/k/api.crt";

    fn parse(api_server: &str, controllers: &str) -> Result<ControlPlane, String> {
        let pod = |flags: &str| format!("spec: {{containers: [{{command: [program, {flags}]}}]}}");
        ControlPlane::parse(&pod(&format!("{KEYS}, {api_server}")), &pod(controllers), &pod("--leader-elect"))
    }

    #[test]
    fn each_flag_is_carried_over_implied_or_named() {
        let api_server = "--service-cluster-ip-range, 10.0.0.0/12, --authorization-mode=RBAC, --secure-port=6443, \
                          '--api-audiences=a $b', --profiling";
        let controllers = "--cluster-signing-key-file=/k/ca.key, --service-cluster-ip-range=10.0.0.0/12, \
                           --allocate-node-cidrs, --node-cidr-mask-size=26";
        let plane = parse(api_server, controllers).unwrap();
        let flags: Vec<String> = plane.flags.iter().map(|(flag, value)| format!("{flag} {value}")).collect();
        let carried = [
            "--kubelet-insecure-tls ",
            "--service-cluster-ip-range 10.0.0.0/12",
            "--allocate-node-cidrs ",
            "--node-cidr-mask-size-ipv4 26",
        ];
        assert_eq!(flags, carried);
        let others = ["--authorization-mode=RBAC", "--api-audiences=a $b", "--profiling=true"];
        assert_eq!(plane.other_flags, others.map(|flag| format!("kube-apiserver {flag}")));
        assert!(plane.keys.contains(&("front-proxy-ca.key", "/k/proxy.key".into())), "{:?}", plane.keys);
    }

    #[test]
    fn masters_listen_and_trust_as_kube_apiserver_did() {
        let flags = |api_server: &str, master: &str| {
            let plane = parse(api_server, "--cluster-signing-key-file=/k/ca.key, --bind-address=127.0.0.1").unwrap();
            let flags = plane.flags_for(&[Machine::parse(master).unwrap()]);
            assert_eq!(plane.other_flags, [""; 0]);
            let flags = flags.iter().map(|(flag, value)| format!("{flag} {value}").trim_end().to_owned());
            flags.chain(plane.kubelet_ca).collect::<Vec<_>>().join(", ")
        };
        let (v4, v6) = ("m1=10.0.0.11", "m1=fd00::11");
        assert_eq!(
            flags("--enable-bootstrap-token-auth=true", v4),
            "--kubelet-insecure-tls, --enable-bootstrap-token-auth, --bind-address 0.0.0.0"
        );
        assert_eq!(flags("--bind-address=0.0.0.0, --kubelet-certificate-authority=/k/ca.crt", v6), "--bind-address ::");
        assert_eq!(flags("--bind-address=10.0.0.11, --kubelet-certificate-authority=/k/own.crt", v4), "/k/own.crt");
    }

    #[test]
    fn an_external_authority_is_refused() {
        let error = parse("--v=2", "--cluster-signing-key-file=").unwrap_err();
        assert!(error.starts_with("kube-controller-manager has no --cluster-signing-key-file"), "{error}");
    }
}
