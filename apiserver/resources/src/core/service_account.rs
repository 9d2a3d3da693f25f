use keelstone_machinery::{ResourceInfo, SubresourceInfo};
use keelstone_registry::{Column, Resource, WriteContext};
use serde_json::{Value, json};

use crate::columns;
use crate::json::{items_mut, text};
use crate::strategy;

/// ServiceAccount, v1.
pub struct ServiceAccounts;

static INFO: ResourceInfo = ResourceInfo {
    group: "",
    version: "v1",
    kind: "ServiceAccount",
    list_kind: "",
    plural: "serviceaccounts",
    singular: "serviceaccount",
    short_names: &["sa"],
    categories: &[],
    namespaced: true,
    verbs: strategy::VERBS,
    subresources: SUBRESOURCES,
};

static SUBRESOURCES: &[SubresourceInfo] = &[strategy::action("token", "authentication.k8s.io", "v1", "TokenRequest")];

static COLUMNS: &[Column] = &[columns::NAME, columns::AGE];

/// Secrets are named, and no more is said of them.
fn name_secrets(object: &mut Value) {
    for secret in items_mut(object, "secrets") {
        *secret = json!({"name": text(secret, "name")});
    }
}

impl Resource for ServiceAccounts {
    fn info(&self) -> &'static ResourceInfo {
        &INFO
    }

    fn prepare_for_create(&self, _context: &WriteContext, object: &mut Value) {
        name_secrets(object);
    }

    fn prepare_for_update(&self, _context: &WriteContext, new: &mut Value, _old: &Value) {
        name_secrets(new);
    }

    fn warnings(&self, new: &Value, old: Option<&Value>) -> Vec<String> {
        let annotation = "kubernetes.io/enforce-mountable-secrets";
        let has = |object: &Value| object["metadata"]["annotations"].get(annotation).is_some();
        let why = "deprecated in v1.32+; prefer separate namespaces to isolate access to mounted secrets";
        let is_new = has(new) && !old.is_some_and(has);
        is_new.then(|| format!("metadata.annotations[{annotation}]: {why}")).into_iter().collect()
    }

    fn columns(&self) -> &'static [Column] {
        COLUMNS
    }

    fn row(&self, object: &Value, now_unix_s: i64) -> Vec<Value> {
        vec![columns::name(object), columns::age(object, now_unix_s)]
    }
}
