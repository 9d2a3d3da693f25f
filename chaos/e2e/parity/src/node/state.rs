//! What is compared: a pod's status, its events and what its containers see, without what is random or depends on
//! timing.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::LazyLock,
};

use regex::Regex;
use serde_json::{json, Value};

use super::program::{items_mut, CONTAINERS};
use crate::{
    generate::remove,
    plain::{items, pattern_of},
    text,
};

const VOLUMES: &str = "A pod that waits for a volume already has its IP address, and its containers' status says why.";
const REASON: &str = "A failed pod's conditions `Ready`, `ContainersReady` and `AllContainersRestarting` are false with reason `PodFailed`.";
const NO_LIMIT: &str =
    "A pod without a memory limit does not report 8 EiB in `status.resources`, as with a kubelet on cgroup v1.";
const LAST_RESOURCES: &str = "A pod that has ended reports all of its allocated amounts in `status.resources`.";
const CPU_WEIGHT: &str = "A resize keeps the CPU weight that a container has from its pod's limit.";
const CPU_SUM: &str = "After a resize, `status.resources` has the new sum of the containers' CPU limits.";
const EPHEMERAL: &str = "A resize of a pod's own limits also applies to its ephemeral containers.";
const PULL: &str = "A container's image is pulled after its environment and its mounts are prepared.";
const WORDS: &str =
    "The errors about a `subPath`, a `fileKeyRef`, `runAsNonRoot` and an ephemeral container's target have other words.";
const NEVER_RAN: &str =
    "In a deleted pod whose last init container is a sidecar, containers that never ran stay waiting.";
pub(super) const REJECTED: &str = "A rejected pod's status stays as it is.";
const LAST_PROBED: &str =
    "A restart rule keeps the sandbox if a failed probe stops the last running container of a pod.";
const STOPPED: &str = "A container that is stopped to be restarted never triggers `RestartAllContainers`.";
const ENDED: &str = "A container that is stopped because its pod has failed never triggers `RestartAllContainers`.";
const KEPT_LOGS: &str = "A container's last two logs stay readable until its pod is deleted.";
const POD_LIMIT: &str = "For a container without a limit, a downward API volume has the pod's limit, as variables do.";
const MISSING_KEY: &str = "A `subPath` that names a missing key is an empty directory outside its volume.";

/// All that the comparison overlooks, in the words of docs/concepts/nodes.md. A test keeps the two the same.
pub const INTENDED: [&str; 17] = [
    PULL,
    WORDS,
    NEVER_RAN,
    REJECTED,
    VOLUMES,
    REASON,
    NO_LIMIT,
    LAST_RESOURCES,
    CPU_WEIGHT,
    CPU_SUM,
    EPHEMERAL,
    LAST_PROBED,
    STOPPED,
    ENDED,
    KEPT_LOGS,
    POD_LIMIT,
    MISSING_KEY,
];

static REWORDED: LazyLock<Regex> = LazyLock::new(|| {
    pattern_of("subPath|^missing value for|non-root|runAsNonRoot|target container|env file|file .*variables")
});

