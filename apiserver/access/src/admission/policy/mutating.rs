use keelstone_cel::policy::Patch;
use keelstone_machinery::{
    apply::merge_configuration,
    meta,
    patch::json_patch,
    schema::Schema,
    status::{ApiResult, ApiStatus},
};
use serde_json::Value;

use super::{
    invocation::{fails, Fault},
    validating::add_cause,
    Policies, View,
};
use crate::{
    admission::{Request, Rounds},
    authz::Rights,
};

/// The form of an object's kind, as the policies that change the object need it.
pub struct Form<'a> {
    pub schema: &'a Schema,
    /// Puts a changed object into the form of its kind, as if a client had sent it.
    pub finish: &'a (dyn Fn(&mut Value) -> ApiResult<()> + Sync),
}

impl Policies {
    /// Changes an object as MutatingAdmissionPolicies want it; true if something changed.
    ///
    /// # Errors
    /// 403 if a policy could not be evaluated.
    pub async fn mutate(
        &self,
        request: &Request,
        object: &mut Value,
        old: Option<&Value>,
        rounds: &mut Rounds,
        form: &Form<'_>,
    ) -> ApiResult<bool> {
        let (invocations, mut faults) = self.invocations("mutating", request, Some(object), old).await;
        if invocations.is_empty() && faults.is_empty() {
            return Ok(false);
        }
        let view = View::new(self, request, old).await?;
        rounds.begin(Some(object));
        let mut changed = false;
        for invocation in &invocations {
            let id = invocation.id();
            if !rounds.calls(&id) {
                continue;
            }
            let mut fault = |error: String| {
                let reason = Some("Invalid".to_owned());
                faults.extend(fails(&invocation.policy).then(|| invocation.fault(error, reason)));
            };
            let applies = |rights: &Rights<'_>| {
                invocation.program.applies(&view.subject(Some(object), invocation, &view.authorizer(rights)))
            };
            match self.authorizer.settle(applies).await {
                Ok(true) => {}
                Ok(false) => continue,
                Err(error) => {
                    fault(error);
                    continue;
                }
            }
            let before = object.clone();
            for index in 0..invocation.program.mutations() {
                let patch = |rights: &Rights<'_>| {
                    invocation.program.patch(index, &view.subject(Some(object), invocation, &view.authorizer(rights)))
                };
                match self.authorizer.settle(patch).await.and_then(|patch| patched(object, patch, form.schema)) {
                    Ok(mut new) => {
                        (form.finish)(&mut new)?;
                        *object = new;
                    }
                    Err(error) => fault(error),
                }
            }
            if *object != before {
                changed = true;
                rounds.changed();
            }
            if invocation.policy["spec"]["reinvocationPolicy"] == "IfNeeded" {
                rounds.called(&id);
            }
        }
        rounds.end(Some(object));
        if faults.is_empty() {
            Ok(changed)
        } else {
            Err(refusal(request, &faults))
        }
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
            if why.ends_with("test failed") {
                Ok(object.clone())
            } else {
                Err(format!("JSON Patch: {why}"))
            }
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
