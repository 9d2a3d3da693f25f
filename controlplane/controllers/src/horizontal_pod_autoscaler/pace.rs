//! How fast the number of pods may change: limits for each direction and period, and a look back at earlier
//! recommendations, so that a short peak or dip does not count. Pure.

use std::time::Duration;

use k8s_openapi::{
    api::autoscaling::v2::{HPAScalingPolicy, HPAScalingRules, HorizontalPodAutoscalerBehavior},
    jiff::Timestamp,
};

use crate::{
    common::clock,
    constants::{SCALE_DOWN_WINDOW_S, SCALE_HISTORY_S},
};

/// An autoscaler's recent scalings and recommendations. They are lost with the leadership; then the number of pods that
/// is found counts as the last recommendation.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct History {
    /// The recommended numbers of pods, before any limit.
    recommendations: Vec<(Timestamp, i32)>,
    /// By how many pods the number grew, or fell.
    ups: Vec<(Timestamp, i32)>,
    downs: Vec<(Timestamp, i32)>,
}

impl History {
    /// `current`: the number of pods, which counts as recommended if nothing is known.
    pub fn begin(&mut self, current: i32, now: Timestamp) {
        if self.recommendations.is_empty() {
            self.recommendations.push((now, current));
        }
        // No period or window is longer.
        let oldest = Duration::from_secs(SCALE_HISTORY_S);
        for events in [&mut self.recommendations, &mut self.ups, &mut self.downs] {
            events.retain(|(at, _)| clock::between(*at, now) < oldest);
        }
    }

    pub fn scaled(&mut self, from: i32, to: i32, now: Timestamp) {
        let (events, change) = if to > from { (&mut self.ups, to - from) } else { (&mut self.downs, from - to) };
        events.push((now, change));
    }

    fn recommended(&self, window: Duration, now: Timestamp) -> impl Iterator<Item = i32> + '_ {
        self.recommendations.iter().filter(move |(at, _)| clock::between(*at, now) < window).map(|(_, number)| *number)
    }

    /// The number of pods at the beginning of a period.
    fn before(&self, current: i32, period: Duration, now: Timestamp) -> i32 {
        let sum = |events: &[(Timestamp, i32)]| -> i32 {
            let lately = events.iter().filter(|(at, _)| clock::between(*at, now) < period);
            lately.fold(0, |sum, (_, change)| sum.saturating_add(*change))
        };
        current.saturating_sub(sum(&self.ups)).saturating_add(sum(&self.downs))
    }
}

/// The number of pods that the limits allow, with the reason and message of the conditions `AbleToScale` and
/// `ScalingLimited`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Allowed {
    pub replicas: i32,
    pub able: (&'static str, &'static str),
    pub is_limited: bool,
    pub limit: (&'static str, &'static str),
}

const READY: (&str, &str) = ("ReadyForNewScale", "recommended size matches current size");
const UP_STABILIZED: (&str, &str) = (
    "ScaleUpStabilized",
    "recent recommendations were lower than current one, applying the lowest recent recommendation",
);
const DOWN_STABILIZED: (&str, &str) = (
    "ScaleDownStabilized",
    "recent recommendations were higher than current one, applying the highest recent recommendation",
);
const WITHIN: (&str, &str) = ("DesiredWithinRange", "the desired count is within the acceptable range");
const TOO_MANY: (&str, &str) = ("TooManyReplicas", "the desired replica count is more than the maximum replica count");
const TOO_FEW: (&str, &str) = ("TooFewReplicas", "the desired replica count is less than the minimum replica count");
const UP_LIMIT: (&str, &str) =
    ("ScaleUpLimit", "the desired replica count is increasing faster than the maximum scale rate");
const DOWN_LIMIT: (&str, &str) =
    ("ScaleDownLimit", "the desired replica count is decreasing faster than the maximum scale rate");

/// The least and the largest number of pods.
#[derive(Clone, Copy, Debug)]
pub struct Range {
    pub min: i32,
    pub max: i32,
}

/// How far the number of pods may go now towards the one that is wished for, which is noted.
pub fn allow(
    behavior: Option<&HorizontalPodAutoscalerBehavior>,
    range: Range,
    current: i32,
    wished: i32,
    history: &mut History,
    now: Timestamp,
) -> Allowed {
    let allowed = match behavior {
        None => by_default(range, current, wished, history, now),
        Some(behavior) => by_rules(behavior, range, current, wished, history, now),
    };
    history.recommendations.push((now, wished));
    allowed
}

