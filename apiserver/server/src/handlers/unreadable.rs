//! What clients see of objects that cannot be read, and how an administrator removes one.

use http::{Response, StatusCode};
use keelstone_access::Attributes;
use keelstone_machinery::{
    field::{Causes, Path},
    status::{ApiResult, ApiStatus},
};
use keelstone_registry::DeleteOptions;
use keelstone_storage::{UNSAFE_DELETE_OPTION, Unreadable};
use serde_json::Value;

use super::Call;
use crate::{body::Body, constants::UNREADABLE_NAMED_MAX, options, respond};

/// The verb that a user needs beside `delete`.
const UNSAFE_DELETE_VERB: &str = "unsafe-delete-ignore-read-errors";

impl Call<'_> {
    /// Warns that a list or a watch leaves objects out.
    pub(super) fn warn_of_unreadable(&self) {
        let found = self.store.unreadable(self.list_namespace(), UNREADABLE_NAMED_MAX + 1);
        // A user who may see only the objects of a field selector, such as a node, must not learn the names of others.
        let is_whole = self.context.query.get("fieldSelector").is_empty() && self.name().is_empty();
        let named = if is_whole { UNREADABLE_NAMED_MAX } else { 0 };
        found.iter().take(named).for_each(|object| self.notes().warn(object.to_string()));
        if found.len() > named {
            self.notes().warn("objects that cannot be read are left out; the API server's log names all of them");
        }
    }

    /// Tells the reader of a namespace what will keep it from going.
    pub(super) fn warn_of_content(&self, namespace: &Value) {
        if namespace["status"]["phase"] == "Terminating" {
            self.unreadable_content().iter().for_each(|object| self.notes().warn(object.to_string()));
        }
    }

    /// Keeps a namespace that has an unreadable object, which its controller cannot see: the next namespace of this name
    /// would inherit the object.
    ///
    /// # Errors
    /// 409.
    pub(super) fn check_finalize(&self, namespace: Option<&Value>) -> ApiResult<()> {
        let is_held = |namespace: &Value| {
            namespace["spec"]["finalizers"].as_array().is_some_and(|all| all.iter().any(|one| one == "kubernetes"))
        };
        if self.context.info.subresource != "finalize" || namespace.is_none_or(is_held) {
            return Ok(());
        }
        let Some(object) = self.unreadable_content() else { return Ok(()) };
        let text = format!("the namespace is not empty: {object}");
        Err(ApiStatus::conflict(&self.store.info().group_resource(), self.name(), &text))
    }

    /// An unreadable object in the namespace that the request is about, if it is about one.
    fn unreadable_content(&self) -> Option<Unreadable> {
        let info = self.store.info();
        if (info.group, info.plural) != ("", "namespaces") {
            return None;
        }
        let mut within = self.state.registry.iter().into_iter().filter(|store| store.info().namespaced);
        within.find_map(|store| store.unreadable(self.name(), 1).pop())
    }

    /// Removes an object that cannot be read. Admission is not asked, as there is nothing to show it.
    pub(super) async fn delete_unreadable(&self, options: &DeleteOptions) -> ApiResult<Response<Body>> {
        let (style, _) = self.context.negotiate(true)?;
        let mut causes = Causes::new();
        for (field, is_set) in [
            ("propagationPolicy", options.propagation_policy.is_some()),
            ("gracePeriodSeconds", options.grace_period_s.is_some()),
            ("preconditions", options.precondition_uid.is_some() || options.precondition_resource_version.is_some()),
        ] {
            if is_set {
                causes.invalid(
                    &Path::new(UNSAFE_DELETE_OPTION),
                    true,
                    &format!("cannot be set together with .{field}"),
                );
            }
        }
        options::invalid_if_any("DeleteOptions", causes)?;
        let user = &self.context.user;
        let attributes = Attributes { verb: UNSAFE_DELETE_VERB.into(), ..self.context.info.attributes(user) };
        self.state.authorizer.authorize_fresh(&attributes).await.check(&attributes)?;
        self.store.delete_unreadable(self.list_namespace(), self.name(), options.dry_run).await?;
        if !options.dry_run {
            tracing::warn!(
                user = user.name,
                path = self.context.info.path,
                "an object that cannot be read was deleted"
            );
        }
        if let Some(trail) = &self.context.trail {
            trail.annotate("apiserver.k8s.io/unsafe-delete-ignore-read-error", "");
        }
        let status = ApiStatus::success(&self.store.info().group_resource(), self.name(), "");
        Ok(respond::object(StatusCode::OK, &status, style))
    }
}
