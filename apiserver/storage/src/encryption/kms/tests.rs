//! Masters on one store, whose plugins fail, change their key and lose one.

use std::{collections::BTreeSet, sync::Arc};

use async_trait::async_trait;
use keelstone_machinery::{gvk::GroupResource, status::ApiResult};
use serde_json::json;

use super::*;
use crate::{
    Cacher, Encryption, Freshness, ListOptions, Storage, StorageConfig, constants::KMS_CHECK_INTERVAL,
    testing::MemoryKv,
};

#[derive(Default)]
struct Service {
    key: u8,
    lost: BTreeSet<u8>,
    is_down: bool,
    hangs: bool,
    decryptions: usize,
}

#[derive(Clone, Default)]
struct Fake(Arc<Mutex<Service>>);

impl Fake {
    fn set(&self, change: impl FnOnce(&mut Service)) {
        change(&mut self.0.lock().unwrap());
    }

    async fn key(&self) -> Result<u8, String> {
        let hangs = self.0.lock().unwrap().hangs;
        if hangs {
            std::future::pending::<()>().await;
        }
        let service = self.0.lock().unwrap();
        (!service.is_down).then_some(service.key).ok_or_else(|| "down".to_owned())
    }
}

#[async_trait]
impl Plugin for Fake {
    async fn key_id(&self) -> Result<String, String> {
        Ok(self.key().await?.to_string())
    }

    async fn encrypt(&self, seed: &Seed) -> Result<EncryptedSeed, String> {
        let key = self.key().await?;
        EncryptedSeed::new(key.to_string(), seed.map(|byte| byte ^ key).into(), Default::default())
    }

    async fn decrypt(&self, seed: &EncryptedSeed) -> Result<Seed, String> {
        self.key().await?;
        let (key, mut service) = (seed.key_id.parse::<u8>().unwrap(), self.0.lock().unwrap());
        service.decryptions += 1;
        match service.lost.contains(&key) {
            true => Err("no such key".into()),
            false => Ok(std::array::from_fn(|at| seed.ciphertext[at] ^ key)),
        }
    }
}

const KMS: &str = "kms: {apiVersion: v2, name: vault, endpoint: 'unix:///none'}";
const LOCAL: &str = "aesgcm: {keys: [{name: a, secret: AAAAAAAAAAAAAAAAAAAAAA==}]}";

fn parse(providers: &[&str]) -> Result<Encryption, String> {
    let head = "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration";
    Encryption::parse(&format!("{head}\nresources: [{{resources: [secrets], providers: [{}]}}]", providers.join(", ")))
}

fn connected(providers: &[&str], plugin: &Fake) -> Encryption {
    let encryption = parse(providers).unwrap();
    for (kms, _) in encryption.kms_providers() {
        kms.link.get_or_init(|| (Env::os(), Box::new(plugin.clone())));
    }
    encryption
}

struct Master {
    encryption: Encryption,
    cacher: Arc<Cacher>,
    secrets: Arc<dyn Storage>,
}

impl Master {
    async fn start(kv: &Arc<MemoryKv>, providers: &[&str], plugin: &Fake) -> Self {
        let encryption = connected(providers, plugin);
        let cacher = Cacher::start_with(Env::os(), kv.clone(), encryption.clone());
        let secrets =
            cacher.storage(StorageConfig::new(GroupResource { group: "".into(), resource: "secrets".into() }));
        tokio::time::sleep(Duration::from_secs(1)).await;
        Self { encryption, cacher, secrets }
    }

    async fn create(&self, name: &str) -> ApiResult<()> {
        let secret = json!({"metadata": {"namespace": "d", "name": name}});
        self.secrets.create(&format!("d/{name}"), secret, None, false).await.map(drop)
    }

    async fn count(&self) -> ApiResult<usize> {
        let options = ListOptions { freshness: Freshness::Latest, ..ListOptions::default() };
        Ok(self.secrets.list("", options).await?.objects.len())
    }

    fn stale(&self) -> Option<usize> {
        self.cacher.health()[0].objects_to_encrypt
    }
}

async fn next_check() {
    tokio::time::sleep(KMS_CHECK_INTERVAL * 2).await;
}

#[tokio::test(start_paused = true)]
async fn masters_read_each_other_with_one_call_for_a_seed() {
    let (kv, plugin) = (MemoryKv::new(), Fake::default());
    let (first, second) = (Master::start(&kv, &[KMS], &plugin).await, Master::start(&kv, &[KMS], &plugin).await);
    plugin.set(|service| service.decryptions = 0);
    for name in ["a", "b", "c"] {
        first.create(name).await.unwrap();
    }
    assert_eq!((second.count().await.unwrap(), second.stale()), (3, Some(0)));
    assert_eq!(plugin.0.lock().unwrap().decryptions, 1);
    assert_eq!(first.encryption.write_keys(), second.encryption.write_keys());

    let without = Master::start(&kv, &[LOCAL], &plugin).await;
    let error = without.secrets.get("d/a", Freshness::Latest).await.unwrap_err();
    assert!(error.message.contains("\"kms:vault\"") && error.message.contains("may be intact"), "{error:?}");
    assert_eq!(without.count().await.unwrap_err().code, 503);
}

