use keelstone_client::{DynamicObject, Object, Propagation};
use keelstone_machinery::gvk;
use serde_json::Value;

pub const FOREGROUND: &str = "foregroundDeletion";
pub const ORPHAN: &str = "orphan";

/// A reference to an owner.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Owner {
    pub api_version: String,
    pub kind: String,
    pub name: String,
    pub uid: String,
    /// The owner must not vanish before this dependent, if it is deleted in the foreground.
    pub blocks: bool,
}

impl Owner {
    pub fn group(&self) -> &str {
        gvk::parse_api_version(&self.api_version).0
    }
}

/// The state of an owner, as a live read showed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OwnerState {
    Solid,
    /// No object with that uid is there.
    Gone,
    /// The owner is being deleted in the foreground, and waits for its dependents.
    Waiting,
}

/// The decision on an object that has owners and is not being deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    Keep,
    /// Take the references to these owners away; others keep the object.
    Disown(Vec<String>),
    /// `unblock`: first let it no longer block its owners, for they wait for each other in a circle.
    Delete {
        propagation: Propagation,
        unblock: bool,
    },
}

pub fn owners(object: &DynamicObject) -> Vec<Owner> {
    let references = object.0["metadata"]["ownerReferences"].as_array();
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let owner = |reference: &Value| Owner {
        api_version: text(&reference["apiVersion"]),
        kind: text(&reference["kind"]),
        name: text(&reference["name"]),
        uid: text(&reference["uid"]),
        blocks: reference["blockOwnerDeletion"] == Value::Bool(true),
    };
    references.into_iter().flatten().map(owner).collect()
}

/// Whether something in `namespace` (empty: in none) can own the object. An owner elsewhere counts as absent.
pub fn can_own(namespace: &str, object: &DynamicObject) -> bool {
    reaches(namespace, object.namespace())
}

/// [`can_own`], by the two namespaces.
pub(super) fn reaches(of_owner: &str, of_dependent: &str) -> bool {
    of_owner.is_empty() || of_owner == of_dependent
}

pub fn has_finalizer(object: &DynamicObject, finalizer: &str) -> bool {
    object.0["metadata"]["finalizers"].as_array().into_iter().flatten().any(|f| f == finalizer)
}

/// True if the object is being deleted in the foreground.
pub fn waits_for_dependents(object: &DynamicObject) -> bool {
    object.is_terminating() && has_finalizer(object, FOREGROUND)
}

