//! Pure: the settings of a kubeadm cluster, from the flags in its static pods.

use serde_json::Value;

const API_SERVER: &str = "kube-apiserver";
const CONTROLLERS: &str = "kube-controller-manager";
const SCHEDULER: &str = "kube-scheduler";

/// The flags that `keelstone server` takes as they are.
const CARRIED: [&str; 9] = [
    "allocate-node-cidrs",
    "api-audiences",
    "cluster-cidr",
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
    "enable-bootstrap-token-auth=true",
    "encryption-provider-config",
    "etcd-cafile",
    "etcd-certfile",
    "etcd-keyfile",
    "etcd-servers",
    "kubeconfig",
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
    /// For the masters' units: flags with their values, which may be empty.
    pub flags: Vec<(String, String)>,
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
            _ => Err(format!("{program} has no --{name}; a cluster with an external authority cannot be imported")),
        };
        let front_proxy = path(API_SERVER, "requestheader-client-ca-file")?;
        let mut plane = Self {
            keys: vec![
                ("ca.crt", path(API_SERVER, "client-ca-file")?),
                ("ca.key", path(CONTROLLERS, "cluster-signing-key-file")?),
                ("front-proxy-ca.key", format!("{}.key", front_proxy.trim_end_matches(".crt"))),
                ("front-proxy-ca.crt", front_proxy),
                ("sa.key", path(API_SERVER, "service-account-signing-key-file")?),
            ],
            serving_certificate: path(API_SERVER, "tls-cert-file")?,
            encryption: path(API_SERVER, "encryption-provider-config").ok(),
            flags: Vec::new(),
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
}

/// A flag as `keelstone server` takes it. A value that systemd would read as more than text is left to the user.
fn carried(name: &str, value: &str) -> Option<(String, String)> {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_.,:/".contains(letter);
    let (name, value) = match (name, value) {
        ("allocate-node-cidrs", "true") => (name, ""),
        ("allocate-node-cidrs", _) | (_, "") => return None,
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
    let pod: Value = serde_yaml_ng::from_str(manifest).map_err(|error| format!("{program}.yaml: {error}"))?;
    let container = pod.pointer("/spec/containers/0").ok_or_else(|| format!("{program}.yaml is no pod"))?;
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

/// The names and addresses under which clients know kube-apiserver, from its certificate.
pub fn hosts(certificate: &str) -> Vec<String> {
    let Some(Ok(certificate)) = keelstone_pki::certificates(certificate.as_bytes()).into_iter().next() else {
        return Vec::new();
    };
    let names = certificate.alt_names;
    names.domains.into_iter().chain(names.addresses.iter().map(ToString::to_string)).collect()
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
        let carried =
            ["--service-cluster-ip-range 10.0.0.0/12", "--allocate-node-cidrs ", "--node-cidr-mask-size-ipv4 26"];
        assert_eq!(flags, carried);
        let others = ["--authorization-mode=RBAC", "--api-audiences=a $b", "--profiling=true"];
        assert_eq!(plane.other_flags, others.map(|flag| format!("kube-apiserver {flag}")));
        assert!(plane.keys.contains(&("front-proxy-ca.key", "/k/proxy.key".into())), "{:?}", plane.keys);
    }

    #[test]
    fn an_external_authority_is_refused() {
        let error = parse("--v=2", "--cluster-signing-key-file=").unwrap_err();
        assert!(error.starts_with("kube-controller-manager has no --cluster-signing-key-file"), "{error}");
    }
}
