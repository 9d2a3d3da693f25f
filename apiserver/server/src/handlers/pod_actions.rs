//! The subresources `binding` and `eviction` of pods.

use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use http::{Response, StatusCode};
use keelstone_access::Listed;
use keelstone_machinery::{
    apply,
    gvk::{GroupResource, GroupVersionKind},
    meta,
    status::{ApiResult, ApiStatus},
};
use keelstone_registry::{DeleteOptions, Operation, WriteHook};
use keelstone_resources::{binding, budget, eviction};
use keelstone_storage::{ListOptions, Outcome, Preconditions, StoredObject, Update, Verdict};
use serde_json::{Value, json};

use super::{Call, decode, hook::Hook};
use crate::{body::Body, respond};

/// A change of a pod that is decided on its current state.
struct Change<F> {
    name: String,
    make: F,
}

#[async_trait]
impl<F: Fn(&mut Value) -> ApiResult<bool> + Send> Update for Change<F> {
    async fn update(&mut self, current: Option<&StoredObject>) -> ApiResult<Verdict> {
        let Some(current) = current else {
            let pods = GroupResource { group: String::new(), resource: "pods".into() };
            return Err(ApiStatus::not_found(&pods, &self.name));
        };
        let mut object = current.value().clone();
        if (self.make)(&mut object)? && object != *current.value() {
            return Ok(Verdict::Write { object, ttl_s: None });
        }
        Ok(Verdict::Keep)
    }
}

fn meets_preconditions(options: &DeleteOptions, pod: &Value) -> bool {
    options.precondition_uid.as_deref().is_none_or(|uid| uid == meta::uid(pod))
        && options.precondition_resource_version.as_deref().is_none_or(|version| version == meta::resource_version(pod))
}

impl Call<'_> {
    fn pod_key(&self, name: &str) -> String {
        format!("{}/{name}", self.namespace())
    }

    fn success(&self) -> ApiResult<Response<Body>> {
        let (style, _) = self.context.negotiate(false)?;
        let status = json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success", "code": 201});
        Ok(respond::object(StatusCode::CREATED, &status, style))
    }

    pub(super) async fn bind(&self, body: Body) -> ApiResult<Response<Body>> {
        let request = self.context.write_request()?;
        let body = self.read_body(body).await?;
        let (mut body, warnings) =
            decode::object(self.context, &body, &GroupVersionKind::new("", "v1", "Binding").into())?;
        let hook = Hook::new(self, request.dry_run);
        hook.mutate(Operation::Create, &mut body, None).await?;
        self.warn(warnings);
        // The pod is named by the path of `pods/binding`, and by the object at `bindings`.
        let name = if self.name().is_empty() { meta::name(&body) } else { self.name() };
        binding::validate(&body, name)?;
        hook.validate(Operation::Create, Some(&body), None).await?;
        let now = self.context.now_unix_s;
        let mut change =
            Change { name: name.to_owned(), make: |pod: &mut Value| binding::apply(&body, pod, now).map(|()| true) };
        let storage = self.store.storage();
        storage.update(&self.pod_key(name), &Preconditions::default(), &mut change, request.dry_run).await?;
        self.success()
    }

    /// Charges the eviction to the PodDisruptionBudget that covers the pod. Returns the pod as it was checked
    /// if the eviction is free because the pod is not ready.
    async fn spend_budget(&self, dry_run: bool) -> ApiResult<Option<Listed>> {
        let lister = &self.state.lister;
        let Some(pod) = lister.get_fresh("", "pods", self.namespace(), self.name()).await? else { return Ok(None) };
        let Some(store) = self.state.registry.get("policy", "v1", "poddisruptionbudgets") else { return Ok(None) };
        // The newest list, because a budget protects its pods from the moment of its creation.
        let budgets = store.storage().list(&format!("{}/", self.namespace()), ListOptions::default()).await?.objects;
        let budgets = budgets.iter().map(StoredObject::kept_value);
        let covering: Vec<_> = budgets.filter(|budget| budget::covers(budget, &pod)).collect();
        let name = match covering.as_slice() {
            [] => return Ok(None),
            _ if !budget::counts(&pod) => return Ok(budget::may_begin(&pod).then_some(pod)),
            [one] => meta::name(one).to_owned(),
            _ => {
                let message = "This pod has more than one PodDisruptionBudget, which the eviction subresource does not \
                               support.";
                return Err(ApiStatus::internal(message));
            }
        };
        let spend = |budget: &mut Value| {
            let (old, schema) = (budget.clone(), store.resource().schema());
            let is_spent = budget::spend(budget, &pod, self.context.now_unix_s)?;
            apply::track_update(&schema, Some(&old), budget, "kube-apiserver", "status", &self.now_rfc3339());
            Ok(is_spent)
        };
        let mut change = Change { name: name.clone(), make: spend };
        let key = format!("{}/{name}", self.namespace());
        match store.storage().update(&key, &Preconditions::default(), &mut change, dry_run).await {
            // The budget went a moment ago.
            Err(error) if error.is_not_found() => Ok(None),
            Err(error) => Err(error),
            Ok(Outcome::Updated(_)) => Ok(None),
            Ok(_) => Ok(budget::may_begin(&pod).then(|| pod.clone())),
        }
    }

    pub(super) async fn evict(&self, body: Body) -> ApiResult<Response<Body>> {
        let mut request = self.context.write_request()?;
        let body = self.read_body(body).await?;
        let gvk = GroupVersionKind::new("policy", "v1", "Eviction");
        let (mut body, warnings) = decode::object_of(self.context, &body, &gvk.into(), Some("policy/v1beta1"))?;
        request.dry_run |= DeleteOptions::from_value(&body["deleteOptions"])?.dry_run;
        let hook = Hook::new(self, request.dry_run);
        hook.mutate(Operation::Create, &mut body, None).await?;
        self.warn(warnings);
        let mut options = DeleteOptions::from_value(eviction::validate(&body, self.name())?)?;
        hook.validate(Operation::Create, Some(&body), None).await?;
        let free = self.spend_budget(request.dry_run).await?;
        let (now, was_marked) = (self.context.now_unix_s, AtomicBool::new(false));
        let mut change = Change {
            name: self.name().to_owned(),
            make: |pod: &mut Value| {
                free.iter().try_for_each(|then| budget::check_still_free(then, pod))?;
                // Otherwise the deletion fails.
                let mark = meets_preconditions(&options, pod);
                if mark {
                    eviction::mark(pod, now);
                }
                was_marked.store(mark, Ordering::Relaxed);
                Ok(mark)
            },
        };
        let storage = self.store.storage();
        let key = self.pod_key(self.name());
        let marked = storage.update(&key, &Preconditions::default(), &mut change, request.dry_run).await?;
        // A pod that goes for free is deleted only as it was seen last. The client's version moves with the mark.
        let is_pinned = free.is_some() && options.precondition_resource_version.is_none();
        let needs_version = !request.dry_run && (is_pinned || options.precondition_resource_version.is_some());
        let pinned = marked.into_object().filter(|_| needs_version && was_marked.load(Ordering::Relaxed));
        if let Some(pod) = &pinned {
            options.precondition_resource_version = Some(pod.revision().to_string());
        }
        match self.store.delete(&request, self.namespace(), self.name(), &options, &hook).await {
            Err(error) if is_pinned && pinned.is_some() && error.is_conflict() => Err(budget::changed()),
            deleted => deleted.and_then(|_| self.success()),
        }
    }
}
