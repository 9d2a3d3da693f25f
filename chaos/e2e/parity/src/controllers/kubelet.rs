//! The statuses that a kubelet would write. Their times are far in the past or in the future, so that no program waits
//! for a controller's timer.

use serde_json::{Value, json};

use super::program::Report;
use crate::plain::items;

const PAST: &str = "2000-01-01T00:00:00Z";
const FUTURE: &str = "2200-01-01T00:00:00Z";
/// The exit code of a container that was killed.
pub(super) const KILLED: i32 = 137;

/// The time at which a pod stops in this step. Later steps have later times.
pub(super) fn time_of(step: usize, backs_off: bool) -> String {
    format!("{}-01-01T00:{:02}:{:02}Z", if backs_off { 2200 } else { 2000 }, step / 60 % 60, step % 60)
}

pub(super) fn has_finished(pod: &Value) -> bool {
    pod["status"]["phase"] == "Succeeded" || pod["status"]["phase"] == "Failed"
}

/// A merge patch of the pod's status. `time` is from [`time_of`].
pub(super) fn status(pod: &Value, report: Report, time: &str) -> Value {
    let running = json!({"running": {"startedAt": PAST}});
    let exited = |code: i32| json!({"terminated": {"exitCode": code, "startedAt": PAST, "finishedAt": time}});
    let (phase, state, ready_since) = match report {
        Report::Ready | Report::Spared => ("Running", running, Some(PAST)),
        Report::Warming => ("Running", running, Some(FUTURE)),
        Report::Unready | Report::Restarted => ("Running", running, None),
        Report::Exited(0) => ("Succeeded", exited(0), None),
        Report::Exited(code) => ("Failed", exited(code), None),
        Report::Evicted => ("Failed", exited(KILLED), None),
    };
    let is_ready = if ready_since.is_some() { "True" } else { "False" };
    let mut conditions =
        vec![json!({"type": "Ready", "status": is_ready, "lastTransitionTime": ready_since.unwrap_or(time)})];
    if matches!(report, Report::Evicted | Report::Spared) {
        conditions.push(json!({"type": "DisruptionTarget", "status": "True", "lastTransitionTime": time}));
    } else {
        // A kubelet keeps this condition. If it were dropped, only Keelstone would add it again.
        let known = items(&pod["status"]["conditions"]);
        conditions.extend(known.filter(|condition| condition["reason"] == "DeletionByTaintManager").cloned());
    }
    let restarts = pod["status"]["containerStatuses"][0]["restartCount"].as_i64().unwrap_or(0);
    let (container, address) = (&pod["spec"]["containers"][0], &pod["metadata"]["annotations"]["ip"]);
    json!({"status": {"phase": phase, "podIP": address, "conditions": conditions, "containerStatuses": [{
        "name": container["name"], "image": container["image"], "imageID": "", "ready": ready_since.is_some(),
        "restartCount": restarts + i64::from(report == Report::Restarted), "state": state,
    }]}})
}
