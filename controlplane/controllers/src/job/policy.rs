//! A Job's `podFailurePolicy`.

use k8s_openapi::api::{
    batch::v1::{Job, PodFailurePolicyRule},
    core::v1::Pod,
};
use keelstone_client::Object;

use crate::common::pods;

/// The action for a failed pod: `FailJob`, `FailIndex`, `Ignore` or `Count`.
pub fn action<'a>(job: &'a Job, pod: &Pod) -> &'a str {
    rules(job).find(|rule| cause(rule, pod).is_some()).map_or("Count", |rule| &rule.action)
}

/// Why this failed pod fails the whole Job, if it does.
pub fn fatal_cause(job: &Job, pod: &Pod) -> Option<String> {
    let (index, rule, cause) =
        rules(job).enumerate().find_map(|(index, rule)| Some((index, rule, cause(rule, pod)?)))?;
    (rule.action == "FailJob").then(|| format!("{cause} matching FailJob rule at index {index}"))
}

fn rules(job: &Job) -> impl Iterator<Item = &PodFailurePolicyRule> {
    job.spec.iter().flat_map(|spec| &spec.pod_failure_policy).flat_map(|policy| &policy.rules)
}

/// What the rule matches in the pod, in the words that Kubernetes' users search for.
fn cause(rule: &PodFailurePolicyRule, pod: &Pod) -> Option<String> {
    let Some(codes) = &rule.on_exit_codes else {
        let pattern = rule.on_pod_conditions.iter().flatten().find(|pattern| {
            let wanted = pattern.status.as_deref().unwrap_or("True");
            pods::condition(pod, &pattern.type_).is_some_and(|condition| condition.status == wanted)
        })?;
        return Some(format!("Pod {} has condition {}", pod.key(), pattern.type_));
    };
    let status = pod.status.as_ref()?;
    status.container_statuses.iter().chain(&status.init_container_statuses).flatten().find_map(|container| {
        let (name, code) = (&container.name, container.state.as_ref()?.terminated.as_ref()?.exit_code);
        let is_named = codes.container_name.as_ref().is_none_or(|wanted| wanted == name);
        (is_named && code != 0 && codes.values.contains(&code) == (codes.operator == "In"))
            .then(|| format!("Container {name} for pod {} failed with exit code {code}", pod.key()))
    })
}
