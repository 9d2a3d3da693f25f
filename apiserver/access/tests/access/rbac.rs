//! Role-based access control: rules, bindings, aggregation, escalation, and the bootstrap roles.

use std::{collections::BTreeSet, sync::Arc};

use keelstone_access::{
    Attributes, FixedLister, User,
    authz::{PolicyRule, Rbac, bootstrap_objects},
};
use proptest::prelude::*;
use serde_json::{Value, json};

const GROUP: &str = "rbac.authorization.k8s.io";

fn with(objects: &[(&str, Value)]) -> Rbac {
    let mut lister = FixedLister::default();
    for (resource, object) in objects {
        lister.add(GROUP, resource, object.clone());
    }
    Rbac::new(Arc::new(lister))
}

fn bootstrapped(more: &[(&str, Value)]) -> Rbac {
    let mut objects: Vec<(&str, Value)> = bootstrap_objects().into_iter().map(|o| (o.resource, o.object)).collect();
    objects.extend_from_slice(more);
    with(&objects)
}

fn role(rule: Value) -> (&'static str, Value) {
    ("clusterroles", json!({"metadata": {"name": "r"}, "rules": [rule]}))
}

fn binding(subject: Value) -> (&'static str, Value) {
    let role_ref = json!({"kind": "ClusterRole", "name": "r"});
    ("clusterrolebindings", json!({"metadata": {"name": "b"}, "roleRef": role_ref, "subjects": [subject]}))
}

fn alice() -> Value {
    json!({"kind": "User", "name": "alice"})
}

fn asks(verb: &str, group: &str, resource: &str, namespace: &str, name: &str) -> Attributes {
    let (resource, subresource) = resource.split_once('/').unwrap_or((resource, ""));
    let mut asked = Attributes::resource(&User::new("alice", &["dev"]), verb, group, resource, namespace, name);
    asked.subresource = subresource.into();
    asked
}

#[test]
fn rules_match_verbs_groups_resources_and_names() {
    let cases = [
        (json!({"verbs": ["get"], "apiGroups": [""], "resources": ["pods"]}), "get", "", "pods", "x", true),
        (json!({"verbs": ["get"], "apiGroups": [""], "resources": ["pods"]}), "list", "", "pods", "", false),
        (json!({"verbs": ["get"], "apiGroups": [""], "resources": ["pods"]}), "get", "", "pods/log", "x", false),
        (json!({"verbs": ["get"], "apiGroups": [""], "resources": ["pods/log"]}), "get", "", "pods/log", "x", true),
        (json!({"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"]}), "get", "apps", "deployments/scale", "", true),
        (json!({"verbs": ["*"], "apiGroups": ["*"], "resources": ["*/scale"]}), "get", "apps", "x/scale", "", true),
        (json!({"verbs": ["*"], "apiGroups": ["*"], "resources": ["*/scale"]}), "get", "apps", "x/status", "", false),
        (json!({"verbs": ["get"], "apiGroups": ["apps"], "resources": ["pods"]}), "get", "", "pods", "", false),
        (
            json!({"verbs": ["get"], "apiGroups": [""], "resources": ["pods"], "resourceNames": ["a"]}),
            "get",
            "",
            "pods",
            "a",
            true,
        ),
        (
            json!({"verbs": ["get"], "apiGroups": [""], "resources": ["pods"], "resourceNames": ["a"]}),
            "get",
            "",
            "pods",
            "b",
            false,
        ),
        (json!({"verbs": "get"}), "get", "", "pods", "", false),
    ];
    for (rule, verb, group, resource, name, allowed) in cases {
        let rbac = with(&[role(rule.clone()), binding(alice())]);
        assert_eq!(rbac.authorize(&asks(verb, group, resource, "n", name)).allowed, allowed, "{rule}");
    }
}

#[test]
fn subjects_are_users_groups_and_accounts() {
    let rule = json!({"verbs": ["get"], "apiGroups": [""], "resources": ["pods"]});
    let robot = User::service_account("n", "robot", "u");
    let cases = [
        (json!({"kind": "Group", "name": "dev"}), User::new("x", &["dev"]), true),
        (json!({"kind": "Group", "name": "dev"}), User::new("dev", &[]), false),
        (json!({"kind": "ServiceAccount", "namespace": "n", "name": "robot"}), robot.clone(), true),
        (json!({"kind": "ServiceAccount", "namespace": "m", "name": "robot"}), robot.clone(), false),
        (json!({"kind": "User", "name": "system:serviceaccount:n:robot"}), robot, true),
    ];
    for (subject, user, allowed) in cases {
        let rbac = with(&[role(rule.clone()), binding(subject.clone())]);
        let asked = Attributes::resource(&user, "get", "", "pods", "n", "");
        assert_eq!(rbac.authorize(&asked).allowed, allowed, "{subject}");
    }
}

