use std::collections::BTreeMap;

use keelstone_machinery::meta;
use serde_json::{Value, json};

use super::{
    amounts::{self, Amounts},
    devices::{extended_usage, is_claim, pod_of_claim},
    scope::counts,
    usage::usage,
};
use crate::{Listed, Lister};

/// Containers must ask for these where a quota limits them.
const REQUIRED: [&str; 6] = ["cpu", "memory", "requests.cpu", "requests.memory", "limits.cpu", "limits.memory"];

/// The amounts that a write adds to the usage that a quota counts.
pub fn growth(quota: &Value, group: &str, resource: &str, new: &Value, old: Option<&Value>) -> Amounts {
    let of = |object: &Value| {
        let counted = counts(quota, group, resource, object);
        if counted { usage(group, resource, object) } else { Amounts::new() }
    };
    amounts::beyond(of(new), &old.map(of).unwrap_or_default())
}

/// [`growth`], with what a new claim of devices uses of extended resources: that depends on classes, and on the claim's pod.
pub fn growth_in(
    lister: &dyn Lister,
    quota: &Value,
    group: &str,
    resource: &str,
    new: &Value,
    old: Option<&Value>,
) -> Amounts {
    fn values(listed: &[Listed]) -> Vec<&Value> {
        listed.iter().map(|object| &***object).collect()
    }
    let mut more = growth(quota, group, resource, new, old);
    // The requests of a claim never change.
    if is_claim(group, resource) && old.is_none() && counts(quota, group, resource, new) {
        let namespace = meta::namespace(quota);
        let pod = pod_of_claim(new).and_then(|name| lister.get("", "pods", namespace, name));
        let claims = if pod.is_some() { lister.list_once(group, resource, Some(namespace)) } else { Vec::new() };
        let classes = lister.list(group, "deviceclasses", None);
        more.extend(extended_usage(new, &values(&classes), pod.as_ref().map(|pod| &***pod), &values(&claims)));
    }
    more
}

/// The quota's `status.used` after a write that adds `more`; `None` if the quota does not limit that.
///
/// # Errors
/// Upstream's words for why the write is refused.
pub fn charge(quota: &Value, more: &Amounts, new_pod: Option<&Value>) -> Result<Option<Value>, String> {
    charge_to(quota, "", more, new_pod)
}

/// As [`charge`], for a write to a subresource. A write to `status` reports what is in use already, so it may exceed the quota.
///
/// # Errors
/// As [`charge`].
pub fn charge_to(
    quota: &Value,
    subresource: &str,
    more: &Amounts,
    new_pod: Option<&Value>,
) -> Result<Option<Value>, String> {
    let name = quota["metadata"]["name"].as_str().unwrap_or_default();
    let status = &quota["status"];
    let (hard, used) = (amounts::read(&status["hard"]), amounts::read(&status["used"]));
    if let Some(text) = new_pod.and_then(|pod| missing(&hard, pod)) {
        return Err(format!("failed quota: {name}: must specify {text}"));
    }
    let mut after = status["used"].clone();
    let mut exceeded: [Vec<String>; 3] = Default::default();
    let mut charged = false;
    for (resource, amount) in more {
        let Some(limit) = hard.get(resource) else { continue };
        let Some(before) = used.get(resource) else {
            return Err(format!("status unknown for quota: {name}, resources: {resource}"));
        };
        let sum = before.add(*amount);
        if sum > *limit && subresource != "status" {
            for (list, shown) in exceeded.iter_mut().zip([amount, before, limit]) {
                list.push(format!("{resource}={shown}"));
            }
        }
        after[resource] = json!(sum.to_string());
        charged = true;
    }
    let [requested, used, limited] = exceeded.map(|list| list.join(","));
    if !requested.is_empty() {
        return Err(format!("exceeded quota: {name}, requested: {requested}, used: {used}, limited: {limited}"));
    }
    Ok(charged.then_some(after))
}

/// The containers that do not ask for something that is limited. Amounts of the pod as a whole stand in for theirs.
fn missing(hard: &Amounts, pod: &Value) -> Option<String> {
    let spec = &pod["spec"];
    let amounts = ["requests", "limits"].into_iter().filter_map(|list| spec["resources"][list].as_object());
    let mut names = amounts.flat_map(|amounts| amounts.keys());
    if names.any(|name| name == "cpu" || name == "memory" || name.starts_with("hugepages-")) {
        return None;
    }
    let mut missing: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for container in
        ["containers", "initContainers"].iter().flat_map(|list| spec[list].as_array().into_iter().flatten())
    {
        for required in REQUIRED.into_iter().filter(|name| hard.contains_key(*name)) {
            let (list, name) = required.split_once('.').unwrap_or(("requests", required));
            if container["resources"][list][name].is_null() {
                missing.entry(required).or_default().push(container["name"].as_str().unwrap_or_default());
            }
        }
    }
    let shown = |(resource, containers): (&str, Vec<&str>)| format!("{resource} for: {}", containers.join(","));
    (!missing.is_empty()).then(|| missing.into_iter().map(shown).collect::<Vec<_>>().join("; "))
}

