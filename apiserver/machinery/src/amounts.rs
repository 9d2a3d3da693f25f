//! Amounts of resources by their names, and what a pod needs of them.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::quantity::Quantity;

pub type Amounts = BTreeMap<String, Quantity>;

/// The amounts of a map such as `requests`; what is none is left out.
pub fn read(map: &Value) -> Amounts {
    let amount = |(name, amount): (&String, &Value)| Some((name.clone(), Quantity::from_value(amount).ok()?));
    map.as_object().into_iter().flatten().filter_map(amount).collect()
}

/// A pod's `requests` or `limits`: the amounts that the pod names itself, and for all other resources the amounts that
/// its containers need.
pub fn of_pod(pod: &Value, list: &str) -> Amounts {
    let mut all = of_containers(&pod["spec"], list);
    all.extend(read(&pod["spec"]["resources"][list]));
    all
}

/// What a pod takes of its node: its requests and its overhead.
pub fn with_overhead(pod: &Value) -> Amounts {
    let mut requests = of_pod(pod, "requests");
    add(&mut requests, read(&pod["spec"]["overhead"]));
    requests
}

/// The highest amounts that the containers of a pod's `spec` need at one time.
pub fn of_containers(spec: &Value, list: &str) -> Amounts {
    let of = |container: &Value| read(&container["resources"][list]);
    let all = |key: &str| spec[key].as_array().into_iter().flatten();
    let inits = all("initContainers").map(|init| (of(init), init["restartPolicy"] == "Always"));
    peak(all("containers").map(of), inits, |sum, more| add(sum, more.clone()), raise)
}

/// The most that a pod's containers need at one time, for any form of amounts: the main containers run with all
/// sidecars, and an init container runs with the sidecars before it. Each of `inits` says whether it is a sidecar.
/// `raise` makes its first argument the greater of the two.
pub fn peak<T: Default>(
    mains: impl Iterator<Item = T>,
    inits: impl Iterator<Item = (T, bool)>,
    add: impl Fn(&mut T, &T),
    raise: impl Fn(&mut T, &T),
) -> T {
    let (mut running, mut starting) = (T::default(), T::default());
    for (mut own, is_sidecar) in inits {
        if is_sidecar {
            add(&mut running, &own);
        } else {
            add(&mut own, &running);
            raise(&mut starting, &own);
        }
    }
    mains.for_each(|own| add(&mut running, &own));
    raise(&mut running, &starting);
    running
}

pub fn add(sum: &mut Amounts, more: Amounts) {
    for (name, amount) in more {
        let sum = sum.entry(name).or_insert(Quantity::from_units(0));
        *sum = sum.add(amount);
    }
}

/// The positive differences between `amounts` and `before`.
pub fn beyond(amounts: Amounts, before: &Amounts) -> Amounts {
    let more = |(name, amount): (String, Quantity)| {
        let more = before.get(&name).map_or(amount, |before| amount.sub(*before));
        (more > Quantity::from_units(0)).then_some((name, more))
    };
    amounts.into_iter().filter_map(more).collect()
}

/// Adds a pod's overhead to its limits. A resource whose limit is missing or zero stays unlimited.
pub fn add_to_limits(limits: &mut Amounts, mut overhead: Amounts) {
    overhead.retain(|name, _| limits.get(name).is_some_and(|limit| !limit.is_zero()));
    add(limits, overhead);
}

/// Makes each amount the greater of the two.
pub fn raise(greatest: &mut Amounts, others: &Amounts) {
    for (name, amount) in others {
        let greatest = greatest.entry(name.clone()).or_insert(*amount);
        *greatest = (*greatest).max(*amount);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_pod_needs_what_runs_at_the_same_time() {
        let container = |cpu: &str| json!({"resources": {"requests": {"cpu": cpu}}});
        let mut sidecar = container("1");
        sidecar["restartPolicy"] = "Always".into();
        let needs = |init: Value| {
            let pod = json!({"spec": {"containers": [container("1"), container("2")], "initContainers": init}});
            of_pod(&pod, "requests")["cpu"]
        };
        assert_eq!(needs(json!([])), Quantity::from_units(3));
        assert_eq!(needs(json!([container("5")])), Quantity::from_units(5));
        assert_eq!(needs(json!([sidecar, container("5")])), Quantity::from_units(6));
        assert_eq!(needs(json!([container("2"), sidecar])), Quantity::from_units(4));
    }
}
