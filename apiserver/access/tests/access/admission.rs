//! The plug-ins that guard Secrets and addresses.

use std::sync::Arc;

use keelstone_access::{
    FixedLister,
    admission::{Admission, AdmissionConfig, Notes, Operation, Request},
};
use keelstone_env::Env;
use serde_json::{Value, json};

/// The answer to a write of `object`: nothing, or the message of a 403. `robot` lists the Secrets `own` and `pull`.
async fn refusal(config: AdmissionConfig, enforces: &str, path: &str, object: &Value, old: Option<&Value>) -> String {
    let mut lister = FixedLister::default();
    lister.add("", "namespaces", json!({"metadata": {"name": "n"}}));
    let annotations = json!({"kubernetes.io/enforce-mountable-secrets": enforces});
    let account = json!({"metadata": {"namespace": "n", "name": "robot", "annotations": annotations},
        "secrets": [{"name": "own"}], "imagePullSecrets": [{"name": "pull"}]});
    lister.add("", "serviceaccounts", account);
    let (resource, subresource) = path.split_once('/').unwrap_or((path, ""));
    let request = Request {
        operation: if old.is_some() { Operation::Update } else { Operation::Create },
        resource: resource.into(),
        subresource: subresource.into(),
        namespace: "n".into(),
        name: "a".into(),
        ..Request::default()
    };
    let admission = Admission::new(Env::os(), Arc::new(lister), config);
    let Err(status) = admission.validate(&request, Some(object), old, &mut Notes::default()).await else {
        return String::new();
    };
    assert_eq!(status.code, 403, "{}", status.message);
    status.message
}

fn pod(field: &str, value: Value) -> Value {
    let mut pod = json!({"metadata": {"name": "a"}, "spec": {"serviceAccountName": "robot"}});
    pod["spec"][field] = value;
    pod
}

/// Containers that read the Secret: one for a variable, one for all its keys.
fn readers(secret: &str) -> [Value; 2] {
    [
        json!([{"name": "c", "env": [{"name": "A", "valueFrom": {"secretKeyRef": {"name": secret, "key": "k"}}}]}]),
        json!([{"name": "c", "envFrom": [{"secretRef": {"name": secret}}]}]),
    ]
}

#[tokio::test]
async fn an_account_can_limit_the_secrets_of_its_pods() {
    let pods = |secret: &str, pull: &str| {
        let mut pods = vec![
            pod("volumes", json!([{"name": "v", "secret": {"secretName": secret}}])),
            pod("imagePullSecrets", json!([{"name": pull}])),
        ];
        for list in ["containers", "initContainers"] {
            pods.extend(readers(secret).map(|containers| pod(list, containers)));
        }
        pods
    };
    for pod in pods("own", "pull") {
        assert_eq!(refusal(AdmissionConfig::default(), "true", "pods", &pod, None).await, "");
    }
    for pod in pods("pull", "own") {
        let message = refusal(AdmissionConfig::default(), "true", "pods", &pod, None).await;
        assert!(message.contains("because service account robot does not reference that"), "{pod}: {message}");
        assert_eq!(refusal(AdmissionConfig::default(), "false", "pods", &pod, None).await, "");
        // A pod that exists can still be changed.
        assert_eq!(refusal(AdmissionConfig::default(), "true", "pods", &pod, Some(&pod)).await, "");
    }
}

#[tokio::test]
async fn ephemeral_containers_are_limited_too() {
    let old = pod("containers", json!([]));
    for (secret, is_refused) in [("own", false), ("other", true)] {
        for containers in readers(secret) {
            let new = pod("ephemeralContainers", containers);
            let message = refusal(AdmissionConfig::default(), "1", "pods/ephemeralcontainers", &new, Some(&old)).await;
            assert_eq!(message.contains("ephemeral container c with env"), is_refused, "{new}: {message}");
        }
    }
}

#[tokio::test]
async fn a_pod_keeps_an_account_whatever_a_webhook_makes_of_it() {
    for (name, text) in [("", "no service account specified"), ("nobody", "serviceaccount \"nobody\" not found")] {
        let pod = pod("serviceAccountName", name.into());
        assert!(refusal(AdmissionConfig::default(), "", "pods", &pod, None).await.contains(text), "{name}");
    }
}

#[tokio::test]
async fn external_addresses_can_be_denied() {
    let service = |addresses: &[&str]| json!({"spec": {"externalIPs": addresses}});
    let (none, one, two) = (service(&[]), service(&["192.0.2.1"]), service(&["192.0.2.2", "192.0.2.1"]));
    for (new, old, is_refused) in [
        (&none, None, false),
        (&one, None, true),
        (&two, Some(&one), true),
        (&two, Some(&two), false),
        (&one, Some(&two), false),
    ] {
        let denying = AdmissionConfig { deny_service_external_ips: true, ..AdmissionConfig::default() };
        let message = refusal(denying, "", "services", new, old).await;
        assert_eq!(message.contains("Use of external IPs is denied"), is_refused, "{new} after {old:?}");
        assert_eq!(refusal(AdmissionConfig::default(), "", "services", new, old).await, "");
    }
}
