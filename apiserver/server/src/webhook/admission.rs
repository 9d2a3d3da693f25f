//! Dynamic admission control: calls the mutating and validating webhooks for one request.

use std::{borrow::Cow, time::Duration};

use futures::future::join_all;
use keelstone_access::{
    admission::{
        Notes, Request, matching,
        versions::{Version, Versions},
    },
    authz::{Authorizer, Rights},
};
use keelstone_machinery::{
    patch::json_patch,
    status::{ApiResult, ApiStatus, Cause},
};
use keelstone_storage::Phase;
use serde_json::{Value, json};

use super::{
    Rounds, Webhooks,
    configurations::Hook,
    metrics::{Call, Outcome},
    review::{self, Answer},
};

const MUTATION: &str = "mutation.webhook.admission.k8s.io/";
const VALIDATION: &str = "validating.webhook.admission.k8s.io/";
const FAILED_OPEN: &str = "failed-open.";

/// An admission request, with what it takes to convert it for webhooks and to evaluate their match conditions.
pub struct AdmissionInput<'a> {
    pub request: &'a Request,
    pub versions: &'a dyn Versions,
    pub authorizer: &'a Authorizer,
}

/// The version and objects of a request as one webhook sees them.
struct WebhookView<'v, 'o> {
    version: &'v Version,
    object: Option<Cow<'o, Value>>,
    old: Option<Cow<'o, Value>>,
}

/// Why a call of a webhook has no valid response.
enum CallError {
    /// The call failed, or its response is malformed. The webhook's failurePolicy says what that means.
    Failed(String),
    /// The request is refused in any case.
    Refused(ApiStatus),
}

/// The outcome of calling a webhook, and how long it took.
struct TimedCall {
    outcome: Result<Answer, CallError>,
    took: Duration,
}

impl Webhooks {
    /// Lets the mutating webhooks change the object, one after the other. True if one did. A deletion has no object.
    ///
    /// # Errors
    /// A webhook's denial; 500 if one cannot be called.
    pub async fn mutate(
        &self,
        rounds: &mut Rounds,
        input: &AdmissionInput<'_>,
        mut object: Option<&mut Value>,
        old: Option<&Value>,
        notes: &mut Notes,
    ) -> ApiResult<bool> {
        if matching::is_exempt(input.request) {
            return Ok(false);
        }
        let all = self.mutating.all();
        if all.is_empty() {
            return Ok(false);
        }
        let _timer = Phase::Webhook.timer(&self.env);
        rounds.begin(object.as_deref());
        let mut changed = false;
        for (index, hook) in all.iter().enumerate() {
            // As in Kubernetes, a match condition can fail a request even if its webhook is not called again.
            if !rounds.calls(&hook.id) && !hook.has_conditions() {
                continue;
            }
            let view = self.view_for(hook, input, object.as_deref(), old).await?;
            let Some(view) = view.filter(|_| rounds.calls(&hook.id)) else { continue };
            let key = format!("{MUTATION}round_{}_index_{index}", rounds.number());
            let answer = self.call(hook, input.request, &view, true).await;
            self.count(hook, input.request, &answer, true);
            let mut mutated = false;
            if let Some(answer) = self.settle(hook, answer.outcome, &key, notes)? {
                let patched = patched(hook, &answer.patch, view.object.as_deref())?;
                let version = view.version;
                if let (Some(patched), Some(object)) = (patched, object.as_deref_mut()) {
                    mutated = input.versions.adopt(object, patched, version).await.map_err(internal)?;
                }
            }
            let note = json!({"configuration": hook.configuration, "webhook": hook.name, "mutated": mutated});
            notes.annotate(&key, note.to_string());
            if mutated {
                changed = true;
                rounds.changed();
            }
            if hook.is_reinvoked {
                rounds.called(&hook.id);
            }
        }
        rounds.end(object.as_deref());
        Ok(changed)
    }

    /// Calls the validating webhooks, in parallel.
    ///
    /// # Errors
    /// As [`Webhooks::mutate`]: the first in their order.
    pub async fn validate(
        &self,
        input: &AdmissionInput<'_>,
        object: Option<&Value>,
        old: Option<&Value>,
        notes: &mut Notes,
    ) -> ApiResult<()> {
        if matching::is_exempt(input.request) {
            return Ok(());
        }
        let mut shown = Vec::new();
        let all = self.validating.all();
        for hook in all.iter() {
            if let Some(view) = self.view_for(hook, input, object, old).await? {
                shown.push((hook, view));
            }
        }
        let answers = shown.iter().map(|(hook, view)| self.call(hook, input.request, view, false));
        let timer = (!shown.is_empty()).then(|| Phase::Webhook.timer(&self.env));
        let answers = join_all(answers).await;
        drop(timer);
        let mut outcome = Ok(());
        for (index, ((hook, _), answer)) in shown.iter().zip(answers).enumerate() {
            let key = format!("{VALIDATION}round_0_index_{index}");
            self.count(hook, input.request, &answer, false);
            let settled = self.settle(hook, answer.outcome, &key, notes).map(drop);
            outcome = outcome.and(settled);
        }
        outcome
    }