fn by_default(range: Range, current: i32, wished: i32, history: &History, now: Timestamp) -> Allowed {
    let lately = history.recommended(Duration::from_secs(SCALE_DOWN_WINDOW_S), now);
    let stable = lately.fold(wished, i32::max);
    let able = if stable == wished { READY } else { DOWN_STABILIZED };
    let fastest = current.saturating_mul(2).max(4);
    let (most, reason) = if range.max > fastest { (fastest, UP_LIMIT) } else { (range.max, TOO_MANY) };
    let (replicas, limit) = match stable {
        few if few < range.min => (range.min, TOO_FEW),
        many if many > most => (most, reason),
        stable => (stable, WITHIN),
    };
    Allowed { replicas, able, is_limited: replicas != stable, limit }
}

fn by_rules(
    behavior: &HorizontalPodAutoscalerBehavior,
    range: Range,
    current: i32,
    wished: i32,
    history: &History,
    now: Timestamp,
) -> Allowed {
    let window = |rules: Option<&HPAScalingRules>, default_s: u64| {
        let given = rules.and_then(|rules| rules.stabilization_window_seconds);
        given.map_or(Duration::from_secs(default_s), clock::seconds)
    };
    let (up, down) = (behavior.scale_up.as_ref(), behavior.scale_down.as_ref());
    let lowest = history.recommended(window(up, 0), now).fold(wished, i32::min);
    let highest = history.recommended(window(down, SCALE_DOWN_WINDOW_S), now).fold(wished, i32::max);
    let stable = current.max(lowest).min(highest);
    let able = match stable {
        stable if stable == wished => READY,
        _ if wished >= current => UP_STABILIZED,
        _ => DOWN_STABILIZED,
    };
    let (replicas, limit) = if stable > current {
        let fastest = Direction::Up.limit(up, current, history, now).max(current);
        let (most, reason) = if range.max > fastest { (fastest, UP_LIMIT) } else { (range.max, TOO_MANY) };
        if stable > most { (most, reason) } else { (stable, WITHIN) }
    } else if stable < current {
        let fastest = Direction::Down.limit(down, current, history, now).min(current);
        let (least, reason) = if range.min < fastest { (fastest, DOWN_LIMIT) } else { (range.min, TOO_FEW) };
        if stable < least { (least, reason) } else { (stable, WITHIN) }
    } else {
        (stable, WITHIN)
    };
    Allowed { replicas, able, is_limited: replicas != stable, limit }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    Up,
    Down,
}

impl Direction {
    /// The furthest number that the policies allow.
    fn limit(self, rules: Option<&HPAScalingRules>, current: i32, history: &History, now: Timestamp) -> i32 {
        let select = rules.and_then(|rules| rules.select_policy.as_deref()).unwrap_or("Max");
        if select == "Disabled" {
            return current;
        }
        let default = self.policies();
        let policies =
            rules.and_then(|rules| rules.policies.as_ref()).filter(|all| !all.is_empty()).unwrap_or(&default);
        let proposals = policies.iter().map(|policy| {
            let before = history.before(current, clock::seconds(policy.period_seconds), now);
            self.proposal(policy, before)
        });
        // "Max" is the largest change: the highest number on the way up, the lowest on the way down.
        match (self == Self::Up) == (select == "Max") {
            true => proposals.max(),
            false => proposals.min(),
        }
        .unwrap_or(current)
    }

    fn proposal(self, policy: &HPAScalingPolicy, before: i32) -> i32 {
        let part = f64::from(policy.value) / 100.0;
        match (self, policy.type_ == "Percent") {
            (Self::Up, false) => before.saturating_add(policy.value),
            (Self::Down, false) => before.saturating_sub(policy.value),
            // Rounded up, or one pod would never become two.
            (Self::Up, true) => (f64::from(before) * (1.0 + part)).ceil() as i32,
            (Self::Down, true) => (f64::from(before) * (1.0 - part)) as i32,
        }
    }

    /// The policies that the API server gives to rules that have none.
    fn policies(self) -> Vec<HPAScalingPolicy> {
        let policy = |type_: &str, value| HPAScalingPolicy { type_: type_.into(), value, period_seconds: 15 };
        match self {
            Self::Up => vec![policy("Pods", 4), policy("Percent", 100)],
            Self::Down => vec![policy("Percent", 100)],
        }
    }
}
