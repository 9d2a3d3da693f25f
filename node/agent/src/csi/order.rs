//! The order of a driver's calls for one volume on this node: it is staged once, then published for each pod; back, it is
//! unpublished for each pod, then unstaged. Pure: what may be there already, and what is wanted, give the next call.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The known state of one mount.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Trace {
    /// Nothing is there.
    #[default]
    No,
    /// A call was begun, and its end is not known: the agent was killed, or the driver did not answer. The same call may
    /// be made again, and so may the one that takes it back.
    Perhaps,
    Yes,
}

/// The mounts of a volume on a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MountState {
    pub staged: Trace,
    /// By the uid of the pod. A pod that has `No` is about to mount the volume.
    pub published: BTreeMap<String, Trace>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    Stage,
    Publish(String),
    Unpublish(String),
    Unstage,
}

impl MountState {
    /// The next call on the way to a mounted volume for this pod; `None` once it is there. `stages`: the driver has such
    /// calls.
    pub fn up(&self, pod: &str, stages: bool) -> Option<Step> {
        if self.published.get(pod) == Some(&Trace::Yes) {
            None
        } else if stages && self.staged != Trace::Yes {
            Some(Step::Stage)
        } else {
            Some(Step::Publish(pod.to_owned()))
        }
    }

    /// The next call that takes back what no pod needs any more; `None` if there is nothing of that kind.
    pub fn down(&self, is_over: impl Fn(&str) -> bool) -> Option<Step> {
        if let Some((pod, _)) = self.published.iter().find(|(pod, trace)| **trace != Trace::No && is_over(pod)) {
            return Some(Step::Unpublish(pod.clone()));
        }
        let is_free = self.published.keys().all(|pod| is_over(pod));
        (is_free && self.staged != Trace::No).then_some(Step::Unstage)
    }

    /// Pods that were about to mount it and do not come any more.
    pub fn forget(&mut self, is_over: impl Fn(&str) -> bool) {
        self.published.retain(|pod, trace| *trace != Trace::No || !is_over(pod));
    }

    fn trace(&mut self, step: &Step) -> &mut Trace {
        match step {
            Step::Stage | Step::Unstage => &mut self.staged,
            Step::Publish(pod) | Step::Unpublish(pod) => self.published.entry(pod.clone()).or_default(),
        }
    }

    /// Before a call: it may have been carried out from now on. Returns what was known until then.
    pub fn begin(&mut self, step: &Step) -> Trace {
        std::mem::replace(self.trace(step), Trace::Perhaps)
    }

    /// After a call that was carried out.
    pub fn done(&mut self, step: &Step) {
        match step {
            Step::Stage | Step::Publish(_) => *self.trace(step) = Trace::Yes,
            Step::Unstage => self.staged = Trace::No,
            Step::Unpublish(pod) => drop(self.published.remove(pod)),
        }
    }

    /// After a call that the driver has refused for good: it has changed nothing.
    pub fn refused(&mut self, step: &Step, before: Trace) {
        *self.trace(step) = before;
    }

    pub fn is_empty(&self) -> bool {
        self.staged == Trace::No && self.published.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    /// A driver that insists on the order.
    #[derive(Debug, Default)]
    struct Driver {
        stages: bool,
        staged: bool,
        published: BTreeSet<String>,
    }

    impl Driver {
        fn carry_out(&mut self, step: &Step) {
            match step {
                Step::Stage => {
                    assert!(self.stages);
                    self.staged = true;
                }
                Step::Publish(pod) => {
                    assert!(self.staged || !self.stages, "published before it is staged");
                    self.published.insert(pod.clone());
                }
                Step::Unpublish(pod) => drop(self.published.remove(pod)),
                Step::Unstage => {
                    assert!(self.published.is_empty(), "unstaged while {:?} have it", self.published);
                    self.staged = false;
                }
            }
        }
    }

    /// How a call ends.
    #[derive(Clone, Copy, Debug)]
    enum End {
        Done,
        Refused,
        /// Carried out, or not, and the agent does not hear of it.
        Lost(bool),
        /// The same, and the agent begins anew with what it had written down.
        Crash(bool),
    }

    fn ends() -> impl Strategy<Value = End> {
        let lost = any::<bool>().prop_map(End::Lost);
        prop_oneof![4 => Just(End::Done), 1 => Just(End::Refused), 1 => lost, 1 => any::<bool>().prop_map(End::Crash)]
    }

    fn act(found: &mut MountState, driver: &mut Driver, step: &Step, end: End) {
        let before = found.begin(step);
        if matches!(end, End::Done | End::Lost(true) | End::Crash(true)) {
            driver.carry_out(step);
        }
        match end {
            End::Done => found.done(step),
            End::Refused => found.refused(step, before),
            End::Lost(_) => {}
            End::Crash(_) => {
                // Sure mounts are no longer sure, and a pod that was about to mount the volume comes again or not at
                // all.
                let after = |trace: Trace| if trace == Trace::No { Trace::No } else { Trace::Perhaps };
                found.staged = after(found.staged);
                found.published.retain(|_, trace| *trace != Trace::No);
                found.published.values_mut().for_each(|trace| *trace = after(*trace));
            }
        }
    }

    proptest! {
        #[test]
        fn calls_keep_their_order_through_failures_and_crashes(
            stages in any::<bool>(),
            // The pod that comes (or goes, if it is there), and how the calls for that end.
            turns in proptest::collection::vec((0..3_u8, proptest::collection::vec(ends(), 1..5)), 0..12),
        ) {
            let (mut found, mut driver) = (MountState::default(), Driver { stages, ..Driver::default() });
            let mut alive = BTreeSet::new();
            for (pod, ends) in turns {
                let pod = pod.to_string();
                if !alive.remove(&pod) {
                    alive.insert(pod.clone());
                }
                let is_over = |pod: &str| !alive.contains(pod);
                for end in ends {
                    let step = match alive.contains(&pod) {
                        true => {
                            found.published.entry(pod.clone()).or_default();
                            found.up(&pod, stages)
                        }
                        false => {
                            found.forget(is_over);
                            found.down(is_over)
                        }
                    };
                    let Some(step) = step else { break };
                    act(&mut found, &mut driver, &step, end);
                }
            }
            // Whatever has happened: each pod gets its volume, and in the end nothing is left.
            for pod in &alive {
                found.published.entry(pod.clone()).or_default();
                while let Some(step) = found.up(pod, stages) {
                    act(&mut found, &mut driver, &step, End::Done);
                }
                prop_assert!(driver.published.contains(pod));
            }
            found.forget(|_| true);
            while let Some(step) = found.down(|_| true) {
                act(&mut found, &mut driver, &step, End::Done);
            }
            prop_assert!(found.is_empty() && !driver.staged && driver.published.is_empty());
        }
    }
}
