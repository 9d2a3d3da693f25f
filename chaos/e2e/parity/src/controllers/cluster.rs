//! A client and informers for one cluster, which all programs share.

use std::sync::Arc;

use keelstone_client::{Client, DynamicApi, DynamicObject, Informer, InformerOptions};
use keelstone_machinery::gvk::{GroupVersionResource, parse_api_version};

/// The kinds that make up a program's state, with their API versions.
const KINDS: [(&str, &str); 18] = [
    ("ControllerRevision", "apps/v1"),
    ("CronJob", "batch/v1"),
    ("DaemonSet", "apps/v1"),
    ("Deployment", "apps/v1"),
    ("EndpointSlice", "discovery.k8s.io/v1"),
    ("Endpoints", "v1"),
    ("Event", "v1"),
    ("Job", "batch/v1"),
    ("Node", "v1"),
    ("PersistentVolume", "v1"),
    ("PersistentVolumeClaim", "v1"),
    ("Pod", "v1"),
    ("PodDisruptionBudget", "policy/v1"),
    ("ReplicaSet", "apps/v1"),
    ("ReplicationController", "v1"),
    ("ResourceQuota", "v1"),
    ("Secret", "v1"),
    ("StatefulSet", "apps/v1"),
];
/// The names of a program's PersistentVolumes are its namespace and one of these.
const VOLUMES: [&str; 3] = ["a", "b", "c"];

/// An object and its kind, which the items of a list lack.
pub(super) type Cached = (&'static str, Arc<DynamicObject>);

pub struct Cluster {
    pub(super) client: Client,
    informers: Vec<(&'static str, Informer<DynamicObject>)>,
}

impl Cluster {
    /// `client` is an administrator's.
    pub async fn watch(client: Client) -> Self {
        let mut cluster = Self { client, informers: Vec::new() };
        for (kind, _) in KINDS {
            let informer = Informer::spawn(cluster.api(kind, ""), InformerOptions::default());
            informer.wait_synced().await;
            cluster.informers.push((kind, informer));
        }
        cluster
    }

    /// The API of one of [`KINDS`], or of any kind of the core group.
    pub(super) fn api(&self, kind: &str, namespace: &str) -> DynamicApi {
        let api_version = KINDS.iter().find(|(known, _)| *known == kind).map_or("v1", |(_, api_version)| api_version);
        api_of(&self.client, api_version, kind).within(if kind == "PersistentVolume" { "" } else { namespace })
    }

    /// The objects of the namespace, and these nodes.
    pub(super) fn objects(&self, namespace: &str, nodes: &[String]) -> Vec<Cached> {
        let of_kind = |(kind, informer): &(&'static str, Informer<DynamicObject>)| {
            let (kind, store) = (*kind, informer.store());
            let objects = match kind {
                "Node" => nodes.iter().filter_map(|name| store.get(name)).collect(),
                "PersistentVolume" => {
                    VOLUMES.iter().filter_map(|end| store.get(&format!("{namespace}-{end}"))).collect()
                }
                _ => store.list_in(namespace),
            };
            objects.into_iter().map(move |object| (kind, object))
        };
        self.informers.iter().flat_map(of_kind).collect()
    }
}

pub(super) fn api_of(client: &Client, api_version: &str, kind: &str) -> DynamicApi {
    let (group, version) = parse_api_version(api_version);
    let ending = match kind {
        "Endpoints" => "",
        _ if kind.ends_with('s') => "es",
        _ => "s",
    };
    client.dynamic(&GroupVersionResource::new(group, version, &(kind.to_lowercase() + ending)))
}
