//! PodSecurity: the limits that the labels `pod-security.kubernetes.io/*` of a namespace set for its pods.
//!
//! `enforce` refuses pods, `warn` tells the client and `audit` the operator; these two look at the templates of
//! workloads, too, which are never refused. The levels are those of the Pod Security Standards.

mod checks;
mod config;
mod existing;
mod level;
mod pod;
mod policy;

use std::sync::Arc;

use keelstone_env::Env;
use keelstone_machinery::{
    field::Causes,
    gvk::GroupKind,
    status::{ApiResult, ApiStatus},
};
use serde_json::Value;

pub use config::{Exemptions, PodSecurityConfig};
pub use level::{Level, Standard, Version};
use pod::Pod;
pub use policy::Policy;

use super::{Notes, Operation, Request, namespace};
use crate::Lister;

/// Subresources of pods that change nothing of what is checked. All others count as changes, also subresources that
/// are not known yet.
const HARMLESS_SUBRESOURCES: [&str; 8] =
    ["exec", "attach", "binding", "eviction", "log", "portforward", "proxy", "status"];

/// The resources that make pods, and where they keep the pods' template.
const TEMPLATES: [(&str, &str, &str); 8] = [
    ("", "podtemplates", "/template"),
    ("", "replicationcontrollers", "/spec/template"),
    ("apps", "replicasets", "/spec/template"),
    ("apps", "deployments", "/spec/template"),
    ("apps", "statefulsets", "/spec/template"),
    ("apps", "daemonsets", "/spec/template"),
    ("batch", "jobs", "/spec/template"),
    ("batch", "cronjobs", "/spec/jobTemplate/spec/template"),
];

/// Annotations of the audit event.
const ENFORCE_POLICY: &str = "pod-security.kubernetes.io/enforce-policy";
pub const AUDIT_VIOLATIONS: &str = "pod-security.kubernetes.io/audit-violations";
const EXEMPT: &str = "pod-security.kubernetes.io/exempt";
const ERROR: &str = "pod-security.kubernetes.io/error";

/// The inputs of the plug-in's decisions.
pub(super) struct PodSecurity<'a> {
    pub config: &'a PodSecurityConfig,
    pub lister: &'a Arc<dyn Lister>,
    pub env: &'a Env,
}

impl PodSecurity<'_> {
    /// Checks pods, templates of pods, and the labels of namespaces.
    ///
    /// # Errors
    /// 403 for pods that the namespace does not allow, 422 for labels that say nothing.
    pub async fn check(
        &self,
        request: &Request,
        object: Option<&Value>,
        old: Option<&Value>,
        notes: &mut Notes,
    ) -> ApiResult<()> {
        let Some(object) = object.filter(|_| request.operation != Operation::Delete) else {
            return Ok(());
        };
        if request.is("", "namespaces") {
            return self.check_namespace(request, object, old, notes).await;
        }
        if request.group.is_empty() && request.resource == "pods" {
            return self.check_pod(request, object, old, notes).await;
        }
        match TEMPLATES.iter().find(|(group, resource, _)| request.is(group, resource)) {
            Some((_, _, at)) => self.check_template(request, object.pointer(at), notes).await,
            None => Ok(()),
        }
    }

    async fn check_pod(&self, request: &Request, pod: &Value, old: Option<&Value>, notes: &mut Notes) -> ApiResult<()> {
        if HARMLESS_SUBRESOURCES.contains(&request.subresource.as_str()) || self.is_exempt(request, notes) {
            return Ok(());
        }
        let Some(namespace) = namespace::find(self.lister, &request.namespace).await? else {
            return Err(ApiStatus::internal(format!("failed to lookup namespace {:?}", request.namespace)));
        };
        let (policy, wrong) = Policy::of(&namespace, &self.config.defaults);
        if wrong.is_empty() && policy.is_privileged() {
            notes.annotate(ENFORCE_POLICY, Standard::PRIVILEGED.to_string());
            return Ok(());
        }
        if old.is_some_and(|old| !brings_containers(pod, old)) {
            return Ok(());
        }
        if !self.judge(&policy, &wrong, pod, notes) {
            return Ok(());
        }
        notes.annotate(ENFORCE_POLICY, policy.enforce.to_string());
        match described(policy.enforce, Pod::new(pod)) {
            Some(violations) => Err(request.forbidden(&format!("violates {violations}"))),
            None => {
                warn(&policy, Pod::new(pod), notes);
                Ok(())
            }
        }
    }

    /// Templates are not refused: the pods made from them will be.
    async fn check_template(&self, request: &Request, template: Option<&Value>, notes: &mut Notes) -> ApiResult<()> {
        let Some(template) = template.filter(|_| !self.is_exempt(request, notes)) else {
            return Ok(());
        };
        let Some(namespace) = namespace::find(self.lister, &request.namespace).await? else {
            return Ok(());
        };
        let (policy, wrong) = Policy::of(&namespace, &self.config.defaults);
        let silent = [policy.warn.level, policy.audit.level] == [Level::Privileged; 2];
        if !(wrong.is_empty() && silent) && self.judge(&policy, &wrong, template, notes) {
            warn(&policy, Pod::new(template), notes);
        }
        Ok(())
    }

    /// Notes what the audit log is to say. False for pods that are exempt.
    fn judge(&self, policy: &Policy, wrong: &Causes, pod: &Value, notes: &mut Notes) -> bool {
        if self.config.exempts_runtime_class(&pod["spec"]) {
            notes.annotate(EXEMPT, "runtimeClass");
            return false;
        }
        if !wrong.is_empty() {
            let texts: Vec<String> = wrong.list().iter().map(|c| format!("{}: {}", c.field, c.message)).collect();
            let all = if texts.len() == 1 { texts.concat() } else { format!("[{}]", texts.join(", ")) };
            notes.annotate(ERROR, format!("Failed to parse policy: {all}"));
        }
        if let Some(violations) = described(policy.audit, Pod::new(pod)) {
            notes.annotate(AUDIT_VIOLATIONS, format!("would violate {violations}"));
        }
        true
    }

    fn is_exempt(&self, request: &Request, notes: &mut Notes) -> bool {
        let exemptions = &self.config.exemptions;
        let by = if exemptions.namespaces.contains(&request.namespace) {
            "namespace"
        } else if exemptions.usernames.contains(&request.user.name) {
            "user"
        } else {
            return false;
        };
        notes.annotate(EXEMPT, by);
        true
    }

    async fn check_namespace(
        &self,
        request: &Request,
        namespace: &Value,
        old: Option<&Value>,
        notes: &mut Notes,
    ) -> ApiResult<()> {
        let defaults = &self.config.defaults;
        let (policy, wrong) = Policy::of(namespace, defaults);
        let (before, wrong_before) = match old {
            Some(old) => Policy::of(old, defaults),
            None => (*defaults, Causes::new()),
        };
        // A namespace that was stored with wrong labels can still be changed.
        if !wrong.is_empty() && wrong != wrong_before {
            let kind = GroupKind { group: String::new(), kind: "Namespace".into() };
            return Err(ApiStatus::invalid(&kind, &request.name, wrong));
        }
        let is_exempt = self.config.exemptions.namespaces.contains(&request.name);
        if old.is_some() && !is_stricter(policy.enforce, before.enforce) {
            return Ok(());
        }
        if is_exempt {
            if let Some(ignored) = ignored(namespace, &policy, defaults) {
                let text = "is exempt from Pod Security, and the policy";
                notes.warn(format!("namespace {:?} {text} ({ignored}) will be ignored", request.name));
            }
        } else if old.is_some() {
            self.lister.refresh("", "pods").await?;
            let pods = self.lister.list_once("", "pods", Some(&request.name));
            for text in existing::warnings(&request.name, policy.enforce, pods, self.config, self.env).await {
                notes.warn(text);
            }
        }
        Ok(())
    }
}

