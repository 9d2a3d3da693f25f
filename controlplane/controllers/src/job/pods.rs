//! The pods of a job: how they are made, and what their end means.

use k8s_openapi::api::{
    batch::v1::{Job, PodFailurePolicyRule},
    core::v1::{ContainerStatus, EnvVar, Pod},
};
use keelstone_client::Object;

use crate::common::{owned_pods, pods};

/// Held by each pod until the job has counted it.
pub const TRACKED: &str = "batch.kubernetes.io/job-tracking";
const INDEX: &str = "batch.kubernetes.io/job-completion-index";
const INDEX_FAILURES: &str = "batch.kubernetes.io/job-index-failure-count";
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

/// How the pod ended; `None` while it may still do its work. A pod that is deleted counts as failed, unless the job wants to
/// see its end.
pub fn end(job: &Job, pod: &Pod) -> Option<End> {
    let waits_for_end = job.spec.as_ref().and_then(|spec| spec.pod_replacement_policy.as_deref()) == Some("Failed");
    match pods::phase(pod) {
        "Succeeded" => Some(End::Succeeded),
        "Failed" => Some(End::Failed),
        _ if pod.is_terminating() && !waits_for_end => Some(End::Failed),
        _ => None,
    }
}

pub fn is_tracked(pod: &Pod) -> bool {
    pod.metadata.finalizers.iter().flatten().any(|finalizer| finalizer == TRACKED)
}

pub fn index(pod: &Pod) -> Option<i32> {
    pod.annotation(INDEX)?.parse().ok()
}

/// How often pods of this index had failed before this one.
pub fn failures_before(pod: &Pod) -> i32 {
    pod.annotation(INDEX_FAILURES).and_then(|count| count.parse().ok()).unwrap_or(0)
}

/// A pod of the job; of this index, whose pods have failed so often, if the job is indexed.
pub fn new_pod(job: &Job, index: Option<(i32, i32)>) -> Pod {
    let template = job.spec.as_ref().map(|spec| spec.template.clone()).unwrap_or_default();
    let mut pod = owned_pods::from_template(job, &template);
    pod.metadata.finalizers.get_or_insert_default().push(TRACKED.to_owned());
    let Some((index, failures)) = index else { return pod };
    pod.metadata.generate_name = Some(format!("{}-{index}-", job.name()));
    let annotations = pod.metadata.annotations.get_or_insert_default();
    annotations.insert(INDEX.to_owned(), index.to_string());
    if job.spec.as_ref().is_some_and(|spec| spec.backoff_limit_per_index.is_some()) {
        annotations.insert(INDEX_FAILURES.to_owned(), failures.to_string());
    }
    pod.metadata.labels.get_or_insert_default().insert(INDEX.to_owned(), index.to_string());
    let spec = pod.spec.get_or_insert_default();
    spec.hostname = Some(format!("{}-{index}", job.name()));
    let containers = spec.containers.iter_mut().chain(spec.init_containers.iter_mut().flatten());
    for container in containers {
        let variables = container.env.get_or_insert_default();
        if variables.iter().all(|variable| variable.name != INDEX_VARIABLE) {
            let value = Some(index.to_string());
            variables.push(EnvVar { name: INDEX_VARIABLE.to_owned(), value, ..EnvVar::default() });
        }
    }
    pod
}

/// The action of the job's policy for a failed pod: `FailJob`, `FailIndex`, `Ignore` or `Count`.
pub fn action<'a>(job: &'a Job, pod: &Pod) -> &'a str {
    let policy = job.spec.as_ref().and_then(|spec| spec.pod_failure_policy.as_ref());
    let rules = policy.map_or(&[][..], |policy| &policy.rules);
    rules.iter().find(|rule| applies(rule, pod)).map_or("Count", |rule| &rule.action)
}

fn applies(rule: &PodFailurePolicyRule, pod: &Pod) -> bool {
    if let Some(codes) = &rule.on_exit_codes {
        let status = pod.status.as_ref();
        let of = |status: Option<&Vec<ContainerStatus>>| status.cloned().unwrap_or_default();
        let mut ended = of(status.and_then(|status| status.container_statuses.as_ref()));
        ended.extend(of(status.and_then(|status| status.init_container_statuses.as_ref())));
        return ended
            .iter()
            .filter(|status| codes.container_name.as_ref().is_none_or(|name| *name == status.name))
            .any(|status| {
                let code = status.state.as_ref().and_then(|state| state.terminated.as_ref()).map(|end| end.exit_code);
                code.is_some_and(|code| code != 0 && codes.values.contains(&code) == (codes.operator == "In"))
            });
    }
    let patterns = rule.on_pod_conditions.iter().flatten();
    patterns.into_iter().any(|pattern| {
        pods::condition(pod, &pattern.type_)
            .is_some_and(|condition| condition.status == pattern.status.as_deref().unwrap_or("True"))
    })
}