#[test]
fn a_role_binding_holds_in_its_namespace_only() {
    let rule = json!({"verbs": ["get"], "apiGroups": [""], "resources": ["pods"]});
    let bound = json!({
        "metadata": {"name": "b", "namespace": "n"}, "roleRef": {"kind": "ClusterRole", "name": "r"},
        "subjects": [alice()],
    });
    let rbac = with(&[role(rule), ("rolebindings", bound)]);
    let decision = rbac.authorize(&asks("get", "", "pods", "n", "p"));
    assert_eq!(decision.reason, "RBAC: allowed by RoleBinding \"b/n\" of ClusterRole \"r\" to User \"alice\"");
    assert!(!rbac.authorize(&asks("get", "", "pods", "m", "p")).allowed);
    assert!(!rbac.authorize(&asks("get", "", "pods", "", "p")).allowed);
}

#[test]
fn paths_and_masters() {
    let rbac = with(&[role(json!({"verbs": ["get"], "nonResourceURLs": ["/healthz", "/api/*"]})), binding(alice())]);
    let path = |user: &str, path: &str| Attributes {
        user: User::new(user, &[]),
        verb: "get".into(),
        path: path.into(),
        ..Attributes::default()
    };
    assert!(rbac.authorize(&path("alice", "/api/v1")).allowed);
    assert!(!rbac.authorize(&path("alice", "/healthz/x")).allowed);
    let refused = path("bob", "/metrics");
    assert!(!rbac.authorize(&refused).allowed);
    assert_eq!(refused.forbidden("").message, "forbidden: User \"bob\" cannot get path \"/metrics\"");
    let master = Attributes { user: User::new("root", &["system:masters"]), ..refused };
    assert!(with(&[]).authorize(&master).allowed);
}

#[test]
fn aggregated_roles_gather_rules_that_are_added_later() {
    let more = json!({
        "metadata": {"name": "more", "labels": {"rbac.authorization.k8s.io/aggregate-to-view": "true"}},
        "rules": [{"verbs": ["get"], "apiGroups": ["example.com"], "resources": ["things"]}],
    });
    let bound = json!({
        "metadata": {"name": "b"}, "roleRef": {"kind": "ClusterRole", "name": "admin"}, "subjects": [alice()],
    });
    let rbac = bootstrapped(&[("clusterroles", more), ("clusterrolebindings", bound)]);
    for (verb, group, resource) in
        [("get", "example.com", "things"), ("list", "", "pods"), ("delete", "", "secrets"), ("create", GROUP, "roles")]
    {
        assert!(rbac.authorize(&asks(verb, group, resource, "n", "")).allowed, "{verb} {resource}");
    }
    assert!(!rbac.authorize(&asks("delete", "", "nodes", "", "")).allowed);
}

#[test]
fn a_role_of_a_namespace_never_gets_the_rules_of_a_cluster_role_with_its_name() {
    let metadata = json!({"name": "admin", "namespace": "n"});
    let role = json!({"metadata": metadata, "aggregationRule": {"clusterRoleSelectors": [{}]}});
    let bound = json!({"metadata": metadata, "roleRef": {"kind": "Role", "name": "admin"}, "subjects": [alice()]});
    let rbac = bootstrapped(&[("roles", role), ("rolebindings", bound)]);
    assert!(!rbac.authorize(&asks("get", "", "secrets", "n", "")).allowed);
}

#[test]
fn components_may_do_their_work() {
    let rbac = bootstrapped(&[]);
    let controller = |name: &str| User::service_account("kube-system", name, "u");
    let node = User::new("system:node:w1", &["system:nodes"]);
    let scheduler = User::new("system:kube-scheduler", &[]);
    let cases = [
        // The Node authorizer lets nodes in, object by object.
        (&node, "get", "", "secrets", false),
        (&scheduler, "create", "", "pods/binding", true),
        (&scheduler, "delete", "", "nodes", false),
        (&controller("deployment-controller"), "create", "apps", "replicasets", true),
        (&controller("deployment-controller"), "create", "", "pods", false),
        (&controller("replicaset-controller"), "create", "", "pods", true),
        (&controller("node-controller"), "patch", "", "nodes", true),
        (&controller("generic-garbage-collector"), "delete", "apps", "replicasets", true),
        (&controller("endpointslice-controller"), "create", "discovery.k8s.io", "endpointslices", true),
    ];
    for (user, verb, group, resource, allowed) in cases {
        let (resource, subresource) = resource.split_once('/').unwrap_or((resource, ""));
        let mut asked = Attributes::resource(user, verb, group, resource, "n", "");
        asked.subresource = subresource.into();
        assert_eq!(rbac.authorize(&asked).allowed, allowed, "{} {verb} {resource}", user.name);
    }
}

