//! Once a migration has succeeded, the newest key and the newest storage version alone read everything.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use http_body_util::Full;
use keelstone_access::User;
use keelstone_apiserver::{ApiServer, ApiServerConfig, Encryption, RunningApiServer};
use keelstone_client::{Api, Client, DeleteOptions, DynamicObject, InProcess, Object, Patch, PatchOptions};
use keelstone_controllers::storage_migration::StorageMigration;
use keelstone_env::Env;
use keelstone_machinery::gvk::{GroupResource, GroupVersionResource};
use keelstone_runtime::SharedInformers;
use keelstone_storage::{Cacher, EtcdStorage, ListOptions, Storage, StorageConfig, testing::MemoryKv};
use proptest::{collection::vec, prelude::*};
use serde_json::{Value, json};
use tokio::{task::JoinHandle, time::sleep};

use crate::support::{TOKEN_KEY, gvr};

/// Key 0 is clear text.
const KEYS: u8 = 3;

/// Writes Secrets with the first of these keys.
fn encryption(keys: impl IntoIterator<Item = u8>) -> Encryption {
    let provider = |key: u8| match key {
        0 => json!({"identity": {}}),
        _ => json!({"aesgcm": {"keys": [{"name": format!("key{key}"), "secret": key.to_string().repeat(32)}]}}),
    };
    let rule = json!({"resources": ["secrets"], "providers": keys.into_iter().map(provider).collect::<Value>()});
    let text =
        json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": [rule]});
    Encryption::parse(&text.to_string()).unwrap()
}

/// An API server that reads all keys. The first one has the controller.
struct Master {
    server: RunningApiServer,
    client: Client,
    key: u8,
    controller: Option<JoinHandle<()>>,
}

impl Master {
    async fn start(kv: &Arc<MemoryKv>, index: usize, key: u8) -> Self {
        let mut config = ApiServerConfig::new(&format!("m{index}"), TOKEN_KEY);
        config.encryption = encryption((0..KEYS).map(|other| (key + other) % KEYS));
        let server = ApiServer::start(Env::os(), config, kv.clone()).await.unwrap();
        while !server.is_ready().await {
            sleep(Duration::from_millis(100)).await;
        }
        let service = server.local_service(User::new("admin", &["system:masters"]));
        let client = Client::new(Env::os(), InProcess::<_, Full<Bytes>>::new(service));
        let own = client.clone();
        let controller = async move {
            let informers = SharedInformers::new(&own);
            StorageMigration::controller(&own, &informers).run(&Default::default()).await;
        };
        Self { server, client, key, controller: (index == 0).then(|| tokio::spawn(controller)) }
    }

    async fn stop(self) {
        self.controller.iter().for_each(JoinHandle::abort);
        self.server.shutdown().await;
    }

    fn secrets(&self) -> Api<DynamicObject> {
        self.client.dynamic(&gvr("secrets")).within("default")
    }

    /// Starts a migration, and returns its last condition after the time for a first attempt.
    async fn migrate(&self, name: &str, group: &str, resource: &str) -> Value {
        let migration =
            json!({"metadata": {"name": name}, "spec": {"resource": {"group": group, "resource": resource}}});
        self.client.dynamic(&gvr("storageversionmigrations")).create(&migration.into()).await.unwrap();
        self.condition_after(name, 2).await
    }

    async fn condition_after(&self, name: &str, wait_s: u64) -> Value {
        sleep(Duration::from_secs(wait_s)).await;
        let migration = self.client.dynamic(&gvr("storageversionmigrations")).get(name).await.unwrap();
        migration.0["status"]["conditions"].as_array().unwrap().last().unwrap().clone()
    }
}

/// A resource as it is stored, for a reader with these keys.
fn stored(kv: &Arc<MemoryKv>, keys: Encryption, group: &str, resource: &str) -> EtcdStorage {
    let resource = GroupResource { group: group.into(), resource: resource.into() };
    Cacher::start_with(Env::os(), kv.clone(), keys).direct(StorageConfig::new(resource))
}

#[derive(Clone, Debug)]
enum Step {
    /// Through a master, of a Secret.
    Write(usize, u8),
    Delete(usize, u8),
    /// A master, with a key for writes.
    Restart(usize, u8),
    Migrate,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        5 => (0..2_usize, 0..4_u8).prop_map(|(master, secret)| Step::Write(master, secret)),
        1 => (0..2_usize, 0..4_u8).prop_map(|(master, secret)| Step::Delete(master, secret)),
        2 => (0..2_usize, 0..KEYS).prop_map(|(master, key)| Step::Restart(master, key)),
        2 => Just(Step::Migrate),
    ]
}

