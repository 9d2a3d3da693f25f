//! The priority levels and flow schemas that every cluster has. The API server goes by them until an operator changes them.

use serde_json::{Value, json};

/// An object that is created at the first start.
#[derive(Clone, Debug, PartialEq)]
pub struct FlowObject {
    /// `flowschemas` or `prioritylevelconfigurations`.
    pub resource: &'static str,
    /// The object's specification is fixed: the server always restores it.
    pub mandatory: bool,
    pub object: Value,
}

const LEVELS: &str = "prioritylevelconfigurations";
const SCHEMAS: &str = "flowschemas";
const AUTOUPDATE: &str = "apf.kubernetes.io/autoupdate-spec";
const MANDATORY: [&str; 2] = ["catch-all", "exempt"];

/// All of them, levels first.
pub fn default_flow_objects() -> Vec<FlowObject> {
    levels().into_iter().chain(schemas()).collect()
}

/// The specification that a mandatory object must have.
pub fn fixed_spec(resource: &str, name: &str) -> Option<Value> {
    let all = default_flow_objects().into_iter().filter(|object| object.mandatory);
    all.into_iter()
        .find(|object| object.resource == resource && object.object["metadata"]["name"] == name)
        .map(|mut object| object.object["spec"].take())
}

fn object(resource: &'static str, name: &str, spec: Value) -> FlowObject {
    let kind = if resource == LEVELS { "PriorityLevelConfiguration" } else { "FlowSchema" };
    let metadata = json!({"name": name, "annotations": {AUTOUPDATE: "true"}});
    let object =
        json!({"apiVersion": "flowcontrol.apiserver.k8s.io/v1", "kind": kind, "metadata": metadata, "spec": spec});
    FlowObject { resource, mandatory: MANDATORY.contains(&name), object }
}

fn levels() -> Vec<FlowObject> {
    let limited = |name: &str, shares: i64, lends: i64, response: Value| {
        let limited = json!({"nominalConcurrencyShares": shares, "lendablePercent": lends, "limitResponse": response});
        object(LEVELS, name, json!({"type": "Limited", "limited": limited}))
    };
    let queued = |name: &str, shares: i64, lends: i64, queues: i64, hand: i64| {
        let queuing = json!({"queues": queues, "handSize": hand, "queueLengthLimit": 50});
        limited(name, shares, lends, json!({"type": "Queue", "queuing": queuing}))
    };
    let exempt = json!({"type": "Exempt", "exempt": {"nominalConcurrencyShares": 0, "lendablePercent": 0}});
    vec![
        limited("catch-all", 5, 0, json!({"type": "Reject"})),
        object(LEVELS, "exempt", exempt),
        queued("system", 30, 33, 64, 6),
        queued("node-high", 40, 25, 64, 6),
        queued("leader-election", 10, 0, 16, 4),
        queued("workload-high", 40, 50, 128, 6),
        queued("workload-low", 100, 90, 128, 6),
        queued("global-default", 20, 50, 128, 6),
    ]
}

fn schemas() -> Vec<FlowObject> {
    let group = |name: &str| json!({"kind": "Group", "group": {"name": name}});
    let user = |name: &str| json!({"kind": "User", "user": {"name": name}});
    let everybody = || vec![group("system:unauthenticated"), group("system:authenticated")];
    let system_accounts =
        || json!({"kind": "ServiceAccount", "serviceAccount": {"name": "*", "namespace": "kube-system"}});
    let resources = |verbs: &[&str], group: &str, resources: &[&str], cluster: bool| {
        let mut rule = json!({"verbs": verbs, "apiGroups": [group], "resources": resources, "namespaces": ["*"]});
        if cluster {
            rule["clusterScope"] = true.into();
        }
        rule
    };
    let anything = |subjects: Vec<Value>| {
        let urls = json!({"verbs": ["*"], "nonResourceURLs": ["*"]});
        json!({"subjects": subjects, "resourceRules": [resources(&["*"], "*", &["*"], true)], "nonResourceRules": [urls]})
    };
    let schema = |name: &str, level: &str, precedence: i64, flows: &str, rule: Value| {
        let mut spec = json!({
            "priorityLevelConfiguration": {"name": level}, "matchingPrecedence": precedence, "rules": [rule],
        });
        if !flows.is_empty() {
            spec["distinguisherMethod"] = json!({"type": flows});
        }
        object(SCHEMAS, name, spec)
    };
    let (by_user, by_namespace) = ("ByUser", "ByNamespace");
    let (controllers, scheduler) = (user("system:kube-controller-manager"), user("system:kube-scheduler"));
    let nodes = vec![group("system:nodes")];
    let probes = json!({"verbs": ["get"], "nonResourceURLs": ["/healthz", "/readyz", "/livez"]});
    let elections = resources(&["get", "create", "update"], "coordination.k8s.io", &["leases"], false);
    let health = [
        resources(&["*"], "", &["nodes", "nodes/status"], true),
        resources(&["*"], "coordination.k8s.io", &["leases"], false),
    ];
    let leaders = [controllers.clone(), scheduler.clone(), system_accounts()];
    vec![
        schema("exempt", "exempt", 1, "", anything(vec![group("system:masters")])),
        schema("catch-all", "catch-all", 10_000, by_user, anything(everybody())),
        schema("probes", "exempt", 2, "", json!({"subjects": everybody(), "nonResourceRules": [probes]})),
        schema(
            "system-leader-election",
            "leader-election",
            100,
            by_user,
            json!({"subjects": leaders, "resourceRules": [elections]}),
        ),
        schema("system-node-high", "node-high", 400, by_user, json!({"subjects": nodes, "resourceRules": health})),
        schema("system-nodes", "system", 500, by_user, anything(nodes)),
        schema("kube-controller-manager", "workload-high", 800, by_namespace, anything(vec![controllers])),
        schema("kube-scheduler", "workload-high", 800, by_namespace, anything(vec![scheduler])),
        schema("kube-system-service-accounts", "workload-high", 900, by_namespace, anything(vec![system_accounts()])),
        schema("service-accounts", "workload-low", 9000, by_user, anything(vec![group("system:serviceaccounts")])),
        schema("global-default", "global-default", 9900, by_user, anything(everybody())),
    ]
}