/// What differs between any two runs, and what stands for it.
static RANDOM: LazyLock<[(Regex, &str); 8]> = LazyLock::new(|| {
    [
        (r"\d{4}-\d\d-\d\dT[\d:]+Z", "TIME"),
        (r"\d{4}-\d\d-\d\dT[\d:]+\.\d{9}Z", "EXACT_TIME"),
        (r"containerd://[0-9a-f]{64}", "CONTAINER"),
        (r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", "UID"),
        (r"eyJ[\w-]+\.[\w-]+\.[\w-]+", "TOKEN"),
        // The directory with the current version of a volume's files.
        (r"\.\.\d[\d_.]*", "..VERSION"),
        (r"\bw[12]\b", "NODE"),
        // The runtime's errors name the directory in which a node has prepared a `subPath`.
        (r"/(kubelet/pods/UID/volume-subpaths/[\w-]+|pods/UID/subpaths)/", "/SUBPATHS/"),
    ]
    .map(|(pattern, mask)| (pattern_of(pattern), mask))
});

#[derive(Clone, Default, PartialEq)]
pub(super) struct State {
    pub pod: Value,
    /// Each as its type, its reason and its container.
    pub events: BTreeSet<String>,
    /// The node has reported as many events of these types as it may for one pod, and drops further ones.
    pub dropped: Vec<&'static str>,
    /// What each running container sees.
    pub views: BTreeMap<String, Value>,
    /// What the last step has read, or why it was refused.
    pub outcome: Value,
}

impl State {
    /// The statuses of all containers, each with the field of the spec that has the container.
    pub fn containers(&self) -> impl Iterator<Item = (&'static str, &Value)> {
        let of = |(field, statuses)| items(&self.pod["status"][statuses]).map(move |status| (field, status));
        CONTAINERS.into_iter().flat_map(of)
    }

    pub fn running(&self) -> impl Iterator<Item = (&'static str, &Value)> {
        self.containers().filter(|(_, status)| status["state"]["running"].is_object())
    }

    /// The node is certain to do more, however long nothing has changed.
    pub fn is_busy(&self) -> bool {
        // A kubelet that waits for a volume sees a change of the pod only after two minutes.
        let is_behind = self.pod["status"]["observedGeneration"] != self.pod["metadata"]["generation"];
        let backs_off = self.containers().any(|(_, status)| status["state"]["waiting"]["reason"] == "CrashLoopBackOff");
        let has_begun = self.running().next().is_some() || self.events.iter().any(|event| event.starts_with("Warning"));
        !self.has_ended() && (is_behind || backs_off || !has_begun)
    }

    /// The intended difference that explains these later states, if the probes of the container `name` began to fail in
    /// this one.
    pub fn excuse_for_stop(&self, name: &str, ours: &Self, theirs: &Self) -> Option<&'static str> {
        let (field, status) = self.running().find(|(_, status)| status["name"] == name)?;
        let spec = items(&self.pod["spec"][field]).find(|container| container["name"] == name)?;
        let rule = items(&spec["restartPolicyRules"]).next()?;
        let has_restarted_others = |later: &Self| {
            let mut others = self.containers().zip(later.containers()).filter(|((_, one), _)| one["name"] != name);
            others.any(|((_, before), (_, after))| before["restartCount"] != after["restartCount"])
        };
        if has_restarted_others(ours) || ours.has_lost_sandbox() {
            return None;
        }
        let is_last = self.running().all(|(field, status)| field != "containers" || status["name"] == name);
        if spec["restartPolicy"] == "Never" && is_last && theirs.has_lost_sandbox() {
            return Some(LAST_PROBED);
        }
        let backs_off = status["restartCount"] != 0;
        (rule["action"] == "RestartAllContainers" && backs_off && has_restarted_others(theirs)).then_some(STOPPED)
    }

    fn has_lost_sandbox(&self) -> bool {
        let is_lost = |one: &Value| one["type"] == "PodReadyToStartContainers" && one["status"] == "False";
        items(&self.pod["status"]["conditions"]).any(is_lost) || self.events.contains("Normal SandboxChanged")
    }

    pub fn is_rejected(&self) -> bool {
        self.has_ended() && self.containers().next().is_none()
    }

    fn has_ended(&self) -> bool {
        self.pod["status"]["phase"] == "Succeeded" || self.pod["status"]["phase"] == "Failed"
    }

    /// The kubelet's state with the amounts of [`LAST_RESOURCES`] that it lacks. Those that it has are still compared.
    pub fn completed_by(&self, ours: &Self) -> Self {
        let mut theirs = self.clone();
        for side in ["limits", "requests"].into_iter().filter(|_| self.has_ended()) {
            for (name, amount) in ours.pod["status"]["resources"][side].as_object().into_iter().flatten() {
                let own = &mut theirs.pod["status"]["resources"][side][name];
                // A kubelet may read the cgroup after its cleanup has reduced the CPU weight to the minimum.
                let is_reduced = (side, name.as_str()) == ("requests", "cpu") && *own == "2m";
                // If the cgroup is already gone, it repeats the pod's spec, which lacks the overhead.
                let spec = &ours.pod["spec"];
                let is_of_spec = spec["overhead"][name].is_string() && *own == spec["resources"][side][name];
                if own.is_null() || is_reduced || is_of_spec {
                    own.clone_from(amount);
                }
            }
        }
        for dropped in self.dropped.iter().chain(&ours.dropped) {
            theirs.events.retain(|event| !event.starts_with(dropped));
            theirs.events.extend(ours.events.iter().filter(|event| event.starts_with(dropped)).cloned());
        }
        for container in ours.events.iter().filter_map(|event| event.strip_prefix("Warning Failed ")) {
            let pulled = format!("Normal Pulled {container}");
            theirs.events.retain(|event| *event != pulled || ours.events.contains(event));
        }
        if theirs.events.contains("Normal ResizeCompleted") {
            theirs.take_resize(ours);
        }
        if self.pod["status"]["phase"] == "Failed" {
            theirs.fail_conditions();
            theirs.take_waiting(ours);
            theirs.take_completed(ours);
        }
        theirs.take_removed_logs(ours);
        theirs.take_pod_limit(ours);
        // [`MISSING_KEY`].
        for files in theirs.views.values_mut().filter_map(|view| view.get_mut("files")?.as_object_mut()) {
            files.retain(|path, _| !path.ends_with("/missing"));
        }
        theirs
    }

    /// [`KEPT_LOGS`]: a kubelet has no log of a container that it has removed from the runtime.
    fn take_removed_logs(&mut self, ours: &Self) {
        for (_, status) in ours.containers() {
            let name = text(&status["name"]);
            let (own, Some(read)) = (&ours.outcome[name], self.outcome.get_mut(name)) else { continue };
            let has_restarted_with_all = status["lastState"]["terminated"]["reason"] == "RestartingAllContainers";
            let is_removed = text(&read["log"]).starts_with("unable to retrieve container logs")
                || has_restarted_with_all && read["refusal"].is_string();
            if is_removed && own["log"].is_string() {
                read.clone_from(own);
            }
        }
    }

    /// [`POD_LIMIT`], for the file `cpu`, which shows the container `a`. A resize can add the pod's limit.
    fn take_pod_limit(&mut self, ours: &Self) {
        let (spec, has_one) = (&ours.pod["spec"], |owner: &Value| owner["resources"]["limits"]["cpu"].is_string());
        let shows_limit = items(&spec["volumes"])
            .flat_map(|volume| items(&volume["downwardAPI"]["items"]))
            .any(|file| file["resourceFieldRef"]["resource"] == "limits.cpu");
        if !shows_limit || !has_one(spec) || items(&spec["containers"]).any(|one| one["name"] == "a" && has_one(one)) {
            return;
        }
        for (view, own) in self.views.values_mut().zip(ours.views.values()) {
            let files = view.get_mut("files").and_then(Value::as_object_mut).into_iter().flatten();
            // The paths have the name of the volume's current version, which differs.
            let content = own["files"]
                .as_object()
                .into_iter()
                .flatten()
                .find_map(|(path, file)| file.get("content").filter(|_| path.ends_with("/cpu")));
            for (_, file) in files.filter(|(path, _)| path.ends_with("/cpu")) {
                file.get_mut("content").zip(content).into_iter().for_each(|(to, from)| to.clone_from(from));
            }
        }
    }

    /// [`REASON`]: a kubelet can fail a pod after it has made the conditions, for the earlier phase.
    fn fail_conditions(&mut self) {
        let is_early = |condition: &&mut Value| {
            condition["reason"] == "ContainersNotReady" || condition["type"] == "AllContainersRestarting"
        };
        for condition in items_mut(self.pod["status"].get_mut("conditions")).filter(is_early) {
            (condition["status"], condition["reason"]) = ("False".into(), "PodFailed".into());
            remove(condition, "/message");
        }
    }

    /// [`NEVER_RAN`]: a kubelet decides by the status that it last read from the API.
    fn take_waiting(&mut self, ours: &Self) {
        let ends_with_sidecar =
            items(&ours.pod["spec"]["initContainers"]).last().is_some_and(|last| last["restartPolicy"] == "Always");
        let both = items_mut(self.pod["status"].get_mut("containerStatuses"))
            .zip(items(&ours.pod["status"]["containerStatuses"]));
        for (status, own) in both.filter(|(status, _)| ends_with_sidecar && status["containerID"].is_null()) {
            if own["state"]["waiting"].is_object()
                && status["state"]["terminated"]["reason"] == "ContainerStatusUnknown"
            {
                status["state"] = own["state"].clone();
            }
        }
    }

    /// [`ENDED`]: a kubelet removes the init containers that have completed, and then finds neither them nor their logs.
    fn take_completed(&mut self, ours: &Self) {
        let both = items_mut(self.pod["status"].get_mut("initContainerStatuses"))
            .zip(items(&ours.pod["status"]["initContainerStatuses"]));
        let ended_as = |status: &Value, state: &str, reason: &str| status[state]["terminated"]["reason"] == reason;
        for (status, own) in both {
            let is_lost = ended_as(status, "state", "ContainerStatusUnknown")
                && ended_as(status, "lastState", "RestartingAllContainers");
            if is_lost && ended_as(own, "state", "Completed") {
                for field in ["state", "lastState", "restartCount"] {
                    status[field] = own[field].clone();
                }
                let name = text(&own["name"]);
                self.outcome.get_mut(name).into_iter().for_each(|log| log.clone_from(&ours.outcome[name]));
            }
        }
    }

    /// Takes our values for [`EPHEMERAL`], [`CPU_WEIGHT`] and [`CPU_SUM`].
    fn take_resize(&mut self, ours: &Self) {
        let copy = |to: &mut Value, from: &Value, pointer: &str| {
            if let Some((to, from)) = to.pointer_mut(pointer).zip(from.pointer(pointer)) {
                to.clone_from(from);
            }
        };
        let spec = &ours.pod["spec"];
        for container in items(&spec["ephemeralContainers"]).filter(|_| spec["resources"]["limits"].is_object()) {
            let name = text(&container["name"]);
            if let Some((view, our_view)) = self.views.get_mut(name).zip(ours.views.get(name)) {
                copy(view, our_view, "/cgroups/container");
            }
        }
        if !has_limit(spec, "cpu") {
            return copy(&mut self.pod, &ours.pod, "/status/resources/limits/cpu");
        }
        for (field, statuses) in CONTAINERS {
            for container in items(&spec[field]).filter(|one| one["resources"]["requests"]["cpu"].is_null()) {
                let name = container["name"].as_str().unwrap_or_default();
                let Some((view, our_view)) = self.views.get_mut(name).zip(ours.views.get(name)) else { continue };
                let is_least = |(file, least): &(&str, &str)| view["cgroups"]["container"][file] == *least;
                let Some((file, _)) = [("cpu.shares", "2"), ("cpu.weight", "1")].into_iter().find(is_least) else {
                    continue;
                };
                copy(view, our_view, &format!("/cgroups/container/{file}"));
                let all = items_mut(self.pod["status"].get_mut(statuses)).zip(items(&ours.pod["status"][statuses]));
                for (status, own) in all.filter(|(status, _)| status["name"] == name) {
                    if let Some(cpu) = own.pointer("/resources/requests/cpu") {
                        status["resources"]["requests"]["cpu"] = cpu.clone();
                    }
                }
            }
        }
    }

    pub fn to_value(&self) -> Value {
        let mut status = self.status_without_intended();
        let types: Vec<Value> = items(&status["conditions"]).map(|condition| condition["type"].clone()).collect();
        status["conditions"] = by(&status["conditions"], "type");
        status["conditionOrder"] = types.into();
        for (_, field) in CONTAINERS {
            let is_reworded =
                |one: &&mut Value| REWORDED.is_match(one["state"]["waiting"]["message"].as_str().unwrap_or_default());
            items_mut(status.get_mut(field)).filter(is_reworded).for_each(|one| one["state"]["waiting"] = json!({}));
            status[field] = by(&status[field], "name");
        }
        // When a pod stops, the exit of its target can kill an ephemeral container before that has handled SIGTERM.
        for spec in
            items(&self.pod["spec"]["ephemeralContainers"]).filter(|spec| spec["targetContainerName"].is_string())
        {
            let name = spec["name"].as_str().unwrap_or_default();
            let code = status.pointer_mut(&format!("/ephemeralContainerStatuses/{name}/state/terminated/exitCode"));
            code.filter(|code| **code == 143).into_iter().for_each(|code| *code = 137.into());
        }
        let mut events: BTreeMap<&String, bool> = self.events.iter().map(|event| (event, true)).collect();
        // Every HTTP hook calls the container `a`, which may be stopping at the same time.
        for spec in CONTAINERS.iter().flat_map(|(field, _)| items(&self.pod["spec"][field])) {
            if spec["name"] != "a" && spec["lifecycle"]["preStop"]["httpGet"].is_object() {
                events.remove(&format!("Warning FailedPreStopHook {}", text(&spec["name"])));
            }
        }
        self.masked(&json!({"status": status, "events": events, "views": self.views, "outcome": self.outcome}))
    }

    fn status_without_intended(&self) -> Value {
        let mut status = self.pod["status"].clone();
        let has_run = self.containers().any(|(_, container)| container["containerID"].is_string());
        if !has_run && self.events.contains("Warning FailedMount") {
            (status["podIP"], status["podIPs"]) = (Value::Null, Value::Null);
            for (_, field) in CONTAINERS {
                items_mut(status.get_mut(field)).for_each(|container| remove(container, "/state/waiting/message"));
            }
        }
        if status["phase"] != "Pending" && !has_limit(&self.pod["spec"], "memory") {
            remove(&mut status, "/resources/limits/memory");
            if status["resources"]["limits"] == json!({}) {
                remove(&mut status, "/resources/limits");
            }
        }
        status
    }

    fn masked(&self, state: &Value) -> Value {
        let mut text = state.to_string();
        for (pointer, mask) in [("/status/podIP", "POD_IP"), ("/status/hostIP", "HOST_IP")] {
            if let Some(address) = self.pod.pointer(pointer).and_then(Value::as_str) {
                text = text.replace(address, mask);
            }
        }
        for (pattern, mask) in RANDOM.iter() {
            text = pattern.replace_all(&text, *mask).into_owned();
        }
        serde_json::from_str(&text).unwrap_or(Value::String(text))
    }
}

