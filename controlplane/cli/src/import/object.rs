//! Pure: reads a key and value of kube-apiserver's etcd as an object of one of our resources.

use std::{collections::BTreeMap, sync::LazyLock};

use keelstone_machinery::{
    codec,
    facts::Facts,
    gvk::{GroupResource, GroupVersionKind},
    meta,
};
use keelstone_registry::Resource;
use serde_json::{Value, json};

use super::{decrypt::Keys, definition};

pub const ROOT: &str = "/registry/";
/// What kube-apiserver keeps for itself: no objects of the API.
const INTERNAL: [&str; 3] = ["masterleases/", "peerserverleases/", "ranges/"];
const PROTOBUF_MAGIC: &[u8] = b"k8s\0";

static BUILT_IN: LazyLock<BTreeMap<GroupVersionKind, &'static dyn Resource>> = LazyLock::new(|| {
    keelstone_resources::all().into_iter().map(|resource| (resource.info().gvk(), resource)).collect()
});

#[derive(Debug, PartialEq)]
pub struct Object {
    pub resource: GroupResource,
    /// In the version that masters store, without a resourceVersion.
    pub value: Value,
}

/// `path` is the key without [`ROOT`]. `None` for what is no object.
///
/// # Errors
/// Why the object cannot be imported.
pub async fn read(path: &str, stored: &[u8], keys: &Keys) -> Result<Option<Object>, String> {
    if INTERNAL.iter().any(|prefix| path.starts_with(prefix)) {
        return Ok(None);
    }
    let texts = keys.open(format!("{ROOT}{path}").as_bytes(), stored)?;
    let mut value = texts.iter().map(|text| decode(text)).reduce(Result::or).unwrap_or(Ok(Value::Null))?;
    meta::set(&mut value, "resourceVersion", Value::Null);
    if meta::api_version(&value) == definition::STORED_VERSION {
        definition::upgrade(&mut value);
    }
    let gvk = meta::gvk(&value);
    if meta::name(&value).is_empty() {
        return Err("it has no name".into());
    }
    add_empty_status(&gvk, &mut value);
    // The keys of built-in kinds have many forms; those of custom kinds all begin with group and plural.
    let built_in = BUILT_IN.get(&gvk);
    let custom = path.strip_prefix(&format!("{}/", gvk.group)).and_then(|rest| rest.split_once('/'));
    match (built_in, custom) {
        (Some(resource), _) => match resource.conversion() {
            None => Ok(Some(Object { resource: resource.info().group_resource(), value })),
            Some(to) => {
                let converted =
                    to.convert.convert(vec![value], &to.api_version).await.map_err(|status| status.message)?;
                Ok(converted.into_iter().next().map(|value| Object { resource: to.resource, value }))
            }
        },
        (None, Some((plural, _)))
            if !["apiextensions.k8s.io", "apiregistration.k8s.io"].contains(&gvk.group.as_str()) =>
        {
            Ok(Some(Object {
                resource: GroupResource { group: gvk.group.clone(), resource: plural.to_owned() },
                value,
            }))
        }
        (None, _) => Err(format!("stored as {} {}, which is not served", gvk.api_version(), gvk.kind)),
    }
}

/// Decoding protobuf leaves empty messages out, but clients rely on these as every API server shows them.
fn add_empty_status(gvk: &GroupVersionKind, object: &mut Value) {
    let facts = Facts::global();
    if !facts.by_gvk(gvk).is_some_and(|id| facts.get(id).fields.contains_key("status")) {
        return;
    }
    if !object["status"].is_object() {
        object["status"] = json!({});
    }
    if ["Service", "Ingress"].contains(&gvk.kind.as_str()) && object["status"]["loadBalancer"].is_null() {
        object["status"]["loadBalancer"] = json!({});
    }
}

fn decode(text: &[u8]) -> Result<Value, String> {
    let media_type = if text.starts_with(PROTOBUF_MAGIC) { codec::PROTOBUF } else { codec::JSON };
    codec::decode(media_type, text, None).map(|decoded| decoded.object).map_err(|status| status.message)
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn read_json(path: &str, api_version: &str, kind: &str) -> Result<Option<Object>, String> {
        let object =
            json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": "a", "resourceVersion": "7"}});
        read(path, object.to_string().as_bytes(), &Keys::default()).await
    }

    #[tokio::test]
    async fn an_object_finds_its_resource_in_the_version_that_masters_store() {
        for (path, api_version, kind, resource, stored) in [
            ("minions/a", "v1", "Node", "nodes", "v1"),
            ("example.com/mice/a", "example.com/v2", "Mouse", "mice.example.com", "example.com/v2"),
            (
                "horizontalpodautoscalers/n/a",
                "autoscaling/v1",
                "HorizontalPodAutoscaler",
                "horizontalpodautoscalers.autoscaling",
                "autoscaling/v2",
            ),
        ] {
            let object = read_json(path, api_version, kind).await.unwrap().unwrap();
            assert_eq!((&*object.resource.to_string(), meta::api_version(&object.value)), (resource, stored));
            assert_eq!(object.value["metadata"], json!({"name": "a"}));
        }
        assert_eq!(read_json("masterleases/10.0.0.1", "v1", "Endpoints").await, Ok(None));
    }

    #[tokio::test]
    async fn what_cannot_be_imported_says_why() {
        let error = read_json("cronjobs/n/a", "batch/v1beta1", "CronJob").await.unwrap_err();
        assert_eq!(error, "stored as batch/v1beta1 CronJob, which is not served");
        let error = read("secrets/n/a", b"k8s:enc:aescbc:v1:old:\xff", &Keys::default()).await.unwrap_err();
        assert_eq!(error, "encrypted with the aescbc key old, which kube-apiserver's configuration lacks");
    }
}
