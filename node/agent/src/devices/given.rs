//! The assignment of devices to containers. Pure.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// A container's devices of one resource, for as long as its pod is there: a container that starts again finds the same
/// ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The pod's uid.
    pub pod: String,
    pub container: String,
    pub resource: String,
    pub devices: BTreeSet<String>,
    /// The container ends before the pod's main containers that are started after it begin.
    pub is_passing: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Given(pub Vec<Grant>);

impl Given {
    pub fn of(&self, pod: &str, container: &str, resource: &str) -> Option<&BTreeSet<String>> {
        let is_it = |grant: &&Grant| grant.pod == pod && grant.container == container && grant.resource == resource;
        self.0.iter().find(is_it).map(|grant| &grant.devices)
    }

    /// The devices that a new container of the pod takes first, because the container that had them is over; and the
    /// devices that are free, out of `healthy`.
    pub fn free(&self, pod: &str, resource: &str, healthy: &BTreeSet<String>) -> (BTreeSet<String>, BTreeSet<String>) {
        let grants = || self.0.iter().filter(|grant| grant.resource == resource);
        let held = |passing: bool| -> BTreeSet<&String> {
            let held = grants().filter(|grant| (grant.pod == pod && grant.is_passing) == passing);
            held.flat_map(|grant| &grant.devices).collect()
        };
        let (passed, taken) = (held(true), held(false));
        let passed: BTreeSet<String> =
            passed.into_iter().filter(|id| !taken.contains(id) && healthy.contains(*id)).cloned().collect();
        let free = healthy.iter().filter(|id| !taken.contains(id) && !passed.contains(*id)).cloned().collect();
        (passed, free)
    }
}

/// `count` devices: first the ones that were passed on, then the ones that the plug-in prefers, and then any.
pub fn choose(
    passed: &BTreeSet<String>,
    free: &BTreeSet<String>,
    preferred: &[String],
    count: usize,
) -> Option<BTreeSet<String>> {
    let preferred = preferred.iter().filter(|id| passed.contains(*id) || free.contains(*id));
    let mut chosen = BTreeSet::new();
    for id in passed.iter().chain(preferred).chain(free) {
        if chosen.len() == count {
            break;
        }
        chosen.insert(id.clone());
    }
    (chosen.len() == count).then_some(chosen)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(ids: &[&str]) -> BTreeSet<String> {
        ids.iter().map(|id| (*id).to_owned()).collect()
    }

    #[test]
    fn a_device_has_one_user_at_a_time() {
        let grant = |pod: &str, devices: &[&str], is_passing| Grant {
            pod: pod.into(),
            container: "c".into(),
            resource: "x/gpu".into(),
            devices: set(devices),
            is_passing,
        };
        let given = Given(vec![grant("p", &["a"], true), grant("q", &["b"], true), grant("q", &["c"], false)]);
        let (passed, free) = given.free("p", "x/gpu", &set(&["a", "b", "c", "d", "e"]));
        assert_eq!((&passed, &free), (&set(&["a"]), &set(&["d", "e"])));
        assert_eq!(choose(&passed, &free, &["e".into(), "b".into()], 2), Some(set(&["a", "e"])));
        assert_eq!(choose(&passed, &free, &[], 4), None);
        assert_eq!(given.free("p", "x/other", &set(&["a"])).1, set(&["a"]));
        assert_eq!(given.of("q", "c", "x/gpu"), Some(&set(&["b"])));
    }
}
