//! The rules of containers.

use std::collections::BTreeSet;

use keelstone_machinery::field::Causes;
use serde_json::Value;

use super::volume::Volumes;
use super::{env, mounts, probe, resources, security};
use crate::check::{self, Child};
use crate::json::{at, by_name, has, int, is_empty, items, text};

const RESTART_RULES_MAX: usize = 20;
const EXIT_CODES_MAX: usize = 255;

/// Checks all containers. `volumes` are those that may be mounted.
pub fn check_all(spec: &Value, path: &str, volumes: &Volumes<'_>, causes: &mut Causes) {
    if is_empty(spec, "containers") {
        check::required(causes, &path.child("containers"), "");
    }
    let (mut names, grace_s) = (BTreeSet::new(), int(spec, "terminationGracePeriodSeconds"));
    let all_volumes = by_name(items(spec, "volumes"));
    let targets = items(spec, "containers").iter().chain(items(spec, "initContainers"));
    let targets: BTreeSet<&str> = targets.map(|container| text(container, "name")).collect();
    for list in ["containers", "initContainers", "ephemeralContainers"] {
        for (index, container) in items(spec, list).iter().enumerate() {
            let path = format!("{path}.{list}[{index}]");
            let name = text(container, "name");
            if (list != "initContainers" || !name.is_empty()) && !names.insert(name) {
                check::duplicate(causes, &path.child("name"), name);
            }
            check_common(container, &path, volumes, causes);
            env::check_files(container, &path, &all_volumes, causes);
            security::container(container, &path, at(spec, "hostUsers") == &Value::Bool(false), causes);
            check_resize_policy(container, &path, text(spec, "restartPolicy"), causes);
            match list {
                "containers" => check_main(container, &path, grace_s, causes),
                "initContainers" => check_init(container, &path, grace_s, causes),
                _ => check_ephemeral(container, &path, &targets, causes),
            }
        }
    }
}

fn check_common(container: &Value, path: &str, volumes: &Volumes<'_>, causes: &mut Causes) {
    let (name, image) = (text(container, "name"), text(container, "image"));
    if name.is_empty() {
        check::required(causes, &path.child("name"), "");
    } else {
        check::dns_label(causes, &path.child("name"), name);
    }
    if image.is_empty() {
        check::required(causes, &path.child("image"), "");
    }
    let policies = ["Always", "IfNotPresent", "Never"];
    check::required_one_of(causes, &path.child("imagePullPolicy"), text(container, "imagePullPolicy"), &policies);
    let policies = ["FallbackToLogsOnError", "File"];
    let policy = text(container, "terminationMessagePolicy");
    check::required_one_of(causes, &path.child("terminationMessagePolicy"), policy, &policies);
    check_ports(container, path, causes);
    mounts::check(container, path, volumes, causes);
    env::check(container, path, causes);
    resources::check(at(container, "resources"), &path.child("resources"), causes);
}

fn check_main(container: &Value, path: &str, grace_s: Option<i64>, causes: &mut Causes) {
    check_restart_policy(container, path, causes);
    check_restart_rules(container, path, causes);
    probe::check_all(container, path, causes);
    probe::lifecycle(container, path, grace_s, causes);
}

/// Only init containers that keep running can be probed.
fn check_init(container: &Value, path: &str, grace_s: Option<i64>, causes: &mut Causes) {
    check_restart_policy(container, path, causes);
    if has(container, "restartPolicy") {
        check_restart_rules(container, path, causes);
    }
    if text(container, "restartPolicy") == "Always" {
        probe::check_all(container, path, causes);
        probe::lifecycle(container, path, grace_s, causes);
        return;
    }
    for (index, policy) in items(container, "resizePolicy").iter().enumerate() {
        if policy["restartPolicy"] == "RestartContainer" {
            let detail = "must not be set to 'RestartContainer' for non-sidecar initContainers";
            check::invalid(
                causes,
                &format!("{path}.resizePolicy[{index}].restartPolicy"),
                &policy["restartPolicy"],
                detail,
            );
        }
    }
    for field in ["lifecycle", "livenessProbe", "readinessProbe", "startupProbe"] {
        if has(container, field) {
            let detail = "may not be set for init containers without restartPolicy=Always";
            check::forbidden(causes, &path.child(field), detail);
        }
    }
}

/// Containers for debugging are no part of what the pod is for: nothing may count on them.
fn check_ephemeral(container: &Value, path: &str, targets: &BTreeSet<&str>, causes: &mut Causes) {
    const DETAIL: &str = "cannot be set for an Ephemeral Container";
    let target = text(container, "targetContainerName");
    if !target.is_empty() && !targets.contains(target) {
        check::not_found(causes, &path.child("targetContainerName"), target);
    }
    let lists = ["ports", "resizePolicy", "restartPolicyRules"];
    let optional = ["restartPolicy", "livenessProbe", "readinessProbe", "startupProbe", "lifecycle"];
    let given = lists.into_iter().chain(optional).filter(|field| has(container, field));
    for field in given.chain(Some("resources").filter(|field| !is_empty(container, field))) {
        check::forbidden(causes, &path.child(field), DETAIL);
    }
    for (index, mount) in items(container, "volumeMounts").iter().enumerate() {
        for field in ["subPath", "subPathExpr"] {
            if !is_empty(mount, field) {
                check::forbidden(causes, &format!("{path}.volumeMounts[{index}].{field}"), DETAIL);
            }
        }
    }
}

