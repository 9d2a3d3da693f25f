//! A policy can show its parameters in messages, so the authors of it and of its bindings must be allowed to read them.

use keelstone_machinery::{
    field::{Causes, Path},
    meta,
    status::{ApiResult, ApiStatus},
};
use serde_json::Value;

use super::{GROUP, NULL, Policies};
use crate::{Attributes, admission::Request};

const ANY: &str = "*";

impl Policies {
    /// Checks a write that gives a policy or a binding other parameters.
    pub(in crate::admission) async fn check_author(
        &self,
        request: &Request,
        object: &Value,
        old: Option<&Value>,
    ) -> ApiResult<()> {
        if request.group != GROUP {
            return Ok(());
        }
        let (spec, old) = (&object["spec"], old.map_or(&NULL, |old| &old["spec"]));
        let is_new = |field: &str| spec[field] != old[field];
        let (field, needed) = match request.resource.strip_suffix("policybindings") {
            None if spec["paramKind"].is_object() && is_new("paramKind") => {
                ("spec.paramKind", self.read_of(request, &spec["paramKind"], ANY, ANY))
            }
            Some(prefix) if spec["paramRef"].is_object() && (is_new("paramRef") || is_new("policyName")) => {
                let text = |pointer| spec.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
                let policy =
                    self.lister.get_fresh(GROUP, &format!("{prefix}policies"), "", text("/policyName")).await?;
                let kind = policy.as_ref().map_or(&NULL, |policy| &policy["spec"]["paramKind"]);
                ("spec.paramRef", self.read_of(request, kind, text("/paramRef/namespace"), text("/paramRef/name")))
            }
            _ => return Ok(()),
        };
        self.authorizer.authorize_fresh(&needed).await.check(&needed).map_err(|refusal| {
            let mut causes = Causes::new();
            causes.forbidden(
                &Path::from(field),
                &format!("needs permission to read the parameters: {}", refusal.message),
            );
            ApiStatus::invalid(&request.kind.group_kind(), &request.name, causes)
        })
    }

    /// A read of objects of a `paramKind`. What is not known of it yet can become anything.
    fn read_of(&self, request: &Request, param_kind: &Value, namespace: &str, name: &str) -> Attributes {
        let kind = meta::gvk(param_kind);
        let (group, version) = if param_kind.is_null() { (ANY, ANY) } else { (&*kind.group, &*kind.version) };
        let resource = self.lister.resource_of(&kind).map_or(ANY, |info| info.plural);
        let verb = if name.is_empty() { "list" } else { "get" };
        Attributes {
            version: version.to_owned(),
            ..Attributes::resource(&request.user, verb, group, resource, namespace, name)
        }
    }
}
