//! Roles and bindings that every cluster starts with. `bootstrap.txt` has the roles and bindings of Kubernetes 1.37,
//! rule by rule; the further permissions that our own components need are in separate roles.

use serde_json::{Map, Value, json};

use super::{node, rbac::RBAC_GROUP};

/// An object that is created at the first start, and brought up to date at every start unless an operator
/// annotated it with `rbac.authorization.kubernetes.io/autoupdate: "false"`.
#[derive(Clone, Debug)]
pub struct BootstrapObject {
    /// `clusterroles`, `clusterrolebindings`, `roles` or `rolebindings`.
    pub resource: &'static str,
    /// Empty for cluster-scoped objects.
    pub namespace: &'static str,
    pub object: Value,
}

/// A line without indentation begins an object: its kind, its name (after its namespace and a slash), and marks:
/// `into=edit`: its rules also go into the role that gathers for `edit`; `gathers=edit`: it is that role; `of=x`: the
/// binding refers to the role `x`, not to the role with its own name.
///
/// The lines below are the rules of a role (verbs, groups, resources, names of objects; or verbs and paths), or the subjects
/// of a binding. The group `core` has no name in the API.
const KUBERNETES: &str = include_str!("bootstrap.txt");

/// All controllers share one identity here. They patch where Kubernetes' controllers update, and they read objects that
/// Kubernetes' controllers keep in caches of their own.
const OWN: &str = "\
ClusterRole keelstone:controllers
  get list patch update watch | coordination.k8s.io | leases
  get | core | nodes pods configmaps
  patch | core | configmaps endpoints namespaces/finalize namespaces/status persistentvolumeclaims persistentvolumes
  patch | core | persistentvolumeclaims/status persistentvolumes/status services/finalizers
  patch | core | replicationcontrollers replicationcontrollers/finalizers replicationcontrollers/status
  patch | apps | daemonsets/finalizers daemonsets/status deployments deployments/finalizers deployments/status
  patch | apps | replicasets replicasets/finalizers replicasets/status statefulsets/finalizers statefulsets/status
  patch | batch | jobs/finalizers jobs/status cronjobs/status
  patch | discovery.k8s.io | endpointslices
  create | discovery.k8s.io | endpointslices/restricted
  patch | policy | poddisruptionbudgets/status
  delete | core | nodes/proxy
ClusterRoleBinding keelstone:controllers
  User system:kube-controller-manager
ClusterRole keelstone:scheduler
  get list patch update watch | coordination.k8s.io | leases
  get list watch | scheduling.k8s.io | priorityclasses
ClusterRoleBinding keelstone:scheduler
  User system:kube-scheduler
ClusterRole keelstone:ingress
  list watch | core | secrets/ingress services
  list watch | discovery.k8s.io | endpointslices
  list watch | networking.k8s.io | ingresses
  create get list watch | networking.k8s.io | ingressclasses
  patch | networking.k8s.io | ingresses/status
  get | core | nodes
  create patch | core | events
ClusterRoleBinding keelstone:ingress
  User system:keelstone-ingress
  Group keelstone:ingress
Role kube-system/keelstone:ingress
  create get | core | services
  create delete get patch | discovery.k8s.io | endpointslices
RoleBinding kube-system/keelstone:ingress
  User system:keelstone-ingress
  Group keelstone:ingress
ClusterRoleBinding keelstone:cluster-admins of=cluster-admin
  Group keelstone:cluster-admins
ClusterRoleBinding keelstone:kubelet-client of=system:kubelet-api-admin
  User kube-apiserver-kubelet-client
ClusterRole system:aggregated-metrics-reader into=view
  get list watch | metrics.k8s.io | nodes pods
";

const CONTROLLER: &str = "system:controller:";
const CONTROLLER_MANAGER: &str = "User system:kube-controller-manager";
const AGGREGATE: &str = "rbac.authorization.k8s.io/aggregate-to-";

/// Every bootstrap role and binding.
pub fn bootstrap_objects() -> Vec<BootstrapObject> {
    let entries: Vec<Entry> = parse(KUBERNETES).into_iter().chain(parse(OWN)).collect();
    let mut objects = Vec::new();
    for entry in &entries {
        objects.push(entry.object(&entries));
        if let Some(account) = entry.name.strip_prefix(CONTROLLER).filter(|_| entry.kind == "ClusterRole") {
            let account = format!("ServiceAccount kube-system/{account}");
            let subjects = vec![subject(&account), subject(CONTROLLER_MANAGER)];
            objects.push(binding("ClusterRoleBinding", "", entry.name, entry.name, subjects));
        }
    }
    objects
}

/// One object of the tables.
struct Entry {
    kind: &'static str,
    namespace: &'static str,
    name: &'static str,
    marks: Vec<(&'static str, &'static str)>,
    lines: Vec<&'static str>,
}

fn parse(table: &'static str) -> Vec<Entry> {
    let mut entries: Vec<Entry> = Vec::new();
    for line in table.lines() {
        if let Some(line) = line.strip_prefix("  ") {
            entries.last_mut().into_iter().for_each(|entry| entry.lines.push(line));
            continue;
        }
        let mut words = line.split(' ');
        let (kind, name) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
        let (namespace, name) = name.split_once('/').unwrap_or(("", name));
        let marks = words.filter_map(|word| word.split_once('=')).collect();
        entries.push(Entry { kind, namespace, name, marks, lines: Vec::new() });
    }
    entries
}