fn check_resize_policy(container: &Value, path: &str, pod_restarts: &str, causes: &mut Causes) {
    let path = path.child("resizePolicy");
    let mut resources = BTreeSet::new();
    for (index, entry) in items(container, "resizePolicy").iter().enumerate() {
        let (resource, policy) = (text(entry, "resourceName"), text(entry, "restartPolicy"));
        if !resources.insert(resource) {
            check::duplicate(causes, &format!("{path}[{index}]"), resource);
        }
        check::required_one_of(causes, &path, resource, &["cpu", "memory"]);
        check::required_one_of(causes, &path, policy, &["NotRequired", "RestartContainer"]);
        if pod_restarts == "Never" && policy != "NotRequired" {
            let detail = "must be 'NotRequired' when pod `restartPolicy` is 'Never'";
            check::invalid(causes, &path, &policy.into(), detail);
        }
    }
}

fn check_ports(container: &Value, path: &str, causes: &mut Causes) {
    let mut names = BTreeSet::new();
    for (index, port) in items(container, "ports").iter().enumerate() {
        let path = format!("{path}.ports[{index}]");
        let name = text(port, "name");
        if !name.is_empty() {
            let faults = causes.len();
            check::port_name(causes, &path.child("name"), name);
            if causes.len() == faults && !names.insert(name) {
                check::duplicate(causes, &path.child("name"), name);
            }
        }
        match int(port, "containerPort").unwrap_or(0) {
            0 => check::required(causes, &path.child("containerPort"), ""),
            number => check::port(causes, &path.child("containerPort"), number),
        }
        if let Some(number) = int(port, "hostPort").filter(|number| *number != 0) {
            check::port(causes, &path.child("hostPort"), number);
        }
        check::protocol(causes, &path.child("protocol"), text(port, "protocol"));
    }
}

/// A container can have another policy than its pod, and must have its own to have rules.
fn check_restart_policy(container: &Value, path: &str, causes: &mut Causes) {
    let path = path.child("restartPolicy");
    if has(container, "restartPolicy") {
        check::one_of(causes, &path, text(container, "restartPolicy"), &["Always", "Never", "OnFailure"]);
    } else if !is_empty(container, "restartPolicyRules") {
        check::required(causes, &path, "must specify restartPolicy when restart rules are used");
    }
}

