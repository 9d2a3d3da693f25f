//! The volume claims of a StatefulSet's pods. They outlive the pods, unless the set says that they go with them.

use std::{collections::BTreeSet, ops::Range, sync::Arc};

use k8s_openapi::{
    api::{apps::v1::StatefulSet, core::v1::PersistentVolumeClaim},
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference},
};
use keelstone_client::Object;

use super::identity;
use crate::common::ownership;

/// The claim's name for the pod with this number.
pub fn name(set: &StatefulSet, template: &PersistentVolumeClaim, ordinal: i32) -> String {
    format!("{}-{}", template.name(), identity::name(set, ordinal))
}

/// The claims of the pod with this number.
pub fn of_pod(set: &StatefulSet, ordinal: i32) -> Vec<PersistentVolumeClaim> {
    let templates = set.spec.volume_claim_templates.iter().flatten();
    templates
        .map(|template| PersistentVolumeClaim {
            metadata: ObjectMeta {
                name: Some(name(set, template, ordinal)),
                namespace: Some(set.namespace().to_owned()),
                labels: Some(
                    template.metadata.labels.iter().chain(&set.spec.selector.match_labels).flatten().map(own).collect(),
                ),
                annotations: template.metadata.annotations.clone(),
                owner_references: wanted_owner(set, None).map(|owner| vec![owner]),
                ..ObjectMeta::default()
            },
            spec: template.spec.clone(),
            status: None,
        })
        .collect()
}

/// The claims among `all` that belong to the pods with these numbers. The work does not grow with the numbers, of which
/// a set may have two billion.
pub fn existing(
    set: &StatefulSet,
    ordinals: &Range<i32>,
    mut all: Vec<Arc<PersistentVolumeClaim>>,
) -> Vec<Arc<PersistentVolumeClaim>> {
    let templates = set.spec.volume_claim_templates.iter().flatten();
    let stems: BTreeSet<String> = templates.map(|template| format!("{}-{}", template.name(), set.name())).collect();
    let is_wanted = |number: &str| identity::parse_ordinal(number).is_some_and(|ordinal| ordinals.contains(&ordinal));
    all.retain(|claim| {
        claim.name().rsplit_once('-').is_some_and(|(stem, number)| stems.contains(stem) && is_wanted(number))
    });
    all
}

fn own((key, value): (&String, &String)) -> (String, String) {
    (key.clone(), value.clone())
}

/// The owner that a claim is deleted with: the pod that the set has given up (by its uid), the set itself, or none.
pub fn wanted_owner(set: &StatefulSet, leaving: Option<OwnerReference>) -> Option<OwnerReference> {
    let policy = set.spec.persistent_volume_claim_retention_policy.as_ref();
    let deletes = |when: Option<&str>| when == Some("Delete");
    match leaving {
        Some(pod) if deletes(policy.and_then(|policy| policy.when_scaled.as_deref())) => Some(pod),
        _ if deletes(policy.and_then(|policy| policy.when_deleted.as_deref())) => {
            Some(ownership::controller_reference(set))
        }
        _ => None,
    }
}

/// The name of the pod that one of the set's claims belongs to.
pub(super) fn pod_name(set: &StatefulSet, claim: &PersistentVolumeClaim) -> Option<String> {
    claim.name().rsplit_once('-').map(|(_, ordinal)| format!("{}-{ordinal}", set.name()))
}

/// The owners of a claim that are neither the set nor the claim's own pod.
pub fn other_owners(set: &StatefulSet, claim: &PersistentVolumeClaim) -> Vec<OwnerReference> {
    let pod = pod_name(set, claim);
    let is_ours =
        |owner: &OwnerReference| owner.uid == set.uid() || owner.kind == "Pod" && Some(&owner.name) == pod.as_ref();
    claim.metadata.owner_references.iter().flatten().filter(|owner| !is_ours(owner)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn set(policy: Value) -> StatefulSet {
        serde_json::from_value(json!({
            "metadata": {"name": "db", "namespace": "n", "uid": "u"},
            "spec": {"selector": {"matchLabels": {"a": "b"}}, "template": {}, "serviceName": "db",
                "persistentVolumeClaimRetentionPolicy": policy,
                "volumeClaimTemplates": [{"metadata": {"name": "data"}}]},
        }))
        .unwrap()
    }

    #[test]
    fn claims_are_named_after_their_pod() {
        let claims = of_pod(&set(json!({})), 2);
        assert_eq!(claims[0].name(), "data-db-2");
        assert_eq!((claims[0].label("a"), &claims[0].metadata.owner_references), (Some("b"), &None));
    }

    #[test]
    fn claims_are_found_among_two_billion_ordinals() {
        let names = ["data-db-0", "data-db-1", "data-db-01", "data-db-2147483646", "data-db-x-1", "logs-db-1", "data"];
        let claim = |name| Arc::new(serde_json::from_value(json!({"metadata": {"name": name}})).unwrap());
        let found = existing(&set(json!({})), &(1..i32::MAX), names.map(claim).into());
        assert_eq!(found.iter().map(|claim| claim.name()).collect::<Vec<_>>(), ["data-db-1", "data-db-2147483646"]);
    }

    #[test]
    fn another_pod_is_another_owner() {
        let owner = |kind, name, uid| json!({"apiVersion": "v1", "kind": kind, "name": name, "uid": uid});
        let owners = [owner("StatefulSet", "db", "u"), owner("Pod", "db-1", "p"), owner("Pod", "backup", "b")];
        let claim = json!({"metadata": {"name": "data-db-1", "ownerReferences": owners}});
        assert_eq!(json!(other_owners(&set(json!({})), &serde_json::from_value(claim).unwrap())), json!([owners[2]]));
    }

    #[test]
    fn a_claim_goes_with_what_the_set_says() {
        let pod = || Some(OwnerReference { kind: "Pod".into(), ..OwnerReference::default() });
        let owner = |policy, leaving| wanted_owner(&set(policy), leaving).map(|owner| owner.kind);
        let both = json!({"whenDeleted": "Delete", "whenScaled": "Delete"});
        assert_eq!(owner(json!({}), pod()), None);
        assert_eq!(owner(both.clone(), None).as_deref(), Some("StatefulSet"));
        assert_eq!(owner(both, pod()).as_deref(), Some("Pod"));
        assert_eq!(owner(json!({"whenDeleted": "Delete"}), pod()).as_deref(), Some("StatefulSet"));
    }
}
