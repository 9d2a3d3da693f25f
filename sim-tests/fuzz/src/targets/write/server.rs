//! An API server on a store in memory, and the kinds that it serves.

use std::{
    sync::{Arc, LazyLock},
    time::Duration,
};

use bytes::Bytes;
use http::{Request, header};
use http_body_util::BodyExt;
use keelstone_access::User;
use keelstone_apiserver::{ApiServer, ApiServerConfig, LocalService, parsers::percent_encode};
use keelstone_etcd_api::pb;
use keelstone_machinery::{
    codec,
    gvk::{GroupResource, GroupVersionKind},
    meta, testing,
};
use keelstone_registry::Resource;
use keelstone_storage::{EtcdStorage, Freshness, Storage, StorageConfig, StoreAccess, testing::MemoryKv};
use keelstone_store_client::EtcdKv;
use serde_json::{Value, json};
use tokio::{runtime::Runtime, time::sleep};

use crate::sandbox;

pub const TABLE: &str = "application/json;as=Table;g=meta.k8s.io;v=v1";
const NAMESPACE: &str = "default";
const TOKEN_KEY: &str = include_str!("../../../../../apiserver/server/tests/support/token-key.pem");
/// The definition of the custom resource `widgets`.
const WIDGETS: &str = include_str!("widgets.yaml");
/// The clock moves only once all tasks wait: after any sleep, caches and controllers have caught up.
const SETTLE: Duration = Duration::from_millis(1);

pub struct Kind {
    /// The plural; where two kinds share one, the later has its version and group too: `events.v1.events.k8s.io`.
    pub name: String,
    pub gvk: GroupVersionKind,
    plural: &'static str,
    namespaced: bool,
    /// `None` for the custom resource.
    resource: Option<&'static dyn Resource>,
}

impl Kind {
    pub fn all() -> &'static [Self] {
        static ALL: LazyLock<Vec<Kind>> = LazyLock::new(|| {
            let gvk = GroupVersionKind::new("fuzz.example", "v1", "Widget");
            let mut all =
                vec![Kind { name: "widgets".into(), gvk, plural: "widgets", namespaced: true, resource: None }];
            for resource in keelstone_resources::all() {
                let info = resource.info();
                let name = match all.iter().any(|kind| kind.name == info.plural) {
                    true => format!("{}.{}.{}", info.plural, info.version, info.group),
                    false => info.plural.to_owned(),
                };
                let (plural, namespaced) = (info.plural, info.namespaced);
                all.push(Kind { name, gvk: info.gvk(), plural, namespaced, resource: Some(resource) });
            }
            all
        });
        &ALL
    }

    pub fn named(name: &str) -> Option<&'static Self> {
        Self::all().iter().find(|kind| kind.name == name)
    }

    pub fn is_built_in(&self) -> bool {
        self.resource.is_some()
    }

    pub fn is_stored_as_served(&self) -> bool {
        self.resource.is_none_or(|resource| resource.conversion().is_none())
    }

    pub fn valid_object(&self) -> Value {
        let mut object = match self.gvk.group.as_str() {
            "events.k8s.io" => json!({
                "eventTime": "2026-01-01T00:00:00.000000Z", "type": "Normal", "action": "a", "reason": "r",
                "reportingController": "c", "reportingInstance": "i", "regarding": {"namespace": NAMESPACE},
            }),
            _ => testing::sound(&self.gvk.kind, NAMESPACE),
        };
        let name = match self.gvk.kind.as_str() {
            "CustomResourceDefinition" => "as.example.com",
            "APIService" => "v1.g",
            "IPAddress" => "192.0.2.1",
            _ => "a",
        };
        meta::set_gvk(&mut object, &self.gvk);
        meta::set_name(&mut object, name);
        object
    }

    pub fn collection(&self) -> String {
        let root = if self.gvk.group.is_empty() { "api" } else { "apis" };
        let scope = if self.namespaced { format!("/namespaces/{NAMESPACE}") } else { String::new() };
        format!("/{root}/{}{scope}/{}", self.gvk.api_version(), self.plural)
    }

    pub fn path(&self, name: &str) -> String {
        format!("{}/{}", self.collection(), percent_encode(name))
    }

    /// Where the store has the kind, and the object's key there.
    fn storage(&self, name: &str) -> (StorageConfig, String) {
        let conversion = self.resource.and_then(|resource| resource.conversion());
        let own = || GroupResource { group: self.gvk.group.clone(), resource: self.plural.into() };
        let key = if self.namespaced { format!("{NAMESPACE}/{name}") } else { name.to_owned() };
        (StorageConfig::new(conversion.map_or_else(own, |conversion| conversion.resource)), key)
    }
}

