//! The intended differences from a kubelet, and the rules by which the comparison overlooks each.

use std::sync::LazyLock;

use keelstone_machinery::quantity::Quantity;
use regex::Regex;
use serde_json::{Value, json};

use super::{
    program::{CONTAINERS, items_mut},
    state::State,
};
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
const WORDS: &str = "The errors about a `subPath`, a `fileKeyRef`, `runAsNonRoot` and an ephemeral container's target have other words.";
const NEVER_RAN: &str =
    "In a deleted pod whose last init container is a sidecar, containers that never ran stay waiting.";
pub(super) const REJECTED: &str = "A rejected pod's status stays as it is.";
const LAST_PROBED: &str =
    "A restart rule keeps the sandbox if a failed probe stops the last running container of a pod.";
pub(super) const STOPPED: &str = "A container that is stopped to be restarted never triggers `RestartAllContainers`.";
const ENDED: &str = "A container that is stopped because its pod has failed never triggers `RestartAllContainers`.";
const KEPT_LOGS: &str = "A container's last two logs stay readable until its pod is deleted.";
const POD_LIMIT: &str = "For a container without a limit, a downward API volume has the pod's limit, as variables do.";
const MISSING_KEY: &str = "A `subPath` that names a missing key is an empty directory outside its volume.";

/// All that the comparison overlooks, in the words of docs/concepts/nodes.md. A test keeps the two the same.
pub const INTENDED: [&str; 16] = [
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

impl State {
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

    /// [`POD_LIMIT`], for the file `cpu`, which shows the container `a` in millicores. A resize can add the pod's limit.
    fn take_pod_limit(&mut self, ours: &Self) {
        let spec = &ours.pod["spec"];
        let shows_limit = items(&spec["volumes"])
            .flat_map(|volume| items(&volume["downwardAPI"]["items"]))
            .any(|file| file["resourceFieldRef"]["resource"] == "limits.cpu");
        let has_own = items(&spec["containers"]).any(|one| one["name"] == "a" && limit(one, "cpu").is_some());
        let Some(of_pod) = limit(spec, "cpu").filter(|_| shows_limit && !has_own) else { return };
        // The spec's limit is not in force yet.
        let is_pending = items(&ours.pod["status"]["conditions"]).any(|one| one["type"] == "PodResizePending");
        let is_of_pod = |content: &&Value| is_pending || text(content).parse() == Ok(of_pod.milli());
        for (name, view) in &mut self.views {
            // The paths have the name of the volume's current version, which differs.
            let mut own = ours.views.get(name).and_then(|view| view["files"].as_object()).into_iter().flatten();
            let content = own.find_map(|(path, file)| file.get("content").filter(|_| path.ends_with("/cpu")));
            let Some(content) = content.filter(is_of_pod) else { continue };
            let files = view.get_mut("files").and_then(Value::as_object_mut).into_iter().flatten();
            let files = files.filter(|(path, _)| path.ends_with("/cpu"));
            files.filter_map(|(_, file)| file.get_mut("content")).for_each(|theirs| theirs.clone_from(content));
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

    pub fn status_without_intended(&self) -> Value {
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
        for (_, field) in CONTAINERS {
            let is_reworded =
                |one: &&mut Value| REWORDED.is_match(one["state"]["waiting"]["message"].as_str().unwrap_or_default());
            items_mut(status.get_mut(field)).filter(is_reworded).for_each(|one| one["state"]["waiting"] = json!({}));
        }
        status
    }
}

fn limit(owner: &Value, resource: &str) -> Option<Quantity> {
    Quantity::parse(owner["resources"]["limits"][resource].as_str()?).ok()
}

fn has_limit(spec: &Value, resource: &str) -> bool {
    let has_one = |owner| limit(owner, resource).is_some();
    has_one(spec) || items(&spec["initContainers"]).chain(items(&spec["containers"])).all(has_one)
}
