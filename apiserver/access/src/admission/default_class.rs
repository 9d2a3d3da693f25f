//! DefaultStorageClass and DefaultIngressClass: a claim or an ingress that names no class gets the default one.

use std::{cmp::Reverse, sync::Arc};

use keelstone_machinery::meta;
use serde_json::Value;

use super::Request;
use crate::{Lister, lister::Listed};

const STORAGE_CLASS: &str = "storageclass.kubernetes.io/is-default-class";
const OLD_STORAGE_CLASS: &str = "storageclass.beta.kubernetes.io/is-default-class";
const INGRESS_CLASS: &str = "ingressclass.kubernetes.io/is-default-class";
pub(super) const OLD_CLASS_OF_CLAIM: &str = "volume.beta.kubernetes.io/storage-class";
const OLD_CLASS_OF_INGRESS: &str = "kubernetes.io/ingress.class";

/// Sets the default class on a new object. Of several default classes the newest counts, then the first by name.
pub fn add_default_class(request: &Request, object: &mut Value, lister: &Arc<dyn Lister>) {
    let (field, old, group, classes, marks): (_, _, _, _, &[&str]) = if request.is("", "persistentvolumeclaims") {
        let marks = &[STORAGE_CLASS, OLD_STORAGE_CLASS];
        ("storageClassName", OLD_CLASS_OF_CLAIM, "storage.k8s.io", "storageclasses", marks)
    } else if request.is("networking.k8s.io", "ingresses") {
        ("ingressClassName", OLD_CLASS_OF_INGRESS, "networking.k8s.io", "ingressclasses", &[INGRESS_CLASS])
    } else {
        return;
    };
    if !object["spec"].is_object() || !object["spec"][field].is_null() || meta::annotation(object, old).is_some() {
        return;
    }
    let is_default = |class: &Listed| marks.iter().any(|mark| meta::annotation(class, mark) == Some("true"));
    let found = lister.list(group, classes, None).into_iter().filter(is_default);
    let rank = |class: &Listed| (Reverse(meta::creation_timestamp(class).to_owned()), meta::name(class).to_owned());
    if let Some(class) = found.min_by_key(rank) {
        object["spec"][field] = meta::name(&class).into();
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{FixedLister, admission::testing::request};

    #[test]
    fn the_newest_default_class_is_given_to_claims_without_one() {
        let mut lister = FixedLister::default();
        for (name, day, mark) in [("a", 1, "true"), ("b", 2, "true"), ("c", 3, "false")] {
            let created = format!("2026-01-0{day}T00:00:00Z");
            let metadata = json!({"name": name, "creationTimestamp": created, "annotations": {STORAGE_CLASS: mark}});
            lister.add("storage.k8s.io", "storageclasses", json!({"metadata": metadata}));
        }
        let lister: Arc<dyn Lister> = Arc::new(lister);
        let request = request("persistentvolumeclaims", "data");
        let class = |mut claim: Value| {
            add_default_class(&request, &mut claim, &lister);
            claim["spec"]["storageClassName"].take()
        };
        assert_eq!(class(json!({"spec": {}})), "b");
        assert_eq!(class(json!({"spec": {"storageClassName": ""}})), "", "it wants none");
        assert_eq!(class(json!({"metadata": {"annotations": {OLD_CLASS_OF_CLAIM: "z"}}, "spec": {}})), Value::Null);
    }
}
