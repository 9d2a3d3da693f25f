//! (20) What a pod's status says ran, ran: every container that it names was started, for this very pod.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::{
    objects::{text, uid, Change},
    Violation,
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