pub struct Server {
    api: LocalService,
    kv: Arc<MemoryKv>,
    access: Arc<StoreAccess>,
    runtime: Runtime,
}

impl Server {
    pub fn start() -> Self {
        let (runtime, env, kv) = (sandbox::runtime(), sandbox::env(), MemoryKv::new());
        let (api, access) = runtime.block_on(async {
            let config = ApiServerConfig::new("m1", TOKEN_KEY);
            let running = ApiServer::start(env.clone(), config, kv.clone()).await.unwrap();
            while !running.is_ready().await {
                sleep(Duration::from_millis(100)).await;
            }
            let administrator = User::new("administrator", &["system:masters", "system:authenticated"]);
            (running.local_service(administrator), StoreAccess::new(env, kv.clone()))
        });
        let server = Self { api, kv, access, runtime };
        let kind = |name| Kind::named(name).expect("the kind is served");
        server.create(kind("serviceaccounts"), &json!({"metadata": {"name": "default"}}));
        server.create(kind("customresourcedefinitions"), &codec::decode_yaml(WIDGETS.as_bytes()).unwrap().object);
        server.runtime.block_on(async { sleep(Duration::from_secs(10)).await });
        server
    }

    fn call(&self, request: Request<Bytes>) -> (u16, Bytes) {
        self.runtime.block_on(async {
            let (head, body) = self.api.call_local(request).await.into_parts();
            let body = body.collect().await.expect("an answer has an end").to_bytes();
            sleep(SETTLE).await;
            (head.status.as_u16(), body)
        })
    }

    pub fn write(&self, method: &str, path: &str, content_type: &str, body: Vec<u8>) -> (u16, Value) {
        // Each content type is another manager, so that they meet in an object's managedFields.
        let separator = if path.contains('?') { '&' } else { '?' };
        let uri = format!("{path}{separator}fieldManager={}", percent_encode(content_type));
        let request = Request::builder().method(method).uri(uri).header(header::CONTENT_TYPE, content_type);
        let (code, answer) = self.call(request.body(body.into()).unwrap());
        (code, serde_json::from_slice(&answer).expect("an answer can be read"))
    }

    pub fn create(&self, kind: &Kind, object: &Value) -> Value {
        let (code, created) = self.write("POST", &kind.collection(), codec::JSON, object.to_string().into());
        assert_eq!(code, 201, "a valid object is refused: {created}");
        created
    }

    pub fn read(&self, path: &str, accept: &str) -> Bytes {
        let (code, body) = self.call(Request::get(path).header(header::ACCEPT, accept).body(Bytes::new()).unwrap());
        assert_eq!(code, 200, "a stored object cannot be sent as {accept}: {}", body.escape_ascii());
        body
    }

    pub fn read_json(&self, path: &str, accept: &str) -> Value {
        serde_json::from_slice(&self.read(path, accept)).expect("an answer can be read")
    }

    /// Decodes the stored bytes, as a server does after a restart. The running server may answer from its cache.
    pub fn stored(&self, kind: &Kind, name: &str) -> Option<Value> {
        let (config, key) = kind.storage(name);
        let storage = EtcdStorage::new(self.access.clone(), config);
        let mut object = match self.runtime.block_on(storage.get(&key, Freshness::Latest)) {
            Err(error) if error.code == 404 => return None,
            found => found.expect("a stored object can be read").into_value(),
        };
        if let Some(resource) = kind.resource.filter(|_| kind.is_stored_as_served()) {
            resource.restore(&mut object);
        }
        Some(object)
    }

    /// Removes an object from the store itself, whatever its finalizers are.
    pub fn remove(&self, kind: &Kind, name: &str) {
        let (config, key) = kind.storage(name);
        let request = pb::DeleteRangeRequest { key: (config.root() + &key).into(), ..Default::default() };
        self.runtime.block_on(async {
            self.kv.delete_range(request).await.unwrap();
            sleep(SETTLE).await;
        });
    }
}