    /// The webhook's view of the request; `None` if its rules, selectors or match conditions exclude the request.
    async fn view_for<'v, 'o>(
        &self,
        hook: &Hook,
        input: &'v AdmissionInput<'_>,
        object: Option<&'o Value>,
        old: Option<&'o Value>,
    ) -> ApiResult<Option<WebhookView<'v, 'o>>> {
        let (request, versions) = (input.request, input.versions);
        let Some(version) = hook.wants(request, versions, object, old, &self.lister).await? else { return Ok(None) };
        let (object, old) = (versions.show(object, version).await?, versions.show(old, version).await?);
        let holds = |rights: &Rights<'_>| hook.holds(request, version, object.as_deref(), old.as_deref(), rights);
        let holds = input.authorizer.settle(holds).await?;
        Ok(holds.then_some(WebhookView { version, object, old }))
    }

    async fn call(&self, hook: &Hook, request: &Request, view: &WebhookView<'_, '_>, mutates: bool) -> TimedCall {
        let begun = self.env.now();
        let outcome = self.answer(hook, request, view, mutates).await;
        TimedCall { outcome, took: self.env.now() - begun }
    }

    fn count(&self, hook: &Hook, request: &Request, timed: &TimedCall, mutates: bool) {
        let outcome = match &timed.outcome {
            Ok(answer) if answer.allowed => Outcome::Allowed,
            Ok(answer) => Outcome::Refused(review::refusal(&hook.name, &answer.status).code),
            Err(CallError::Refused(status)) => Outcome::Refused(status.code),
            Err(CallError::Failed(_)) if hook.fails_open => Outcome::FailedOpen,
            Err(CallError::Failed(_)) => Outcome::Failed,
        };
        let (name, operation) = (hook.name.as_str(), request.operation.as_str());
        self.metrics.record(&Call { name, mutates, operation, took: timed.took, outcome });
    }

    async fn answer(
        &self,
        hook: &Hook,
        request: &Request,
        view: &WebhookView<'_, '_>,
        mutates: bool,
    ) -> Result<Answer, CallError> {
        if request.dry_run && !hook.takes_dry_runs {
            let text = format!("admission webhook {:?} does not support dry run", hook.name);
            return Err(CallError::Refused(ApiStatus::bad_request(text)));
        }
        let unknown = "could not create admission objects: webhook does not accept known AdmissionReview versions (v1, \
                       v1beta1)";
        let version = hook.review_version.ok_or_else(|| CallError::Failed(unknown.into()))?;
        let target =
            hook.target.as_ref().map_err(|why| CallError::Failed(format!("could not get REST client: {why}")))?;
        let uid = self.env.random().uuid();
        let body = review::ask(version, &uid, request, view.version, view.object.as_deref(), view.old.as_deref());
        let answer = self.client.post(target, &body, hook.timeout).await;
        let answer = answer.map_err(|why| CallError::Failed(format!("failed to call webhook: {why}")))?;
        review::read(version, &uid, mutates, &answer).map_err(CallError::Failed)
    }

    /// Applies the failurePolicy, and records the webhook's warnings and annotations. `None` if it failed open.
    fn settle(
        &self,
        hook: &Hook,
        answer: Result<Answer, CallError>,
        key: &str,
        notes: &mut Notes,
    ) -> ApiResult<Option<Answer>> {
        let name = &hook.name;
        let answer = match answer {
            Ok(answer) => answer,
            Err(CallError::Refused(status)) => return Err(status),
            Err(CallError::Failed(why)) if hook.fails_open => {
                tracing::warn!(
                    webhook = %name,
                    configuration = %hook.configuration,
                    %why,
                    "a webhook failed; the request is allowed"
                );
                notes.annotate(&format!("{FAILED_OPEN}{key}"), name.clone());
                return Ok(None);
            }
            Err(CallError::Failed(why)) => {
                tracing::warn!(
                    webhook = %name,
                    configuration = %hook.configuration,
                    %why,
                    "a webhook failed; the request is rejected"
                );
                return Err(not_admitted(ApiStatus::internal(format!("failed calling webhook {name:?}: {why}"))));
            }
        };
        answer.annotations.iter().for_each(|(key, value)| notes.annotate(&format!("{name}/{key}"), value.clone()));
        answer.warnings.iter().for_each(|warning| notes.warn(warning.clone()));
        if !answer.allowed {
            return Err(not_admitted(review::refusal(name, &answer.status)));
        }
        Ok(Some(answer))
    }
}

/// Tells clients that nothing was stored. After any other 5xx, a controller has to wait and see whether its write shows up.
fn not_admitted(mut error: ApiStatus) -> ApiStatus {
    if error.code >= 500 {
        let message = "an admission webhook stopped the request, so nothing was stored".into();
        let cause = Cause { reason: "NotAdmitted".into(), message, field: String::new() };
        error.details.get_or_insert_default().causes.push(cause);
    }
    error
}

fn internal(error: ApiStatus) -> ApiStatus {
    let detail = error.causes().first().map_or(error.message.as_str(), |cause| &cause.message);
    not_admitted(ApiStatus::internal(detail))
}

/// The object with a webhook's patch; `None` without one.
fn patched(hook: &Hook, patch: &Value, object: Option<&Value>) -> ApiResult<Option<Value>> {
    if patch.as_array().is_none_or(Vec::is_empty) {
        return Ok(None);
    }
    let Some(object) = object else {
        let name = &hook.name;
        return Err(not_admitted(ApiStatus::internal(format!(
            "admission webhook {name:?} attempted to modify the object, which is not supported for this operation"
        ))));
    };
    json_patch(object, patch).map(Some).map_err(internal)
}
