//! What people wrote, as opposed to what the cluster has made or added. Pure.

use keelstone_machinery::meta;
use serde_json::{Map, Value, json};

use crate::inventory::{CLAIM, NAMESPACE, SECRET, SERVICE, VOLUME, items, kind_of, text};

/// On a claim that was restored without its data: the volume that it had.
pub const REPLACES_VOLUME: &str = "keelstone.io/replaces-volume";

/// The starts of the annotations that controllers maintain.
const GENERATED_ANNOTATIONS: [&str; 10] = [
    "deployment.kubernetes.io/",
    "deprecated.daemonset.template.generation",
    "endpoints.kubernetes.io/",
    "kubernetes.io/service-account.uid",
    "pv.kubernetes.io/bind-completed",
    "pv.kubernetes.io/bound-by-controller",
    "volume.beta.kubernetes.io/storage-provisioner",
    "volume.kubernetes.io/storage-",
    "keelstone.io/announced-by",
    REPLACES_VOLUME,
];
const JOB_LABELS: [&str; 2] = ["controller-uid", "batch.kubernetes.io/controller-uid"];

/// The part of an object that an undo compares and restores. Its owner references have no UIDs.
pub fn written(object: &Value) -> Value {
    let mut content = object.clone();
    remove(&mut content, "", &["status"]);
    let kept = ["name", "generateName", "namespace", "labels", "annotations", "ownerReferences"];
    meta::metadata_mut(&mut content).into_iter().for_each(|all| all.retain(|key, _| kept.contains(&key.as_str())));
    if let Some(Value::Object(all)) = content.pointer_mut("/metadata/annotations") {
        all.retain(|key, _| !GENERATED_ANNOTATIONS.iter().any(|start| key.starts_with(start)));
    }
    for owner in content.pointer_mut("/metadata/ownerReferences").and_then(Value::as_array_mut).into_iter().flatten() {
        remove(owner, "", &["uid"]);
    }
    match kind_of(object) {
        NAMESPACE => remove(&mut content, "", &["spec"]),
        CLAIM => remove(&mut content, "/metadata/annotations", &["volume.kubernetes.io/selected-node"]),
        SECRET if is_token(object) => remove(&mut content, "", &["data"]),
        ("rbac.authorization.k8s.io", "ClusterRole") if object["aggregationRule"].is_object() => {
            remove(&mut content, "", &["rules"]);
        }
        ("", "Pod") => {
            remove(&mut content, "/spec", &["ephemeralContainers"]);
            remove(&mut content, "/metadata/labels", &["topology.kubernetes.io/zone", "topology.kubernetes.io/region"]);
            // A binding makes no manager the owner of the field.
            if owners_of(object, "nodeName").next().is_none() {
                remove(&mut content, "/spec", &["nodeName"]);
            }
        }
        ("batch", "Job") if object["spec"]["manualSelector"] != true => {
            remove(&mut content, "/spec", &["selector"]);
            remove(&mut content, "/metadata/labels", &JOB_LABELS);
            remove(&mut content, "/spec/template/metadata/labels", &JOB_LABELS);
        }
        _ => {}
    }
    meta::metadata_mut(&mut content)
        .into_iter()
        .for_each(|all| all.retain(|_, value| *value != json!({}) && *value != json!([])));
    content
}

/// Gives `wanted` the values of today's object that cannot change, or that are not the user's to set.
pub fn keep_fixed(wanted: &mut Value, live: &Value) {
    let has_address = |service: &Value| !["", "None"].contains(&text(&service["spec"]["clusterIP"]));
    let fixed: &[&str] = match kind_of(live) {
        SERVICE if has_address(wanted) && has_address(live) => &["clusterIP", "clusterIPs"],
        CLAIM => return wanted["spec"] = live["spec"].clone(),
        VOLUME => &["claimRef", "capacity"],
        _ if owners_of(live, "replicas").any(|manager| manager == "horizontal-pod-autoscaler") => &["replicas"],
        _ => &[],
    };
    for field in fixed {
        match live["spec"].get(field) {
            Some(value) => wanted["spec"][field] = value.clone(),
            None => remove(wanted, "/spec", &[field]),
        }
    }
}

/// Makes in `object` the changes that lead from `from` to `to`, and leaves the rest of it. The API server limits the
/// depth of objects, and so of this recursion.
pub fn carry_over(object: &mut Map<String, Value>, from: &Map<String, Value>, to: &Map<String, Value>) {
    let none = Map::new();
    for key in
        from.keys().chain(to.keys().filter(|key| !from.contains_key(*key))).filter(|key| from.get(*key) != to.get(*key))
    {
        let [old, new] = [from, to].map(|map| map.get(key).map_or(Some(&none), Value::as_object));
        match (object.get_mut(key).and_then(Value::as_object_mut), old.zip(new), to.get(key)) {
            (Some(inner), Some((old, new)), wanted) => {
                carry_over(inner, old, new);
                if inner.is_empty() && wanted.is_none() {
                    object.remove(key);
                }
            }
            (.., Some(wanted)) => drop(object.insert(key.clone(), wanted.clone())),
            (.., None) => drop(object.remove(key)),
        }
    }
}

/// The cluster fills such a Secret with a token for one UID of its ServiceAccount.
pub fn is_token(secret: &Value) -> bool {
    secret["type"] == "kubernetes.io/service-account-token"
}

/// Whether a Job or a Pod has run to its end.
pub fn is_finished(object: &Value) -> bool {
    let is_end = |one: &Value| ["Complete", "Failed"].contains(&text(&one["type"])) && one["status"] == "True";
    match kind_of(object) {
        ("batch", "Job") => items(&object["status"]["conditions"]).iter().any(is_end),
        ("", "Pod") => ["Succeeded", "Failed"].contains(&text(&object["status"]["phase"])),
        _ => false,
    }
}

/// The managers of a field of the spec.
fn owners_of<'a>(object: &'a Value, field: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let key = format!("f:{field}");
    let owners =
        meta::managed_fields(object).iter().filter(move |entry| entry["fieldsV1"]["f:spec"].get(&key).is_some());
    owners.map(|entry| text(&entry["manager"]))
}

/// Removes keys from the map at a JSON pointer, if there is one.
pub fn remove(object: &mut Value, pointer: &str, keys: &[&str]) {
    if let Some(Value::Object(map)) = object.pointer_mut(pointer) {
        map.retain(|key, _| !keys.contains(&key.as_str()));
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn map() -> impl Strategy<Value = Map<String, Value>> {
        let map = |inner| prop::collection::btree_map("[abc]", inner, 0..3).prop_map(Map::from_iter);
        let leaf = prop_oneof![Just(json!(null)), Just(json!(1)), Just(json!([2]))];
        map(leaf.prop_recursive(3, 12, 3, move |inner| map(inner).prop_map(Value::Object)).boxed())
    }

    proptest! {
        #[test]
        fn changes_are_carried_over_and_the_rest_stays(from in map(), to in map()) {
            let mut object = from.clone();
            object.insert("status".into(), json!(3));
            carry_over(&mut object, &from, &to);
            prop_assert_eq!(object.remove("status"), Some(json!(3)));
            prop_assert_eq!(object, to);
        }
    }
}
