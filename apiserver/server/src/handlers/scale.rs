use http::{Response, StatusCode};
use keelstone_machinery::{gvk::GroupVersionKind, status::ApiResult};
use keelstone_registry::{PatchRequest, WriteHook};
use keelstone_resources::SCALE;
use serde_json::Value;

use super::{Call, decode, hook::Hook, patch::Patch};
use crate::body::Body;

impl Call<'_> {
    pub(super) async fn scale(&self, body: Body) -> ApiResult<Response<Body>> {
        self.context.negotiate(true)?;
        let schema = GroupVersionKind::new("autoscaling", "v1", "Scale").into();
        let (namespace, name) = (self.namespace(), self.name());
        if self.context.info.verb == "get" {
            let scale = self.store.get_scale(namespace, name).await?;
            return self.one_of(SCALE, StatusCode::OK, scale.into());
        }
        let request = self.context.write_request()?;
        let body = self.read_body(body).await?;
        let hook = Hook::new(self, request.dry_run);
        let (outcome, warnings) = if self.context.info.verb == "update" {
            let (scale, warnings) = decode::object(self.context, &body, &schema)?;
            // Unlike a patch, an update with another namespace is refused even if the object does not exist.
            self.store.check_namespace(namespace, &scale)?;
            let make = |_: Option<&Value>| Ok(scale.clone());
            let change = PatchRequest { make: &make, apply: false };
            (self.store.update_scale(&request, namespace, name, &change, &hook).await, warnings)
        } else {
            let patch = Patch::read(self, &body, &schema, &request.manager)?;
            let make = |current: Option<&Value>| patch.put_on(current).inspect(|_| hook.merged());
            let change = PatchRequest { make: &make, apply: patch.is_apply() };
            (self.store.update_scale(&request, namespace, name, &change, &hook).await, patch.warnings(&hook))
        };
        self.warn(warnings);
        self.one_of(SCALE, StatusCode::OK, outcome?.into())
    }
}
