//! The APIServices of the group versions that this server serves itself.

use std::collections::BTreeSet;

use keelstone_machinery::{meta, status::ApiResult};
use serde_json::{Value, json};

use super::{GROUP, SERVICES};
use crate::{bootstrap::ApiCaller, state::State, virtual_resources::VIRTUAL};

/// `onstart` for what is always there, `true` for what may go again.
const MANAGED: &str = "kube-aggregator.kubernetes.io/automanaged";
/// Priorities of a group, and of its version v1. Clients prefer the highest, and discovery names it first.
const PRIORITIES: [(&str, i64, i64); 22] = [
    ("", 18_000, 1),
    // It describes the others, and has no APIService of its own.
    (GROUP, 17_900, 0),
    ("apps", 17_800, 15),
    ("events.k8s.io", 17_750, 15),
    ("authentication.k8s.io", 17_700, 15),
    ("authorization.k8s.io", 17_600, 15),
    ("autoscaling", 17_500, 15),
    ("batch", 17_400, 15),
    ("certificates.k8s.io", 17_300, 15),
    ("networking.k8s.io", 17_200, 15),
    ("policy", 17_100, 15),
    ("rbac.authorization.k8s.io", 17_000, 15),
    ("storage.k8s.io", 16_800, 15),
    ("apiextensions.k8s.io", 16_700, 15),
    ("admissionregistration.k8s.io", 16_700, 15),
    ("scheduling.k8s.io", 16_600, 15),
    ("coordination.k8s.io", 16_500, 15),
    ("node.k8s.io", 16_300, 15),
    ("discovery.k8s.io", 16_200, 15),
    ("resource.k8s.io", 16_200, 21),
    ("flowcontrol.apiserver.k8s.io", 16_100, 21),
    ("storagemigration.k8s.io", 15_800, 15),
];
/// The group and version priorities of custom resources.
const CUSTOM: (i64, i64) = (1_000, 100);

/// The priority of a group among all groups.
pub fn group_priority(group: &str) -> i64 {
    PRIORITIES.iter().find(|(known, ..)| *known == group).map_or(CUSTOM.0, |(_, of_group, _)| *of_group)
}

/// Creates the missing APIServices, and deletes the managed ones whose group version is gone.
///
/// # Errors
/// The API's error.
pub async fn register(state: &State, caller: &ApiCaller) -> ApiResult<()> {
    let stores = state.registry.iter();
    let infos = stores.iter().map(|store| store.info()).chain(VIRTUAL.iter());
    let served: BTreeSet<(&str, &str)> = infos.map(|info| (info.group, info.version)).collect();
    let known = state.lister.list(GROUP, "apiservices", None);
    let names: BTreeSet<&str> = known.iter().map(|service| meta::name(service)).collect();
    for wanted in served.iter().filter_map(|(group, version)| service(group, version)) {
        if !names.contains(meta::name(&wanted)) {
            match caller.create(SERVICES, &wanted).await {
                Err(error) if !error.is_already_exists() => return Err(error),
                _ => {}
            }
        }
    }
    for service in known.iter().filter(|service| meta::label(service, MANAGED) == Some("true")) {
        let text = |field: &str| service["spec"][field].as_str().unwrap_or_default();
        if !served.contains(&(text("group"), text("version"))) {
            match caller.delete(&format!("{SERVICES}/{}", meta::name(service))).await {
                Err(error) if !error.is_not_found() => return Err(error),
                _ => {}
            }
        }
    }
    Ok(())
}

fn service(group: &str, version: &str) -> Option<Value> {
    let known = PRIORITIES.iter().find(|(known, ..)| *known == group);
    let (of_group, of_version, managed) = match known {
        Some((_, _, 0)) => return None,
        // v2 before v1.
        Some((_, of_group, of_version)) if version == "v1" => (*of_group, *of_version, "onstart"),
        Some((_, of_group, of_version)) => (*of_group, of_version * 2, "onstart"),
        None => (CUSTOM.0, CUSTOM.1, "true"),
    };
    let mut spec = json!({"version": version, "groupPriorityMinimum": of_group, "versionPriority": of_version});
    if !group.is_empty() {
        spec["group"] = json!(group);
    }
    Some(json!({
        "apiVersion": format!("{GROUP}/v1"), "kind": "APIService",
        "metadata": {"name": format!("{version}.{group}"), "labels": {MANAGED: managed}}, "spec": spec,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_and_versions_have_their_priorities() {
        let of = |group, version| {
            service(group, version).map(|service| {
                let number = |field: &str| service["spec"][field].as_i64().unwrap();
                (meta::name(&service).to_owned(), number("groupPriorityMinimum"), number("versionPriority"))
            })
        };
        assert_eq!(of("", "v1"), Some(("v1.".into(), 18_000, 1)));
        assert_eq!(of("autoscaling", "v2"), Some(("v2.autoscaling".into(), 17_500, 30)));
        assert_eq!(of("example.com", "v1alpha1"), Some(("v1alpha1.example.com".into(), 1_000, 100)));
        assert_eq!(of(GROUP, "v1"), None);
    }
}
