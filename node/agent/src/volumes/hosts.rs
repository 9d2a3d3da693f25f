//! `/etc/hosts` of a pod.

use k8s_openapi::api::core::v1::{HostAlias, Pod};

use crate::{config::AgentConfig, materials::names::PodNames};

const HEADER: &str = "# Kubernetes-managed hosts file.\n";
const HOST_NETWORK_HEADER: &str = "# Kubernetes-managed hosts file (host network).\n";
const LOCAL: &str = "127.0.0.1\tlocalhost\n\
                     ::1\tlocalhost ip6-localhost ip6-loopback\n\
                     fe00::0\tip6-localnet\n\
                     fe00::0\tip6-mcastprefix\n\
                     fe00::1\tip6-allnodes\n\
                     fe00::2\tip6-allrouters\n";

/// On the host's network it is the host's own file with the pod's aliases.
#[allow(clippy::disallowed_methods)]
pub fn text(config: &AgentConfig, pod: &Pod, pod_ips: &[String]) -> String {
    let spec = pod.spec.clone().unwrap_or_default();
    let aliases = aliases(spec.host_aliases.as_deref().unwrap_or_default());
    if spec.host_network == Some(true) {
        let own = std::fs::read_to_string("/etc/hosts").unwrap_or_else(|_| LOCAL.to_owned());
        return format!("{HOST_NETWORK_HEADER}{own}{aliases}");
    }
    let names = PodNames::of(pod, &config.cluster_domain);
    let full = names.full().map(|full| format!("{full}\t")).unwrap_or_default();
    let own: String = pod_ips.iter().map(|ip| format!("{ip}\t{full}{}\n", names.hostname)).collect();
    format!("{HEADER}{LOCAL}{own}{aliases}")
}

fn aliases(aliases: &[HostAlias]) -> String {
    let lines = aliases.iter().map(|a| format!("{}\t{}\n", a.ip, a.hostnames.clone().unwrap_or_default().join("\t")));
    match aliases {
        [] => String::new(),
        _ => format!("\n# Entries added by HostAliases.\n{}", lines.collect::<String>()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_pod_finds_itself_and_its_aliases() {
        let aliases = json!([{"ip": "192.0.2.7", "hostnames": ["a", "b.example"]}]);
        let mut spec = json!({"containers": [], "hostname": "h", "subdomain": "db", "hostAliases": aliases});
        let text = |spec: &serde_json::Value| {
            let pod = json!({"metadata": {"name": "web", "namespace": "ns"}, "spec": spec});
            text(&AgentConfig::example(), &serde_json::from_value(pod).unwrap(), &["10.1.0.2".into()])
        };
        let all = text(&spec);
        assert!(all.starts_with("# Kubernetes-managed hosts file.\n127.0.0.1\tlocalhost\n"), "{all}");
        let end =
            "10.1.0.2\th.db.ns.svc.cluster.local\th\n\n# Entries added by HostAliases.\n192.0.2.7\ta\tb.example\n";
        assert!(all.ends_with(end), "{all}");
        spec["hostNetwork"] = json!(true);
        let on_host = text(&spec);
        assert!(on_host.starts_with("# Kubernetes-managed hosts file (host network).\n"), "{on_host}");
        assert!(on_host.ends_with("192.0.2.7\ta\tb.example\n") && !on_host.contains("10.1.0.2"), "{on_host}");
    }
}
