//! Rules of schemas, on objects as they are made and changed.

use keelstone_cel::Rules;
use keelstone_machinery::field::{Causes, Path};
use serde_json::{Value, json};

fn causes(causes: Causes) -> Vec<String> {
    causes.into_vec().into_iter().map(|cause| format!("{}: {}", cause.field, cause.message)).collect()
}

/// A schema of `spec` with these fields and rules.
fn schema(fields: Value, rules: Value) -> Value {
    json!({"type": "object", "properties": {
        "spec": {"type": "object", "properties": fields, "x-kubernetes-validations": rules},
    }})
}

fn check(schema: &Value, new: Value, old: Option<Value>) -> (Vec<String>, Vec<String>) {
    let found = Rules::compile(schema).check(&json!({"spec": new}), old.map(|old| json!({"spec": old})).as_ref());
    (causes(found.causes), found.warnings)
}

fn faults(schema: &Value) -> Vec<String> {
    let mut found = Causes::new();
    Rules::validate(schema, &Path::new("schema"), &mut found);
    causes(found)
}

#[test]
fn a_rule_that_fails_says_why() {
    let fields = json!({"min": {"type": "integer"}, "max": {"type": "integer"}, "name": {"type": "string"}});
    for (rule, expected) in [
        (json!({"rule": "self.min <= self.max"}), "spec: Invalid value: failed rule: self.min <= self.max"),
        (json!({"rule": "self.min <= self.max", "message": " too small "}), "spec: Invalid value: too small"),
        (
            json!({"rule": "self.min <= self.max", "messageExpression": "'%d > %d'.format([self.min, self.max])"}),
            "spec: Invalid value: 3 > 2",
        ),
        (
            json!({"rule": "self.min <= self.max", "fieldPath": ".min", "reason": "FieldValueForbidden", "message": "no"}),
            "spec.min: Forbidden: no",
        ),
        (
            json!({"rule": "self.name == 'a'"}),
            "spec: Invalid value: \"object\": no such key: name evaluating rule: self.name == 'a'",
        ),
    ] {
        let schema = schema(fields.clone(), json!([rule]));
        assert_eq!(faults(&schema), [""; 0]);
        assert_eq!(check(&schema, json!({"min": 3, "max": 2}), None).0, [expected]);
    }
    let schema = schema(fields, json!([{"rule": "self.min <= self.max"}]));
    assert_eq!(check(&schema, json!({"min": 2, "max": 2}), None).0, [""; 0]);
}

#[test]
fn transitions_need_an_old_value() {
    let immutable = json!({"type": "string", "maxLength": 9, "x-kubernetes-validations": [{"rule": "self == oldSelf", "message": "is immutable"}]});
    let list = |kind: &str| {
        json!({"type": "array", "maxItems": 9, "x-kubernetes-list-type": kind, "x-kubernetes-list-map-keys": ["name"], "items": {
            "type": "object", "required": ["name"], "properties": {"name": {"type": "string"}, "a": immutable},
        }})
    };
    let one = schema(json!({"a": immutable}), json!([]));
    assert_eq!(check(&one, json!({"a": "x"}), None).0, [""; 0]);
    assert_eq!(check(&one, json!({"a": "x"}), Some(json!({}))).0, [""; 0]);
    assert_eq!(
        check(&one, json!({"a": "x"}), Some(json!({"a": "y"}))).0,
        ["spec.a: Invalid value: \"x\": is immutable"]
    );

    let keyed = schema(json!({"l": list("map")}), json!([]));
    let (new, old) =
        (json!({"l": [{"name": "2", "a": "x"}, {"name": "1", "a": "x"}]}), json!({"l": [{"name": "1", "a": "y"}]}));
    assert_eq!(check(&keyed, new, Some(old)).0, ["spec.l[1].a: Invalid value: \"x\": is immutable"]);
    let why = "oldSelf cannot be used on the uncorrelatable portion of the schema within schema.properties[spec].properties[l]";
    let loose = faults(&schema(json!({"l": list("atomic")}), json!([])));
    assert!(loose.len() == 1 && loose[0].ends_with(why), "{loose:?}");

    let optional = json!([{"rule": "oldSelf.hasValue() || self.a == 'x'", "optionalOldSelf": true}]);
    let optional = schema(json!({"a": {"type": "string"}}), optional);
    assert_eq!(faults(&optional), [""; 0]);
    assert_eq!(check(&optional, json!({"a": "y"}), None).0.len(), 1);
    assert_eq!(check(&optional, json!({"a": "y"}), Some(json!({}))).0, [""; 0]);
}

