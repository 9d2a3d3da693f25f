//! ResourceQuota admission: what a write adds is charged to the quotas of its namespace before it is made.
//! The quota controller takes back what was charged for a write that then failed.

use std::collections::BTreeMap;

use async_trait::async_trait;
use keelstone_access::{
    admission::{Operation, Request},
    quota::{Amounts, amounts, can_grow, charge_to, counts, growth_in},
};
use keelstone_machinery::{
    apply, meta,
    schema::Schema,
    status::{ApiResult, ApiStatus},
};
use keelstone_storage::{Preconditions, StoredObject, Update, Verdict};
use serde_json::Value;

use super::Call;

/// What the attempts at one write have charged, by quota. A later attempt may be based on a smaller object or on none, and
/// then pays the difference.
pub(super) type Charged = BTreeMap<String, Amounts>;

impl Call<'_> {
    /// # Errors
    /// 403 for what a quota does not allow; the store's.
    pub(super) async fn charge_quotas(
        &self,
        request: &Request,
        object: &Value,
        old: Option<&Value>,
        charged: &mut Charged,
    ) -> ApiResult<()> {
        let (group, resource) = (request.group.as_str(), request.resource.as_str());
        let counted = can_grow(group, resource, &request.subresource);
        if !counted || request.namespace.is_empty() || request.operation == Operation::Delete {
            return Ok(());
        }
        let quotas = self.state.lister.list("", "resourcequotas", Some(&request.namespace));
        let Some(store) = self.state.registry.get("", "v1", "resourcequotas") else { return Ok(()) };
        // A pod is checked like a new one when it is resized, and when it changes its scope by getting a deadline.
        let has_deadline = |pod: &Value| !pod["spec"]["activeDeadlineSeconds"].is_null();
        let is_new = old.is_none_or(|old| request.subresource == "resize" || has_deadline(old) != has_deadline(object));
        let is_new_pod = group.is_empty() && resource == "pods" && is_new;
        let mut charges = Vec::new();
        for quota in quotas {
            let new_pod = (is_new_pod && counts(&quota, group, resource, object)).then_some(object);
            let paid = charged.entry(meta::name(&quota).into()).or_default();
            let more = amounts::beyond(growth_in(&*self.state.lister, &quota, group, resource, object, old), paid);
            if (more.is_empty() && new_pod.is_none())
                || matches!(charge_to(&quota, &request.subresource, &more, new_pod), Ok(None))
            {
                continue;
            }
            let charge = Charge { request, more, new_pod, schema: store.resource().schema(), now: self.now_rfc3339() };
            charges.push((meta::name(&quota).to_owned(), charge));
        }
        let (key, any) = (|name: &str| format!("{}/{name}", request.namespace), Preconditions::default());
        // All must agree before one is charged. Otherwise the retries of a write that one refuses would use up the others.
        if request.dry_run || charges.len() > 1 {
            for (name, charge) in &mut charges {
                store.storage().update(&key(name), &any, charge, true).await?;
            }
        }
        for (name, mut charge) in charges.into_iter().filter(|_| !request.dry_run) {
            store.storage().update(&key(&name), &any, &mut charge, false).await?;
            amounts::add(charged.entry(name).or_default(), charge.more);
        }
        Ok(())
    }
}

/// Writes what a quota's usage is with one more write.
struct Charge<'a> {
    request: &'a Request,
    more: Amounts,
    new_pod: Option<&'a Value>,
    schema: Schema,
    now: String,
}

#[async_trait]
impl Update for Charge<'_> {
    async fn update(&mut self, current: Option<&StoredObject>) -> ApiResult<Verdict> {
        let Some(current) = current else { return Ok(Verdict::Keep) };
        let refused = |text: String| -> ApiStatus { self.request.forbidden(&text) };
        let Some(used) =
            charge_to(current.value(), &self.request.subresource, &self.more, self.new_pod).map_err(refused)?
        else {
            return Ok(Verdict::Keep);
        };
        let mut object = current.value().clone();
        object["status"]["used"] = used;
        apply::track_update(&self.schema, Some(current.value()), &mut object, "kube-apiserver", "status", &self.now);
        Ok(Verdict::Write { object, ttl_s: None })
    }
}
