//! Policies and conditions on requests.

use keelstone_cel::{
    Authorizer, Conditions, Decision, Question, Struct, Target, Type,
    policy::{Patch, Policy, Subject, ValidationResult, type_faults, validate},
};
use keelstone_machinery::field::{Causes, Path};
use serde_json::{Value, json};

/// Allows only to get pods.
struct Pods;

impl Authorizer for Pods {
    fn check(&self, question: &Question) -> Decision {
        let is_pod = matches!(&question.on, Target::Resource { resource, .. } if resource == "pods");
        Decision { allowed: is_pod && question.verb == "get", reason: "a reason".into(), error: None }
    }
}

fn subject<'a>(object: &'a Value, request: &'a Value, params: &'a Value) -> Subject<'a> {
    Subject { object, old_object: &Value::Null, request, params, namespace: &Value::Null, authorizer: &Pods }
}

fn request() -> Value {
    json!({
        "operation": "CREATE", "name": "p", "namespace": "n", "userInfo": {"username": "ann", "groups": ["dev"]},
        "requestResource": {"group": "", "version": "v1", "resource": "pods"},
    })
}

#[test]
fn conditions_hold_all_together() {
    let holds = |expressions: &[&str]| {
        let list: Vec<Value> = expressions.iter().map(|text| json!({"name": "a", "expression": text})).collect();
        Conditions::compile(&list).matches(&json!({"a": 1}), &Value::Null, &request(), &Pods)
    };
    assert_eq!(holds(&[]), Ok(true));
    assert_eq!(holds(&["object.a == 1", "oldObject == null", "request.userInfo.username == 'ann'"]), Ok(true));
    assert_eq!(holds(&["object.b == 1", "object.a == 2"]), Ok(false));
    assert_eq!(holds(&["object.b == 1"]), Err("expression 'object.b == 1' resulted in error: no such key: b".into()));
    assert_eq!(holds(&["authorizer.group('').resource('pods').check('get').allowed()"]), Ok(true));
    assert_eq!(holds(&["authorizer.requestResource.check('delete').allowed()"]), Ok(false));
    assert_eq!(holds(&["authorizer.path('/healthz').check('get').reason() == 'a reason'"]), Ok(true));
    assert!(holds(&["object.a"]).unwrap_err().starts_with("compilation error: must evaluate to bool but got dyn"));
}

#[test]
fn validations_say_why() {
    let policy = Policy::compile(&json!({
        "paramKind": {"apiVersion": "v1", "kind": "ConfigMap"},
        "variables": [{"name": "n", "expression": "object.n"}, {"name": "twice", "expression": "variables.n * 2"}],
        "validations": [
            {"expression": "variables.twice < 5"},
            {"expression": "variables.n < int(params.data.max)", "message": "too many", "reason": "Forbidden"},
            {"expression": "variables.n < 1", "messageExpression": "'%d is too much'.format([variables.n])"},
            {"expression": "object.nothing == 1"},
        ],
        "auditAnnotations": [{"key": "n", "valueExpression": "string(variables.n)"}, {"key": "none", "valueExpression": "null"}],
    }));
    let (object, request, params) = (json!({"n": 3}), request(), json!({"data": {"max": "2"}}));
    let subject = subject(&object, &request, &params);
    let refused = |message: &str, reason: Option<&str>| ValidationResult::Refused {
        message: message.into(),
        reason: reason.map(str::to_owned),
    };
    assert_eq!(
        policy.judge(&subject).unwrap(),
        [
            refused("failed expression: variables.twice < 5", None),
            refused("too many", Some("Forbidden")),
            refused("3 is too much", None),
            ValidationResult::Failed("expression 'object.nothing == 1' resulted in error: no such key: nothing".into()),
        ]
    );
    assert_eq!(policy.annotate(&subject).unwrap(), [("n".into(), Ok(Some("3".into()))), ("none".into(), Ok(None))]);
}

#[test]
fn mutations_are_configurations_or_operations() {
    let patch = |kind: &str, expression: &str| {
        let (field, object, request) =
            (if kind == "JSONPatch" { "jsonPatch" } else { "applyConfiguration" }, json!({"n": 3}), request());
        let policy = Policy::compile(&json!({"mutations": [{"patchType": kind, field: {"expression": expression}}]}));
        policy.patch(0, &subject(&object, &request, &Value::Null))
    };
    assert_eq!(
        patch("ApplyConfiguration", "Object{spec: Object.spec{replicas: object.n + 1, l: [Object.spec.l{a: 'b'}]}}"),
        Ok(Patch::Configuration(json!({"spec": {"replicas": 4, "l": [{"a": "b"}]}})))
    );
    let wrong = patch("ApplyConfiguration", "Object{spec: Object.status{replicas: 1}}").unwrap_err();
    assert!(
        wrong.starts_with("type mismatch: unexpected type name \"Object.status\", expected \"Object.spec\""),
        "{wrong}"
    );
    assert_eq!(
        patch("JSONPatch", "[JSONPatch{op: 'add', path: '/a/' + jsonpatch.escapeKey('b/c'), value: {'x': [1]}}]"),
        Ok(Patch::Operations(json!([{"op": "add", "path": "/a/b~1c", "value": {"x": [1]}}])))
    );
    assert!(patch("JSONPatch", "object").is_err());
}

#[test]
fn faults_are_told_with_their_place() {
    let spec = json!({
        "variables": [{"name": "a", "expression": "1 +"}],
        "validations": [{"expression": "params.a == 1"}, {"expression": "true", "messageExpression": "1"}],
    });
    let mut causes = Causes::new();
    validate(&spec, &mut causes);
    let fields: Vec<&str> = causes.list().iter().map(|cause| cause.field.as_str()).collect();
    assert_eq!(
        fields,
        ["spec.variables[0].expression", "spec.validations[0].expression", "spec.validations[1].messageExpression"]
    );
    let object = Type::Struct(Struct::new("Pod", [("name".to_owned(), Type::Text)].into()));
    let faults = type_faults(&json!({"validations": [{"expression": "object.nam == 'a'"}]}), object, None);
    let fault = "ERROR: <input>:1:7: undefined field 'nam'\n | object.nam == 'a'\n | ......^";
    assert_eq!(faults, [("spec.validations[0].expression".to_owned(), fault.to_owned())]);
    let mut causes = Causes::new();
    Conditions::validate("params.a == 1", false, &Path::new("c"), &mut causes);
    Conditions::validate("params.a == 1", true, &Path::new("c"), &mut causes);
    assert_eq!(causes.len(), 1);
}
