use std::{collections::BTreeSet, sync::Arc};

use k8s_openapi::api::core::v1::TopologySpreadConstraint;
use serde::Deserialize;

use super::spread_constraint::{Constraint, HOSTNAME, MISSING};
use crate::{
    constants::{POD_TOPOLOGY_SPREAD_WEIGHT, SCORE_MAX},
    framework::{Group, Judge, Plugin, Refusal, mul_div},
    node_info::NodeInfo,
    pod_info::PodInfo,
    snapshot::Snapshot,
};

/// Spreads pods over zones, nodes or other domains: required (DoNotSchedule) and preferred (ScheduleAnyway)
/// constraints. A pod without constraints is spread, softly, from the pods of its services and its controller, with
/// Kubernetes' default constraints.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct PodTopologySpread {
    defaulting_type: Defaulting,
    default_constraints: Vec<TopologySpreadConstraint>,
}

/// Where the constraints of a pod without its own come from.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq)]
enum Defaulting {
    #[default]
    System,
    List,
}

impl PodTopologySpread {
    /// # Errors
    /// If a default constraint would not be used, or is incomplete.
    pub fn check(&self) -> Result<(), String> {
        if self.defaulting_type == Defaulting::System && !self.default_constraints.is_empty() {
            return Err("defaultConstraints need the defaultingType List".into());
        }
        let is_good = |constraint: &TopologySpreadConstraint| {
            constraint.max_skew > 0
                && !constraint.topology_key.is_empty()
                && ["DoNotSchedule", "ScheduleAnyway"].contains(&constraint.when_unsatisfiable.as_str())
                && constraint.label_selector.is_none()
        };
        if !self.default_constraints.iter().all(is_good) {
            return Err(
                "a default constraint needs a maxSkew, a topologyKey and whenUnsatisfiable, and no labelSelector"
                    .into(),
            );
        }
        Ok(())
    }
}

/// Kubernetes' default constraints: topology key and greatest skew.
const DEFAULTS: [(&str, i32); 2] = [(HOSTNAME, 3), ("topology.kubernetes.io/zone", 5)];

struct TopologySpreadState {
    pod: Arc<PodInfo>,
    required: Vec<Constraint>,
    preferred: Vec<Constraint>,
    /// The topology keys that a node needs to count.
    required_keys: BTreeSet<String>,
    /// The topology keys of the pod's own preferred constraints; a node without one of them is the worst.
    preferred_keys: BTreeSet<String>,
}

impl Plugin for PodTopologySpread {
    fn name(&self) -> &'static str {
        "PodTopologySpread"
    }

    fn weight(&self) -> i64 {
        POD_TOPOLOGY_SPREAD_WEIGHT
    }

    fn prepare(&self, pod: &Arc<PodInfo>, snapshot: &Snapshot) -> Result<Option<Box<dyn Judge>>, String> {
        let own = pod.spec().topology_spread_constraints.as_deref().unwrap_or_default();
        let companions = own.is_empty().then(|| snapshot.owners.companions(&pod.pod)).flatten().map(Arc::new);
        let constraints = if companions.is_some() { &self.default_constraints } else { own };
        let (required, preferred): (Vec<_>, Vec<_>) =
            constraints.iter().partition(|constraint| constraint.when_unsatisfiable == "DoNotSchedule");
        let read = |constraints: Vec<_>| {
            constraints.into_iter().map(|c| Constraint::new(c, companions.clone(), pod)).collect::<Vec<_>>()
        };
        let (mut required, mut preferred) = (read(required), read(preferred));
        let keys = |constraints: &[Constraint]| constraints.iter().map(|constraint| constraint.key.clone()).collect();
        let (required_keys, preferred_keys) = (keys(&required), keys(&preferred));
        if self.defaulting_type == Defaulting::System {
            let defaults = |companions| DEFAULTS.map(|(key, skew)| Constraint::default(key, skew, &companions, pod));
            preferred.extend(companions.map(defaults).into_iter().flatten());
        }
        if required.is_empty() && preferred.is_empty() {
            return Ok(None);
        }
        required.iter_mut().for_each(|constraint| constraint.survey(&required_keys, pod, snapshot));
        preferred.iter_mut().for_each(|constraint| constraint.survey(&preferred_keys, pod, snapshot));
        Ok(Some(Box::new(TopologySpreadState { pod: pod.clone(), required, preferred, required_keys, preferred_keys })))
    }
}

