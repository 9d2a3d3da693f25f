//! Objects that are encrypted in the store: read as if they were not, and written anew when the key changes.

use std::sync::Arc;

use keelstone_env::Env;
use keelstone_etcd_api::pb;
use keelstone_machinery::gvk::GroupResource;
use keelstone_storage::{Cacher, Encryption, Freshness, Outcome, Storage, StorageConfig, testing::MemoryKv};
use keelstone_store_client::EtcdKv;
use serde_json::json;

use crate::suite;

const KEY: &str = "/registry/core/secrets/d/a";

fn config(resource: &str) -> StorageConfig {
    StorageConfig::new(GroupResource { group: String::new(), resource: resource.into() })
}

/// Encryption of Secrets and Pods by keys of these names, the first one for writes.
fn keys(names: &[&str]) -> Encryption {
    let key = |name: &&str| format!("{{name: {name}, secret: {}}}", name.repeat(8));
    let keys: Vec<String> = names.iter().map(key).collect();
    let text = format!(
        "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\n\
         resources: [{{resources: [secrets, pods], providers: [{{aesgcm: {{keys: [{}]}}}}, {{identity: {{}}}}]}}]\n",
        keys.join(", ")
    );
    Encryption::parse(&text).unwrap()
}

async fn stored(kv: &MemoryKv) -> String {
    let request = pb::RangeRequest { key: KEY.into(), ..Default::default() };
    String::from_utf8_lossy(&kv.range(request).await.unwrap().kvs[0].value).into_owned()
}

async fn master(kv: &Arc<MemoryKv>, encryption: Encryption, resource: &str) -> (Arc<Cacher>, Arc<dyn Storage>) {
    let cacher = Cacher::start_with(Env::os(), kv.clone(), encryption);
    let storage = cacher.storage(config(resource));
    while !cacher.unfilled().is_empty() {
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
    (cacher, storage)
}

#[tokio::test]
async fn secrets_are_sealed_and_sealed_anew_when_the_key_changes() {
    let kv = MemoryKv::new();
    let secret = json!({"metadata": {"namespace": "d", "name": "a"}, "data": {"password": "hunter2"}});
    let (_plain, secrets) = master(&kv, Encryption::default(), "secrets").await;
    secrets.create("d/a", secret, None, false).await.unwrap();
    assert!(stored(&kv).await.contains("hunter2"));

    for (names, sealed_by) in [(&["key1"][..], "key1"), (&["key2", "key1"], "key2")] {
        let (_cacher, secrets) = master(&kv, keys(names), "secrets").await;
        assert_eq!(secrets.get("d/a", Freshness::Any).await.unwrap().value()["data"]["password"], "hunter2");
        assert!(matches!(suite::rewrite(&*secrets, "d/a").await, Outcome::Updated(_)), "the key is another one");
        assert!(matches!(suite::rewrite(&*secrets, "d/a").await, Outcome::Unchanged(_)), "once is enough");
        let stored = stored(&kv).await;
        assert!(!stored.contains("hunter2") && stored.contains(sealed_by), "{stored}");
        assert_eq!(secrets.get("d/a", Freshness::Latest).await.unwrap().value()["data"]["password"], "hunter2");
    }

    let without = Cacher::start_with(Env::os(), kv.clone(), keys(&["key1"]));
    let error = without.direct(config("secrets")).get("d/a", Freshness::Latest).await.unwrap_err();
    assert!(error.message.contains("encrypted with the key \"key2\", which this server was not given"), "{error:?}");
}

#[tokio::test]
async fn encrypted_storage_passes_the_suite_of_all_storages() {
    let kv = MemoryKv::new();
    let (_cacher, pods) = master(&kv, keys(&["key1"]), "pods").await;
    suite::all(pods, kv).await;
}