#[test]
fn nobody_grants_what_they_do_not_hold() {
    let rule = json!({"verbs": ["get", "list"], "apiGroups": [""], "resources": ["pods", "pods/log"]});
    let rbac = with(&[role(rule), binding(alice())]);
    let user = User::new("alice", &[]);
    let wants = |rule: Value| {
        let role = json!({"metadata": {"name": "new"}, "rules": [rule]});
        rbac.check_role_write(&user, "roles", "n", &role, None)
    };
    assert!(wants(json!({"verbs": ["get"], "apiGroups": [""], "resources": ["pods/log"]})).is_ok());
    let refused = wants(json!({"verbs": ["delete"], "apiGroups": [""], "resources": ["pods"]})).unwrap_err();
    assert_eq!(
        refused.message,
        "roles.rbac.authorization.k8s.io \"new\" is forbidden: user \"alice\" (groups=[]) is attempting to grant RBAC \
         permissions not currently held:\n{APIGroups:[\"\"], Resources:[\"pods\"], Verbs:[\"delete\"]}"
    );
    let bind = json!({"metadata": {"name": "x"}, "roleRef": {"kind": "ClusterRole", "name": "missing"}});
    assert_eq!(rbac.check_binding_write(&user, "rolebindings", "n", &bind, None).unwrap_err().code, 404);
    let master = User::new("root", &["system:masters"]);
    assert!(rbac.check_binding_write(&master, "rolebindings", "n", &bind, None).is_ok());
}

#[test]
fn every_change_of_a_role_is_checked() {
    let all = json!({"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"]});
    let old = json!({"metadata": {"name": "admin", "resourceVersion": "1"}, "rules": [all]});
    let writes = |user: &str, change: &dyn Fn(&mut Value)| {
        let mut new = old.clone();
        change(&mut new);
        let escalates = json!({"verbs": ["escalate"], "apiGroups": [GROUP], "resources": ["clusterroles"]});
        let rbac = with(&[role(escalates), binding(json!({"kind": "User", "name": "eve"}))]);
        rbac.check_role_write(&User::new(user, &[]), "clusterroles", "", &new, Some(&old)).is_ok()
    };
    assert!(writes("alice", &|role| role["metadata"]["finalizers"] = json!(["a"])));
    assert!(writes("alice", &|role| role["metadata"]["ownerReferences"] = json!([{"name": "a"}])));
    for key in ["labels", "annotations"] {
        assert!(!writes("alice", &|role| role["metadata"][key] = json!({"a": "b"})), "{key}");
        assert!(writes("eve", &|role| role["metadata"][key] = json!({"a": "b"})), "{key}");
    }
}

#[test]
fn an_aggregated_role_needs_all_rights_before_and_after() {
    let held = json!({"verbs": ["get"], "apiGroups": [""], "resources": ["pods"]});
    let rbac = with(&[role(held.clone()), binding(alice())]);
    let plain = json!({"metadata": {"name": "new"}, "rules": [held]});
    let mut aggregated = plain.clone();
    aggregated["aggregationRule"] = json!({"clusterRoleSelectors": [{"matchLabels": {"a": "b"}}]});
    let user = User::new("alice", &[]);
    let check = |new: &Value, old: Option<&Value>| rbac.check_role_write(&user, "clusterroles", "", new, old);
    assert!(check(&plain, None).is_ok());
    for refused in [check(&aggregated, None), check(&aggregated, Some(&plain)), check(&plain, Some(&aggregated))] {
        assert!(
            refused.unwrap_err().message.ends_with("must have cluster-admin privileges to use the aggregationRule")
        );
    }
}

