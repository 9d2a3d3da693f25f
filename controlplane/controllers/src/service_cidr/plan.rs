use std::{net::IpAddr, time::Duration};

use ipnet::IpNet;
use k8s_openapi::{api::networking::v1::ServiceCIDR, jiff::Timestamp};
use keelstone_client::Object;

use crate::{common::clock, constants::RANGE_ENDS_S};

pub const FINALIZER: &str = "networking.k8s.io/service-cidr-finalizer";

/// The next step for a range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Done,
    /// Make the range's deletion wait for this controller.
    Hold,
    /// Write whether addresses are given from it.
    SetReady(bool),
    /// Requeue after this long: other masters may not have heard of the deletion.
    Wait(Duration),
    /// Let it go.
    Release,
}

/// `all` are the ranges of the cluster, `used` the addresses that Services have.
pub fn plan(range: &ServiceCIDR, all: &[ServiceCIDR], used: &[IpAddr], now: Timestamp) -> Step {
    let is_held = range.metadata.finalizers.iter().flatten().any(|finalizer| finalizer == FINALIZER);
    let Some(since) = range.metadata.deletion_timestamp.as_ref() else {
        return match () {
            () if !is_held => Step::Hold,
            () if ready(range) != Some(true) => Step::SetReady(true),
            () => Step::Done,
        };
    };
    if !is_held {
        return Step::Done;
    }
    let others: Vec<IpNet> = all.iter().filter(|other| other.name() != range.name()).flat_map(nets).collect();
    let is_needed = |net: &IpNet| {
        used.iter().any(|address| net.contains(address) && !others.iter().any(|other| other.contains(address)))
    };
    if nets(range).iter().any(is_needed) {
        return if ready(range) == Some(false) { Step::Done } else { Step::SetReady(false) };
    }
    match Duration::from_secs(RANGE_ENDS_S).saturating_sub(clock::age(Some(since), now)) {
        Duration::ZERO => Step::Release,
        rest => Step::Wait(rest),
    }
}

fn nets(range: &ServiceCIDR) -> Vec<IpNet> {
    let texts = range.spec.as_ref().and_then(|spec| spec.cidrs.as_deref()).unwrap_or_default();
    texts.iter().filter_map(|text| text.parse().ok()).collect()
}

fn ready(range: &ServiceCIDR) -> Option<bool> {
    let conditions = range.status.as_ref()?.conditions.as_deref()?;
    conditions.iter().find(|condition| condition.type_ == "Ready").map(|condition| condition.status == "True")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn range(name: &str, cidr: &str, more: serde_json::Value) -> ServiceCIDR {
        let mut object = json!({
            "apiVersion": "networking.k8s.io/v1", "kind": "ServiceCIDR",
            "metadata": {"name": name, "finalizers": [FINALIZER]}, "spec": {"cidrs": [cidr]},
            "status": {"conditions": [{"type": "Ready", "status": "True", "reason": "", "message": "",
                "lastTransitionTime": "1970-01-01T00:00:00Z"}]},
        });
        object["metadata"].as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        serde_json::from_value(object).unwrap()
    }

    #[test]
    fn a_range_goes_when_its_addresses_are_free_or_in_another() {
        let now = |s: u64| Timestamp::from_second(i64::try_from(s).unwrap()).unwrap();
        let used: Vec<IpAddr> = vec!["10.1.0.5".parse().unwrap()];
        let gone = range("a", "10.1.0.0/24", json!({"deletionTimestamp": "1970-01-01T00:00:00Z"}));
        let larger = range("b", "10.1.0.0/16", json!({}));
        assert_eq!(plan(&gone, std::slice::from_ref(&gone), &used, now(RANGE_ENDS_S)), Step::SetReady(false));
        assert_eq!(plan(&gone, &[gone.clone(), larger], &used, now(RANGE_ENDS_S)), Step::Release);
        assert_eq!(plan(&gone, std::slice::from_ref(&gone), &[], now(RANGE_ENDS_S)), Step::Release);
        assert_eq!(
            plan(&gone, std::slice::from_ref(&gone), &[], now(RANGE_ENDS_S - 1)),
            Step::Wait(Duration::from_secs(1))
        );
    }

    #[test]
    fn a_new_range_is_held_and_then_ready() {
        let now = Timestamp::UNIX_EPOCH;
        let mut new = range("a", "10.1.0.0/24", json!({"finalizers": []}));
        new.status = None;
        assert_eq!(plan(&new, &[], &[], now), Step::Hold);
        new.metadata.finalizers = Some(vec![FINALIZER.to_owned()]);
        assert_eq!(plan(&new, &[], &[], now), Step::SetReady(true));
        assert_eq!(plan(&range("a", "10.1.0.0/24", json!({})), &[], &[], now), Step::Done);
    }
}