#[tokio::test(start_paused = true)]
async fn objects_become_stale_when_the_key_or_the_provider_changes() {
    let (kv, plugin) = (MemoryKv::new(), Fake::default());
    Master::start(&kv, &[LOCAL], &plugin).await.create("local").await.unwrap();
    let master = Master::start(&kv, &[KMS, LOCAL], &plugin).await;
    master.create("old").await.unwrap();
    assert_eq!((master.count().await.unwrap(), master.stale()), (2, Some(1)));

    let (keys, digest) = (master.encryption.write_keys(), master.encryption.digest());
    plugin.set(|service| service.key = 1);
    assert!(master.encryption.check_kms_keys().await.unwrap_err().contains("not in use yet"));
    next_check().await;
    master.encryption.check_kms_keys().await.unwrap();
    master.create("new").await.unwrap();
    assert_eq!((master.count().await.unwrap(), master.stale()), (3, Some(2)));
    assert!(master.encryption.write_keys() != keys && master.encryption.digest() == digest);

    let leaving = Master::start(&kv, &[LOCAL, KMS], &plugin).await;
    assert_eq!((leaving.stale(), leaving.encryption.kms_health()), (Some(2), None));
}

#[tokio::test(start_paused = true)]
async fn an_outage_hides_no_object_and_stops_writes_after_a_while() {
    let outages: [fn(&mut Service, bool); 2] = [|service, is| service.is_down = is, |service, is| service.hangs = is];
    for outage in outages {
        let (kv, plugin) = (MemoryKv::new(), Fake::default());
        let master = Master::start(&kv, &[KMS, "identity: {}"], &plugin).await;
        plugin.set(|service| outage(service, true));
        next_check().await;
        assert!(master.encryption.kms_health().unwrap().unwrap_err().contains("vault at unix:///none"));
        master.create("a").await.unwrap();

        let restarted = Master::start(&kv, &[KMS, "identity: {}"], &plugin).await;
        tokio::time::sleep(KMS_WRITE_TIME_MAX).await;
        assert_eq!(restarted.cacher.unfilled().len(), 1);
        for refused in [&master, &restarted] {
            assert_eq!(refused.create("b").await.unwrap_err().code, 503);
        }
        assert_eq!(restarted.secrets.delete_unreadable("d/a", false).await.unwrap_err().code, 503);
        assert_eq!(master.count().await.unwrap(), 1);

        plugin.set(|service| outage(service, false));
        next_check().await;
        restarted.create("b").await.unwrap();
        assert_eq!((master.count().await.unwrap(), master.encryption.kms_health()), (2, Some(Ok(()))));
    }
}

#[tokio::test(start_paused = true)]
async fn a_master_whose_plugin_is_down_misses_no_write_of_another() {
    let (kv, down) = (MemoryKv::new(), Fake::default());
    let master = Master::start(&kv, &[KMS], &down).await;
    down.set(|service| service.is_down = true);
    Master::start(&kv, &[KMS], &Fake::default()).await.create("a").await.unwrap();
    assert!(master.count().await.is_err());
    down.set(|service| service.is_down = false);
    next_check().await;
    assert_eq!(master.count().await.unwrap(), 1);
}

#[tokio::test(start_paused = true)]
async fn objects_are_unreadable_only_while_their_key_is_lost() {
    let (kv, plugin) = (MemoryKv::new(), Fake::default());
    Master::start(&kv, &[KMS], &plugin).await.create("a").await.unwrap();
    plugin.set(|service| (service.key, service.lost) = (1, [0].into()));
    let master = Master::start(&kv, &[KMS], &plugin).await;
    assert_eq!(master.cacher.health()[0].unreadable_objects, 1);
    plugin.set(|service| service.lost.clear());
    next_check().await;
    assert_eq!((master.cacher.health()[0].unreadable_objects, master.count().await.unwrap()), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn nothing_is_written_with_a_key_that_does_not_decrypt() {
    let plugin = Fake::default();
    plugin.set(|service| service.lost = [0].into());
    let master = Master::start(&MemoryKv::new(), &[KMS], &plugin).await;
    assert!(master.create("a").await.unwrap_err().message.contains("no such key"));
}

#[test]
fn what_is_wrong_with_an_entry_is_said() {
    for (from, to, said) in [
        ("apiVersion: v2", "cachesize: 5", "KMS v1 is not supported"),
        ("vault", "'a:b'", "colon"),
        ("unix:///none", "tcp://localhost:1", "unix:///run/kms.sock"),
        ("name:", "timeout: 0s, name:", "like 3s"),
        ("name:", "timeot: 1s, name:", "unknown field"),
    ] {
        let error = parse(&[&KMS.replace(from, to)]).unwrap_err();
        assert!(error.contains(said), "{error}");
    }
    assert!(parse(&[KMS, &KMS.replace("none", "other")]).unwrap_err().contains("two kms providers are called vault"));
    let abstract_socket = parse(&[&KMS.replace("none", "@kms")]).unwrap();
    assert_eq!(abstract_socket.kms_providers()[0].0.socket, PathBuf::from("\0kms"));
}
