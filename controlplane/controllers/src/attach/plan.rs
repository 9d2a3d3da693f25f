//! The steps to take for one volume. Pure.

use std::collections::{BTreeMap, BTreeSet};

use keelstone_env::bug::{self, Bug};

/// A node that has the volume, or is about to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Attachment {
    pub node: String,
    /// The driver says that the volume is attached.
    pub is_attached: bool,
    /// The volume is being detached.
    pub is_leaving: bool,
    /// The node's list of attached volumes has it: the node may mount it.
    pub is_listed: bool,
    /// The node says that it uses it.
    pub is_in_use: bool,
    /// Nobody waits for the node any more: an operator has taken it out of service, or it has been silent for too long
    /// since the last pod went.
    pub is_given_up: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    Attach(String),
    /// Put it into the node's list.
    List(String),
    Detach(String),
}

/// A node that has to wait, and for which others.
pub type Waiting = BTreeMap<String, Vec<String>>;

/// `wanted`: the nodes that have pods with the volume; `is_shared`: several nodes may have it at a time.
pub fn plan(wanted: &BTreeSet<String>, attachments: &[Attachment], is_shared: bool) -> (Vec<Step>, Waiting) {
    let (mut steps, mut waiting) = (Vec::new(), Waiting::new());
    for found in attachments {
        let is_wanted = wanted.contains(&found.node);
        if is_wanted && found.is_attached && !found.is_leaving && !found.is_listed {
            steps.push(Step::List(found.node.clone()));
        }
        if !is_wanted && !found.is_leaving && (!found.is_in_use || found.is_given_up) {
            steps.push(Step::Detach(found.node.clone()));
        }
    }
    let mut holders: Vec<String> = attachments.iter().map(|found| found.node.clone()).collect();
    for node in wanted {
        // An attachment that is being removed has to be gone first, on the same node too.
        if attachments.iter().any(|found| found.node == *node) {
            continue;
        }
        if is_shared || holders.is_empty() || bug::planted(Bug::SecondAttachment) {
            steps.push(Step::Attach(node.clone()));
            holders.push(node.clone());
        } else {
            waiting.insert(node.clone(), holders.clone());
        }
    }
    (steps, waiting)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn set(nodes: &[&str]) -> BTreeSet<String> {
        nodes.iter().map(|node| (*node).to_owned()).collect()
    }

    fn on(node: &str) -> Attachment {
        Attachment { node: node.into(), is_attached: true, is_listed: true, ..Attachment::default() }
    }

    #[test]
    fn a_volume_follows_its_pod() {
        let steps = |wanted: &[&str], attachments: &[Attachment]| plan(&set(wanted), attachments, false).0;
        assert_eq!(steps(&["a"], &[]), [Step::Attach("a".into())]);
        assert_eq!(steps(&["a"], &[Attachment { is_listed: false, ..on("a") }]), [Step::List("a".into())]);
        assert_eq!(steps(&["a"], &[on("a")]), []);
        assert_eq!(steps(&["b"], &[Attachment { is_in_use: true, ..on("a") }]), []);
        assert_eq!(steps(&["b"], &[on("a")]), [Step::Detach("a".into())]);
        assert_eq!(steps(&["b"], &[Attachment { is_leaving: true, ..on("a") }]), []);
        let lost = Attachment { is_in_use: true, is_given_up: true, ..on("a") };
        assert_eq!(steps(&["b"], &[lost]), [Step::Detach("a".into())]);
        let (_, waiting) = plan(&set(&["a", "b"]), &[on("a")], false);
        assert_eq!(waiting, Waiting::from([("b".into(), vec!["a".into()])]));
        assert_eq!(plan(&set(&["a", "b"]), &[on("a")], true).0, [Step::Attach("b".into())]);
    }

    proptest! {
        #[test]
        fn an_exclusive_volume_is_never_on_two_nodes_and_ends_where_its_pod_is(
            turns in proptest::collection::vec((proptest::option::of(0..3_usize), 0..6_usize), 1..12),
        ) {
            let nodes = ["a", "b", "c"];
            let mut attachments: Vec<Attachment> = Vec::new();
            let mut wanted = BTreeSet::new();
            let act = |attachments: &mut Vec<Attachment>, wanted: &BTreeSet<String>| {
                let (steps, _) = plan(wanted, attachments, false);
                for step in &steps {
                    match step {
                        Step::Attach(node) => attachments.push(Attachment { node: node.clone(), ..Attachment::default() }),
                        Step::List(node) => {
                            attachments.iter_mut().filter(|a| a.node == *node).for_each(|a| a.is_listed = true);
                        }
                        Step::Detach(node) => {
                            attachments.iter_mut().filter(|a| a.node == *node).for_each(|a| a.is_leaving = true);
                        }
                    }
                }
                !steps.is_empty()
            };
            // Plays the part of the driver's controller and of the nodes.
            let world = |attachments: &mut Vec<Attachment>, wanted: &BTreeSet<String>| {
                attachments.retain(|a| !a.is_leaving);
                for a in attachments.iter_mut() {
                    a.is_attached = true;
                    a.is_in_use = a.is_listed && wanted.contains(&a.node);
                }
            };
            for (index, rounds) in turns {
                wanted = index.map(|index| nodes[index].to_owned()).into_iter().collect();
                for _ in 0..rounds {
                    act(&mut attachments, &wanted);
                    prop_assert!(attachments.len() <= 1, "{attachments:?}");
                    world(&mut attachments, &wanted);
                }
            }
            for _ in 0..8 {
                act(&mut attachments, &wanted);
                world(&mut attachments, &wanted);
            }
            prop_assert!(!act(&mut attachments, &wanted), "it does not come to rest");
            prop_assert_eq!(attachments.iter().map(|a| a.node.clone()).collect::<BTreeSet<_>>(), wanted);
        }
    }
}