async fn run(first_key: u8, steps: Vec<Step>) {
    let kv = MemoryKv::new();
    let mut masters = vec![Master::start(&kv, 0, first_key).await, Master::start(&kv, 1, first_key).await];
    let mut written: BTreeMap<String, Value> = BTreeMap::new();
    for (number, step) in steps.into_iter().enumerate() {
        match step {
            Step::Write(master, secret) => {
                let (name, value) = (secret.to_string(), json!(number.to_string()));
                let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name, "labels": {"value": value}}});
                let (api, is_new) = (masters[master].secrets(), written.insert(name.clone(), value).is_none());
                match is_new {
                    true => api.create(&secret.into()).await.unwrap(),
                    false => api.patch(&name, &Patch::Merge(secret), &PatchOptions::default()).await.unwrap(),
                };
            }
            Step::Delete(master, secret) => {
                let deleted = masters[master].secrets().delete(&secret.to_string(), &DeleteOptions::default()).await;
                assert_eq!(deleted.is_ok(), written.remove(&secret.to_string()).is_some());
            }
            Step::Restart(index, key) => {
                masters.remove(index).stop().await;
                masters.insert(index, Master::start(&kv, index, key).await);
                // The masters read each other's leases.
                sleep(Duration::from_secs(5)).await;
            }
            Step::Migrate => {
                let (name, key) = (format!("m{number}"), masters[0].key);
                let mut condition = masters[0].migrate(&name, "", "secrets").await;
                if masters[1].key != key {
                    assert!(condition["message"].as_str().unwrap().contains("with different keys"), "{condition}");
                    // It goes on once the rolling restart is over, and also finds what the other master wrote meanwhile.
                    for name in written.keys() {
                        masters[1]
                            .secrets()
                            .patch(name, &Patch::Merge(json!({})), &PatchOptions::default())
                            .await
                            .unwrap();
                    }
                    masters.remove(1).stop().await;
                    masters.push(Master::start(&kv, 1, key).await);
                    condition = masters[0].condition_after(&name, 20).await;
                }
                assert_eq!(condition["type"], "Succeeded", "{condition}");
                let page =
                    stored(&kv, encryption([key]), "", "secrets").list("", ListOptions::default()).await.unwrap();
                assert!(!page.objects.iter().any(|secret| secret.is_stale()), "clear text is left");
                let read = |secret: &Value| {
                    (
                        secret["metadata"]["name"].as_str().unwrap().to_owned(),
                        secret["metadata"]["labels"]["value"].clone(),
                    )
                };
                assert_eq!(page.objects.iter().map(|secret| read(secret.value())).collect::<BTreeMap<_, _>>(), written);
            }
        }
    }
}

proptest! {
    // A case takes seconds. PROPTEST_CASES asks for more.
    #![proptest_config(ProptestConfig { cases: 2, max_shrink_iters: 30, ..ProptestConfig::default() })]

    #[test]
    fn after_a_migration_the_newest_key_reads_everything(first_key in 0..KEYS, mut steps in vec(step(), 4..12)) {
        steps.push(Step::Migrate);
        tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build().unwrap().block_on(run(first_key, steps));
    }
}

#[tokio::test(start_paused = true)]
async fn a_migration_moves_secrets_from_clear_text_to_a_key_and_to_the_next() {
    let rotate = |key| [Step::Restart(0, key), Step::Restart(1, key), Step::Migrate];
    run(0, [Step::Write(0, 0)].into_iter().chain(rotate(1)).chain([Step::Restart(0, 2), Step::Migrate]).collect())
        .await;
}

#[tokio::test(start_paused = true)]
async fn a_migration_fails_if_an_object_cannot_be_decrypted() {
    let kv = MemoryKv::new();
    let lost = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"namespace": "default", "name": "lost"}});
    stored(&kv, encryption([KEYS]), "", "secrets").create("default/lost", lost, None, false).await.unwrap();
    let condition = Master::start(&kv, 0, 1).await.migrate("m", "", "secrets").await;
    let place = |text: &str| condition["message"].as_str().unwrap().find(text).unwrap();
    assert!(condition["type"] == "Failed" && place("put its key back") < place("kubectl delete"), "{condition}");
}

#[tokio::test(start_paused = true)]
async fn a_migration_moves_custom_objects_to_the_storage_version_once() {
    let kv = MemoryKv::new();
    let master = Master::start(&kv, 0, 0).await;
    let versions = |storage: &str| {
        let schema = json!({"openAPIV3Schema": {"type": "object"}});
        ["v1", "v2"].map(|name| json!({"name": name, "served": true, "storage": name == storage, "schema": schema}))
    };
    let definition = json!({"metadata": {"name": "herds.example.com"}, "spec": {"group": "example.com", "scope": "Cluster",
        "names": {"plural": "herds", "kind": "Herd"}, "versions": versions("v1")}});
    let definitions = master.client.dynamic(&gvr("customresourcedefinitions"));
    definitions.create(&definition.into()).await.unwrap();
    sleep(Duration::from_secs(2)).await;
    let herds = master.client.dynamic(&GroupVersionResource::new("example.com", "v1", "herds"));
    for name in ["migrated", "updated"] {
        herds
            .create(&json!({"apiVersion": "example.com/v1", "kind": "Herd", "metadata": {"name": name}}).into())
            .await
            .unwrap();
    }
    let change = Patch::Merge(json!({"spec": {"versions": versions("v2")}}));
    definitions.patch("herds.example.com", &change, &PatchOptions::default()).await.unwrap();
    let before = herds.get("updated").await.unwrap();
    let after = herds.update(&before).await.unwrap();
    assert_ne!(after.resource_version(), before.resource_version(), "an update without a change writes a stale object");
    assert_eq!(after.0["metadata"]["generation"], 1);
    assert_eq!(master.migrate("m", "example.com", "herds").await["type"], "Succeeded");
    assert_eq!(herds.get("updated").await.unwrap(), after);
    let page =
        stored(&kv, Encryption::default(), "example.com", "herds").list("", ListOptions::default()).await.unwrap();
    assert_eq!(
        page.objects.iter().map(|herd| herd.value()["apiVersion"].clone()).collect::<Vec<_>>(),
        ["example.com/v2"; 2]
    );
}