impl Judge for TopologySpreadState {
    fn marks(&self, node: &NodeInfo, marks: &mut Vec<i64>) {
        marks.extend(self.required.iter().map(|constraint| constraint.mark(node)));
        marks.extend(self.preferred.iter().map(|constraint| {
            // Even if several nodes say that they are the same host, each is compared by its own pods.
            if constraint.key == HOSTNAME && !constraint.is_per_node && node.label(HOSTNAME).is_some() {
                constraint.pods_on(node, &self.pod)
            } else {
                constraint.mark(node)
            }
        }));
    }

    fn filter_marked(&self, marks: &[i64]) -> Option<Refusal> {
        for (constraint, mark) in self.required.iter().zip(marks) {
            if *mark == MISSING {
                return Refusal::by_node(
                    "node(s) didn't match pod topology spread constraints (missing required label)",
                );
            }
            let here = constraint.pods(*mark) + i64::from(constraint.counts_itself);
            if here - constraint.fewest() > constraint.max_skew {
                return Refusal::by_pods("node(s) didn't match pod topology spread constraints");
            }
        }
        None
    }

    fn count(&mut self, other: &PodInfo, node: &NodeInfo, by: i64) {
        for constraint in &mut self.required {
            constraint.count(&self.required_keys, &self.pod, other, node, by);
        }
        for constraint in &mut self.preferred {
            constraint.count(&self.preferred_keys, &self.pod, other, node, by);
        }
    }

    fn counts_by_taints(&self) -> bool {
        self.required.iter().chain(&self.preferred).any(|constraint| constraint.honor_taints)
    }

    fn compare(&self, groups: &[Group<'_>], _: &Snapshot) -> Vec<i64> {
        if self.preferred.is_empty() {
            return Vec::new();
        }
        let marks = |group: &Group<'_>| group.marks[self.required.len()..].to_vec();
        let is_ignored = |marks: &[i64]| !self.preferred_keys.is_empty() && marks.contains(&MISSING);
        let groups: Vec<(Vec<i64>, usize)> = groups.iter().map(|group| (marks(group), group.nodes)).collect();
        let compared = || groups.iter().filter(|(marks, _)| !is_ignored(marks));
        // Fewer domains weigh less, as it is harder to be even over many.
        let weight = |(index, constraint): (usize, &Constraint)| {
            let domains = if constraint.key == HOSTNAME {
                compared().map(|(_, nodes)| nodes).sum()
            } else if constraint.is_per_node {
                let (missing, own): (Vec<_>, Vec<_>) = compared().partition(|(marks, _)| marks[index] == MISSING);
                own.iter().map(|(_, nodes)| nodes).sum::<usize>() + usize::from(!missing.is_empty())
            } else {
                compared().map(|(marks, _)| marks[index]).collect::<BTreeSet<_>>().len()
            };
            (domains as f64 + 2.0).ln()
        };
        let weights: Vec<f64> = self.preferred.iter().enumerate().map(weight).collect();
        let score = |marks: &[i64]| {
            let mut score = 0.0;
            for ((constraint, weight), mark) in self.preferred.iter().zip(&weights).zip(marks) {
                if *mark != MISSING {
                    let pods = if constraint.key == HOSTNAME { *mark } else { constraint.pods(*mark) };
                    score += pods as f64 * weight + (constraint.max_skew - 1) as f64;
                }
            }
            score.round() as i64
        };
        let scores: Vec<Option<i64>> =
            groups.iter().map(|(marks, _)| (!is_ignored(marks)).then(|| score(marks))).collect();
        let least = scores.iter().flatten().copied().min().unwrap_or(0);
        let most = scores.iter().flatten().copied().max().unwrap_or(0);
        let normalize = |score: Option<i64>| match score {
            None => 0,
            Some(_) if most == 0 => SCORE_MAX,
            Some(score) => mul_div(most + least - score, SCORE_MAX, most),
        };
        scores.into_iter().map(normalize).collect()
    }
}
