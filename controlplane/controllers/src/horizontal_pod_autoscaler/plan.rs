//! From what was measured to a number of pods, a status and events. Pure.

use std::sync::Arc;

use k8s_openapi::{
    api::{
        autoscaling::v2::{
            ContainerResourceMetricStatus, ExternalMetricStatus, HPAScalingRules, HorizontalPodAutoscaler,
            HorizontalPodAutoscalerCondition, HorizontalPodAutoscalerStatus, MetricSpec, MetricStatus, MetricTarget,
            MetricValueStatus, ObjectMetricStatus, PodsMetricStatus, ResourceMetricStatus,
        },
        core::v1::Pod,
    },
    apimachinery::pkg::{api::resource::Quantity as ApiQuantity, apis::meta::v1::Time},
    jiff::Timestamp,
};
use keelstone_client::EventType;
use keelstone_machinery::quantity::Quantity;

use super::{
    demand::{self, PodsTarget, Samples, Tolerance},
    pace::{self, History, Range},
};
use crate::constants::SCALE_TOLERANCE;

/// The measurements for one metric of an autoscaler.
#[derive(Clone, Debug, PartialEq)]
pub enum Measured {
    Pods(Samples),
    /// One number, which is not of the pods.
    Value(i64),
}

/// The workload's own scale, and its pods.
#[derive(Clone, Debug, Default)]
pub struct Scale {
    pub replicas: i32,
    pub status_replicas: i32,
    pub pods: Vec<Arc<Pod>>,
}

/// Why no pods can be named: the reason of the event, that of the condition, and the message of both.
pub(super) type Refusal = (&'static str, &'static str, String);

