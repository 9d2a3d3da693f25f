use std::sync::{MutexGuard, PoisonError};

use http::Response;
use keelstone_access::admission::{AUDIT_VIOLATIONS, Notes};
use keelstone_machinery::status::ApiResult;

use super::Call;
use crate::{body::Body, context::Context, respond};

impl Call<'_> {
    pub(super) fn notes(&self) -> MutexGuard<'_, Notes> {
        self.notes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds the warnings to the response and admission's annotations to the audit event, and logs Pod
    /// Security's audit violations.
    pub(super) fn pass_notes_on(&self, answer: ApiResult<Response<Body>>) -> ApiResult<Response<Body>> {
        let notes = self.notes();
        for (trail, (key, value)) in
            self.context.trail.iter().flat_map(|trail| notes.annotations().iter().map(move |note| (trail, note)))
        {
            trail.annotate(key, value);
        }
        if let Some(violations) = notes.annotations().get(AUDIT_VIOLATIONS) {
            let (info, user) = (&self.context.info, &self.context.user.name);
            let (resource, namespace) = (&info.resource, &info.namespace);
            tracing::info!(%user, verb = %info.verb, %resource, %namespace, name = %info.name, "{violations}");
        }
        let deprecation = self.store.resource().deprecation().map(str::to_owned);
        with_warnings(self.context, answer, &[notes.warnings(), deprecation.as_slice()].concat())
    }

    pub(super) fn warn(&self, warnings: Vec<String>) {
        let mut notes = self.notes();
        warnings.into_iter().for_each(|warning| notes.warn(warning));
    }
}

/// A refusal gets them too, because a warning may explain it, as that of a misspelled field does.
pub(super) fn with_warnings(
    context: &Context,
    answer: ApiResult<Response<Body>>,
    warnings: &[String],
) -> ApiResult<Response<Body>> {
    let mut response = match answer {
        Err(error) if !warnings.is_empty() => respond::status(&error, context.error_style()),
        answer => answer?,
    };
    respond::add_warnings(&mut response, warnings);
    Ok(response)
}