#[test]
fn what_stays_as_it_was_is_only_warned_about() {
    let schema = schema(json!({"a": {"type": "integer"}}), json!([{"rule": "self.a > 1"}]));
    let (errors, warnings) = check(&schema, json!({"a": 1}), Some(json!({"a": 1})));
    assert_eq!((errors.len(), warnings), (0, vec!["spec: Invalid value: failed rule: self.a > 1".to_owned()]));
    assert_eq!(check(&schema, json!({"a": 0}), Some(json!({"a": 1}))).0.len(), 1);
}

#[test]
fn names_are_escaped_and_embedded_resources_have_metadata() {
    let fields = json!({
        "a-b": {"type": "string"}, "namespace": {"type": "string"},
        "pod": {"type": "object", "x-kubernetes-embedded-resource": true, "x-kubernetes-preserve-unknown-fields": true},
    });
    let rule = "self.a__dash__b == 'x' && self.__namespace__ == 'y' && self.pod.metadata.name == 'z'";
    let schema = schema(fields, json!([{"rule": rule}]));
    assert_eq!(faults(&schema), [""; 0]);
    let object =
        json!({"a-b": "x", "namespace": "y", "pod": {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "z"}}});
    assert_eq!(check(&schema, object, None).0, [""; 0]);
}

#[test]
fn costs_have_bounds() {
    let list = |bounds: Value| {
        let mut list = json!({"type": "array", "items": {"type": "string"}});
        list.as_object_mut().unwrap().extend(bounds.as_object().unwrap().clone());
        list
    };
    let rules = json!([{"rule": "self.l.all(x, self.l.all(y, x == y || x != y))"}]);
    let found = faults(&schema(json!({"l": list(json!({}))}), rules.clone()));
    assert!(
        found[0].contains("rule: Forbidden: estimated rule cost exceeds budget by factor of more than 100x"),
        "{found:?}"
    );
    let bounded = schema(json!({"l": list(json!({"maxItems": 1000}))}), rules);
    let many: Vec<String> = (0..1000).map(|number| number.to_string()).collect();
    let (found, _) = check(&bounded, json!({"l": many}), None);
    assert!(found.len() == 1 && found[0].contains("'operation cancelled: actual cost limit exceeded'"), "{found:?}");
}

#[test]
fn faults_of_rules_are_told_when_they_are_written() {
    let found = faults(&schema(
        json!({"a": {"type": "integer"}}),
        json!([
            {"rule": "self.a"}, {"rule": "self.b > 1"}, {"rule": "self.a > 1", "messageExpression": "1"},
            {"rule": "self.a > 1", "optionalOldSelf": true},
        ]),
    ));
    let expected = [
        "cel expression must evaluate to a bool",
        "compilation failed: ERROR: <input>:1:5: undefined field 'b'\n | self.b > 1\n | ....^",
        "messageExpression must evaluate to a string",
        "may not be set if oldSelf is not used in rule",
    ];
    assert_eq!(found.len(), expected.len(), "{found:?}");
    assert!(found.iter().zip(expected).all(|(found, expected)| found.ends_with(expected)), "{found:?}");
    let found = faults(&schema(
        json!({}),
        json!([{"rule": " "}, {"rule": "true", "message": "a\nb", "reason": "X", "fieldPath": ".x"}]),
    ));
    assert_eq!(found.len(), 4, "{found:?}");
}