impl PodSecurityConfig {
    fn exempts_runtime_class(&self, spec: &Value) -> bool {
        let class = spec["runtimeClassName"].as_str().unwrap_or_default();
        self.exemptions.runtime_classes.iter().any(|exempt| exempt == class)
    }
}

fn warn(policy: &Policy, pod: Pod<'_>, notes: &mut Notes) {
    if let Some(violations) = described(policy.warn, pod) {
        notes.warn(format!("would violate {violations}"));
    }
}

/// `PodSecurity "baseline:latest": host namespaces (hostPID=true), privileged (...)`; `None` for a pod that breaks
/// no rule.
fn described(standard: Standard, pod: Pod<'_>) -> Option<String> {
    let violations = checks::violations(standard, pod);
    if violations.is_empty() {
        return None;
    }
    let texts: Vec<String> = violations.iter().map(|v| format!("{} ({})", v.reason, v.detail)).collect();
    Some(format!("PodSecurity \"{standard}\": {}", texts.join(", ")))
}

/// True if pods that were taken before may be refused now.
fn is_stricter(now: Standard, before: Standard) -> bool {
    now != before && now.level != Level::Privileged && (now.version != before.version || now.level > before.level)
}

/// The part of an exempt namespace's policy that users may rely on, because a label says it.
fn ignored(namespace: &Value, policy: &Policy, defaults: &Policy) -> Option<String> {
    if policy.is_privileged() || policy.is_equivalent(defaults) {
        return None;
    }
    let modes = [("enforce", policy.enforce), ("audit", policy.audit), ("warn", policy.warn)];
    let is_set = |mode: &str| {
        policy::label(namespace, mode).or_else(|| policy::label(namespace, &format!("{mode}-version"))).is_some()
    };
    let set = modes.iter().filter(|(mode, standard)| standard.level != Level::Privileged && is_set(mode));
    Some(set.map(|(mode, standard)| format!("{mode}={standard}")).collect::<Vec<_>>().join(", "))
}

/// True if an update has new containers or new images: all else that is checked never changes in a pod.
fn brings_containers(pod: &Value, old: &Value) -> bool {
    fn containers<'a>(pod: &'a Value, kind: &str) -> &'a [Value] {
        pod::items(&pod["spec"][kind])
    }
    let differ = |new: &Value, old: &Value| new["image"] != old["image"];
    let replaced = ["containers", "initContainers"].iter().any(|kind| {
        let (new, old) = (containers(pod, kind), containers(old, kind));
        new.len() != old.len() || new.iter().zip(old).any(|(new, old)| differ(new, old))
    });
    let old = containers(old, "ephemeralContainers");
    let known = |new: &Value| old.iter().find(|old| old["name"] == new["name"]).is_some_and(|old| !differ(new, old));
    replaced || !containers(pod, "ephemeralContainers").iter().all(known)
}