fn has_limit(spec: &Value, resource: &str) -> bool {
    let has_one = |owner: &Value| owner["resources"]["limits"][resource].is_string();
    has_one(spec) || items(&spec["initContainers"]).chain(items(&spec["containers"])).all(has_one)
}

/// A list as a map, so that a difference names its item.
fn by(list: &Value, key: &str) -> Value {
    items(list).map(|item| (item[key].as_str().unwrap_or_default(), item.clone())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn waiting(address: Option<&str>, event: &str, restarts: u32) -> Value {
        let container = json!({"name": "a", "restartCount": restarts, "state": {"waiting": {}}});
        let pod = json!({"status": {"phase": "Pending", "podIP": address, "containerStatuses": [container]}});
        State { pod, events: [event.to_owned()].into(), ..State::default() }.to_value()
    }

    #[test]
    fn only_what_is_random_or_intended_is_overlooked() {
        let (first, second, mount) = (Some("10.0.1.2"), Some("10.0.2.7"), "Warning FailedMount");
        assert_eq!(waiting(first, "Warning Failed a", 0), waiting(second, "Warning Failed a", 0));
        assert_ne!(waiting(first, "Warning Failed a", 0), waiting(None, "Warning Failed a", 0));
        assert_eq!(waiting(first, mount, 0), waiting(None, mount, 0));
        assert_ne!(waiting(first, mount, 0), waiting(first, mount, 1));
    }

    #[test]
    fn only_an_ended_pod_may_lack_amounts_and_only_with_the_kubelet() {
        let is_same = |phase: &str, ours: &Value, theirs: &Value| {
            let [ours, theirs] = [ours, theirs].map(|requests| State {
                pod: json!({"status": {"phase": phase, "resources": {"requests": requests}}}),
                ..State::default()
            });
            ours.to_value() == theirs.completed_by(&ours).to_value()
        };
        let (all, some) = (json!({"cpu": "1", "memory": "1Mi"}), json!({"memory": "1Mi"}));
        let reduced = json!({"cpu": "2m", "memory": "1Mi"});
        assert!(is_same("Failed", &all, &some) && is_same("Failed", &all, &reduced));
        assert!(!is_same("Running", &all, &reduced) && !is_same("Failed", &reduced, &all));
        assert!(!is_same("Running", &all, &some) && !is_same("Failed", &some, &all));
        assert!(!is_same("Failed", &all, &json!({"memory": "2Mi"})));
    }

    #[test]
    fn only_an_overhead_excuses_the_amount_of_the_spec() {
        let is_same = |overhead: Value| {
            let spec = json!({"overhead": overhead, "resources": {"limits": {"cpu": "200m"}}});
            let [ours, theirs] = ["205m", "200m"].map(|cpu| {
                state(json!({"spec": spec, "status": {"phase": "Failed", "resources": {"limits": {"cpu": cpu}}}}))
            });
            ours.to_value() == theirs.completed_by(&ours).to_value()
        };
        assert!(is_same(json!({"cpu": "5m"})) && !is_same(Value::Null));
    }

    #[test]
    fn only_a_resize_excuses_a_lost_weight_and_an_old_sum() {
        let is_same = |event: &str, spec: &Value, both: [(&str, &str); 2]| {
            let [ours, theirs] = both.map(|(shares, sum)| State {
                pod: json!({"spec": spec, "status": {"resources": {"limits": {"cpu": sum}}}}),
                events: [event.to_owned()].into(),
                views: [("a".into(), json!({"cgroups": {"container": {"cpu.shares": shares}}}))].into(),
                ..State::default()
            });
            ours.to_value() == theirs.completed_by(&ours).to_value()
        };
        let unlimited = json!({"containers": [{"name": "a"}]});
        let limited = json!({"containers": [{"name": "a"}], "resources": {"limits": {"cpu": "1"}}});
        let (resized, weight, sum) = ("Normal ResizeCompleted", [("204", "1"), ("2", "1")], [("2", "2"), ("2", "1")]);
        assert!(is_same(resized, &limited, weight) && is_same(resized, &unlimited, sum));
        assert!(!is_same(resized, &unlimited, weight) && !is_same(resized, &limited, sum));
        assert!(!is_same("Normal Started a", &limited, weight) && !is_same("Normal Started a", &unlimited, sum));
        assert!(!is_same(resized, &limited, [("204", "1"), ("3", "1")]));
    }

    fn state(pod: Value) -> State {
        State { pod, ..State::default() }
    }

    #[test]
    fn only_an_ephemeral_container_with_a_target_may_end_by_either_signal() {
        let ended = |target: Option<&str>, code: u32| {
            let spec = json!({"ephemeralContainers": [{"name": "debug", "targetContainerName": target}]});
            let statuses = json!([{"name": "debug", "state": {"terminated": {"exitCode": code}}}]);
            state(json!({"spec": spec, "status": {"ephemeralContainerStatuses": statuses}})).to_value()
        };
        assert_eq!(ended(Some("a"), 143), ended(Some("a"), 137));
        assert_ne!(ended(Some("a"), 0), ended(Some("a"), 137));
        assert_ne!(ended(None, 143), ended(None, 137));
    }

    #[test]
    fn only_a_resize_of_the_pods_limits_excuses_the_cgroup_of_an_ephemeral_container() {
        let is_same = |event: &str, limits: Value, name: &str| {
            let spec = json!({"ephemeralContainers": [{"name": "debug"}], "resources": {"limits": limits}});
            let [ours, theirs] = ["1", "2"].map(|limit| State {
                events: [event.to_owned()].into(),
                views: [(name.into(), json!({"cgroups": {"container": {"memory.max": limit}}}))].into(),
                ..state(json!({"spec": spec, "status": {}}))
            });
            ours.to_value() == theirs.completed_by(&ours).to_value()
        };
        let (resized, limits) = ("Normal ResizeCompleted", || json!({"memory": "1"}));
        assert!(is_same(resized, limits(), "debug"));
        assert!(!is_same(resized, limits(), "a") && !is_same(resized, Value::Null, "debug"));
        assert!(!is_same("Normal Started a", limits(), "debug"));
    }

    #[test]
    fn only_a_hook_that_calls_another_container_may_fail() {
        let is_overlooked = |name: &str, action: &str| {
            let container = json!({"name": name, "lifecycle": {"preStop": {action: {}}}});
            let quiet = state(json!({"spec": {"containers": [container]}, "status": {}}));
            let failed = State { events: [format!("Warning FailedPreStopHook {name}")].into(), ..quiet.clone() };
            quiet.to_value() == failed.to_value()
        };
        assert!(is_overlooked("b", "httpGet") && !is_overlooked("a", "httpGet") && !is_overlooked("b", "exec"));
    }

    #[test]
    fn a_failed_probe_excuses_only_the_kubelets_restart_of_the_other_containers() {
        let with = |restarts: [u32; 2]| {
            let status = |name, count| json!({"name": name, "restartCount": count, "state": {"running": {}}});
            let spec =
                json!({"containers": [{"name": "b", "restartPolicyRules": [{"action": "RestartAllContainers"}]}]});
            let statuses = [status("a", restarts[0]), status("b", restarts[1])];
            state(json!({"spec": spec, "status": {"containerStatuses": statuses}}))
        };
        let excuse = |ours, theirs| with([0, 1]).excuse_for_stop("b", &with(ours), &with(theirs));
        assert_eq!(excuse([0, 2], [1, 2]), Some(STOPPED));
        assert_eq!([excuse([1, 2], [0, 2]), excuse([1, 2], [1, 2]), excuse([0, 1], [0, 2])], [None; 3]);
    }

    #[test]
    fn only_the_kubelet_may_give_a_failed_pod_an_early_reason() {
        for (kind, status, reason) in [
            ("Ready", "False", "ContainersNotReady"),
            ("AllContainersRestarting", "True", "RestartAllContainersStarted"),
        ] {
            let [early, late] = [(status, reason), ("False", "PodFailed")].map(|(status, reason)| {
                let condition = json!({"type": kind, "status": status, "reason": reason});
                state(json!({"status": {"phase": "Failed", "conditions": [condition]}}))
            });
            assert_eq!(late.to_value(), early.completed_by(&late).to_value());
            assert_ne!(early.to_value(), late.completed_by(&early).to_value());
        }
    }

    #[test]
    fn only_the_kubelet_may_lose_a_completed_init_container_and_only_of_a_failed_pod() {
        let with = |phase: &str, [reason, last]: [&str; 2]| {
            let [ended, last] = [reason, last].map(|reason| json!({"terminated": {"reason": reason}}));
            let statuses = json!([{"name": "quick", "state": ended, "lastState": last, "restartCount": 0}]);
            state(json!({"status": {"phase": phase, "initContainerStatuses": statuses}}))
        };
        let is_same = |phase, ours, theirs| {
            let ours = with(phase, ours);
            ours.to_value() == with(phase, theirs).completed_by(&ours).to_value()
        };
        let (kept, lost) = (["Completed", "Error"], ["ContainerStatusUnknown", "RestartingAllContainers"]);
        assert!(is_same("Failed", kept, lost) && !is_same("Failed", lost, kept) && !is_same("Running", kept, lost));
        assert!(!is_same("Failed", kept, ["ContainerStatusUnknown", "Error"]));
    }

    #[test]
    fn only_the_pods_limit_excuses_the_limit_in_a_volume() {
        let is_same = |of_pod: &Value, of_container: &Value, resource: &str| {
            let volume = json!({"downwardAPI": {"items": [{"resourceFieldRef": {"resource": resource}}]}});
            let containers = json!([{"name": "b"}, {"name": "a", "resources": of_container}]);
            let spec = json!({"resources": of_pod, "containers": containers, "volumes": [volume]});
            let [ours, theirs] = ["1", "2"].map(|cpu| State {
                views: [("b".into(), json!({"files": {format!("/v/..{cpu}/cpu"): {"content": cpu}}}))].into(),
                ..state(json!({"spec": spec, "status": {}}))
            });
            ours.to_value() == theirs.completed_by(&ours).to_value()
        };
        let (limit, none) = (json!({"limits": {"cpu": "1"}}), Value::Null);
        assert!(is_same(&limit, &none, "limits.cpu") && !is_same(&limit, &none, "requests.cpu"));
        assert!(!is_same(&none, &none, "limits.cpu") && !is_same(&limit, &limit, "limits.cpu"));
    }

    #[test]
    fn only_the_kubelet_may_lack_a_log_and_only_of_a_removed_container() {
        let is_same = |last: &str, ours: &Value, theirs: &Value| {
            let statuses = json!([{"name": "a", "lastState": {"terminated": {"reason": last}}}]);
            let pod = state(json!({"status": {"containerStatuses": statuses}}));
            let [ours, theirs] = [ours, theirs].map(|read| State { outcome: json!({"a": read}), ..pod.clone() });
            ours.to_value() == theirs.completed_by(&ours).to_value()
        };
        let (kept, refused) = (json!({"log": "line"}), json!({"refusal": "not found"}));
        let removed = json!({"log": "unable to retrieve container logs for ID"});
        assert!(is_same("Error", &kept, &removed) && is_same("RestartingAllContainers", &kept, &refused));
        assert!(!is_same("Error", &kept, &refused) && !is_same("Error", &refused, &removed));
        assert!(!is_same("Error", &removed, &kept) && !is_same("Error", &kept, &json!({"log": ""})));
    }

    #[test]
    fn the_docs_list_the_intended_differences() {
        let docs = include_str!("../../../../../docs/concepts/nodes.md").replace("\n  ", " ");
        INTENDED.iter().for_each(|sentence| assert!(docs.contains(sentence), "{sentence}"));
    }
}