/// Whether a container starts again can depend on how it ended.
fn check_restart_rules(container: &Value, path: &str, causes: &mut Causes) {
    let rules = items(container, "restartPolicyRules");
    if rules.len() > RESTART_RULES_MAX {
        check::too_many(causes, &path.child("restartPolicyRules"), rules.len(), RESTART_RULES_MAX);
    }
    for (index, rule) in rules.iter().enumerate() {
        let path = format!("{path}.restartPolicyRules[{index}]");
        check::one_of(causes, &path.child("action"), text(rule, "action"), &["Restart", "RestartAllContainers"]);
        if has(rule, "exitCodes") {
            let operator = text(rule, "exitCodes.operator");
            check::one_of(causes, &path.child("exitCodes.operator"), operator, &["In", "NotIn"]);
            let codes = items(rule, "exitCodes.values").len();
            if codes > EXIT_CODES_MAX {
                check::too_many(causes, &path.child("exitCodes.values"), codes, EXIT_CODES_MAX);
            }
        } else {
            check::required(causes, &path.child("exitCodes"), "must be specified");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{container_errors, errors};
    use serde_json::{Value, json};

    #[test]
    fn names_and_images() {
        assert_eq!(errors(|s| s["containers"] = json!([])), vec!["spec.containers: Required value"]);
        assert_eq!(container_errors("image", Value::Null), vec!["spec.containers[0].image: Required value"]);
        assert_eq!(container_errors("name", Value::Null), vec!["spec.containers[0].name: Required value"]);
        assert_eq!(
            container_errors("image", " a".into()),
            vec!["spec.containers[0].image: Invalid value: \" a\": must not have leading or trailing whitespace"]
        );
        assert_eq!(
            errors(|s| s["initContainers"] = json!([{"name": "c", "image": "i"}])),
            vec!["spec.initContainers[0].name: Duplicate value: \"c\""]
        );
        assert_eq!(
            container_errors("imagePullPolicy", "x".into()),
            vec![
                "spec.containers[0].imagePullPolicy: Unsupported value: \"x\": supported values: \"Always\", \"IfNotPresent\", \"Never\""
            ]
        );
    }

    #[test]
    fn ports() {
        let ports = json!([{"containerPort": 80, "name": "a"}, {"name": "a"}, {"containerPort": 1, "protocol": "x"}]);
        assert_eq!(
            container_errors("ports", ports),
            vec![
                "spec.containers[0].ports[1].name: Duplicate value: \"a\"",
                "spec.containers[0].ports[1].containerPort: Required value",
                "spec.containers[0].ports[2].protocol: Unsupported value: \"x\": supported values: \"SCTP\", \"TCP\", \"UDP\"",
            ]
        );
    }

    #[test]
    fn mounts() {
        let of = |mounts: Value| {
            errors(|s| {
                s["volumes"] = json!([{"name": "v"}]);
                s["containers"][0]["volumeMounts"] = mounts;
            })
        };
        assert!(of(json!([{"name": "v", "mountPath": "/a", "subPath": "b"}])).is_empty());
        assert_eq!(
            of(
                json!([{"name": "w", "mountPath": "/a"}, {"name": "v", "mountPath": "/a", "subPath": "../b"}, {"name": "v"}])
            ),
            vec![
                "spec.containers[0].volumeMounts[0].name: Not found: \"w\"",
                "spec.containers[0].volumeMounts[1].mountPath: Invalid value: \"/a\": must be unique",
                "spec.containers[0].volumeMounts[2].mountPath: Required value",
                "spec.containers[0].volumeMounts.subPath: Invalid value: \"../b\": must not contain '..'",
            ]
        );
    }

    #[test]
    fn containers_for_debugging_are_plain() {
        let debugger = json!({
            "name": "d", "image": "i", "targetContainerName": "x", "ports": [{"containerPort": 1}],
            "volumeMounts": [{"name": "v", "mountPath": "/v", "subPath": "s"}],
        });
        let found = errors(|s| {
            s["volumes"] = json!([{"name": "v"}]);
            s["ephemeralContainers"] = json!([debugger]);
        });
        let path = "spec.ephemeralContainers[0]";
        let refused = "Forbidden: cannot be set for an Ephemeral Container";
        assert_eq!(
            found,
            [
                format!("{path}.targetContainerName: Not found: \"x\""),
                format!("{path}.ports: {refused}"),
                format!("{path}.volumeMounts[0].subPath: {refused}"),
                "spec.ephemeralContainers: Forbidden: cannot be set on create".into(),
            ]
        );
    }

    #[test]
    fn what_a_resize_does_is_said_for_processor_and_memory() {
        let policy = |resource: &str, policy: &str| json!([{"resourceName": resource, "restartPolicy": policy}]);
        assert!(container_errors("resizePolicy", policy("cpu", "RestartContainer")).is_empty());
        assert_eq!(container_errors("resizePolicy", policy("gpu", "Sometimes")).len(), 2);
        let never = errors(|s| {
            s["restartPolicy"] = "Never".into();
            s["containers"][0]["resizePolicy"] = policy("memory", "RestartContainer");
        });
        assert_eq!(
            never,
            [
                "spec.containers[0].resizePolicy: Invalid value: \"RestartContainer\": must be 'NotRequired' when pod `restartPolicy` is 'Never'"
            ]
        );
    }

    #[test]
    fn init_containers_have_no_probes_unless_they_stay() {
        let probe = json!({"exec": {"command": ["a"]}});
        let init = |policy: Value| {
            errors(|s| {
                s["initContainers"] =
                    json!([{"name": "i", "image": "i", "livenessProbe": probe, "restartPolicy": policy}]);
            })
        };
        assert!(init("Always".into()).is_empty());
        assert_eq!(
            init(Value::Null),
            vec![
                "spec.initContainers[0].livenessProbe: Forbidden: may not be set for init containers without restartPolicy=Always"
            ]
        );
        assert_eq!(init("Never".into()), init(Value::Null));
    }

    #[test]
    fn containers_have_restart_policies_and_rules_of_their_own() {
        let with = |list: &str, policy: &str, rules: usize, codes: usize| {
            let rule =
                json!({"action": "RestartAllContainers", "exitCodes": {"operator": "In", "values": vec![1; codes]}});
            let container =
                json!({"name": "own", "image": "i", "restartPolicy": policy, "restartPolicyRules": vec![rule; rules]});
            errors(|s| s[list] = json!([container])).len()
        };
        for list in ["containers", "initContainers"] {
            assert_eq!(with(list, "Never", super::RESTART_RULES_MAX, super::EXIT_CODES_MAX), 0);
            assert_eq!(with(list, "Never", super::RESTART_RULES_MAX + 1, 1), 1);
            assert_eq!(with(list, "OnFailure", 1, super::EXIT_CODES_MAX + 1), 1);
            assert_eq!(with(list, "Sometimes", 0, 0), 1);
        }
    }
}
