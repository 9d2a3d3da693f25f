//! (20) What a pod's status says ran, ran: every container that it names was started, for this very pod. Once its
//! node reports that the pod has ended, none of them runs.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use serde_json::Value;

use crate::{
    Violation,
    objects::{Change, is_finished, text, uid},
};

pub const INVARIANT: &str = "what ran (20)";

/// `started` holds all containers that were ever started, by their pods' uids.
///
/// # Errors
/// A container in a status that nobody has started.
pub fn check(changes: &[Change], started: &BTreeMap<String, BTreeSet<String>>) -> Result<(), Violation> {
    for change in changes.iter().filter(|change| change.resource == "pods") {
        let Some(pod) = &change.object else { continue };
        let ran = started.get(uid(pod));
        let claimed = ["containerStatuses", "initContainerStatuses"].into_iter();
        let claimed = claimed.filter_map(|list| pod["status"][list].as_array()).flatten().flat_map(containers);
        let invented = claimed.into_iter().find(|id| ran.is_none_or(|ran| !ran.contains(*id)));
        if let Some(id) = invented {
            let story = format!("at revision {} {} says that {id} ran, started: {ran:?}", change.revision, change.name);
            return Err(Violation::new(INVARIANT, story));
        }
    }
    Ok(())
}

/// `last_running` has the last time at which each pod had a running container, by UID. Returns how many ends it checked.
///
/// # Errors
/// A pod that ran after its end.
pub fn check_ends(
    changes: &[Change],
    time_of: impl Fn(i64) -> Duration,
    last_running: &BTreeMap<String, Duration>,
) -> Result<usize, Violation> {
    let mut ended = BTreeSet::new();
    for change in changes.iter().filter(|change| change.resource == "pods") {
        let Some(pod) = change.object.as_ref().filter(|pod| is_ended_by_node(pod)) else { continue };
        let end = time_of(change.revision);
        if let Some(later) = last_running.get(uid(pod)).filter(|time| **time > end) {
            let story =
                format!("{} ended at {end:?} (revision {}), but ran at {later:?}", change.name, change.revision);
            return Err(Violation::new(INVARIANT, story));
        }
        ended.insert(uid(pod));
    }
    Ok(ended.len())
}

/// A controller fails the pods of a lost node without knowing whether they run.
fn is_ended_by_node(pod: &Value) -> bool {
    let mut managers = pod["metadata"]["managedFields"].as_array().into_iter().flatten();
    is_finished(pod)
        && managers.any(|one| one["manager"] == "kubelet" && one["fieldsV1"]["f:status"]["f:phase"].is_object())
}

/// The containers that a container's status names: the newest, and the one before it.
fn containers(status: &Value) -> impl Iterator<Item = &str> {
    let ended = |state: &str| text(&status[state]["terminated"]["containerID"]);
    [text(&status["containerID"]), ended("state"), ended("lastState")].into_iter().filter(|id| !id.is_empty())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::objects::tests::set;

    #[test]
    fn a_pod_may_not_run_after_its_node_has_reported_its_end() {
        let checked = |phase: &str, manager: &str, ran_s| {
            let managers = json!([{"manager": manager, "fieldsV1": {"f:status": {"f:phase": {}}}}]);
            let pod = json!({"metadata": {"uid": "u", "managedFields": managers}, "status": {"phase": phase}});
            let last_running = [("u".to_owned(), Duration::from_secs(ran_s))].into();
            check_ends(&[set(3, "pods", "p", pod)], |_| Duration::from_secs(5), &last_running).ok()
        };
        assert_eq!([checked("Failed", "kubelet", 5), checked("Failed", "kubelet", 6)], [Some(1), None]);
        assert_eq!([checked("Running", "kubelet", 6), checked("Failed", "other", 6)], [Some(0); 2]);
    }

    #[test]
    fn a_container_that_nobody_started_is_told() {
        let started = BTreeMap::from([("u".to_owned(), BTreeSet::from(["c1".to_owned(), "c2".to_owned()]))]);
        let says = |uid: &str, now: &str, before: &str| {
            let status = json!({"containerID": now, "lastState": {"terminated": {"containerID": before}}});
            let pod = json!({"metadata": {"uid": uid}, "status": {"containerStatuses": [status]}});
            check(&[set(3, "pods", "p", pod)], &started)
        };
        assert_eq!(says("u", "c2", "c1"), Ok(()));
        assert_eq!(says("v", "", ""), Ok(()), "it has not started yet");
        assert!(says("u", "c3", "c2").is_err());
        assert!(says("u", "c2", "c0").is_err());
        assert!(says("v", "c1", "").is_err(), "another pod's");
    }
}
