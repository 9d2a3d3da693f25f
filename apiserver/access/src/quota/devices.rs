//! The quota usage of device claims: of their classes, and of the extended resources that these classes stand for.

use keelstone_machinery::{meta, quantity::Quantity};
use serde_json::Value;

use super::{
    amounts::{self, Amounts},
    usage::usage,
};

const GROUP: &str = "resource.k8s.io";
/// A quota's name for the devices of a class begins with the class's name and ends with this.
const OF_CLASS: &str = ".deviceclass.resource.k8s.io/devices";
const MADE_FOR_POD: &str = "resource.kubernetes.io/extended-resource-claim";
/// A request for all devices counts as the most that a claim can have.
const CLAIM_DEVICES_MAX: i64 = 32;

pub(super) fn is_claim(group: &str, resource: &str) -> bool {
    (group, resource) == (GROUP, "resourceclaims")
}

/// The most devices of each class that the claim may get.
pub(super) fn of_classes(claim: &Value) -> Amounts {
    let mut used = Amounts::new();
    for request in claim["spec"]["devices"]["requests"].as_array().into_iter().flatten() {
        let mut most = Amounts::new();
        for way in request["firstAvailable"].as_array().into_iter().flatten().chain(request.get("exactly")) {
            let Some(class) = way["deviceClassName"].as_str() else { continue };
            let count = if way["allocationMode"] == "All" { Some(CLAIM_DEVICES_MAX) } else { way["count"].as_i64() };
            let count = Quantity::from_units(count.unwrap_or(1));
            let known = most.entry(format!("{class}{OF_CLASS}")).or_insert(count);
            *known = count.max(*known);
        }
        amounts::add(&mut used, most);
    }
    used
}

/// The name of the pod for whose extended resources the claim says that it was made.
pub fn pod_of_claim(claim: &Value) -> Option<&str> {
    owner(claim)?["name"].as_str()
}

fn owner(claim: &Value) -> Option<&Value> {
    let is_pod = |owner: &&Value| owner["controller"] == true && owner["kind"] == "Pod" && owner["apiVersion"] == "v1";
    let owners = claim["metadata"]["ownerReferences"].as_array()?;
    owners.iter().find(is_pod).filter(|_| claim["metadata"]["annotations"][MADE_FOR_POD] == "true")
}

/// Anybody can write the annotation, so a pod pays for one claim alone: the one that it names, or else its first.
fn pays_for(pod: &Value, claim: &Value, claims: &[&Value]) -> bool {
    /// A claim that is being admitted has no time yet, and is the last.
    fn age(claim: &Value) -> (bool, Option<&str>, &str) {
        let created = claim["metadata"]["creationTimestamp"].as_str();
        (created.is_none(), created, meta::name(claim))
    }
    let is_its = |claim: &Value| owner(claim).is_some_and(|owner| owner["uid"] == pod["metadata"]["uid"]);
    is_its(claim)
        && match pod["status"]["extendedResourceClaimStatus"]["resourceClaimName"].as_str() {
            Some(name) => name == meta::name(claim),
            None => {
                let others = claims.iter().filter(|other| is_its(other) && meta::name(other) != meta::name(claim));
                others.map(|other| age(other)).all(|other| other > age(claim))
            }
        }
}

/// A claim's usage of extended resources, beyond the amounts that its pod has paid for. `classes` are all
/// DeviceClasses, `pod` is the pod that [`pod_of_claim`] names, and `claims` include all claims of that pod.
pub fn extended_usage(claim: &Value, classes: &[&Value], pod: Option<&Value>, claims: &[&Value]) -> Amounts {
    let (devices, mut used) = (of_classes(claim), Amounts::new());
    for class in classes {
        let (name, resource) = (meta::name(class), class["spec"]["extendedResourceName"].as_str());
        let (Some(resource), Some(count)) = (resource, devices.get(&format!("{name}{OF_CLASS}"))) else { continue };
        let names = [format!("requests.{resource}"), format!("requests.deviceclass.resource.kubernetes.io/{name}")];
        amounts::add(&mut used, names.map(|name| (name, *count)).into());
    }
    let paid = pod.filter(|pod| pays_for(pod, claim, claims)).map(|pod| usage("", "pods", pod));
    amounts::beyond(used, &paid.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn shown(amounts: Amounts) -> Vec<String> {
        amounts.into_iter().map(|(name, amount)| format!("{name}={amount}")).collect()
    }

    #[test]
    fn a_claim_uses_the_most_that_it_may_get() {
        let way = |class: &str, count: u32| json!({"deviceClassName": class, "count": count});
        let all = json!({"deviceClassName": "b", "allocationMode": "All"});
        let requests = json!([{"exactly": way("a", 1)}, {"firstAvailable": [way("a", 4), way("a", 2), all]}]);
        assert_eq!(
            shown(usage(GROUP, "resourceclaims", &json!({"spec": {"devices": {"requests": requests}}}))),
            [format!("a{OF_CLASS}=5"), format!("b{OF_CLASS}=32"), "count/resourceclaims.resource.k8s.io=1".into()]
        );
    }

    #[test]
    fn a_pod_pays_for_one_claim() {
        let class = json!({"metadata": {"name": "gpu"}, "spec": {"extendedResourceName": "x.io/gpu"}});
        let claim = |name: &str, uid: &str, created: Option<&str>| {
            let owner = json!({"apiVersion": "v1", "kind": "Pod", "name": "p", "uid": uid, "controller": true});
            json!({"spec": {"devices": {"requests": [{"exactly": {"deviceClassName": "gpu", "count": 3}}]}},
                "metadata": {"name": name, "creationTimestamp": created, "ownerReferences": [owner],
                    "annotations": {MADE_FOR_POD: "true"}}})
        };
        let (first, new) = (claim("b", "u", Some("2026-01-01T00:00:00Z")), claim("a", "u", None));
        let mut pod =
            json!({"metadata": {"uid": "u"}, "spec": {"containers": [{"resources": {"requests": {"x.io/gpu": "2"}}}]}});
        let used = |claim: &Value, pod: &Value| shown(extended_usage(claim, &[&class], Some(pod), &[&first]));
        let implicit = "requests.deviceclass.resource.kubernetes.io/gpu=3";
        let (paid, unpaid) = ([implicit, "requests.x.io/gpu=1"], [implicit, "requests.x.io/gpu=3"]);
        assert_eq!(used(&first, &pod), paid);
        assert_eq!(used(&new, &pod), unpaid);
        assert_eq!(used(&claim("b", "another", None), &pod), unpaid);
        pod["status"] = json!({"extendedResourceClaimStatus": {"resourceClaimName": "a"}});
        assert_eq!(used(&first, &pod), unpaid);
        assert_eq!(used(&new, &pod), paid);
    }
}
