//! The throwaway cluster: one member of the store in memory, and an API server without a port.

use std::{error::Error, sync::Arc};

use bytes::Bytes;
use futures::{StreamExt, future::try_join_all};
use http_body_util::Full;
use keelstone_access::User;
use keelstone_apiserver::{ApiServer, ApiServerConfig, LocalService, RunningApiServer, constants::FLOW_STATUS_MANAGER};
use keelstone_client::{Client, InProcess};
use keelstone_engine::MemEngine;
use keelstone_env::{Env, ServerTls};
use keelstone_etcd_api::pb::{PutRequest, WatchCreateRequest};
use keelstone_machinery::meta;
use keelstone_storage::{constants::ROOT, decode_stored};
use keelstone_store_client::EtcdKv;
use keelstone_store_server::{InitialMember, RunningStore, StoreConfig, StoreServer};
use serde_json::Value;

use super::{
    ControlPlane, Run,
    certificates::Ca,
    sandbox::{OperatorNet, SCRATCH},
};
use crate::{
    constants::{FIRST_REVISION_MAX, POLL_INTERVAL},
    recording::{Change, key},
    shipped::is_operator,
};

/// The names of the API server in a pod.
pub const API_NAMES: [&str; 4] =
    ["kubernetes", "kubernetes.default", "kubernetes.default.svc", "kubernetes.default.svc.cluster.local"];
/// Marks a ConfigMap with which older clients elect their leader.
pub const LEADER_ANNOTATION: &str = "control-plane.alpha.kubernetes.io/leader";

pub struct Cluster {
    store: RunningStore,
    server: RunningApiServer,
    pub net: Arc<OperatorNet>,
    pub ca: Ca,
    /// The proxy's, and that of the webhooks of an operator without a Deployment.
    pub tls: ServerTls,
}

impl Cluster {
    pub async fn start(env: &Env) -> Result<Self, String> {
        Self::try_start(env).await.map_err(|error| format!("the throwaway cluster cannot start: {error}"))
    }

    async fn try_start(env: &Env) -> Result<Self, Box<dyn Error>> {
        let ca = Ca::new()?;
        let tls = ca.issue(API_NAMES.into_iter().chain(["127.0.0.1"]))?;
        let members = vec![InitialMember { name: "test".into(), peer_url: "http://127.0.0.1:2380".into() }];
        let config = StoreConfig::new("test", members, format!("{SCRATCH}/store"));
        let store = StoreServer::start(env.clone(), config, Arc::new(MemEngine::volatile())).await?;
        store.wait_for_leader().await;
        let (kv, skip) = (store.kv(), PutRequest { key: "skip".into(), ..Default::default() });
        try_join_all((0..env.random().below(FIRST_REVISION_MAX)).map(|_| kv.put(skip.clone()))).await?;
        let net = Arc::new(OperatorNet::default());
        let server =
            ApiServer::start(env.with_net(net.clone()), ApiServerConfig::new("test", &tls.key), store.kv()).await?;
        while !server.is_ready().await {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(Self { store, server, net, ca, tls })
    }

    pub fn revision(&self) -> i64 {
        self.store.mvcc().revision()
    }

    pub fn control_plane(&self, nodes: u32) -> ControlPlane<'_> {
        ControlPlane {
            server: &self.server,
            nodes,
            certificate: self.ca.certificate.clone(),
            account_key: self.tls.key.clone(),
        }
    }

    /// The API for a service account, `namespace/name`, or else for an administrator.
    pub fn service(&self, account: Option<&str>) -> LocalService {
        self.server.local_service(match account.and_then(|account| account.split_once('/')) {
            Some((namespace, name)) => User::service_account(namespace, name, ""),
            None => User { name: "admin".into(), ..User::api_server() },
        })
    }

    pub fn admin(&self, env: &Env) -> Client {
        Client::new(env.clone(), InProcess::<_, Full<Bytes>>::new(self.service(None))).named("keelstone-test")
    }
}

