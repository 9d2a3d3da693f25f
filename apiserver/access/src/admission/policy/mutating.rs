use std::borrow::Cow;

use keelstone_cel::policy::Patch;
use keelstone_machinery::{
    apply::merge_configuration,
    meta,
    patch::json_patch,
    schema::Schema,
    status::{ApiResult, ApiStatus},
    zeros,
};
use serde_json::Value;

use super::{
    Policies, View,
    invocation::{Fault, fails},
    validating::add_cause,
};
use crate::{
    admission::{Request, Rounds, versions::Versions},
    authz::Rights,
};

impl Policies {
    /// Changes an object as MutatingAdmissionPolicies want it; true if something changed.
    ///
    /// # Errors
    /// 403 if a policy could not be evaluated.
    pub async fn mutate_in(
        &self,
        versions: &dyn Versions,
        request: &Request,
        object: &mut Value,
        old: Option<&Value>,
        rounds: &mut Rounds,
    ) -> ApiResult<bool> {
        let (invocations, mut faults) = self.invocations("mutating", versions, request, Some(object), old).await;
        if invocations.is_empty() && faults.is_empty() {
            // A policy that matches only after a webhook's change is not invoked.
            rounds.end(None);
            return Ok(false);
        }
        let namespace = self.namespace(request).await?;
        rounds.begin(Some(object));
        let mut changed = false;
        for invocation in &invocations {
            let (id, version) = (invocation.id(), &invocation.version);
            if !rounds.calls(&id) {
                continue;
            }
            let mut view = match View::new((versions, version), request, namespace.as_ref(), Some(object), old).await {
                Ok(view) => view,
                Err(error) => {
                    faults.extend(invocation.unconverted(&error));
                    continue;
                }
            };
            let mut fault = |error: String| {
                let reason = Some("Invalid".to_owned());
                faults.extend(fails(&invocation.policy).then(|| invocation.fault(error, reason)));
            };
            let applies =
                |rights: &Rights<'_>| invocation.program.applies(&view.subject(invocation, &view.authorizer(rights)));
            match self.authorizer.settle(applies).await {
                Ok(true) => {}
                Ok(false) => continue,
                Err(error) => {
                    fault(error);
                    continue;
                }
            }
            let mut is_patched = false;
            for index in 0..invocation.program.mutations() {
                let patch = |rights: &Rights<'_>| {
                    invocation.program.patch(index, &view.subject(invocation, &view.authorizer(rights)))
                };
                match self
                    .authorizer
                    .settle(patch)
                    .await
                    .and_then(|patch| patched(&view.object, patch, &version.schema))
                {
                    Ok(mut new) => {
                        versions.finish(&mut new, version)?;
                        view.object = Cow::Owned(zeros::as_go(&version.schema, new));
                        is_patched = true;
                    }
                    Err(error) => fault(error),
                }
            }
            if is_patched {
                let mutated = view.object.into_owned();
                changed |= versions.adopt(object, mutated, version).await?;
            }
            if invocation.policy["spec"]["reinvocationPolicy"] == "IfNeeded" {
                rounds.called(&id);
            }
        }
        // Unlike a webhook, a policy is also reinvoked after its own change.
        if changed {
            rounds.changed();
        }
        rounds.end(Some(object));
        if faults.is_empty() { Ok(changed) } else { Err(refusal(request, &faults)) }
    }
}

fn patched(object: &Value, patch: Patch, schema: &Schema) -> Result<Value, String> {
    match patch {
        Patch::Configuration(mut config) => {
            meta::set_gvk(&mut config, schema.gvk());
            merge_configuration(schema, object, &config).map_err(|error| format!("error applying patch: {error}"))
        }
        Patch::Operations(operations) => json_patch(object, &operations).or_else(|error| {
            let causes = error.details.as_ref().map_or(&[][..], |details| details.causes.as_slice());
            let why = causes.first().map_or(error.message.as_str(), |cause| cause.message.as_str());
            // A test that fails says that there is nothing to do.
            if why.ends_with("test failed") { Ok(object.clone()) } else { Err(format!("JSON Patch: {why}")) }
        }),
    }
}

fn refusal(request: &Request, faults: &[Fault]) -> ApiStatus {
    let mut status = request.forbidden("");
    for (index, fault) in faults.iter().enumerate() {
        let message = match &fault.binding {
            Some(binding) => {
                format!("policy '{}' with binding '{binding}' denied request: {}", fault.policy, fault.message)
            }
            None => format!("policy {:?} denied request: {}", fault.policy, fault.message),
        };
        if index == 0 {
            status.message.clone_from(&message);
            status.reason = fault.reason.clone().unwrap_or(status.reason);
        }
        add_cause(&mut status, message);
    }
    status
}
