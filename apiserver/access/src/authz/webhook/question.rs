//! A request in the form in which webhooks are asked: the `spec` of a SubjectAccessReview.

use keelstone_machinery::selector::{FieldOperator, Operator};
use serde_json::{Map, Value, json};

use crate::{Attributes, User};

/// The verbs whose selectors say what a request is about.
const SELECTING: [&str; 3] = ["list", "watch", "deletecollection"];

/// As it is sent: without empty fields, as Go writes it. `groups` is the name of that field, which was another in v1beta1.
pub(super) fn spec(asked: &Attributes, groups: &str) -> Value {
    let User { name, uid, groups: of, extra } = &asked.user;
    let (what, about) = target(asked);
    let about = about.into_iter().filter(|(_, value)| !is_empty(value)).collect::<Map<_, _>>();
    let spec = [
        (what, json!(about)),
        ("user", json!(name)),
        (groups, json!(of)),
        ("extra", json!(extra)),
        ("uid", json!(uid)),
    ];
    spec.into_iter()
        .filter(|(field, value)| *field == what || !is_empty(value))
        .map(|(field, value)| (field.to_owned(), value))
        .collect()
}

/// As conditions see it: with all texts, also empty ones.
pub(super) fn seen(asked: &Attributes) -> Value {
    let User { name, uid, groups, extra } = &asked.user;
    let (what, about) = target(asked);
    let about = about.into_iter().filter(|(_, value)| !value.is_null()).collect::<Map<_, _>>();
    json!({"user": name, "uid": uid, "groups": groups, "extra": extra, what: about})
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.is_empty(),
        Value::Array(list) => list.is_empty(),
        Value::Object(map) => map.is_empty(),
        _ => false,
    }
}

/// The name of the field that holds the request's attributes, and the attributes. An absent selector is null.
fn target(asked: &Attributes) -> (&'static str, Map<String, Value>) {
    let fields = if asked.is_resource {
        let (fields, labels) =
            if SELECTING.contains(&asked.verb.as_str()) { selectors(asked) } else { Default::default() };
        json!({
            "namespace": asked.namespace, "verb": asked.verb, "group": asked.group, "version": asked.version,
            "resource": asked.resource, "subresource": asked.subresource, "name": asked.name,
            "fieldSelector": fields, "labelSelector": labels,
        })
    } else {
        json!({"path": asked.path, "verb": asked.verb})
    };
    let Value::Object(fields) = fields else { return ("", Map::new()) };
    (if asked.is_resource { "resourceAttributes" } else { "nonResourceAttributes" }, fields)
}

/// Of fields and of labels. What has no form here is left out: that asks for more objects.
fn selectors(asked: &Attributes) -> (Value, Value) {
    let fields = asked.field_selector.requirements.iter().map(|requirement| {
        let operator = if requirement.operator == FieldOperator::Equals { "In" } else { "NotIn" };
        json!({"key": requirement.field, "operator": operator, "values": [requirement.value]})
    });
    let labels = asked.label_selector.requirements().iter().filter_map(|requirement| {
        let operator = match requirement.operator {
            Operator::In => "In",
            Operator::NotIn => "NotIn",
            Operator::Exists => "Exists",
            Operator::DoesNotExist => "DoesNotExist",
            Operator::GreaterThan | Operator::LessThan => return None,
        };
        let mut shown = json!({"key": requirement.key, "operator": operator});
        if !requirement.values.is_empty() {
            shown["values"] = json!(requirement.values);
        }
        Some(shown)
    });
    let of = |requirements: Vec<Value>| match requirements.is_empty() {
        true => Value::Null,
        false => json!({"requirements": requirements}),
    };
    (of(fields.collect()), of(labels.collect()))
}

#[cfg(test)]
mod tests {
    use keelstone_machinery::selector::{FieldSelector, LabelSelector};

    use super::*;

    #[test]
    fn questions_have_upstreams_form() {
        let mut ann = User::new("ann", &["dev"]);
        ann.extra.insert("scopes".into(), vec!["a".into()]);
        let list = Attributes {
            version: "v1".into(),
            field_selector: FieldSelector::parse("spec.nodeName=n1").unwrap(),
            label_selector: LabelSelector::parse("app in (a),!old,n>1").unwrap(),
            ..Attributes::resource(&ann, "list", "", "pods", "x", "")
        };
        let user = json!({"user": "ann", "groups": ["dev"], "extra": {"scopes": ["a"]}});
        let mut wanted = user.clone();
        wanted["resourceAttributes"] = json!({
            "namespace": "x", "verb": "list", "version": "v1", "resource": "pods",
            "fieldSelector": {"requirements": [{"key": "spec.nodeName", "operator": "In", "values": ["n1"]}]},
            "labelSelector": {"requirements": [
                {"key": "app", "operator": "In", "values": ["a"]}, {"key": "old", "operator": "DoesNotExist"}]},
        });
        let mut asked = spec(&list, "groups");
        let sort = |selector: &mut Value| {
            selector["requirements"].as_array_mut().unwrap().sort_by_key(|r| r["key"].as_str().unwrap().to_owned());
        };
        sort(&mut asked["resourceAttributes"]["labelSelector"]);
        assert_eq!(asked, wanted);
        // Selectors of a write say nothing.
        let update = Attributes { verb: "update".into(), ..list };
        assert_eq!(spec(&update, "groups")["resourceAttributes"].get("fieldSelector"), None);
        let path = Attributes { user: ann, verb: "get".into(), path: "/metrics".into(), ..Attributes::default() };
        let asked = spec(&path, "group");
        assert_eq!(
            (&asked["group"], &asked["nonResourceAttributes"]),
            (&json!(["dev"]), &json!({"path": "/metrics", "verb": "get"}))
        );
        assert_eq!(seen(&path)["uid"], "");
    }
}