#[cfg(test)]
mod tests {
    use keelstone_machinery::quantity::Quantity;

    use super::*;

    fn quota(hard: Value, used: Value) -> Value {
        json!({"metadata": {"name": "q"}, "spec": {"hard": hard}, "status": {"hard": hard, "used": used}})
    }

    fn pod(cpu: &str) -> Value {
        json!({"spec": {"containers": [{"name": "c", "resources": {"requests": {"cpu": cpu}}}]}})
    }

    fn charged(quota: &Value, pod: &Value) -> Result<Option<Value>, String> {
        charge(quota, &growth(quota, "", "pods", pod, None), Some(pod))
    }

    #[test]
    fn a_write_is_counted_up_to_the_limit() {
        let quota = quota(json!({"cpu": "1", "secrets": "1"}), json!({"cpu": "400m", "secrets": "1"}));
        assert_eq!(charged(&quota, &pod("600m")), Ok(Some(json!({"cpu": "1", "secrets": "1"}))));
        let text = "exceeded quota: q, requested: cpu=601m, used: cpu=400m, limited: cpu=1";
        assert_eq!(charged(&quota, &pod("601m")), Err(text.into()));
    }

    #[test]
    fn what_is_not_limited_costs_nothing() {
        let unlimited = quota(json!({"secrets": "1"}), json!({"secrets": "0"}));
        assert_eq!(charged(&unlimited, &pod("1")), Ok(None));
        let (old, new) = (pod("1"), pod("3"));
        let grown = growth(&unlimited, "", "pods", &new, Some(&old));
        assert_eq!(grown.into_values().collect::<Vec<_>>(), [Quantity::from_units(2); 2]);
        assert_eq!(growth(&unlimited, "", "pods", &old, Some(&new)).len(), 0);
    }

    #[test]
    fn a_new_claim_is_charged_for_the_extended_resource_of_its_class() {
        let mut lister = crate::FixedLister::default();
        let class = json!({"metadata": {"name": "gpu"}, "spec": {"extendedResourceName": "x.io/gpu"}});
        lister.add("resource.k8s.io", "deviceclasses", class);
        let quota = quota(json!({"requests.x.io/gpu": "1"}), json!({"requests.x.io/gpu": "0"}));
        let claim = json!({"spec": {"devices": {"requests": [{"exactly": {"deviceClassName": "gpu", "count": 2}}]}}});
        let charged =
            |old| charge(&quota, &growth_in(&lister, &quota, "resource.k8s.io", "resourceclaims", &claim, old), None);
        assert!(charged(None).is_err_and(|why| why.contains("requested: requests.x.io/gpu=2")));
        assert_eq!(charged(Some(&claim)), Ok(None));
    }

    #[test]
    fn what_cannot_be_counted_is_refused() {
        let unknown = quota(json!({"pods": "5"}), Value::Null);
        assert_eq!(charged(&unknown, &pod("1")), Err("status unknown for quota: q, resources: pods".into()));
        let memory = quota(json!({"limits.memory": "1Gi"}), json!({"limits.memory": "0"}));
        assert_eq!(charged(&memory, &pod("1")), Err("failed quota: q: must specify limits.memory for: c".into()));
    }

    #[test]
    fn only_an_amount_of_the_pod_itself_stands_in_for_those_of_its_containers() {
        let quota = quota(json!({"limits.memory": "1Gi"}), json!({"limits.memory": "0"}));
        let with = |resources: Value| {
            charged(&quota, &json!({"spec": {"resources": resources, "containers": [{"name": "c"}]}}))
        };
        for resources in [json!({}), json!({"limits": {}, "requests": {}}), json!({"claims": [{"name": "a"}]})] {
            assert_eq!(with(resources), Err("failed quota: q: must specify limits.memory for: c".into()));
        }
        assert_eq!(with(json!({"limits": {"memory": "1Mi"}})), Ok(Some(json!({"limits.memory": "1Mi"}))));
    }
}
