//! How many pods a metric calls for. Pure. All values are thousandths.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use k8s_openapi::{api::core::v1::Pod, jiff::Timestamp};
use keelstone_client::Object;
use keelstone_machinery::{amounts, quantity::Quantity};
use serde_json::json;

use crate::{
    common::{clock, pods},
    constants::{CPU_INITIALIZATION_S, READINESS_DELAY_S},
};

/// A measurement of one pod: the mean over a window of time that ended at `at`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Sample {
    pub value: i64,
    pub at: Timestamp,
    pub window: Duration,
}

/// By the name of the pod.
pub type Samples = BTreeMap<String, Sample>;

/// How far usage may be from its target, as a part of it, before the number of pods changes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Tolerance {
    pub down: f64,
    pub up: f64,
}

impl Tolerance {
    fn covers(self, ratio: f64) -> bool {
        (1.0 - self.down..=1.0 + self.up).contains(&ratio)
    }
}

/// The target value of a metric of pods.
#[derive(Clone, Debug, PartialEq)]
pub enum PodsTarget {
    /// A percentage of what the pods ask for, which is given by their names.
    Utilization(i32, BTreeMap<String, i64>),
    /// The mean over all pods.
    Average(i64),
}

#[deprecated(since = "0.2.0", note = "use `PodsTarget`")]
pub type Wanted = PodsTarget;

/// The current value of a metric of pods.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Usage {
    /// The ratio of the current value to the target.
    ratio: f64,
    pub average: i64,
    pub percent: Option<i32>,
}

impl PodsTarget {
    fn usage(&self, values: &BTreeMap<&str, i64>) -> Result<Usage, String> {
        let mean = |total: i128, count: usize| i64::try_from(total / count.max(1) as i128).unwrap_or(i64::MAX);
        match self {
            Self::Average(wanted) => {
                let average = mean(values.values().map(|value| i128::from(*value)).sum(), values.len());
                Ok(Usage { ratio: average as f64 / *wanted as f64, average, percent: None })
            }
            Self::Utilization(wanted, requests) => {
                let known = values.iter().filter_map(|(pod, value)| Some((*value, *requests.get(*pod)?)));
                let known: Vec<(i64, i64)> = known.collect();
                let used: i128 = known.iter().map(|(value, _)| i128::from(*value)).sum();
                let requested: i128 = known.iter().map(|(_, request)| i128::from(*request)).sum();
                if requested == 0 {
                    return Err("no metrics returned matched known pods".into());
                }
                let percent = i32::try_from(used * 100 / requested).unwrap_or(i32::MAX);
                let ratio = f64::from(percent) / f64::from(*wanted);
                Ok(Usage { ratio, average: mean(used, known.len()), percent: Some(percent) })
            }
        }
    }

    /// The usage assumed for a pod that was not measured, when it would be wrong to assume too little.
    fn at_most(&self, pod: &str) -> i64 {
        match self {
            Self::Average(wanted) => *wanted,
            Self::Utilization(wanted, requests) => {
                let requested = i128::from(requests.get(pod).copied().unwrap_or(0));
                i64::try_from(requested * i128::from(100.max(*wanted)) / 100).unwrap_or(i64::MAX)
            }
        }
    }
}

/// The pods of a workload, by what their samples are worth.
struct Groups<'a> {
    ready: usize,
    /// These pods have just started, so their present usage says nothing.
    unready: Vec<&'a str>,
    missing: Vec<&'a str>,
}

fn group<'a>(pods: &'a [Arc<Pod>], samples: &Samples, of_cpu: bool, now: Timestamp) -> Groups<'a> {
    let mut groups = Groups { ready: 0, unready: Vec::new(), missing: Vec::new() };
    for pod in pods.iter().filter(|pod| !pod.is_terminating() && pods::phase(pod) != "Failed") {
        match samples.get(pod.name()) {
            _ if pods::phase(pod) == "Pending" => groups.unready.push(pod.name()),
            None => groups.missing.push(pod.name()),
            Some(sample) if of_cpu && is_starting(pod, sample, now) => groups.unready.push(pod.name()),
            Some(_) => groups.ready += 1,
        }
    }
    groups
}

/// The pod may still use its processor to start, rather than for its work.
fn is_starting(pod: &Pod, sample: &Sample, now: Timestamp) -> bool {
    let started = pod.status.as_ref().and_then(|status| status.start_time.as_ref());
    let (Some(started), Some(ready)) = (started, pods::condition(pod, "Ready")) else { return true };
    let changed = ready.last_transition_time.as_ref().map_or(Timestamp::MIN, |time| time.0);
    let is_unready = ready.status == "False";
    if clock::between(started.0, now) < Duration::from_secs(CPU_INITIALIZATION_S) {
        is_unready || clock::between(changed, sample.at) < sample.window
    } else {
        // It has never been ready.
        is_unready && clock::between(started.0, changed) < Duration::from_secs(READINESS_DELAY_S)
    }
}