/// Type, reason, message.
pub type Event = (EventType, &'static str, String);

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Decision {
    /// The number of pods that is to be set, and why; `None`: it stays.
    pub replicas: Option<(i32, String)>,
    pub status: HorizontalPodAutoscalerStatus,
    pub events: Vec<Event>,
}

pub fn range(autoscaler: &HorizontalPodAutoscaler) -> Range {
    Range { min: autoscaler.spec.min_replicas.unwrap_or(1), max: autoscaler.spec.max_replicas }
}

fn metrics(autoscaler: &HorizontalPodAutoscaler) -> &[MetricSpec] {
    autoscaler.spec.metrics.as_deref().unwrap_or_default()
}

fn has_condition(autoscaler: &HorizontalPodAutoscaler, name: &str) -> bool {
    let conditions = autoscaler.status.as_ref().and_then(|status| status.conditions.as_ref());
    conditions.into_iter().flatten().any(|condition| condition.type_ == name && condition.status == "True")
}

/// The number depends on metrics, rather than on the limits alone. A workload without pods is left alone unless it was this
/// autoscaler that took them away.
pub fn needs_metrics(autoscaler: &HorizontalPodAutoscaler, replicas: i32) -> bool {
    let Range { min, max } = range(autoscaler);
    match replicas {
        0 => has_condition(autoscaler, "ScaledToZero") && (min != 0 || counts_others(autoscaler)),
        replicas => (min..=max).contains(&replicas),
    }
}

/// Some metric is there without pods.
fn counts_others(autoscaler: &HorizontalPodAutoscaler) -> bool {
    metrics(autoscaler).iter().any(|metric| matches!(metric.type_.as_str(), "Object" | "External"))
}

/// The status as it is, with the number of pods now.
pub fn status(autoscaler: &HorizontalPodAutoscaler, replicas: i32) -> HorizontalPodAutoscalerStatus {
    HorizontalPodAutoscalerStatus {
        // The API leaves a zero out, and this status is compared with the stored one.
        current_replicas: (replicas != 0).then_some(replicas),
        current_metrics: None,
        observed_generation: autoscaler.metadata.generation,
        ..autoscaler.status.clone().unwrap_or_default()
    }
}

pub fn set_condition(
    status: &mut HorizontalPodAutoscalerStatus,
    (name, value): (&str, bool),
    (reason, message): (&str, &str),
    now: Timestamp,
) {
    let conditions = status.conditions.get_or_insert_default();
    let value = if value { "True" } else { "False" };
    let index = conditions.iter().position(|condition| condition.type_ == name);
    let unchanged = index.map(|index| &conditions[index]).filter(|old| old.status == value);
    let since = unchanged.and_then(|old| old.last_transition_time.clone());
    let condition = HorizontalPodAutoscalerCondition {
        type_: name.into(),
        status: value.into(),
        reason: Some(reason.into()),
        message: Some(message.into()),
        last_transition_time: since.or(Some(Time(now))),
        ..HorizontalPodAutoscalerCondition::default()
    };
    match index {
        Some(index) => conditions[index] = condition,
        None => conditions.push(condition),
    }
}

/// The decision if the target's scale cannot be read.
pub(super) fn without_scale(autoscaler: &HorizontalPodAutoscaler, error: String, now: Timestamp) -> Decision {
    let mut status = autoscaler.status.clone().unwrap_or_default();
    let message = format!("the HPA controller was unable to get the target's current scale: {error}");
    set_condition(&mut status, ("AbleToScale", false), ("FailedGetScale", &message), now);
    Decision { replicas: None, status, events: vec![(EventType::Warning, "FailedGetScale", error)] }
}

/// The decision if the target's selector cannot be used.
pub(super) fn without_pods(
    autoscaler: &HorizontalPodAutoscaler,
    replicas: i32,
    (event, reason, message): Refusal,
    history: &mut History,
    now: Timestamp,
) -> Decision {
    let mut decision = begin(autoscaler, replicas, history, now);
    set_condition(&mut decision.status, ("ScalingActive", false), (reason, &message), now);
    let reasons = [event, "FailedComputeMetricsReplicas"];
    decision.events.extend(reasons.map(|reason| (EventType::Warning, reason, message.clone())));
    decision
}

/// What is known once the target's scale has been read.
fn begin(autoscaler: &HorizontalPodAutoscaler, replicas: i32, history: &mut History, now: Timestamp) -> Decision {
    history.begin(replicas, now);
    let mut decision = Decision { status: status(autoscaler, replicas), ..Decision::default() };
    let got = ("SucceededGetScale", "the HPA controller was able to get the target's current scale");
    set_condition(&mut decision.status, ("AbleToScale", true), got, now);
    decision
}

/// `measured`: for each metric of the autoscaler, if [`needs_metrics`] says so.
pub fn plan(
    autoscaler: &HorizontalPodAutoscaler,
    scale: &Scale,
    measured: &[Result<Measured, String>],
    history: &mut History,
    now: Timestamp,
) -> Decision {
    let (current, range) = (scale.replicas, range(autoscaler));
    let mut decision = begin(autoscaler, current, history, now);
    if !needs_metrics(autoscaler, current) {
        if current == 0 {
            let disabled = ("ScalingDisabled", "scaling is disabled since the replica count of the target is zero");
            set_condition(&mut decision.status, ("ScalingActive", false), disabled, now);
            decision.status.desired_replicas = 0;
        } else {
            let (limit, which) =
                if current > range.max { (range.max, "above Spec.Max") } else { (range.min, "below Spec.Min") };
            decision.replicas = Some((limit, format!("Current number of replicas {which}Replicas")));
        }
        return decision;
    }
    let Some((wished, metric)) = wish(autoscaler, scale, measured, &mut decision, now) else { return decision };
    let behavior = autoscaler.spec.behavior.as_ref();
    let allowed = pace::allow(behavior, range, current, wished, history, now);
    set_condition(&mut decision.status, ("AbleToScale", true), allowed.able, now);
    set_condition(&mut decision.status, ("ScalingLimited", allowed.is_limited), allowed.limit, now);
    // After a pause without pods, the least number is there at once.
    let desired = if current == 0 { allowed.replicas.max(range.min) } else { allowed.replicas };
    decision.status.desired_replicas = desired;
    if desired != current {
        let reason = match wished {
            more if more > current => format!("{metric} above target"),
            less if less < current => "All metrics below target".to_owned(),
            _ => "Current number of replicas below Spec.MinReplicas".to_owned(),
        };
        decision.replicas = Some((desired, reason));
    }
    decision
}

/// The largest number that a metric calls for, and that metric's name. `None` if it cannot be said: a metric that is not
/// known might call for more.
fn wish(
    autoscaler: &HorizontalPodAutoscaler,
    scale: &Scale,
    measured: &[Result<Measured, String>],
    decision: &mut Decision,
    now: Timestamp,
) -> Option<(i32, String)> {
    let tolerance = tolerance(autoscaler);
    let (mut best, mut failed, mut first): (Option<(i32, String)>, usize, Option<Failure>) = (None, 0, None);
    let mut statuses = Vec::new();
    for (metric, measured) in metrics(autoscaler).iter().zip(measured) {
        match propose(metric, measured, scale, tolerance, now) {
            Ok(proposal) => {
                statuses.push(proposal.status);
                if best.as_ref().is_none_or(|(replicas, _)| proposal.replicas > *replicas) {
                    best = Some((proposal.replicas, proposal.name));
                }
            }
            Err(failure) => {
                // Each metric's status has the index of the metric.
                statuses.push(MetricStatus::default());
                decision.events.push((EventType::Warning, failure.reason, failure.why.clone()));
                failed += 1;
                first.get_or_insert(failure);
            }
        }
    }
    let count = statuses.len();
    decision.status.current_metrics = Some(statuses);
    let found = best.filter(|(replicas, _)| failed == 0 || *replicas >= scale.replicas);
    match (found, first) {
        (Some((replicas, name)), _) => {
            let message = format!("the HPA was able to successfully calculate a replica count from {name}");
            set_condition(&mut decision.status, ("ScalingActive", true), ("ValidMetricFound", &message), now);
            Some((replicas, name))
        }
        (None, Some(Failure { reason, what, why })) => {
            let message = format!("the HPA was unable to compute the replica count: {why}");
            set_condition(&mut decision.status, ("ScalingActive", false), (reason, &message), now);
            let all = format!("invalid metrics ({failed} invalid out of {count}), first error is: {what}: {why}");
            decision.events.push((EventType::Warning, "FailedComputeMetricsReplicas", all));
            None
        }
        (None, None) => None,
    }
}

fn tolerance(autoscaler: &HorizontalPodAutoscaler) -> Tolerance {
    let behavior = autoscaler.spec.behavior.as_ref();
    let of = |rules: Option<&HPAScalingRules>| {
        let given = rules.and_then(|rules| rules.tolerance.as_ref());
        given.map_or(SCALE_TOLERANCE, |given| milli(given) as f64 / 1000.0)
    };
    Tolerance {
        down: of(behavior.and_then(|behavior| behavior.scale_down.as_ref())),
        up: of(behavior.and_then(|behavior| behavior.scale_up.as_ref())),
    }
}

fn milli(quantity: &ApiQuantity) -> i64 {
    Quantity::parse(&quantity.0).map_or(0, |quantity| quantity.milli())
}

fn quantity(milli: i64) -> Option<ApiQuantity> {
    Some(ApiQuantity(Quantity::from_milli(milli).to_string()))
}

struct Proposal {
    replicas: i32,
    /// The metric, as events name it.
    name: String,
    status: MetricStatus,
}

struct Failure {
    reason: &'static str,
    what: String,
    why: String,
}

fn propose(
    metric: &MetricSpec,
    measured: &Result<Measured, String>,
    scale: &Scale,
    tolerance: Tolerance,
    now: Timestamp,
) -> Result<Proposal, Failure> {
    let mut status = MetricStatus { type_: metric.type_.clone(), ..MetricStatus::default() };
    let (reason, what, result) = if let Some(source) = &metric.resource {
        let result = of_resource(&source.name, None, &source.target, measured, scale, tolerance, now);
        let result = result.map(|(replicas, current)| {
            status.resource = Some(ResourceMetricStatus { name: source.name.clone(), current });
            (replicas, resource_name(&source.name, "", &source.target))
        });
        ("FailedGetResourceMetric", format!("failed to get {} resource metric value", source.name), result)
    } else if let Some(source) = &metric.container_resource {
        let container = Some(source.container.as_str());
        let result = of_resource(&source.name, container, &source.target, measured, scale, tolerance, now);
        let result = result.map(|(replicas, current)| {
            let (name, container) = (source.name.clone(), source.container.clone());
            status.container_resource = Some(ContainerResourceMetricStatus { name, container, current });
            (replicas, resource_name(&source.name, "container ", &source.target))
        });
        let what = format!("failed to get {} container metric value", source.container);
        ("FailedGetContainerResourceMetric", what, result)
    } else if let Some(source) = &metric.pods {
        let wanted = PodsTarget::Average(source.target.average_value.as_ref().map_or(0, milli));
        let found = of_pods(measured, |samples| {
            demand::by_pods(&wanted, &scale.pods, samples, false, scale.replicas, tolerance, now)
        });
        let result = found.map_err(|why| format!("unable to get metric {}: {why}", source.metric.name));
        let result = result.map(|(replicas, usage)| {
            let current = MetricValueStatus { average_value: quantity(usage.average), ..MetricValueStatus::default() };
            status.pods = Some(PodsMetricStatus { metric: source.metric.clone(), current });
            (replicas, format!("pods metric {}", source.metric.name))
        });
        ("FailedGetPodsMetric", "failed to get pods metric value".to_owned(), result)
    } else if let Some(source) = &metric.object {
        let result = of_value(&by_type(&source.target), measured, scale, tolerance).map(|(replicas, current)| {
            let described_object = source.described_object.clone();
            let name = format!("{} metric {}", described_object.kind, source.metric.name);
            status.object = Some(ObjectMetricStatus { metric: source.metric.clone(), described_object, current });
            (replicas, name)
        });
        ("FailedGetObjectMetric", "failed to get object metric value".to_owned(), result)
    } else if let Some(source) = &metric.external {
        let result = of_value(&source.target, measured, scale, tolerance).map(|(replicas, current)| {
            status.external = Some(ExternalMetricStatus { metric: source.metric.clone(), current });
            (replicas, format!("external metric {}", source.metric.name))
        });
        let what = format!("failed to get {} external metric value", source.metric.name);
        ("FailedGetExternalMetric", what, result)
    } else {
        let why = format!("unknown metric source type {:?}", metric.type_);
        ("InvalidMetricSourceType", "a metric of the autoscaler".to_owned(), Err(why))
    };
    match result {
        Ok((replicas, name)) => Ok(Proposal { replicas, name, status }),
        Err(why) => Err(Failure { reason, what, why }),
    }
}

fn resource_name(resource: &str, of: &str, target: &MetricTarget) -> String {
    match target.average_value {
        Some(_) => format!("{resource} resource"),
        None => format!("{resource} {of}resource utilization (percentage of request)"),
    }
}

fn of_pods<T>(
    measured: &Result<Measured, String>,
    then: impl FnOnce(&Samples) -> Result<T, String>,
) -> Result<T, String> {
    match measured {
        Ok(Measured::Pods(samples)) => then(samples),
        Ok(Measured::Value(_)) => Err("expected a value for each pod, but the metric returned a single value".into()),
        Err(why) => Err(why.clone()),
    }
}

fn of_resource(
    resource: &str,
    container: Option<&str>,
    target: &MetricTarget,
    measured: &Result<Measured, String>,
    scale: &Scale,
    tolerance: Tolerance,
    now: Timestamp,
) -> Result<(i32, MetricValueStatus), String> {
    let what = if target.average_value.is_some() { "usage" } else { "utilization" };
    let found = of_pods(measured, |samples| {
        let wanted = match (&target.average_value, target.average_utilization) {
            (Some(average), _) => PodsTarget::Average(milli(average)),
            (None, Some(percent)) => {
                PodsTarget::Utilization(percent, demand::requests(&scale.pods, resource, container)?)
            }
            (None, None) => return Err("the target sets neither an average utilization nor an average value".into()),
        };
        demand::by_pods(&wanted, &scale.pods, samples, resource == "cpu", scale.replicas, tolerance, now)
    });
    let (replicas, usage) = found.map_err(|why| format!("failed to get {resource} {what}: {why}"))?;
    let average = match resource {
        "memory" if usage.average % 1000 == 0 => {
            Some(ApiQuantity(Quantity::from_bytes(usage.average / 1000).to_string()))
        }
        _ => quantity(usage.average),
    };
    let current = MetricValueStatus {
        average_value: average,
        average_utilization: usage.percent,
        ..MetricValueStatus::default()
    };
    Ok((replicas, current))
}

/// The API lets only the target of an object's metric have both values, and its type says which of them counts.
fn by_type(target: &MetricTarget) -> MetricTarget {
    MetricTarget {
        value: target.value.clone().filter(|_| target.type_ == "Value"),
        average_value: target.average_value.clone().filter(|_| target.type_ == "AverageValue"),
        ..target.clone()
    }
}

fn of_value(
    target: &MetricTarget,
    measured: &Result<Measured, String>,
    scale: &Scale,
    tolerance: Tolerance,
) -> Result<(i32, MetricValueStatus), String> {
    let value = match measured {
        Ok(Measured::Value(value)) => *value,
        Ok(Measured::Pods(_)) => {
            return Err("expected a single value, but the metric returned a value for each pod".into());
        }
        Err(why) => return Err(why.clone()),
    };
    match (&target.average_value, &target.value) {
        (Some(wanted), _) => {
            let (replicas, share) = demand::by_share(value, milli(wanted), scale.status_replicas, tolerance);
            Ok((replicas, MetricValueStatus { average_value: quantity(share), ..MetricValueStatus::default() }))
        }
        (None, Some(wanted)) => {
            let replicas = demand::by_value(value, milli(wanted), &scale.pods, scale.replicas, tolerance)?;
            Ok((replicas, MetricValueStatus { value: quantity(value), ..MetricValueStatus::default() }))
        }
        (None, None) => Err("the target lacks the value that its type requires".into()),
    }
}

/// Notes in the status what became of the change.
pub fn finish(
    autoscaler: &HorizontalPodAutoscaler,
    decision: &mut Decision,
    from: i32,
    changed: &Result<(), String>,
    now: Timestamp,
) {
    let Some((to, why)) = decision.replicas.clone() else { return };
    let status = &mut decision.status;
    if let Err(error) = changed {
        let message = format!("the HPA controller was unable to update the target scale: {error}");
        set_condition(status, ("AbleToScale", false), ("FailedUpdateScale", &message), now);
        let said = format!("New size: {to}; reason: {why}; error: {error}");
        status.desired_replicas = autoscaler.status.as_ref().map_or(0, |status| status.desired_replicas);
        return decision.events.push((EventType::Warning, "FailedRescale", said));
    }
    let message = format!("the HPA controller was able to update the target scale to {to}");
    set_condition(status, ("AbleToScale", true), ("SucceededRescale", &message), now);
    set_scaled_to_zero(status, from > 0 && to == 0 && counts_others(autoscaler), now);
    status.desired_replicas = to;
    status.last_scale_time = Some(Time(now));
    decision.events.push((EventType::Normal, "SuccessfulRescale", format!("New size: {to}; reason: {why}")));
}

pub(super) fn set_scaled_to_zero(status: &mut HorizontalPodAutoscalerStatus, is_zero: bool, now: Timestamp) {
    let said = match is_zero {
        true => ("ScaledToZero", "the HPA controller scaled the workload to zero"),
        false => ("NotScaledToZero", "the HPA controller did not scale the workload to zero"),
    };
    set_condition(status, ("ScaledToZero", is_zero), said, now);
}
