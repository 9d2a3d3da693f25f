//! How NodeResourcesFit scores a node by the use of its resources.

use serde::Deserialize;

use crate::{constants::SCORE_MAX, framework::mul_div, node_info::NodeInfo, resources::Resources};

/// The highest score in the `shape` of `RequestedToCapacityRatio`.
const SHAPE_SCORE_MAX: i64 = 10;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct ScoringStrategy {
    r#type: Preference,
    /// Without any, CPU and memory count alike.
    resources: Vec<Weighted>,
    requested_to_capacity_ratio: Ratio,
}

#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq)]
enum Preference {
    #[default]
    LeastAllocated,
    MostAllocated,
    RequestedToCapacityRatio,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Weighted {
    name: String,
    #[serde(default)]
    weight: u8,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Ratio {
    shape: Vec<Point>,
}

#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Point {
    /// In percent.
    utilization: i64,
    score: i64,
}

impl ScoringStrategy {
    /// # Errors
    /// If the shape is no function from 0..100 to 0..10.
    pub fn check(&self) -> Result<(), String> {
        let shape = &self.requested_to_capacity_ratio.shape;
        if shape.is_empty() == (self.r#type == Preference::RequestedToCapacityRatio) {
            return Err("the type RequestedToCapacityRatio needs a shape, and no other type accepts one".into());
        }
        let is_within =
            |point: &Point| (0..=100).contains(&point.utilization) && (0..=SHAPE_SCORE_MAX).contains(&point.score);
        if !shape.iter().all(is_within) || !shape.is_sorted_by(|a, b| a.utilization < b.utilization) {
            return Err("a shape needs rising utilizations from 0 to 100, with scores from 0 to 10".into());
        }
        Ok(())
    }

    /// The weighted mean of the resources' scores, if a pod that asks for `requests` came to the node.
    pub fn score(&self, requests: &Resources, node: &NodeInfo) -> i64 {
        let by_default = [("cpu", 1), ("memory", 1)].into_iter().filter(|_| self.resources.is_empty());
        let named = self.resources.iter().map(|resource| (resource.name.as_str(), i64::from(resource.weight.max(1))));
        let is_shaped = self.r#type == Preference::RequestedToCapacityRatio;
        let (mut sum, mut weights) = (0, 0);
        for (name, weight) in by_default.chain(named) {
            // A node's extended resource says nothing to a pod that does not ask for it.
            let (Some(requests), Some(all @ 1..)) = (requests.of(name), node.allocatable.of(name)) else { continue };
            let asked = requests.saturating_add(node.score_requested.of(name).unwrap_or(0)).clamp(0, all);
            let score = match self.r#type {
                Preference::LeastAllocated => mul_div(all - asked, SCORE_MAX, all),
                Preference::MostAllocated => mul_div(asked, SCORE_MAX, all),
                Preference::RequestedToCapacityRatio => self.shaped(mul_div(asked, 100, all)),
            };
            if score > 0 || !is_shaped {
                sum += score * weight;
                weights += weight;
            }
        }
        // Kubernetes rounds the mean of a shape, and cuts off the others.
        let half = if is_shaped { weights / 2 } else { 0 };
        (sum + half).checked_div(weights).unwrap_or(0)
    }

    /// Straight lines join the shape's points; it is level before the first and after the last.
    fn shaped(&self, utilization: i64) -> i64 {
        let shape = &self.requested_to_capacity_ratio.shape;
        let (before, after) = shape.split_at(shape.partition_point(|point| point.utilization < utilization));
        let score = |point: &Point| point.score * (SCORE_MAX / SHAPE_SCORE_MAX);
        match (before.last(), after.first()) {
            (Some(a), Some(b)) => {
                score(a) + mul_div(score(b) - score(a), utilization - a.utilization, b.utilization - a.utilization)
            }
            (a, b) => a.or(b).map_or(0, score),
        }
    }
}
