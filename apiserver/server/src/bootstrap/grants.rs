//! Grants of earlier releases that are taken back.

use std::time::Duration;

use keelstone_access::{Lister, user::NODES_GROUP};
use keelstone_machinery::{meta, status::ApiResult};
use serde_json::{Value, json};

use super::{ApiCaller, node_services::POLICIES_ROLE, objects::is_left_alone};
use crate::constants::OLD_PROXIES_WAIT;

const GROUP: &str = "rbac.authorization.k8s.io";
const BINDINGS: &str = "clusterrolebindings";
const NAME: &str = "system:node";

const INGRESS_ROLE: &str = "keelstone:ingress";
/// The first ingress proxy of a cluster makes this Service, and each proxy keeps one EndpointSlice of it.
const INGRESS_SERVICE: &str = "/api/v1/namespaces/kube-system/services/keelstone-ingress";
const INGRESS_SLICES: &str = "/apis/discovery.k8s.io/v1/namespaces/kube-system/endpointslices\
                              ?labelSelector=kubernetes.io%2Fservice-name%3Dkeelstone-ingress";
/// On the EndpointSlice of a proxy that reads only the Secrets that Ingresses name.
const READS_NAMED_SECRETS: &str = "keelstone.io/reads-named-secrets";

/// Takes the group of all nodes out of the binding `system:node`, by which each node could read every Secret. Only for a
/// cluster whose masters all have the Node authorizer: the others let nodes in by this binding alone.
///
/// # Errors
/// The API's.
pub async fn take_back_from_nodes(lister: &dyn Lister, caller: &ApiCaller) -> ApiResult<()> {
    if !lister.get(GROUP, BINDINGS, "", NAME).is_some_and(|binding| is_bound_to_nodes(&binding)) {
        return Ok(());
    }
    let path = format!("/apis/{GROUP}/v1/{BINDINGS}/{NAME}");
    let Some(mut binding) = caller.read(&path).await?.filter(is_bound_to_nodes) else { return Ok(()) };
    if let Some(subjects) = binding["subjects"].as_array_mut() {
        subjects.retain(|subject| !is_all_nodes(subject));
    }
    match caller.update(&path, &binding).await {
        // Another master did it, or the next round does.
        Err(error) if error.is_conflict() => Ok(()),
        Err(error) => Err(error),
        Ok(_) => {
            tracing::info!(binding = NAME, group = NODES_GROUP, "revoked the nodes' legacy permissions");
            Ok(())
        }
    }
}

fn is_bound_to_nodes(binding: &Value) -> bool {
    let mut subjects = binding["subjects"].as_array().into_iter().flatten();
    !is_left_alone(binding) && subjects.any(is_all_nodes)
}

fn is_all_nodes(subject: &Value) -> bool {
    subject["kind"] == "Group" && subject["name"] == NODES_GROUP
}

/// Takes the rule by which ingress proxies could read every Secret out of their role. A proxy of an earlier release lists all
/// certificates, and serves nothing until it has them: that much is left until the last such proxy has gone. The rule never
/// comes back, whatever a proxy says of itself later.
///
/// Only for a cluster whose masters all know the narrower rights. Called after each `pause`; `unseen_for` adds up
/// the calls in a row that saw no old proxy, so that a time in which this master saw nothing does not count.
///
/// # Errors
/// The API's.
pub async fn take_back_from_ingress(
    lister: &dyn Lister,
    caller: &ApiCaller,
    pause: Duration,
    unseen_for: &mut Duration,
) -> ApiResult<()> {
    let rule = |resources: &[&str]| json!({"verbs": ["list", "watch"], "apiGroups": [""], "resources": resources});
    let (all_secrets, all_certificates) = (rule(&["secrets", "services"]), rule(&["secrets/tls"]));
    let is_old = |rule: &Value| *rule == all_secrets || *rule == all_certificates;
    let has_old = |role: &Value| !is_left_alone(role) && role["rules"].as_array().into_iter().flatten().any(is_old);
    if !lister.get(GROUP, "clusterroles", "", INGRESS_ROLE).is_some_and(|role| has_old(&role)) {
        return Ok(());
    }
    let path = format!("/apis/{GROUP}/v1/clusterroles/{INGRESS_ROLE}");
    let Some(stored) = caller.read(&path).await?.filter(has_old) else { return Ok(()) };
    *unseen_for = if may_have_old_proxies(caller).await? { Duration::ZERO } else { *unseen_for + pause };
    let waits = *unseen_for < OLD_PROXIES_WAIT;
    let kept = stored["rules"].as_array().into_iter().flatten().filter(|rule| !is_old(rule));
    let mut role = stored.clone();
    role["rules"] = kept.chain(waits.then_some(&all_certificates)).cloned().collect();
    if role == stored {
        return Ok(());
    }
    match caller.update(&path, &role).await {
        // Another master did it, or the next round does.
        Err(error) if error.is_conflict() => return Ok(()),
        Err(error) => return Err(error),
        Ok(_) if waits => tracing::info!("ingress proxies may read all TLS Secrets until the last one is upgraded"),
        Ok(_) => tracing::info!(role = INGRESS_ROLE, "revoked the ingress proxies' legacy permissions"),
    }
    Ok(())
}

/// Takes the rule by which workers could read whole pods out of the role for network policies. Only for a cluster whose masters
/// all serve the narrower view. Agents of any release work with that view.
///
/// # Errors
/// The API's.
pub async fn take_back_whole_pods(lister: &dyn Lister, caller: &ApiCaller) -> ApiResult<()> {
    let old = json!({"verbs": ["list", "watch"], "apiGroups": [""], "resources": ["pods"]});
    let has_old =
        |role: &Value| !is_left_alone(role) && role["rules"].as_array().is_some_and(|rules| rules.contains(&old));
    if !lister.get(GROUP, "clusterroles", "", POLICIES_ROLE).is_some_and(|role| has_old(&role)) {
        return Ok(());
    }
    let path = format!("/apis/{GROUP}/v1/clusterroles/{POLICIES_ROLE}");
    let Some(mut role) = caller.read(&path).await?.filter(has_old) else { return Ok(()) };
    if let Some(rules) = role["rules"].as_array_mut() {
        rules.retain(|rule| *rule != old);
    }
    match caller.update(&path, &role).await {
        // Another master did it, or the next round does.
        Err(error) if error.is_conflict() => {}
        Err(error) => return Err(error),
        Ok(_) => {
            tracing::info!(role = POLICIES_ROLE, "revoked the workers' permission to read complete pods of other nodes")
        }
    }
    Ok(())
}

async fn may_have_old_proxies(caller: &ApiCaller) -> ApiResult<bool> {
    let list = caller.read(INGRESS_SLICES).await?.unwrap_or(Value::Null);
    match list["items"].as_array().filter(|slices| !slices.is_empty()) {
        Some(slices) => Ok(slices.iter().any(|slice| meta::annotation(slice, READS_NAMED_SECRETS) != Some("true"))),
        // A proxy has no slice while it restarts.
        None => Ok(caller.read(INGRESS_SERVICE).await?.is_some()),
    }
}