/// Decides about an object from what live reads said of each of its owners. `has_dependents` and
/// `dependent_waits` (one of them is being deleted in the foreground) may come from caches: they only choose
/// the manner of deletion.
pub fn decide(
    object: &DynamicObject,
    owners: &[(Owner, OwnerState)],
    has_dependents: bool,
    dependent_waits: bool,
) -> Decision {
    if owners.is_empty() || object.is_terminating() {
        return Decision::Keep;
    }
    let of = |state: OwnerState| owners.iter().filter(move |(_, s)| *s == state).map(|(owner, _)| owner.uid.clone());
    let fading: Vec<String> = of(OwnerState::Gone).chain(of(OwnerState::Waiting)).collect();
    if fading.len() < owners.len() {
        return if fading.is_empty() { Decision::Keep } else { Decision::Disown(fading) };
    }
    if of(OwnerState::Waiting).next().is_some() && has_dependents {
        return Decision::Delete { propagation: Propagation::Foreground, unblock: dependent_waits };
    }
    let propagation = if has_finalizer(object, ORPHAN) {
        Propagation::Orphan
    } else if has_finalizer(object, FOREGROUND) {
        Propagation::Foreground
    } else {
        Propagation::Background
    };
    Decision::Delete { propagation, unblock: false }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::json;

    fn object(finalizers: &[&str]) -> DynamicObject {
        json!({"metadata": {"name": "o", "finalizers": finalizers}}).into()
    }

    fn owned(states: &[OwnerState]) -> Vec<(Owner, OwnerState)> {
        let owner = |uid: usize| Owner {
            api_version: String::new(),
            kind: "K".into(),
            name: format!("o{uid}"),
            uid: uid.to_string(),
            blocks: true,
        };
        states.iter().enumerate().map(|(i, state)| (owner(i), *state)).collect()
    }

    #[test]
    fn decisions() {
        use OwnerState::{Gone, Solid, Waiting};
        let delete = |propagation, unblock| Decision::Delete { propagation, unblock };
        let plain = object(&[]);
        assert_eq!(decide(&plain, &[], false, false), Decision::Keep);
        assert_eq!(decide(&plain, &owned(&[Solid]), false, false), Decision::Keep);
        assert_eq!(decide(&plain, &owned(&[Solid, Gone]), false, false), Decision::Disown(vec!["1".into()]));
        assert_eq!(decide(&plain, &owned(&[Waiting, Solid]), true, false), Decision::Disown(vec!["0".into()]));
        assert_eq!(decide(&plain, &owned(&[Gone]), true, false), delete(Propagation::Background, false));
        assert_eq!(decide(&plain, &owned(&[Waiting]), false, false), delete(Propagation::Background, false));
        assert_eq!(decide(&plain, &owned(&[Waiting]), true, true), delete(Propagation::Foreground, true));
        let orphaning = object(&[ORPHAN]);
        assert_eq!(decide(&orphaning, &owned(&[Gone]), false, false), delete(Propagation::Orphan, false));
        let mut leaving = object(&[]);
        leaving.0["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
        assert_eq!(decide(&leaving, &owned(&[Gone]), false, false), Decision::Keep);
    }

    #[test]
    fn references_are_read() {
        let object = DynamicObject(json!({"metadata": {"ownerReferences": [
            {"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "r", "uid": "u", "blockOwnerDeletion": true},
            {"apiVersion": "v1", "kind": "Node", "name": "n", "uid": "v"}]}}));
        let all = owners(&object);
        assert_eq!((all[0].group(), all[0].blocks), ("apps", true));
        assert_eq!((all[1].group(), all[1].blocks), ("", false));
    }

    /// One object of a small world; owners are indexes into it.
    #[derive(Clone, Debug, Default, PartialEq)]
    struct Thing {
        owners: Vec<usize>,
        blocks: bool,
        gone: bool,
        /// It is being deleted in the foreground.
        waits: bool,
    }

    /// Does the controller's work for one object, on the state that live reads would show.
    fn work(world: &mut [Thing], index: usize) {
        let dependents = |of: usize| world.iter().filter(move |thing| !thing.gone && thing.owners.contains(&of));
        let (thing, has_dependents) = (world[index].clone(), dependents(index).next().is_some());
        if thing.gone {
            return;
        }
        if thing.waits {
            world[index].gone = !dependents(index).any(|dependent| dependent.blocks);
            return;
        }
        let state = |owner: &usize| match &world[*owner] {
            Thing { gone: true, .. } => OwnerState::Gone,
            Thing { waits: true, .. } => OwnerState::Waiting,
            _ => OwnerState::Solid,
        };
        let mut owners = owned(&thing.owners.iter().map(state).collect::<Vec<_>>());
        owners.iter_mut().zip(&thing.owners).for_each(|((owner, _), index)| owner.uid = index.to_string());
        let dependent_waits = dependents(index).any(|dependent| dependent.waits);
        match decide(&object(&[]), &owners, has_dependents, dependent_waits) {
            Decision::Keep => {}
            Decision::Disown(uids) => world[index].owners.retain(|owner| !uids.contains(&owner.to_string())),
            Decision::Delete { propagation: Propagation::Foreground, unblock } => {
                world[index].waits = true;
                world[index].blocks &= !unblock;
            }
            Decision::Delete { .. } => world[index].gone = true,
        }
    }

    const THINGS: usize = 6;

    proptest! {
        /// Whichever objects own which, also in circles, whichever are gone and whichever is being deleted in the
        /// foreground: the work ends. Then no object waits, no object has an owner that is gone, and every dependent
        /// of a living owner is there.
        #[test]
        fn the_work_ends(owners in proptest::collection::vec(proptest::collection::btree_set(0..THINGS, 0..3), THINGS),
            blocks in proptest::collection::vec(any::<bool>(), THINGS),
            gone in proptest::collection::vec(proptest::bool::weighted(0.25), THINGS), waits in 0..2 * THINGS) {
            let thing = |index: usize| Thing {
                owners: owners[index].iter().copied().filter(|owner| *owner != index).collect(),
                blocks: blocks[index],
                gone: gone[index] && index != waits,
                waits: index == waits,
            };
            let mut world: Vec<Thing> = (0..THINGS).map(thing).collect();
            let mut held: Vec<bool> = world.iter().map(|t| t.owners.is_empty() && !t.gone && !t.waits).collect();
            for _ in 0..THINGS {
                for index in 0..THINGS {
                    let thing = &world[index];
                    held[index] |= !thing.gone && !thing.waits && thing.owners.iter().any(|owner| held[*owner]);
                }
            }
            let mut rounds = 0;
            loop {
                let before = world.clone();
                (0..THINGS).for_each(|index| work(&mut world, index));
                if world == before {
                    break;
                }
                rounds += 1;
                prop_assert!(rounds <= 4 * THINGS, "it goes on: {world:?}");
            }
            for (index, thing) in world.iter().enumerate() {
                prop_assert!(thing.gone || !thing.waits, "{index} waits for ever: {world:?}");
                prop_assert!(thing.gone || thing.owners.iter().all(|owner| !world[*owner].gone), "{index}: {world:?}");
                prop_assert!(!(held[index] && thing.gone), "{index} was held: {world:?}");
            }
        }

        /// Whatever else holds: one owner that lives keeps its dependents.
        #[test]
        fn a_live_owner_keeps_its_dependents(states in proptest::collection::vec(0..3usize, 1..5),
            deps in any::<bool>(), waits in any::<bool>()) {
            let states: Vec<_> =
                states.iter().map(|i| [OwnerState::Solid, OwnerState::Gone, OwnerState::Waiting][*i]).collect();
            let decision = decide(&object(&[]), &owned(&states), deps, waits);
            let lives = states.contains(&OwnerState::Solid);
            prop_assert_eq!(lives, !matches!(decision, Decision::Delete { .. }));
        }
    }
}
