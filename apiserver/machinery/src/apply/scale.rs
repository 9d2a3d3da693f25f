//! The owners of a replica count. It is one field of two objects, the workload and its Scale, and has its owners in the
//! workload's managedFields.

use serde_json::{Value, json};

use super::fields::FieldSet;
use super::managed::{self, Entry};
use crate::meta;

const SCALE: &str = "autoscaling/v1";
const IN_SCALE: [&str; 2] = ["spec", "replicas"];

fn only(path: &[&str]) -> FieldSet {
    let mut set = FieldSet::default();
    path.iter().fold(&mut set, |at, name| at.field(name)).member = true;
    set
}

fn owns(entry: &Entry, field: &FieldSet) -> bool {
    !entry.fields.intersection(field).is_empty()
}

#[deprecated(note = "use `scale_owners_by_version`")]
pub fn scale_owners(object: &Value, replicas: &[&str]) -> Value {
    scale_owners_by_version(object, &|_| replicas.to_vec())
}

/// The managedFields of an object's Scale. `replicas` gives the path of the number in each API version.
pub fn scale_owners_by_version<'a>(object: &Value, replicas: &dyn Fn(&str) -> Vec<&'a str>) -> Value {
    let is_owner = |entry: &Entry| owns(entry, &only(&replicas(&entry.api_version)));
    let owners = managed::read(object).unwrap_or_default().into_iter().filter(is_owner);
    let of_scale = |entry| Entry { api_version: SCALE.to_owned(), fields: only(&IN_SCALE), ..entry };
    let mut scale = json!({"metadata": {}});
    managed::write(&mut scale, owners.map(of_scale).collect());
    scale["metadata"]["managedFields"].take()
}

#[deprecated(note = "use `settle_scale_by_version`")]
pub fn settle_scale(object: &mut Value, replicas: &[&str], scale: &Value) {
    settle_scale_by_version(object, &|_| replicas.to_vec(), scale);
}

/// Brings the owners that an applied Scale has into its object.
pub fn settle_scale_by_version<'a>(object: &mut Value, replicas: &dyn Fn(&str) -> Vec<&'a str>, scale: &Value) {
    let (field, in_scale) = (|api_version: &str| only(&replicas(api_version)), only(&IN_SCALE));
    let api_version = meta::api_version(object).to_owned();
    let is_same = |owner: &Entry, entry: &Entry| {
        let moves = !entry.applied && entry.subresource == "scale" && entry.api_version != api_version;
        !moves
            && (&owner.manager, owner.applied, &owner.subresource)
                == (&entry.manager, entry.applied, &entry.subresource)
    };
    let mut owners = managed::read(scale).unwrap_or_default();
    owners.retain(|owner| owns(owner, &in_scale));
    let mut entries = managed::read(object).unwrap_or_default();
    for entry in entries.iter_mut().filter(|entry| owns(entry, &field(&entry.api_version))) {
        match owners.iter().position(|owner| is_same(owner, entry)) {
            Some(at) => drop(owners.remove(at)),
            None => entry.fields.subtract(&field(&entry.api_version)),
        }
    }
    entries.retain(|entry| !entry.fields.is_empty());
    entries.extend(owners.into_iter().map(|owner| Entry {
        api_version: api_version.clone(),
        // Kubernetes keeps none, so these managers are the first that it merges.
        time: String::new(),
        fields: field(&api_version),
        ..owner
    }));
    // As in Kubernetes, only the next write to the object merges old managers. An update leaves the number one owner, so
    // this exceeds their limit by one at most.
    managed::write_uncapped(object, &entries, Vec::new());
}

#[cfg(test)]
mod tests {
    use super::super::apply;
    use super::*;
    use crate::gvk::GroupVersionKind;

    #[test]
    fn who_applies_a_scale_owns_the_number() {
        let path = |_: &str| vec!["spec", "replicas"];
        let entry = |manager: &str, operation: &str, fields: Value| json!({"manager": manager, "operation": operation, "apiVersion": "apps/v1", "fieldsType": "FieldsV1", "fieldsV1": fields});
        let mut object = json!({"apiVersion": "apps/v1", "kind": "Deployment", "spec": {"replicas": 1}, "metadata": {"managedFields": [
            entry("one", "Apply", json!({"f:spec": {"f:paused": {}, "f:replicas": {}}})),
        ]}});
        let scale = |replicas: i64| json!({"apiVersion": SCALE, "kind": "Scale", "metadata": {}, "spec": {"replicas": replicas}});
        let (mut seen, schema) = (scale(1), GroupVersionKind::new("autoscaling", "v1", "Scale").into());
        seen["metadata"]["managedFields"] = scale_owners_by_version(&object, &path);
        let applied = |force| apply(&schema, Some(&seen), &scale(2), "two", force, "scale", "2026-01-01T00:00:00Z");
        assert_eq!(applied(false).unwrap_err().code, 409);
        settle_scale_by_version(&mut object, &path, &applied(true).unwrap());
        let mut theirs = entry("two", "Apply", json!({"f:spec": {"f:replicas": {}}}));
        theirs["subresource"] = "scale".into();
        let ours = entry("one", "Apply", json!({"f:spec": {"f:paused": {}}}));
        assert_eq!(object["metadata"]["managedFields"], json!([ours, theirs]));
    }
}
