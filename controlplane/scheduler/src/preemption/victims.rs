use std::{borrow::Cow, cmp::Reverse, sync::Arc};

use k8s_openapi::jiff::Timestamp;

use super::budgets::Budgets;
use crate::{judges::Judges, node_info::NodeInfo, pod_info::PodInfo, snapshot::Snapshot};

/// A node on which evictions would make room.
pub struct Candidate<'n> {
    pub node: &'n str,
    /// The most important first; never empty.
    pub victims: Vec<Arc<PodInfo>>,
    /// Victims whose disruption budget does not allow it.
    pub violations: usize,
}

impl Candidate<'_> {
    /// The least is the best: fewest budgets violated, then the least important victims, then the fewest of them, then
    /// the victims that have run for the shortest time.
    pub fn rank(&self) -> impl Ord + use<> {
        let highest = self.victims.first().map_or(i32::MIN, |victim| victim.priority());
        // Counted from the lowest priority there is, so that one pod more is never the smaller sum.
        let sum: i64 = self.victims.iter().map(|victim| i64::from(victim.priority()) - i64::from(i32::MIN)).sum();
        let oldest = self.victims.iter().filter(|victim| victim.priority() == highest).map(|victim| age(victim)).min();
        (self.violations, highest, sum, self.victims.len(), Reverse(oldest.unwrap_or_default()))
    }
}

/// Sorts by the time of start; pods that have not started are the youngest.
fn age(pod: &PodInfo) -> (bool, Option<Timestamp>) {
    let started = pod.pod.status.as_ref().and_then(|status| status.start_time.as_ref()).map(|time| time.0);
    (started.is_none(), started)
}

/// The fewest victims on the node. First all pods with lower priorities are removed; then each is reprieved
/// with which the pod still fits, those first whose budgets are exhausted, then by importance.
///
/// Affinity to a victim is ignored: a pod that must be near a pod that it evicts fits nowhere.
///
/// # Errors
/// Why evictions do not help there.
pub fn victims_on<'n>(
    judges: &mut Judges,
    snapshot: &Snapshot,
    budgets: &Budgets,
    pod: &PodInfo,
    node: &'n NodeInfo,
) -> Result<Candidate<'n>, Vec<Cow<'static, str>>> {
    let mut lower: Vec<_> = node.pods.values().filter(|other| other.priority() < pod.priority()).cloned().collect();
    if lower.is_empty() {
        return Err(vec!["No preemption victims found for incoming pod".into()]);
    }
    lower.sort_by_cached_key(|other| (Reverse(other.priority()), age(other), other.key.clone()));
    let expected = snapshot.nominations().before(pod.priority(), &node.name, &pod.key);
    let mut left = node.clone();
    lower.iter().for_each(|other| judges.remove(&mut left, other));
    let refusal = judges.filter_beside(&left, &expected);
    let (mut victims, mut violations) = (Vec::new(), 0);
    if refusal.is_none() {
        let (violating, others): (Vec<_>, Vec<_>) = budgets.violations(&lower).into_iter().partition(|(_, is)| *is);
        for (other, violating) in violating.into_iter().chain(others) {
            judges.add(&mut left, &other);
            if judges.filter_beside(&left, &expected).is_some() {
                judges.remove(&mut left, &other);
                violations += usize::from(violating);
                victims.push(other);
            }
        }
    }
    // Restores the plugins' states for the next node.
    for other in &lower {
        if !left.pods.contains_key(&other.key) {
            judges.add(&mut left, other);
        }
    }
    match refusal {
        Some(refusal) => Err(refusal.reasons),
        None if victims.is_empty() => Err(vec!["No preemption victims found for incoming pod".into()]),
        None => {
            victims.sort_by_cached_key(|other| (Reverse(other.priority()), age(other), other.key.clone()));
            Ok(Candidate { node: &node.name, victims, violations })
        }
    }
}
