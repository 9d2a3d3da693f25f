use std::collections::{BTreeMap, btree_map::Entry};

use keelstone_cel::policy::{Subject, ValidationResult};
use keelstone_machinery::{
    meta,
    status::{ApiResult, ApiStatus, Cause},
};
use serde_json::{Value, json};

use super::{
    Policies, View,
    invocation::{Fault, Invocation, fails},
};
use crate::{
    admission::{Notes, Request, versions::Versions},
    authz::Rights,
    constants::{AUDIT_FAILURES_MAX, AUDIT_VALUE_BYTES_MAX},
};

/// The annotation of an audit event with the validations that failed.
const AUDIT_FAILURES: &str = "validation.policy.admission.k8s.io/validation_failure";

/// The combined verdict of all policies on one request.
#[derive(Default)]
struct Verdict {
    denied: Vec<Fault>,
    failures: Vec<Value>,
    annotations: BTreeMap<String, Vec<String>>,
}

impl Policies {
    /// Refuses what ValidatingAdmissionPolicies refuse. `object` is `None` for a deletion.
    ///
    /// # Errors
    /// The first refusal, with the code that its reason stands for.
    pub async fn validate_in(
        &self,
        versions: &dyn Versions,
        request: &Request,
        object: Option<&Value>,
        old: Option<&Value>,
        notes: &mut Notes,
    ) -> ApiResult<()> {
        let (invocations, mut denied) = self.invocations("validating", versions, request, object, old).await;
        if invocations.is_empty() && denied.is_empty() {
            return Ok(());
        }
        let (namespace, mut views) = (self.namespace(request).await?, BTreeMap::new());
        for Invocation { version, .. } in &invocations {
            if let Entry::Vacant(entry) = views.entry(&version.resource) {
                entry.insert(View::new((versions, version), request, namespace.as_ref(), object, old).await);
            }
        }
        let judge = |rights: &Rights<'_>| {
            let (mut verdict, mut said) = (Verdict::default(), Notes::default());
            for invocation in &invocations {
                match &views[&invocation.version.resource] {
                    Ok(view) => verdict.add(invocation, &view.subject(invocation, &view.authorizer(rights)), &mut said),
                    Err(error) => verdict.denied.extend(invocation.unconverted(error)),
                }
            }
            (verdict, said)
        };
        let (mut verdict, said) = self.authorizer.settle(judge).await;
        notes.extend(said);
        denied.append(&mut verdict.denied);
        for (key, values) in verdict.annotations {
            notes.annotate(&key, values.join(", "));
        }
        if !verdict.failures.is_empty() {
            verdict.failures.truncate(AUDIT_FAILURES_MAX);
            notes.annotate(AUDIT_FAILURES, Value::Array(verdict.failures).to_string());
        }
        denied.first().map_or(Ok(()), |fault| Err(refusal(request, fault)))
    }
}

impl Verdict {
    fn add(&mut self, invocation: &Invocation, subject: &Subject<'_>, notes: &mut Notes) {
        let fails = fails(&invocation.policy);
        match invocation.program.applies(subject) {
            Ok(true) => {}
            Ok(false) => return,
            Err(error) => return self.act(invocation, 0, error, None, fails, notes),
        }
        match invocation.program.judge(subject) {
            Ok(judgements) => {
                for (index, judgement) in judgements.into_iter().enumerate() {
                    match judgement {
                        ValidationResult::Fine => {}
                        ValidationResult::Refused { message, reason } => {
                            self.act(invocation, index, message, reason, true, notes)
                        }
                        ValidationResult::Failed(error) => self.act(invocation, index, error, None, fails, notes),
                    }
                }
            }
            Err(error) => return self.act(invocation, 0, error, None, fails, notes),
        }
        let name = meta::name(&invocation.policy);
        match invocation.program.annotate(subject) {
            Ok(annotations) => {
                for (key, value) in annotations {
                    match value {
                        Ok(Some(value)) => self.annotate(format!("{name}/{key}"), value),
                        Ok(None) => {}
                        Err(error) => self.denied.extend(fails.then(|| invocation.fault(error, None))),
                    }
                }
            }
            Err(error) => self.act(invocation, 0, error, None, fails, notes),
        }
    }

    /// Does with a failed validation what the binding says.
    fn act(
        &mut self,
        invocation: &Invocation,
        index: usize,
        message: String,
        reason: Option<String>,
        counts: bool,
        notes: &mut Notes,
    ) {
        let (policy, binding) = (meta::name(&invocation.policy), meta::name(&invocation.binding));
        let actions = &invocation.binding["spec"]["validationActions"];
        for action in actions.as_array().into_iter().flatten().filter(|_| counts) {
            match action.as_str() {
                Some("Deny") => self.denied.push(invocation.fault(message.clone(), reason.clone())),
                Some("Warn") => notes.warn(format!(
                    "Validation failed for ValidatingAdmissionPolicy '{policy}' with binding '{binding}': {message}"
                )),
                Some("Audit") => self.failures.push(json!({
                    "message": message, "policy": policy, "binding": binding,
                    "expressionIndex": index, "validationActions": actions,
                })),
                _ => {}
            }
        }
    }

    fn annotate(&mut self, key: String, mut value: String) {
        while value.len() > AUDIT_VALUE_BYTES_MAX {
            value.pop();
        }
        let values = self.annotations.entry(key).or_default();
        if !values.contains(&value) {
            values.push(value);
        }
    }
}

fn refusal(request: &Request, fault: &Fault) -> ApiStatus {
    let binding = fault.binding.as_ref().map(|name| format!(" with binding '{name}'")).unwrap_or_default();
    let message = format!("ValidatingAdmissionPolicy '{}'{binding} denied request: {}", fault.policy, fault.message);
    let mut status = request.forbidden(&message);
    let reason = fault.reason.as_deref().unwrap_or("Invalid");
    status.code = match reason {
        "Forbidden" => 403,
        "Unauthorized" => 401,
        "RequestEntityTooLarge" => 413,
        _ => 422,
    };
    status.reason = reason.to_owned();
    add_cause(&mut status, message);
    status
}

pub(super) fn add_cause(status: &mut ApiStatus, message: String) {
    let cause = Cause { reason: String::new(), message, field: String::new() };
    status.details.get_or_insert_default().causes.push(cause);
}