impl Entry {
    fn mark(&self, name: &str) -> Option<&'static str> {
        self.marks.iter().find(|(mark, _)| *mark == name).map(|(_, value)| *value)
    }

    fn object(&self, all: &[Self]) -> BootstrapObject {
        if self.kind.ends_with("Binding") {
            let subjects = self.lines.iter().map(|line| subject(line)).collect();
            return binding(self.kind, self.namespace, self.name, self.mark("of").unwrap_or(self.name), subjects);
        }
        let mut metadata = metadata(self.namespace, self.name);
        for (_, target) in self.marks.iter().filter(|(mark, _)| *mark == "into") {
            metadata["labels"][format!("{AGGREGATE}{target}")] = json!("true");
        }
        let mut object = json!({
            "apiVersion": format!("{RBAC_GROUP}/v1"), "kind": self.kind, "metadata": metadata, "rules": self.rules(all),
        });
        if let Some(target) = self.mark("gathers") {
            let labels = json!({format!("{AGGREGATE}{target}"): "true"});
            object["aggregationRule"] = json!({"clusterRoleSelectors": [{"matchLabels": labels}]});
        }
        let resource = if self.kind == "Role" { "roles" } else { "clusterroles" };
        BootstrapObject { resource, namespace: self.namespace, object }
    }

    /// The role's own rules and the rules that it gathers, which the aggregation controller may write anew.
    fn rules(&self, all: &[Self]) -> Vec<Value> {
        if self.name == "system:node" {
            // No binding grants this role: the Node authorizer allows the same, object by object.
            return node::role_rules();
        }
        let gathered =
            all.iter().filter(|other| self.mark("gathers").is_some() && other.mark("into") == self.mark("gathers"));
        self.lines.iter().map(|line| rule(line)).chain(gathered.flat_map(|other| other.rules(all))).collect()
    }
}

fn rule(line: &str) -> Value {
    let columns: Vec<Vec<&str>> = line.split(" | ").map(|column| column.split(' ').collect()).collect();
    let group = |name: &&str| if *name == "core" { String::new() } else { (*name).to_owned() };
    let groups = |names: &[&str]| names.iter().map(group).collect::<Vec<_>>();
    match &columns[..] {
        [verbs, paths] => json!({"verbs": verbs, "nonResourceURLs": paths}),
        [verbs, names, resources] => json!({"verbs": verbs, "apiGroups": groups(names), "resources": resources}),
        [verbs, names, resources, objects] => {
            json!({"verbs": verbs, "apiGroups": groups(names), "resources": resources, "resourceNames": objects})
        }
        _ => Value::Null,
    }
}

fn subject(line: &str) -> Value {
    let (kind, name) = line.split_once(' ').unwrap_or_default();
    match name.split_once('/') {
        Some((namespace, name)) => json!({"kind": kind, "namespace": namespace, "name": name}),
        None => json!({"apiGroup": RBAC_GROUP, "kind": kind, "name": name}),
    }
}

fn metadata(namespace: &str, name: &str) -> Value {
    let mut metadata = json!({
        "name": name,
        "labels": {"kubernetes.io/bootstrapping": "rbac-defaults"},
        "annotations": {"rbac.authorization.kubernetes.io/autoupdate": "true"},
    });
    if !namespace.is_empty() {
        metadata["namespace"] = json!(namespace);
    }
    metadata
}

fn binding(
    kind: &'static str,
    namespace: &'static str,
    name: &str,
    role: &str,
    subjects: Vec<Value>,
) -> BootstrapObject {
    let (resource, of) =
        if kind == "RoleBinding" { ("rolebindings", "Role") } else { ("clusterrolebindings", "ClusterRole") };
    let mut object = Map::from_iter([
        ("apiVersion".to_owned(), json!(format!("{RBAC_GROUP}/v1"))),
        ("kind".to_owned(), json!(kind)),
        ("metadata".to_owned(), metadata(namespace, name)),
        ("roleRef".to_owned(), json!({"apiGroup": RBAC_GROUP, "kind": of, "name": role})),
    ]);
    if !subjects.is_empty() {
        object.insert("subjects".to_owned(), subjects.into());
    }
    BootstrapObject { resource, namespace, object: object.into() }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Each line of the tables says something, and each binding has its role.
    #[test]
    fn the_tables_are_whole() {
        let objects = bootstrap_objects();
        let id = |object: &BootstrapObject, kind: &Value, name: &Value| format!("{kind} {} {name}", object.namespace);
        let all: BTreeSet<String> =
            objects.iter().map(|o| id(o, &o.object["kind"], &o.object["metadata"]["name"])).collect();
        assert_eq!(all.len(), objects.len(), "one is there twice");
        for object in &objects {
            let (role, name) = (&object.object["roleRef"], &object.object["metadata"]["name"]);
            assert!(role.is_null() || all.contains(&id(object, &role["kind"], &role["name"])), "{name}");
            let rules = object.object["rules"].as_array().cloned().unwrap_or_default();
            assert!(rules.iter().all(|rule| rule["verbs"].is_array()), "{name}");
            assert!(!role.is_null() || !rules.is_empty(), "{name}");
        }
    }

    #[test]
    fn roles_for_people_hold_each_other() {
        let objects = bootstrap_objects();
        let rules = |name: &str| {
            let found = objects.iter().find(|o| o.resource == "clusterroles" && o.object["metadata"]["name"] == name);
            found.unwrap().object["rules"].as_array().unwrap().clone()
        };
        let (admin, edit, view) = (rules("admin"), rules("edit"), rules("view"));
        assert!(view.iter().all(|rule| edit.contains(rule)) && edit.iter().all(|rule| admin.contains(rule)));
        assert!(view.len() < edit.len() && edit.len() < admin.len());
    }
}
