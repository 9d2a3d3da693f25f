//! PodSecurity against upstream's answers, which `pod-security/oracle` writes down.

use std::{collections::BTreeMap, sync::Arc};

use keelstone_access::{
    FixedLister, User,
    admission::{Admission, AdmissionConfig, Notes, Operation, PodSecurityConfig, Request},
};
use keelstone_env::Env;
use keelstone_machinery::status::ApiStatus;
use serde::Deserialize;
use serde_json::{Value, json};

const PREFIX: &str = "pod-security.kubernetes.io/";
const PODS: &str = include_str!("../pod-security/pods.jsonl");
const REQUESTS: &str = include_str!("../pod-security/requests.jsonl");
/// Upstream was asked about the versions below.
const MINORS_END: u32 = 40;

fn lines<T: for<'a> Deserialize<'a>>(text: &str) -> Vec<T> {
    text.lines().map(|line| serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"))).collect()
}

fn admission(lister: FixedLister, pod_security: PodSecurityConfig) -> Admission {
    let config = AdmissionConfig { pod_security, ..AdmissionConfig::default() };
    Admission::new(Env::os(), Arc::new(lister), config)
}

/// Pods run as the account `default`, which the plug-in before PodSecurity insists on.
fn add_namespace(lister: &mut FixedLister, name: &str, labels: &Value) {
    lister.add("", "namespaces", json!({"metadata": {"name": name, "labels": labels}}));
    lister.add("", "serviceaccounts", json!({"metadata": {"namespace": name, "name": "default"}}));
}

fn with_account(pod: &Value) -> Value {
    let mut pod = pod.clone();
    pod["spec"]["serviceAccountName"] = json!("default");
    pod
}

/// A pod with what each level says of it.
#[derive(Deserialize)]
struct Judged {
    pod: Value,
    /// Reasons and details.
    violations: Vec<(String, String)>,
    /// Indices of violations by minor version; one that is not listed finds what the one before it finds.
    baseline: BTreeMap<u32, Vec<usize>>,
    restricted: BTreeMap<u32, Vec<usize>>,
}

#[tokio::test]
async fn pods_are_judged_as_upstream_judges_them() {
    let versions: Vec<String> = (0..MINORS_END).map(|minor| format!("v1.{minor}")).chain(["latest".into()]).collect();
    let mut lister = FixedLister::default();
    for level in ["baseline", "restricted"] {
        for version in &versions {
            let labels = json!({format!("{PREFIX}enforce"): level, format!("{PREFIX}enforce-version"): version});
            add_namespace(&mut lister, &format!("{level}-{version}"), &labels);
        }
    }
    let admission = admission(lister, PodSecurityConfig::default());
    let pods: Vec<Judged> = lines(PODS);
    assert!(pods.len() > 500);
    for judged in &pods {
        let pod = with_account(&judged.pod);
        for (level, changes) in [("baseline", &judged.baseline), ("restricted", &judged.restricted)] {
            // The first and the last version of each answer.
            let firsts = changes.keys().copied();
            let lasts = changes.keys().skip(1).map(|first| first - 1).chain([MINORS_END]);
            for at in firsts.chain(lasts) {
                let (_, found) = changes.range(..=at).next_back().unwrap();
                let version = &versions[at as usize];
                let request = Request {
                    user: User::new("ann", &[]),
                    resource: "pods".into(),
                    namespace: format!("{level}-{version}"),
                    name: "p".into(),
                    ..Request::default()
                };
                let answer = admission.validate(&request, Some(&pod), None, &mut Notes::default()).await;
                let violations = found.iter().map(|index| &judged.violations[*index]);
                let texts: Vec<String> = violations.map(|(why, detail)| format!("{why} ({detail})")).collect();
                let why = format!("violates PodSecurity \"{level}:{version}\": {}", texts.join(", "));
                let expected = if texts.is_empty() { Ok(()) } else { Err(request.forbidden(&why)) };
                assert_eq!(answer, expected, "{}", judged.pod);
            }
        }
    }
}

/// A write, what there is when it comes, and the answer.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    what: String,
    #[serde(default)]
    configuration: Value,
    #[serde(default)]
    labels: Value,
    #[serde(default)]
    pods: Vec<Value>,
    #[serde(default)]
    user: String,
    operation: String,
    #[serde(default)]
    group: String,
    resource: String,
    #[serde(default)]
    subresource: String,
    object: Value,
    old: Option<Value>,
    answer: Answer,
}

/// Without a code where the request is let through.
#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Answer {
    code: u16,
    message: String,
    warnings: Vec<String>,
    annotations: BTreeMap<String, String>,
}

impl Case {
    async fn ask(&self) -> Answer {
        let config = match &self.configuration {
            Value::Null => PodSecurityConfig::default(),
            given => PodSecurityConfig::parse(given).unwrap(),
        };
        let mut lister = FixedLister::default();
        add_namespace(&mut lister, "x", &self.labels);
        lister.add("node.k8s.io", "runtimeclasses", json!({"metadata": {"name": "vm"}}));
        for pod in &self.pods {
            let mut pod = pod.clone();
            pod["metadata"]["namespace"] = json!("x");
            lister.add("", "pods", pod);
        }
        let request = Request {
            operation: if self.operation == "CREATE" { Operation::Create } else { Operation::Update },
            user: User::new(&self.user, &[]),
            group: self.group.clone(),
            resource: self.resource.clone(),
            subresource: self.subresource.clone(),
            namespace: if self.resource == "namespaces" { String::new() } else { "x".into() },
            name: self.object["metadata"]["name"].as_str().unwrap().to_owned(),
            ..Request::default()
        };
        let mut notes = Notes::default();
        let admission = admission(lister, config);
        let object = if self.resource == "pods" { with_account(&self.object) } else { self.object.clone() };
        let refused = admission.validate(&request, Some(&object), self.old.as_ref(), &mut notes).await.err();
        let ApiStatus { code, message, .. } = refused.unwrap_or_else(|| ApiStatus::new(0, "", ""));
        let annotations = notes.annotations().iter().map(|(key, value)| {
            let key = key.strip_prefix(PREFIX).unwrap();
            (key.to_owned(), value.clone())
        });
        Answer { code, message, warnings: notes.warnings().to_vec(), annotations: annotations.collect() }
    }
}

#[tokio::test]
async fn requests_are_answered_as_upstream_answers_them() {
    let requests: Vec<Case> = lines(REQUESTS);
    assert!(requests.len() > 50);
    for asked in &requests {
        assert_eq!(asked.ask().await, asked.answer, "{}", asked.what);
    }
}
