//! The pods of a job: how they are made, and what their end means.

use k8s_openapi::api::{
    batch::v1::Job,
    core::v1::{EnvVar, EnvVarSource, ObjectFieldSelector, Pod},
};
use keelstone_client::Object;
use keelstone_machinery::names::GENERATED_PREFIX_CHARS_MAX;

use super::policy;
use crate::common::{owned_pods, pods};

/// Held by each pod until the job has counted it.
pub const TRACKED: &str = "batch.kubernetes.io/job-tracking";
const INDEX: &str = "batch.kubernetes.io/job-completion-index";
const INDEX_FAILURES: &str = "batch.kubernetes.io/job-index-failure-count";
const INDEX_IGNORED_FAILURES: &str = "batch.kubernetes.io/job-index-ignored-failure-count";
const INDEX_VARIABLE: &str = "JOB_COMPLETION_INDEX";

/// The way in which a pod of a job has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    Succeeded,
    Failed,
}

/// A job whose pods have numbers, each of which must succeed once.
pub fn is_indexed(job: &Job) -> bool {
    job.spec.as_ref().and_then(|spec| spec.completion_mode.as_deref()) == Some("Indexed")
}

/// Whether the job replaces a terminating pod only when it has stopped.
pub fn waits_for_end(job: &Job) -> bool {
    job.spec.as_ref().and_then(|spec| spec.pod_replacement_policy.as_deref()) == Some("Failed")
}

/// How the pod ended; `None` while it may still do its work. A pod that is deleted counts as failed, unless the job wants to
/// see its end.
pub fn end(job: &Job, pod: &Pod) -> Option<End> {
    match pods::phase(pod) {
        "Succeeded" => Some(End::Succeeded),
        "Failed" => Some(End::Failed),
        _ if pod.is_terminating() && !waits_for_end(job) => Some(End::Failed),
        _ => None,
    }
}

pub fn is_tracked(pod: &Pod) -> bool {
    pod.metadata.finalizers.iter().flatten().any(|finalizer| finalizer == TRACKED)
}

pub fn index(pod: &Pod) -> Option<i32> {
    pod.annotation(INDEX)?.parse().ok()
}

/// The pod's index, if the job has it. The job may have been made smaller.
pub fn own_index(job: &Job, pod: &Pod) -> Option<i32> {
    let completions = job.spec.as_ref()?.completions.filter(|_| is_indexed(job))?;
    index(pod).filter(|index| (0..completions).contains(index))
}

/// How often pods of this index had failed before this one, not counting the failures that the policy ignores.
pub fn failures_before(pod: &Pod) -> u32 {
    counter(pod, INDEX_FAILURES)
}

/// The same with the ignored failures.
pub fn tries_before(pod: &Pod) -> u32 {
    failures_before(pod).saturating_add(counter(pod, INDEX_IGNORED_FAILURES))
}

fn counter(pod: &Pod, annotation: &str) -> u32 {
    pod.annotation(annotation).and_then(|count| count.parse().ok()).unwrap_or(0)
}

/// A pod of the job, with an index if the job is indexed. It carries on the failure counts of the pod that it replaces.
pub fn new_pod(job: &Job, index: Option<i32>, replaced: Option<&Pod>) -> Pod {
    let template = job.spec.as_ref().map(|spec| spec.template.clone()).unwrap_or_default();
    let mut pod = owned_pods::from_template(job, &template);
    if !is_tracked(&pod) {
        pod.metadata.finalizers.get_or_insert_default().push(TRACKED.to_owned());
    }
    let Some(index) = index else { return pod };
    let suffix = format!("-{index}-");
    let name: String = job.name().chars().take(GENERATED_PREFIX_CHARS_MAX - suffix.len()).collect();
    pod.metadata.generate_name = Some(name + &suffix);
    let annotations = pod.metadata.annotations.get_or_insert_default();
    annotations.insert(INDEX.to_owned(), index.to_string());
    if job.spec.as_ref().is_some_and(|spec| spec.backoff_limit_per_index.is_some()) {
        let [counted, ignored] = [(INDEX_FAILURES, false), (INDEX_IGNORED_FAILURES, true)].map(|(name, ignores)| {
            let count = |failed| {
                counter(failed, name).saturating_add(((policy::action(job, failed) == "Ignore") == ignores).into())
            };
            replaced.map_or(0, count)
        });
        annotations.insert(INDEX_FAILURES.to_owned(), counted.to_string());
        if ignored > 0 {
            annotations.insert(INDEX_IGNORED_FAILURES.to_owned(), ignored.to_string());
        }
    }
    pod.metadata.labels.get_or_insert_default().insert(INDEX.to_owned(), index.to_string());
    let spec = pod.spec.get_or_insert_default();
    spec.hostname = Some(format!("{}-{index}", job.name()));
    for container in spec.containers.iter_mut().chain(spec.init_containers.iter_mut().flatten()) {
        let variables = container.env.get_or_insert_default();
        if variables.iter().all(|variable| variable.name != INDEX_VARIABLE) {
            variables.push(index_variable());
        }
    }
    pod
}

fn index_variable() -> EnvVar {
    let field = ObjectFieldSelector { field_path: format!("metadata.labels['{INDEX}']"), api_version: None };
    let value_from = Some(EnvVarSource { field_ref: Some(field), ..EnvVarSource::default() });
    EnvVar { name: INDEX_VARIABLE.to_owned(), value: None, value_from }
}