/// The number of pods with which the metric would be as wanted, and what it is now. What is not known of a pod is taken
/// such that the number changes less.
///
/// # Errors
/// If nothing was measured of any pod that counts.
pub fn by_pods(
    wanted: &PodsTarget,
    pods: &[Arc<Pod>],
    samples: &Samples,
    of_cpu: bool,
    current: i32,
    tolerance: Tolerance,
    now: Timestamp,
) -> Result<(i32, Usage), String> {
    if pods.is_empty() {
        return Err("no pods returned by selector while calculating replica count".into());
    }
    let groups = group(pods, samples, of_cpu, now);
    let gone = |name: &str| {
        pods.iter().any(|pod| pod.name() == name && (pod.is_terminating() || pods::phase(pod) == "Failed"))
    };
    let counts = |name: &&String| !groups.unready.contains(&name.as_str()) && !gone(name);
    let mut values: BTreeMap<&str, i64> =
        samples.iter().filter(|(name, _)| counts(name)).map(|(name, sample)| (name.as_str(), sample.value)).collect();
    if values.is_empty() {
        return Err("did not receive metrics for targeted pods (pods might be unready)".into());
    }
    let usage = wanted.usage(&values)?;
    let up_beside_unready = !groups.unready.is_empty() && usage.ratio > 1.0;
    if !up_beside_unready && groups.missing.is_empty() {
        let replicas = if tolerance.covers(usage.ratio) { current } else { times(usage.ratio, groups.ready) };
        return Ok((replicas, usage));
    }
    for pod in &groups.missing {
        if usage.ratio < 1.0 {
            values.insert(pod, wanted.at_most(pod));
        } else if usage.ratio > 1.0 {
            values.insert(pod, 0);
        }
    }
    if up_beside_unready {
        values.extend(groups.unready.iter().map(|pod| (*pod, 0)));
    }
    let ratio = wanted.usage(&values)?.ratio;
    let replicas = times(ratio, values.len());
    let turns = (usage.ratio < 1.0 && ratio > 1.0) || (usage.ratio > 1.0 && ratio < 1.0);
    let contradicts = (ratio < 1.0 && replicas > current) || (ratio > 1.0 && replicas < current);
    Ok((if tolerance.covers(ratio) || turns || contradicts { current } else { replicas }, usage))
}

/// Rounded up.
fn times(ratio: f64, pods: usize) -> i32 {
    (ratio * pods as f64).ceil() as i32
}

/// The number of pods for a value that is not of the pods, and is to be `wanted` in all.
///
/// # Errors
/// If there are no pods.
pub fn by_value(value: i64, wanted: i64, pods: &[Arc<Pod>], current: i32, tolerance: Tolerance) -> Result<i32, String> {
    let ratio = value as f64 / wanted as f64;
    if current == 0 {
        return Ok(times(ratio, 1));
    }
    if tolerance.covers(ratio) {
        return Ok(current);
    }
    if pods.is_empty() {
        let none = "no pods returned by selector while calculating replica count";
        return Err(format!("unable to calculate ready pods: {none}"));
    }
    Ok(times(ratio, pods.iter().filter(|pod| pods::phase(pod) == "Running" && pods::is_ready(pod)).count()))
}

/// The number of pods for a value that is to be `wanted` for each of them, and the value for each now.
pub fn by_share(value: i64, wanted: i64, current: i32, tolerance: Tolerance) -> (i32, i64) {
    let replicas = (value as f64 / wanted as f64).ceil() as i32;
    if current == 0 {
        return (replicas, value);
    }
    let share = value as f64 / f64::from(current);
    let replicas = if tolerance.covers(share / wanted as f64) { current } else { replicas };
    (replicas, share.ceil() as i64)
}

/// Each pod's request for a resource, as a whole or in one container.
///
/// # Errors
/// If some container does not say it: then there is nothing to measure its use against.
pub fn requests(pods: &[Arc<Pod>], resource: &str, container: Option<&str>) -> Result<BTreeMap<String, i64>, String> {
    pods.iter().map(|pod| Ok((pod.name().to_owned(), request(pod, resource, container)?))).collect()
}

fn request(pod: &Pod, resource: &str, wanted: Option<&str>) -> Result<i64, String> {
    let (name, spec) = (pod.name(), pod.spec.as_ref().ok_or("a pod without a spec")?);
    let milli = |requests: Option<&BTreeMap<String, k8s_openapi::apimachinery::pkg::api::resource::Quantity>>| {
        requests?.get(resource).and_then(|quantity| Quantity::parse(&quantity.0).ok()).map(|quantity| quantity.milli())
    };
    let of_pod = spec.resources.as_ref().and_then(|resources| resources.requests.as_ref());
    if wanted.is_none() && of_pod.is_some_and(|requests| !requests.is_empty()) {
        let all = amounts::with_overhead(&json!({"spec": spec}));
        let missing = || format!("missing pod-level request for {resource} in Pod {name}");
        return all.get(resource).map(Quantity::milli).ok_or_else(missing);
    }
    let sidecars = spec.init_containers.iter().flatten().filter(|c| c.restart_policy.as_deref() == Some("Always"));
    let counted = spec.containers.iter().chain(sidecars).filter(|c| wanted.is_none_or(|wanted| wanted == c.name));
    let (mut total, mut found) = (0_i64, false);
    for container in counted {
        let own = milli(container.resources.as_ref().and_then(|resources| resources.requests.as_ref()));
        let missing = || format!("missing request for {resource} in container {} of Pod {name}", container.name);
        total = total.saturating_add(own.ok_or_else(missing)?);
        found = true;
    }
    match wanted {
        Some(wanted) if !found => Err(format!("container {wanted} not found in Pod {name}")),
        _ => Ok(total),
    }
}
