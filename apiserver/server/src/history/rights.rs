//! Who may read the past: a user who has the permission for the history, and may read the same objects today.
//!
//! Rights that hold only in one namespace were granted for today's namespace. They do not reach back before its creation,
//! because another team may have had that name.

use keelstone_access::{Attributes, User, authz::BootstrapObject};
use keelstone_etcd_api::pb;
use keelstone_machinery::{
    gvk::GroupResource,
    status::{ApiResult, ApiStatus},
};
use keelstone_storage::StorageConfig;
use serde_json::json;

use crate::state::State;

const GROUP: &str = "keelstone.io";
const RESOURCE: &str = "history";
/// Not `get`, which the roles of auditors have on all resources.
const VERB: &str = "use";

/// The permission for the history of a namespace, or of the whole cluster.
pub fn permission(user: &User, namespace: &str) -> Attributes {
    Attributes::resource(user, VERB, GROUP, RESOURCE, namespace, "")
}

/// The ClusterRole with that permission. It is bound to nobody.
pub fn role() -> BootstrapObject {
    let object = json!({
        "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole",
        "metadata": {"name": "keelstone:history", "labels": {"kubernetes.io/bootstrapping": "rbac-defaults"}},
        "rules": [{"verbs": [VERB], "apiGroups": [GROUP], "resources": [RESOURCE]}],
    });
    BootstrapObject { resource: "clusterroles", namespace: "", object }
}

/// The oldest revision at which a user may make a read; 0 if there is no limit.
///
/// # Errors
/// 403 if the user may not make it at all.
pub async fn oldest_revision(state: &State, read: &Attributes) -> ApiResult<i64> {
    let (authorizer, mut is_local) = (&state.authorizer, false);
    for needed in [&permission(&read.user, &read.namespace), read] {
        authorizer.decide(needed).await.check(needed)?;
        is_local |= !authorizer.decide(&Attributes { namespace: String::new(), ..needed.clone() }).await.allowed;
    }
    if !is_local {
        return Ok(0);
    }
    let key = format!("{}{}", StorageConfig::new(namespaces()).root(), read.namespace).into();
    let access = state.cacher.access();
    let found = access.range(access.deadline(), pb::RangeRequest { key, ..Default::default() }).await?;
    found.kvs.first().map(|namespace| namespace.create_revision).ok_or_else(|| before_creation(&read.namespace))
}

pub fn namespaces() -> GroupResource {
    GroupResource { group: String::new(), resource: "namespaces".into() }
}

pub fn before_creation(namespace: &str) -> ApiStatus {
    let resource = GroupResource { group: GROUP.into(), resource: RESOURCE.into() };
    let text = format!("the time before today's namespace {namespace:?} was created needs cluster-wide permissions");
    ApiStatus::forbidden(&resource, "", &text)
}