impl Run {
    /// From now on, every change of the store goes into the journal.
    pub fn record_changes(self: &Arc<Self>) {
        self.journal().revision = self.cluster.revision();
        let run = self.clone();
        self.env.spawn(async move {
            // A store that was held up doubts its quorum for a moment, and ends its watches.
            while run.journal().gap.is_none() {
                run.follow_store().await;
                // Nobody knows meanwhile whether the operator is idle.
                run.journal().touch();
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        });
    }

    /// Notes the changes after the journal's revision, until the watch ends.
    async fn follow_store(&self) {
        let (kv, start_revision): (Arc<dyn EtcdKv>, _) = (self.cluster.store.kv(), self.journal().revision + 1);
        let (key, range_end) = (vec![0].into(), vec![0].into());
        let all = WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
        let Ok(mut responses) = kv.watch(all).await else { return };
        while let Some(Ok(response)) = responses.next().await {
            if response.compact_revision > 0 {
                self.journal().gap = Some("the store was compacted before its changes were recorded".into());
            }
            for stored in response.events.into_iter().filter_map(|event| event.kv) {
                let revision = stored.mod_revision;
                let key = object_key(&String::from_utf8_lossy(&stored.key)).filter(|key| !self.job.spec.ignores(key));
                let change = key.map(|key| Change { revision, key, object: decode_stored(&stored.value).ok() });
                let change = change.filter(|change| !change.object.as_ref().is_some_and(is_hidden));
                self.journal().note_change(revision, change);
            }
        }
    }
}

/// Whether an object is part of the cluster or of the operator itself, and no result of the operator's work.
pub fn is_hidden(object: &Value) -> bool {
    is_built_in(object) || is_operator(object) || meta::annotation(object, LEADER_ANNOTATION).is_some()
}

/// The API server makes some of its own objects only after it is ready.
fn is_built_in(object: &Value) -> bool {
    match meta::managed_fields(object) {
        [] => meta::namespace(object) == "kube-system",
        entries => {
            entries.iter().all(|entry| entry["manager"] == "kube-apiserver" || entry["manager"] == FLOW_STATUS_MANAGER)
        }
    }
}

/// Of `/registry/<group or core>/<plural>/[<namespace>/]<name>`.
fn object_key(stored: &str) -> Option<String> {
    let (group, rest) = stored.strip_prefix(ROOT)?.split_once('/')?;
    let (plural, name) = rest.split_once('/')?;
    Some(key(&if group == "core" { plural.to_owned() } else { format!("{plural}.{group}") }, "", name))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use keelstone_etcd_api::{mvccpb::KeyValue, pb::RangeRequest};
    use keelstone_storage::testing::MemoryKv;

    use super::*;
    use crate::{constants::IGNORED_RESOURCES, recording::plural};

    /// Such an object would be in some recordings and not in others, which looks like a fault of the operator.
    #[tokio::test(start_paused = true)]
    async fn all_that_the_api_server_writes_after_its_start_is_hidden() {
        let (kv, key) = (MemoryKv::new(), Ca::new().unwrap().issue(API_NAMES.into_iter()).unwrap().key);
        let server = ApiServer::start(Env::os(), ApiServerConfig::new("test", &key), kv.clone()).await.unwrap();
        while !server.is_ready().await {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        tokio::time::sleep(Duration::from_secs(90)).await;
        let all = RangeRequest { key: ROOT.into(), range_end: vec![0].into(), ..Default::default() };
        let stored = kv.range(all).await.unwrap().kvs;
        let read = |kv: &KeyValue| object_key(&String::from_utf8_lossy(&kv.key)).zip(decode_stored(&kv.value).ok());
        let objects: Vec<_> =
            stored.iter().filter_map(read).filter(|(key, _)| !IGNORED_RESOURCES.contains(&plural(key))).collect();
        assert!(objects.iter().any(|(_, object)| object["status"]["conditions"][0]["type"] == "Dangling"));
        let shown: Vec<_> = objects.iter().filter(|(_, object)| !is_hidden(object)).map(|(key, _)| key).collect();
        assert_eq!(shown, [""; 0]);
    }
}
