use keelstone_machinery::{gvk::GroupResource, meta};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{Moment, authors, mask};

/// The labels of the endpoints that controllers derive from pods, which are a Service's status in all but name.
const DERIVED: [(&str, &str); 2] = [
    ("endpoints.kubernetes.io/managed-by", "endpoint-controller"),
    ("endpointslice.kubernetes.io/managed-by", "endpointslice-controller.k8s.io"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Action {
    Created,
    Changed,
    /// Only the status or the managedFields have changed, or a controller has reported in another way.
    Status,
    /// The deletion has begun, and waits for finalizers or a grace period.
    Deleting,
    Deleted,
    /// One of the two versions cannot be decrypted or parsed.
    Unreadable,
}

/// One write to an object.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Change {
    #[serde(flatten)]
    pub at: Moment,
    pub group: String,
    pub resource: String,
    pub namespace: String,
    pub name: String,
    pub action: Action,
    /// The field managers that made it. The store does not know users, nor who deleted an object or a field.
    pub authors: Vec<String>,
    /// In the stored API version; null if the object did not exist.
    pub before: Value,
    pub after: Value,
    /// Why it is [`Action::Unreadable`].
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub error: String,
}

impl Change {
    /// `versions` are the object before and after the write, or the reason why one cannot be read.
    pub fn new(
        at: Moment,
        GroupResource { group, resource }: GroupResource,
        (namespace, name): (String, String),
        versions: Result<(Value, Value), String>,
    ) -> Self {
        let error = versions.as_ref().err().cloned().unwrap_or_default();
        let (mut before, mut after) = versions.unwrap_or_default();
        let writers = authors::of(&before, &after);
        let is_report = !writers.is_empty() && writers.iter().all(|entry| entry["subresource"] == "status")
            || DERIVED.iter().any(|(key, value)| meta::label(&after, key) == Some(value));
        let action = match (&before, &after) {
            (Value::Null, Value::Null) => Action::Unreadable,
            (Value::Null, _) => Action::Created,
            (_, Value::Null) => Action::Deleted,
            _ if meta::deletion_timestamp(&before).is_none() && meta::deletion_timestamp(&after).is_some() => {
                Action::Deleting
            }
            _ if is_report || is_same_but_for_status(&before, &after) => Action::Status,
            _ => Action::Changed,
        };
        let authors = writers.iter().filter_map(|entry| Some(entry["manager"].as_str()?.to_owned())).collect();
        mask(&mut before, &mut after);
        Self { at, group, resource, namespace, name, action, authors, before, after, error }
    }

    /// The newer of the two versions that exists.
    pub fn object(&self) -> &Value {
        if self.after.is_null() { &self.before } else { &self.after }
    }
}

fn is_same_but_for_status(before: &Value, after: &Value) -> bool {
    let is_same = |before: &Value, after: &Value, ignored: [&str; 2]| {
        let keys = [before, after].into_iter().filter_map(Value::as_object).flatten().map(|(key, _)| key.as_str());
        keys.filter(|key| !ignored.contains(key)).all(|key| before[key] == after[key])
    };
    is_same(before, after, ["status", "metadata"])
        && is_same(&before["metadata"], &after["metadata"], ["managedFields", "resourceVersion"])
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_change_has_its_action_and_its_authors() {
        let old = json!({
            "metadata": {"annotations": {"revision": "1"}, "managedFields": [
                {"manager": "helm", "fieldsV1": {"f:spec": {"f:list": {r#"k:{"name":"a"}"#: {".": {}, "f:image": {}}}}}},
                {"manager": "ann", "fieldsV1": {"f:spec": {".": {}, "f:size": {}, "f:set": {r#"v:"b""#: {}}}}},
                {"manager": "controller", "subresource": "status",
                 "fieldsV1": {"f:status": {}, "f:metadata": {"f:annotations": {"f:revision": {}}}}},
            ]},
            "spec": {"list": [{"name": "a", "image": 1, "node": 1}], "size": 1, "set": ["a"]}, "status": 1,
        });
        let seen = |before: &Value, after: &Value| {
            let versions = Ok((before.clone(), after.clone()));
            let change = Change::new(Moment::default(), GroupResource::default(), Default::default(), versions);
            (change.action, change.authors.join(","))
        };
        for (pointer, value, action, authors) in [
            ("/spec/list/0/image", json!(2), Action::Changed, "helm"),
            ("/spec/list/0/node", json!(2), Action::Changed, ""),
            ("/spec/size", json!(2), Action::Changed, "ann"),
            ("/spec/set", json!(["a", "b"]), Action::Changed, "ann"),
            ("/status", json!(2), Action::Status, "controller"),
            ("/metadata/annotations/revision", json!("2"), Action::Status, "controller"),
        ] {
            let mut new = old.clone();
            *new.pointer_mut(pointer).unwrap() = value;
            assert_eq!(seen(&old, &new), (action, authors.into()), "{pointer}");
        }
        let mut going = old.clone();
        meta::set_deletion_timestamp(&mut going, "1970-01-01T00:01:40Z");
        assert_eq!(seen(&Value::Null, &old), (Action::Created, "helm,ann,controller".into()));
        assert_eq!(seen(&old, &going), (Action::Deleting, String::new()));
        assert_eq!(seen(&going, &Value::Null), (Action::Deleted, String::new()));
    }
}
