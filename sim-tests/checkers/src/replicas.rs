//! (14) Whenever a pod is created, its ReplicaSet has no more pods than it asks for; whenever a ReplicaSet grows, the
//! ReplicaSets of its Deployment together ask for no more pods than the Deployment does, plus surge.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::{
    Violation,
    objects::{Change, Story, is_over, owner, uid},
};

const INVARIANT: &str = "replicas (14)";

#[derive(Default)]
struct Replicas {
    /// The numbers asked for by a ReplicaSet or Deployment (by uid) that its controller may still act on: the last one that it
    /// has said to have seen, and all since, by their generations.
    specs: BTreeMap<String, BTreeMap<i64, i64>>,
    /// By name: owner and what it asks for now.
    sets: BTreeMap<String, (String, i64)>,
    /// Surge by a Deployment's uid.
    surges: BTreeMap<String, i64>,
    /// By name: owner, and whether it counts.
    pods: BTreeMap<String, (String, bool)>,
    story: Story,
}

/// # Errors
/// The first pod or ReplicaSet that is too much.
pub fn check(changes: &[Change]) -> Result<(), Violation> {
    let mut replicas = Replicas::default();
    changes.iter().try_for_each(|change| match change.resource.as_str() {
        "deployments" => {
            replicas.take_deployment(change);
            Ok(())
        }
        "replicasets" => replicas.take_set(change),
        "pods" => replicas.take_pod(change),
        _ => Ok(()),
    })
}

impl Replicas {
    fn violation(&self, what: &str) -> Violation {
        Violation::new(INVARIANT, self.story.after(what))
    }

    /// Remembers what the object asks for; returns it if it is new.
    fn asked(&mut self, change: &Change, object: &Value) -> Option<i64> {
        let replicas = object["spec"]["replicas"].as_i64().unwrap_or(1);
        let generation = |of: &Value| of.as_i64().unwrap_or(0);
        let specs = self.specs.entry(uid(object).to_owned()).or_default();
        let before = specs.last_key_value().map(|(_, replicas)| *replicas);
        specs.insert(generation(&object["metadata"]["generation"]), replicas);
        let seen = generation(&object["status"]["observedGeneration"]);
        let oldest = specs.range(..=seen).next_back().map_or(0, |(generation, _)| *generation);
        specs.retain(|generation, _| *generation >= oldest);
        if before == Some(replicas) {
            return None;
        }
        let what = format!("{} {} asks for {replicas}", change.resource, change.name);
        self.story.tell(change.revision, &what);
        Some(replicas)
    }

    fn take_deployment(&mut self, change: &Change) {
        let Some(object) = &change.object else { return };
        let surge = object["spec"]["strategy"]["rollingUpdate"]["maxSurge"].as_i64().unwrap_or(1);
        self.surges.insert(uid(object).to_owned(), surge);
        self.asked(change, object);
    }

    fn take_set(&mut self, change: &Change) -> Result<(), Violation> {
        let Some(object) = &change.object else {
            self.sets.remove(&change.name);
            return Ok(());
        };
        let Some(replicas) = self.asked(change, object) else { return Ok(()) };
        let owner = owner(object).to_owned();
        let before = self.sets.insert(change.name.clone(), (owner.clone(), replicas)).map_or(0, |(_, r)| r);
        let Some(surge) = self.surges.get(&owner) else { return Ok(()) };
        let all: i64 = self.sets.values().filter(|(o, _)| *o == owner).map(|(_, replicas)| replicas).sum();
        let most = self.highest(&owner) + surge;
        if replicas > before && all > most {
            let revision = change.revision;
            let what =
                format!("at revision {revision} the ReplicaSets ask for {all} together, at most {most} are right");
            return Err(self.violation(&what));
        }
        Ok(())
    }

    /// The highest number that its controller may still act on.
    fn highest(&self, uid: &str) -> i64 {
        self.specs.get(uid).and_then(|specs| specs.values().max()).copied().unwrap_or(0)
    }

