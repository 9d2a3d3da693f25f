//! Admission policies with their bindings and parameters.

use std::sync::Arc;

use keelstone_access::{
    FixedLister, Lister, User,
    admission::{
        Notes, Operation, Request, Rounds,
        policy::{Form, Policies},
    },
    authz::Rbac,
};
use keelstone_machinery::{gvk::GroupVersionKind, schema::Schema, status::ApiStatus};
use serde_json::{Value, json};

const GROUP: &str = "admissionregistration.k8s.io";

fn policies(kind: &str, policy: Value, binding: Value) -> Policies {
    let mut fixed = FixedLister::default();
    fixed.add("", "namespaces", json!({"metadata": {"name": "n", "labels": {"a": "b"}}}));
    let rule = json!({"operations": ["*"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"]});
    let mut spec = json!({"matchConstraints": {"resourceRules": [rule]}});
    spec.as_object_mut().unwrap().extend(policy.as_object().unwrap().clone());
    fixed.add(GROUP, &format!("{kind}admissionpolicies"), json!({"metadata": {"name": "p"}, "spec": spec}));
    let mut spec = json!({"policyName": "p", "validationActions": ["Deny"]});
    spec.as_object_mut().unwrap().extend(binding.as_object().unwrap().clone());
    fixed.add(GROUP, &format!("{kind}admissionpolicybindings"), json!({"metadata": {"name": "b"}, "spec": spec}));
    let lister: Arc<dyn Lister> = Arc::new(fixed);
    Policies::new(lister.clone(), Rbac::new(lister))
}

fn pod() -> (Request, Value) {
    let request = Request {
        operation: Operation::Create,
        user: User::new("ann", &["dev"]),
        version: "v1".into(),
        resource: "pods".into(),
        namespace: "n".into(),
        name: "x".into(),
        kind: GroupVersionKind::new("", "v1", "Pod"),
        ..Request::default()
    };
    (request, json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "x", "labels": {"a": "1"}}, "spec": {}}))
}

async fn validate(policy: Value, binding: Value) -> (Result<(), ApiStatus>, Notes) {
    let ((request, object), mut notes) = (pod(), Notes::default());
    let found = policies("validating", policy, binding).validate(&request, Some(&object), None, &mut notes).await;
    (found, notes)
}

#[tokio::test]
async fn a_failed_validation_does_what_its_binding_says() {
    let never = json!({"validations": [{"expression": "object.metadata.name != 'x'", "message": "no x"}]});
    let (found, _) = validate(never.clone(), json!({})).await;
    let status = found.unwrap_err();
    let why = "pods \"x\" is forbidden: ValidatingAdmissionPolicy 'p' with binding 'b' denied request: no x";
    assert_eq!((status.code, status.reason.as_str(), status.message.as_str()), (422, "Invalid", why));
    let (found, notes) = validate(never, json!({"validationActions": ["Warn", "Audit"]})).await;
    assert_eq!(found, Ok(()));
    let warning = "Validation failed for ValidatingAdmissionPolicy 'p' with binding 'b': no x";
    assert_eq!(notes.warnings(), [warning]);
    assert!(
        notes.annotations()["validation.policy.admission.k8s.io/validation_failure"].contains("\"message\":\"no x\"")
    );
}

#[tokio::test]
async fn errors_refuse_unless_the_policy_ignores_them() {
    let policy = |fails: &str| json!({"failurePolicy": fails, "validations": [{"expression": "object.a == 1"}]});
    let (found, _) = validate(policy("Fail"), json!({})).await;
    assert!(found.unwrap_err().message.ends_with("expression 'object.a == 1' resulted in error: no such key: a"));
    assert_eq!(validate(policy("Ignore"), json!({})).await.0, Ok(()));
    let params = json!({"paramKind": {"apiVersion": "v1", "kind": "Lamp"}, "validations": [{"expression": "true"}]});
    let (found, _) = validate(params, json!({"paramRef": {"name": "a"}})).await;
    assert!(
        found.unwrap_err().message.ends_with("failed to configure binding: paramKind kind `v1, Kind=Lamp` not known")
    );
}

#[tokio::test]
async fn rules_selectors_and_conditions_leave_requests_out() {
    let never = |change: Value| {
        let mut policy = json!({"validations": [{"expression": "false"}]});
        policy.as_object_mut().unwrap().extend(change.as_object().unwrap().clone());
        policy
    };
    assert!(validate(never(json!({})), json!({})).await.0.is_err());
    for (change, binding) in [
        (json!({"matchConditions": [{"name": "c", "expression": "request.userInfo.username == 'bob'"}]}), json!({})),
        (json!({}), json!({"matchResources": {"namespaceSelector": {"matchLabels": {"a": "c"}}}})),
        (json!({}), json!({"matchResources": {"objectSelector": {"matchLabels": {"a": "2"}}}})),
        (json!({}), json!({"policyName": "other"})),
    ] {
        assert_eq!(validate(never(change.clone()), binding.clone()).await.0, Ok(()), "{change} {binding}");
    }
}

#[tokio::test]
async fn mutations_are_laid_over_the_object() {
    let schema = Schema::from(GroupVersionKind::new("", "v1", "Pod"));
    let form = Form { schema: &schema, finish: &|_| Ok(()) };
    let mutate = |mutations: Value, again: &'static str| {
        let policies = policies("mutating", json!({"mutations": mutations, "reinvocationPolicy": again}), json!({}));
        let (form, (request, mut object)) = (&form, pod());
        async move {
            let mut rounds = Rounds::default();
            let first = policies.mutate(&request, &mut object, None, &mut rounds, form).await?;
            // Somebody else has his turn between the rounds.
            object["metadata"]["labels"]["c"] = json!("3");
            let second = policies.mutate(&request, &mut object, None, &mut rounds, form).await?;
            Ok::<_, ApiStatus>((first, second, object))
        }
    };
    let apply = |text: &str| json!({"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": text}});
    let patch = |text: &str| json!({"patchType": "JSONPatch", "jsonPatch": {"expression": text}});
    let both = json!([
        apply("Object{metadata: Object.metadata{labels: {'b': '2'}}}"),
        patch("[JSONPatch{op: 'add', path: '/spec/nodeName', value: object.metadata.labels.?c.orValue('none')}]"),
    ]);
    for (again, second, node) in [("Never", false, "none"), ("IfNeeded", true, "3")] {
        let (first, changed, object) = mutate(both.clone(), again).await.unwrap();
        assert_eq!((first, changed, &object["spec"]), (true, second, &json!({"nodeName": node})));
        assert_eq!(object["metadata"]["labels"], json!({"a": "1", "b": "2", "c": "3"}));
    }
    let test = json!([patch("[JSONPatch{op: 'test', path: '/spec/nodeName', value: 'a'}]")]);
    assert!(!mutate(test, "Never").await.unwrap().0);
    let wrong =
        mutate(json!([apply("Object{spec: Object.spec{containers: [{'args': ['a']}]}}")]), "Never").await.unwrap_err();
    assert!(
        wrong.message.starts_with("policy 'p' with binding 'b' denied request: error applying patch: "),
        "{wrong:?}"
    );
}