#[test]
fn a_rule_that_cannot_be_read_counts_as_everything_and_grants_nothing() {
    let user = User::new("alice", &[]);
    let held = json!({"verbs": ["*"], "apiGroups": [""], "resources": ["pods"]});
    for (names, readable) in [(json!(null), true), (json!("a"), false), (json!([1]), false), (json!({"a": 1}), false)] {
        let mut rule = held.clone();
        rule["resourceNames"] = names;
        let bad = json!({"metadata": {"name": "bad"}, "rules": [rule]});
        let rbac = with(&[role(held.clone()), binding(alice()), ("clusterroles", bad.clone())]);
        let writes = rbac.check_role_write(&user, "clusterroles", "", &bad, None);
        assert_eq!(writes.is_ok(), readable, "{rule}");
        let bind = json!({"metadata": {"name": "x"}, "roleRef": {"kind": "ClusterRole", "name": "bad"}});
        let binds = rbac.check_binding_write(&user, "clusterrolebindings", "", &bind, None);
        assert_eq!(binds.is_ok(), readable, "{rule}");
        let granted = with(&[role(rule.clone()), binding(alice())]).authorize(&asks("get", "", "pods", "n", "p"));
        assert_eq!(granted.allowed, readable, "{rule}");
    }
    let whole = json!({"metadata": {"name": "bad"}, "rules": {"verbs": ["get"]}});
    let rbac = with(&[role(held), binding(alice())]);
    assert!(rbac.check_role_write(&user, "clusterroles", "", &whole, None).is_err());
}

fn rules() -> impl Strategy<Value = PolicyRule> {
    let some = |all: &'static [&'static str]| {
        prop::sample::subsequence(all, 1..=all.len()).prop_map(|l| l.into_iter().map(String::from).collect::<Vec<_>>())
    };
    (some(&["get", "list", "*"]), some(&["", "apps", "*"]), some(&["pods", "pods/log", "*/log", "*"]), 0..3u8).prop_map(
        |(verbs, api_groups, resources, named)| PolicyRule {
            verbs,
            api_groups,
            resources,
            resource_names: (0..named).map(|i| format!("n{i}")).collect(),
            ..PolicyRule::default()
        },
    )
}

proptest! {
    /// A rule that covers all parts of another rule allows every request that the other rule allows.
    #[test]
    fn covering_rules_allow_what_covered_rules_allow(held in rules(), wanted in rules()) {
        let covered = wanted.break_down().iter().all(|part| held.covers(part));
        let allowed = |rule: &PolicyRule, asked: &Attributes| {
            with(&[role(json!(rule)), binding(alice())]).authorize(asked).allowed
        };
        for verb in ["get", "list", "delete"] {
            for group in ["", "apps", "x"] {
                for (resource, name) in [("pods", "n0"), ("pods/log", "n1"), ("x/log", ""), ("x", "n9")] {
                    let asked = asks(verb, group, resource, "n", name);
                    if covered && allowed(&wanted, &asked) {
                        prop_assert!(allowed(&held, &asked), "{verb} {group}/{resource} {name}");
                    }
                }
            }
        }
        prop_assert!(wanted.break_down().iter().all(|part| wanted.covers(part)));
    }
}

#[test]
fn a_refusal_names_at_most_eight_missing_roles() {
    for (bindings, named) in [(0, 0), (8, 8), (9, 8)] {
        let mut all = vec![binding(alice()); bindings];
        all.iter_mut().enumerate().for_each(|(index, (_, one))| one["metadata"]["name"] = index.to_string().into());
        let decision = with(&all).authorize(&asks("get", "", "pods", "x", "a"));
        assert_eq!((decision.allowed, decision.reason.matches("not found").count()), (false, named));
    }
}

proptest! {
    /// Role `n` allows the verb `n`, or aggregates the roles that it lists, which may form cycles.
    #[test]
    fn an_aggregated_role_has_the_rules_of_each_role_that_it_reaches_once(
        graph in prop::collection::vec(prop::option::of(prop::collection::vec(0..6_usize, 0..4)), 6),
    ) {
        let roles = graph.iter().enumerate().map(|(index, parts)| {
            let name = index.to_string();
            let selector = |part: &usize| json!({"matchLabels": {"name": part.to_string()}});
            let selectors: Option<Vec<_>> = parts.as_ref().map(|parts| parts.iter().map(selector).collect());
            ("clusterroles", json!({
                "metadata": {"name": name, "labels": {"name": name}},
                "aggregationRule": {"clusterRoleSelectors": selectors},
                "rules": [{"verbs": [name]}],
            }))
        });
        let rules = with(&roles.collect::<Vec<_>>()).rules_of_reference("", &json!({"kind": "ClusterRole", "name": "0"}));
        let mut found: Vec<usize> = rules.unwrap().iter().map(|rule| rule.verbs[0].parse().unwrap()).collect();
        found.sort_unstable();
        let mut reached = BTreeSet::from([0]);
        for _ in &graph {
            reached.extend(reached.clone().into_iter().flat_map(|index| graph[index].clone().unwrap_or_default()));
        }
        prop_assert_eq!(found, reached.into_iter().filter(|index| graph[*index].is_none()).collect::<Vec<_>>());
    }
}
