//! The names of a pod: its host name, and its full name in the cluster's DNS.

use k8s_openapi::api::core::v1::Pod;
use keelstone_client::Object;

use super::MaterialError;

const HOSTNAME_LETTERS_MAX: usize = 63;
/// The longest machine name that the kernel takes.
const KERNEL_LETTERS_MAX: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodNames {
    pub hostname: String,
    /// `SUBDOMAIN.NAMESPACE.svc.ZONE`, for a pod that names a subdomain.
    pub domain: Option<String>,
}

impl PodNames {
    pub fn of(pod: &Pod, cluster_domain: &str) -> Self {
        let given = |name: &Option<String>| name.clone().filter(|n| !n.is_empty());
        let Some(spec) = &pod.spec else { return Self { hostname: cut(pod.name()), domain: None } };
        if let Some(name) = &spec.hostname_override {
            return Self { hostname: cut(name), domain: None };
        }
        let hostname = given(&spec.hostname).unwrap_or_else(|| pod.name().to_owned());
        let domain = given(&spec.subdomain).map(|sub| format!("{sub}.{}.svc.{cluster_domain}", pod.namespace()));
        Self { hostname: cut(&hostname), domain }
    }

    /// `HOSTNAME.DOMAIN`, if there is a domain.
    pub fn full(&self) -> Option<String> {
        Some(format!("{}.{}", self.hostname, self.domain.as_ref()?))
    }

    /// The host name that programs of the pod see.
    ///
    /// # Errors
    /// If it is to be the full name, and that is longer than the kernel takes.
    pub fn of_machine(&self, pod: &Pod) -> Result<String, MaterialError> {
        let wants_full = pod.spec.as_ref().and_then(|s| s.set_hostname_as_fqdn).unwrap_or(false);
        match self.full().filter(|_| wants_full) {
            None => Ok(self.hostname.clone()),
            Some(full) if full.len() > KERNEL_LETTERS_MAX => Err(MaterialError::Missing(format!(
                "setHostnameAsFQDN: {full} has {} characters, and a host name has at most {KERNEL_LETTERS_MAX}",
                full.len()
            ))),
            Some(full) => Ok(full),
        }
    }
}

fn cut(name: &str) -> String {
    if name.len() <= HOSTNAME_LETTERS_MAX {
        return name.to_owned();
    }
    let cut: String = name.chars().take(HOSTNAME_LETTERS_MAX).collect();
    cut.trim_end_matches(['-', '.']).to_owned()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn pod(name: &str, spec: Value) -> Pod {
        let mut spec = spec;
        spec["containers"] = json!([]);
        serde_json::from_value(json!({"metadata": {"name": name, "namespace": "ns"}, "spec": spec})).unwrap()
    }

    fn names(pod: &Pod) -> (String, Option<String>) {
        let names = PodNames::of(pod, "cluster.local");
        (names.hostname.clone(), names.full())
    }

    #[test]
    fn a_pod_is_called_as_its_spec_says() {
        let plain = |name: &str| (name.to_owned(), None);
        assert_eq!(names(&pod("web-0", json!({}))), plain("web-0"));
        assert_eq!(names(&pod("web-0", json!({"hostname": "h"}))), plain("h"));
        let full = Some("h.db.ns.svc.cluster.local".to_owned());
        assert_eq!(names(&pod("web-0", json!({"hostname": "h", "subdomain": "db"}))), ("h".to_owned(), full));
        let all = json!({"hostname": "h", "subdomain": "db", "hostnameOverride": "x.org"});
        assert_eq!(names(&pod("web-0", all)), plain("x.org"));
        let long = format!("{}-{}", "a".repeat(62), "b".repeat(9));
        assert_eq!(names(&pod(&long, json!({}))), plain(&"a".repeat(62)));
    }

    #[test]
    fn the_full_name_is_the_machines_if_it_fits() {
        let of = |hostname: &str, full: bool| {
            let spec = json!({"hostname": hostname, "subdomain": "db", "setHostnameAsFQDN": full});
            let pod = pod("p", spec);
            PodNames::of(&pod, "cluster.local").of_machine(&pod)
        };
        assert_eq!(of("h", false).unwrap(), "h");
        assert_eq!(of("h", true).unwrap(), "h.db.ns.svc.cluster.local");
        let most = KERNEL_LETTERS_MAX - ".db.ns.svc.cluster.local".len();
        assert_eq!(of(&"h".repeat(most), true).unwrap().len(), KERNEL_LETTERS_MAX);
        assert!(of(&"h".repeat(most + 1), true).unwrap_err().to_string().contains("at most 64"));
    }
}