    fn take_pod(&mut self, change: &Change) -> Result<(), Violation> {
        let Some(object) = &change.object else {
            self.pods.remove(&change.name);
            self.story.tell(change.revision, &format!("pod {} is gone", change.name));
            return Ok(());
        };
        let owner = owner(object).to_owned();
        let pod = (owner.clone(), !is_over(object));
        let before = self.pods.insert(change.name.clone(), pod.clone());
        if before.as_ref() != Some(&pod) {
            self.story.tell(change.revision, &format!("pod {} of {owner}, counts: {}", change.name, pod.1));
        }
        if before.is_some() || !self.specs.contains_key(&owner) {
            return Ok(());
        }
        let count = self.pods.values().filter(|(o, counts)| *counts && *o == owner).count() as i64;
        let most = self.highest(&owner);
        if count > most {
            let revision = change.revision;
            let what = format!("at revision {revision} {owner} has {count} living pods, at most {most} are asked for");
            return Err(self.violation(&what));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::objects::tests::set;

    fn owned(uid: &str, owner: &str, spec: Value) -> Value {
        json!({"metadata": {"uid": uid, "ownerReferences": [{"uid": owner}]}, "spec": spec})
    }

    fn pod(revision: i64, name: &str) -> Change {
        set(revision, "pods", name, owned(name, "rs", json!({})))
    }

    fn sets() -> Vec<Change> {
        let spec = json!({"replicas": 2, "strategy": {"rollingUpdate": {"maxSurge": 1}}});
        vec![
            set(1, "deployments", "web", json!({"metadata": {"uid": "d"}, "spec": spec})),
            set(2, "replicasets", "web-1", owned("rs", "d", json!({"replicas": 2}))),
        ]
    }

    #[test]
    fn one_pod_too_many_is_told() {
        let mut log = sets();
        log.extend([pod(3, "a"), pod(4, "b")]);
        assert_eq!(check(&log), Ok(()));
        let mut ended = log.clone();
        ended.push(set(
            5,
            "pods",
            "a",
            json!({"metadata": {"ownerReferences": [{"uid": "rs"}], "deletionTimestamp": "t"}}),
        ));
        ended.push(pod(6, "c"));
        assert_eq!(check(&ended), Ok(()));
        log.push(pod(5, "c"));
        assert_eq!(check(&log).unwrap_err().invariant, INVARIANT);
    }

    #[test]
    fn sets_that_grow_beyond_their_deployment_are_told() {
        let mut log = sets();
        log.push(set(3, "replicasets", "web-2", owned("new", "d", json!({"replicas": 1}))));
        assert_eq!(check(&log), Ok(()));
        log.push(set(4, "replicasets", "web-2", owned("new", "d", json!({"replicas": 2}))));
        assert_eq!(check(&log).unwrap_err().invariant, INVARIANT);
    }

    #[test]
    fn an_earlier_number_is_right_until_the_controller_has_seen_the_newer_one() {
        let sized = |revision, generation, replicas, seen| {
            let mut set_of = owned("rs", "d", json!({ "replicas": replicas }));
            set_of["metadata"]["generation"] = json!(generation);
            set_of["status"] = json!({ "observedGeneration": seen });
            set(revision, "replicasets", "web-1", set_of)
        };
        let mut log = sets();
        log.extend([sized(3, 1, 3, 1), sized(4, 2, 2, 1), sized(5, 3, 1, 1), pod(6, "a"), pod(7, "b"), pod(8, "c")]);
        assert_eq!(check(&log), Ok(()));
        let third = log.pop().unwrap();
        let seen = |seen| [&log[..], &[sized(8, 3, 1, seen), third.clone()]].concat();
        assert_eq!(check(&seen(1)), Ok(()));
        assert!(check(&seen(2)).is_err() && check(&seen(3)).is_err());
    }
}
