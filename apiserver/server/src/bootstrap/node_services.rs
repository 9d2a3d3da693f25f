//! The objects that the service proxy and the DNS on each node need: the Service by which DNS is found, and the right
//! to read the objects that they serve.

use keelstone_access::{authz::BootstrapObject, user::NODES_GROUP};
use keelstone_machinery::status::ApiResult;
use serde_json::{Value, json};

use super::ApiCaller;
use crate::constants::DNS_ADDRESS_INDEX;
use crate::{config::ServiceCidr, network_view};

const RBAC: &str = "rbac.authorization.k8s.io";
pub const POLICIES_ROLE: &str = "keelstone:network-policies";
/// The user name of the service proxy, if it does not use the node's own certificate.
const PROXY: &str = "system:kube-proxy";
/// The Lease with the masters' public keys for an encrypted pod network.
const MASTERS_KEYS: &str = "keelstone-pod-network";
const SERVICES: &str = "/api/v1/namespaces/kube-system/services";

/// The roles and bindings that let nodes read more than the Node authorizer allows them. Network policies select among
/// the pods of all nodes, which is more than a node itself may see.
pub fn roles() -> Vec<BootstrapObject> {
    let rule = |group: &str, resources: &[&str]| json!({"verbs": ["list", "watch"], "apiGroups": [group], "resources": resources});
    let nodes = json!({"apiGroup": RBAC, "kind": "Group", "name": NODES_GROUP});
    let proxy = json!({"apiGroup": RBAC, "kind": "User", "name": PROXY});
    let mut masters_keys = rule("coordination.k8s.io", &["leases"]);
    masters_keys["resourceNames"] = json!([MASTERS_KEYS]);
    let services =
        vec![rule("", &["services", "namespaces"]), rule("discovery.k8s.io", &["endpointslices"]), masters_keys];
    let policies = vec![rule("", &[network_view::RESOURCE]), rule("networking.k8s.io", &["networkpolicies"])];
    let mut all = Vec::new();
    for (name, rules, subjects) in
        [("keelstone:node-services", services, vec![nodes, proxy.clone()]), (POLICIES_ROLE, policies, vec![proxy])]
    {
        let metadata = json!({"name": name, "labels": {"kubernetes.io/bootstrapping": "rbac-defaults"}});
        let role =
            json!({"apiVersion": format!("{RBAC}/v1"), "kind": "ClusterRole", "metadata": metadata, "rules": rules});
        let binding = json!({
            "apiVersion": format!("{RBAC}/v1"), "kind": "ClusterRoleBinding", "metadata": metadata,
            "roleRef": {"apiGroup": RBAC, "kind": "ClusterRole", "name": name}, "subjects": subjects,
        });
        all.extend([("clusterroles", role), ("clusterrolebindings", binding)]);
    }
    all.into_iter().map(|(resource, object)| BootstrapObject { resource, namespace: "", object }).collect()
}

/// Makes the DNS Service if there is none. Its address may have been given away by an earlier release: then there is no
/// such Service, and DNS works all the same.
///
/// # Errors
/// The API's, when it cannot be asked.
pub async fn ensure_dns(caller: &ApiCaller, cidr: ServiceCidr) -> ApiResult<()> {
    if cidr.usable() <= DNS_ADDRESS_INDEX || caller.read(&format!("{SERVICES}/kube-dns")).await?.is_some() {
        return Ok(());
    }
    match caller.create(SERVICES, &dns_service(cidr)).await {
        Err(error) if error.code == 422 => {
            tracing::info!(%error, "failed to create the cluster DNS Service");
            Ok(())
        }
        Err(error) if !error.is_already_exists() => Err(error),
        _ => Ok(()),
    }
}

/// The address is served on every node by the node itself, so the label keeps service proxies from it.
fn dns_service(cidr: ServiceCidr) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Service",
        "metadata": {
            "name": "kube-dns", "namespace": "kube-system",
            "labels": {
                "k8s-app": "kube-dns",
                "kubernetes.io/cluster-service": "true",
                "service.kubernetes.io/service-proxy-name": "keelstone-dns",
            },
        },
        "spec": {
            "type": "ClusterIP", "clusterIP": cidr.address(DNS_ADDRESS_INDEX).to_string(),
            "ports": [
                {"name": "dns", "port": 53, "protocol": "UDP"},
                {"name": "dns-tcp", "port": 53, "protocol": "TCP"},
                {"name": "metrics", "port": 9153, "protocol": "TCP"},
            ],
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dns_has_the_tenth_address() {
        for (range, address) in [("10.96.0.0/16", "10.96.0.10"), ("172.20.0.0/24", "172.20.0.10")] {
            let service = dns_service(ServiceCidr::parse(range).unwrap());
            assert_eq!(service["spec"]["clusterIP"], address);
        }
    }
}
