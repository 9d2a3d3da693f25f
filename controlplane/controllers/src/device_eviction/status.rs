//! The status that the author of a DeviceTaintRule reads. Pure.

use k8s_openapi::{
    api::resource::v1::DeviceTaintRule,
    apimachinery::pkg::apis::meta::v1::{Condition, Time},
    jiff::Timestamp,
};

use super::plan::NO_EXECUTE;

pub const CONDITION: &str = "EvictionInProgress";

/// The numbers of devices and pods that a rule concerns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub offered: usize,
    pub in_use: usize,
    /// Pods that have to go, or would have to if the effect were NoExecute; and their namespaces.
    pub pods: usize,
    pub namespaces: usize,
    /// Pods that this process has evicted because of the rule.
    pub evicted: usize,
}

fn several(count: usize, one: &str, many: &str) -> String {
    format!("{count} {}", if count == 1 { one } else { many })
}

fn is_going_on(rule: &DeviceTaintRule, counts: Counts) -> bool {
    rule.spec.taint.effect == NO_EXECUTE && counts.pods > 0
}

pub fn condition(rule: &DeviceTaintRule, counts: Counts, now: Timestamp) -> Condition {
    let (pods, is_going_on) = (counts.pods, is_going_on(rule, counts));
    let places = several(counts.namespaces, "namespace", "different namespaces");
    let (reason, mut message) = match rule.spec.taint.effect.as_str() {
        NO_EXECUTE if is_going_on => {
            ("PodsPendingEviction", format!("{} to be evicted in {places}.", several(pods, "pod needs", "pods need")))
        }
        NO_EXECUTE if counts.evicted > 0 => ("Completed", String::new()),
        NO_EXECUTE => ("NotStarted", String::new()),
        "None" => {
            let offered = several(counts.offered, "published device", "published devices");
            let in_use = several(counts.in_use, "allocated device", "allocated devices");
            let pods = several(pods, "pod", "pods");
            let message = format!(
                "{offered} selected. {in_use} selected. {pods} would be evicted in {places} if the effect was NoExecute. \
                 This information will not be updated again. Recreate the DeviceTaintRule to trigger an update."
            );
            ("NoEffect", message)
        }
        _ => ("OtherEffect", "Eviction only happens for the NoExecute effect.".to_owned()),
    };
    if counts.evicted > 0 {
        let space = if message.is_empty() { "" } else { " " };
        let evicted = several(counts.evicted, "pod", "pods");
        message += &format!("{space}{evicted} evicted since starting the controller.");
    }
    Condition {
        type_: CONDITION.to_owned(),
        status: if is_going_on { "True" } else { "False" }.to_owned(),
        reason: reason.to_owned(),
        message,
        observed_generation: rule.metadata.generation,
        last_transition_time: Time(now),
    }
}

/// The condition that the rule has.
pub fn told(rule: &DeviceTaintRule) -> Option<&Condition> {
    let conditions = rule.status.as_ref().and_then(|status| status.conditions.as_ref());
    conditions.into_iter().flatten().find(|condition| condition.type_ == CONDITION)
}

/// The rule has its last word already. A controller that starts later has counted no eviction, and must not tell that none has begun.
pub fn is_settled(rule: &DeviceTaintRule, counts: Counts) -> bool {
    let is_last = |told: &Condition| told.status == "False" && told.observed_generation == rule.metadata.generation;
    told(rule).is_some_and(is_last) && !is_going_on(rule, counts) && counts.evicted == 0
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_new_leader_leaves_a_completed_eviction_as_it_is() {
        let rule = json!({"metadata": {"generation": 1}, "spec": {"taint": {"key": "k", "effect": NO_EXECUTE}}});
        let mut rule: DeviceTaintRule = serde_json::from_value(rule).unwrap();
        assert!(!is_settled(&rule, Counts::default()), "nothing is told yet");
        let completed = condition(&rule, Counts { evicted: 2, ..Counts::default() }, Timestamp::UNIX_EPOCH);
        rule.status.get_or_insert_default().conditions = Some(vec![completed]);
        assert!(is_settled(&rule, Counts::default()));
        assert!(!is_settled(&rule, Counts { pods: 1, ..Counts::default() }));
        rule.metadata.generation = Some(2);
        assert!(!is_settled(&rule, Counts::default()));
    }
}
