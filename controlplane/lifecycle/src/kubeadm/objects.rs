//! The objects that `kubeadm init` would have made for `kubeadm join`: three ConfigMaps, and the rights to read them.

use base64::{Engine, engine::general_purpose::STANDARD};
use ipnet::IpNet;
use k8s_openapi::api::{
    core::v1::ConfigMap,
    rbac::v1::{ClusterRole, ClusterRoleBinding, Role, RoleBinding},
};
use keelstone_access::user::NODES_GROUP;
use keelstone_apiserver::constants::GIT_VERSION;
use keelstone_client::{Client, ClientResult, DeleteOptions, Informer, InformerOptions, Patch, PatchOptions, Store};
use keelstone_machinery::{codec, gvk::GroupVersionResource};
use serde::Deserialize;
use serde_json::{Value, json};

use super::kubelets::TOKEN_GROUP;
use crate::{
    Error,
    pki::Authority,
    record::{Record, store::RecordStore},
};

const PUBLIC: &str = "kube-public";
const SYSTEM: &str = "kube-system";
const CLUSTER_INFO: &str = "cluster-info";
const KUBEADM_CONFIG: &str = "kubeadm-config";
const KUBELET_CONFIG: &str = "kubelet-config";
const CLUSTER_CONFIGURATION: &str = "ClusterConfiguration";
/// The name of the roles and bindings, or its beginning. They differ from kubeadm's, so that `disable` takes only its own.
const RIGHTS: &str = "keelstone:kubeadm";

/// The part of kubeadm's ClusterConfiguration that the network of a node needs.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Networking {
    #[serde(with = "crate::plan::text")]
    pub pod_subnet: IpNet,
    #[serde(with = "crate::plan::text")]
    pub service_subnet: IpNet,
    pub dns_domain: String,
}

impl Networking {
    pub async fn read(client: &Client) -> Result<Self, String> {
        #[derive(Deserialize)]
        struct Configuration {
            networking: Networking,
        }
        let found = client.namespaced::<ConfigMap>(SYSTEM).get(KUBEADM_CONFIG).await.map_err(|e| e.to_string())?;
        let text = found.data.unwrap_or_default().remove(CLUSTER_CONFIGURATION).unwrap_or_default();
        let invalid = |why: String| format!("the ConfigMap {SYSTEM}/{KUBEADM_CONFIG}: {why}");
        let document = codec::decode_yaml(text.as_bytes()).map_err(|error| invalid(error.message))?.object;
        Ok(Configuration::deserialize(document).map_err(|error| invalid(error.to_string()))?.networking)
    }
}

fn yaml(value: &Value) -> String {
    codec::encode_yaml(value).unwrap_or_default()
}

/// The one address by which kubelets reach the API.
pub fn endpoint(record: &Record) -> String {
    let first_master = || record.settings.plan.contexts().into_iter().next().map(|(_, address)| address);
    record.settings.shared_endpoint().or_else(first_master).unwrap_or_default()
}

/// What a new node learns before it trusts the cluster. The controller `bootstrap_tokens` signs it.
fn cluster_info(record: &Record) -> String {
    let cluster = json!({
        "server": format!("https://{}", endpoint(record)),
        "certificate-authority-data": STANDARD.encode(record.keys.bundle(Authority::Api)),
    });
    yaml(&json!({"apiVersion": "v1", "kind": "Config", "clusters": [{"name": "", "cluster": cluster}]}))
}

fn config_maps(record: &Record) -> [Value; 3] {
    let kubeadm = json!({
        "apiVersion": "kubeadm.k8s.io/v1beta4",
        "kind": CLUSTER_CONFIGURATION,
        "kubernetesVersion": GIT_VERSION.split('+').next(),
        "networking": {
            "podSubnet": record.settings.plan.cluster_cidr.to_string(),
            "serviceSubnet": record.settings.plan.service_cidrs().first().map(ToString::to_string),
            "dnsDomain": "cluster.local",
        },
    });
    // kubeadm adds the rest. Masters accept no certificate that a kubelet has signed itself.
    let kubelet = json!({"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration", "serverTLSBootstrap": true});
    [
        (PUBLIC, CLUSTER_INFO, "kubeconfig", cluster_info(record)),
        (SYSTEM, KUBEADM_CONFIG, CLUSTER_CONFIGURATION, yaml(&kubeadm)),
        (SYSTEM, KUBELET_CONFIG, "kubelet", yaml(&kubelet)),
    ]
    .map(|(namespace, name, key, text)| object::<ConfigMap>(namespace, name, json!({"data": {key: text}})))
}

/// No binding approves requests for certificates: the record decides these.
fn rights() -> Vec<Value> {
    let get = |resource: &str, names: &[&str]| json!({"rules": [{"verbs": ["get"], "apiGroups": [""], "resources": [resource], "resourceNames": names}]});
    let bind = |kind: &str, role: &str, groups: &[&str]| {
        let subjects: Vec<Value> = groups.iter().map(|group| json!({"kind": "Group", "name": group})).collect();
        json!({"roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": kind, "name": role}, "subjects": subjects})
    };
    let everywhere = |suffix: &str, role: &str, group: &str| {
        object::<ClusterRoleBinding>("", &format!("{RIGHTS}-{suffix}"), bind("ClusterRole", role, &[group]))
    };
    vec![
        object::<Role>(PUBLIC, RIGHTS, get("configmaps", &[CLUSTER_INFO])),
        object::<RoleBinding>(PUBLIC, RIGHTS, bind("Role", RIGHTS, &["system:unauthenticated"])),
        object::<Role>(SYSTEM, RIGHTS, get("configmaps", &[KUBEADM_CONFIG, KUBELET_CONFIG])),
        object::<RoleBinding>(SYSTEM, RIGHTS, bind("Role", RIGHTS, &[TOKEN_GROUP, NODES_GROUP])),
        object::<ClusterRole>("", RIGHTS, get("nodes", &[])),
        everywhere("get-nodes", RIGHTS, TOKEN_GROUP),
        everywhere("bootstrap", "system:node-bootstrapper", TOKEN_GROUP),
        // A worker has these rights by a second certificate; a kubelet has only one.
        everywhere("routes", "system:node-proxier", NODES_GROUP),
        everywhere("network-policies", "keelstone:network-policies", NODES_GROUP),
    ]
}

fn object<T: k8s_openapi::Resource>(namespace: &str, name: &str, mut content: Value) -> Value {
    content["apiVersion"] = T::API_VERSION.into();
    content["kind"] = T::KIND.into();
    content["metadata"] = json!({"namespace": namespace, "name": name});
    content
}

/// The collection that an object belongs to, and its name there.
fn place<'a>(client: &Client, object: &'a Value) -> (keelstone_client::DynamicApi, &'a str) {
    let text = |pointer: &str| object.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
    let (group, version) = text("/apiVersion").split_once('/').unwrap_or(("", "v1"));
    let resource = GroupVersionResource::new(group, version, &format!("{}s", text("/kind").to_lowercase()));
    (client.dynamic(&resource).within(text("/metadata/namespace")), text("/metadata/name"))
}

/// Makes all objects. A ConfigMap that exists stays as it is: the administrator may have changed it.
pub(crate) async fn create(client: &Client, record: &Record) -> ClientResult<()> {
    let (options, maps) = (PatchOptions { force: true, ..PatchOptions::default() }, config_maps(record));
    for object in maps.iter().chain(&rights()) {
        let (api, name) = place(client, object);
        if !maps.contains(object) || api.get_opt(name).await?.is_none() {
            api.patch(name, &Patch::Apply(object.clone()), &options).await?;
        }
    }
    Ok(())
}

/// Deletes the rights. The ConfigMaps stay, with the administrator's changes.
pub(crate) async fn delete_rights(client: &Client) -> ClientResult<()> {
    for object in rights() {
        let (api, name) = place(client, &object);
        match api.delete(name, &DeleteOptions::default()).await {
            Err(error) if !error.is_not_found() => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

/// Gives the `cluster-info` of an imported cluster, if it has one, the current CA.
pub(crate) async fn replace_cluster_info(client: &Client, record: &Record) -> ClientResult<()> {
    let change = Patch::Merge(json!({"data": {"kubeconfig": cluster_info(record)}}));
    match client.namespaced::<ConfigMap>(PUBLIC).patch(CLUSTER_INFO, &change, &PatchOptions::default()).await {
        Err(error) if !error.is_not_found() => Err(error),
        _ => Ok(()),
    }
}

pub(crate) fn cluster_info_informer(client: &Client) -> Informer<ConfigMap> {
    Informer::spawn(client.namespaced(PUBLIC), InformerOptions::fields(format!("metadata.name={CLUSTER_INFO}")))
}

/// Gives `cluster-info` the current authority and address. A master's own copy of the record may be behind, and two masters
/// would then undo each other's writes.
pub(crate) async fn refresh_cluster_info(
    client: &Client,
    info: &Store<ConfigMap>,
    store: &RecordStore,
) -> Result<(), Error> {
    let Some(mut map) = info.get_in(PUBLIC, CLUSTER_INFO).map(|found| (*found).clone()) else { return Ok(()) };
    let current = cluster_info(&store.read().await?);
    if map.data.get_or_insert_default().insert("kubeconfig".to_owned(), current.clone()) != Some(current) {
        client.namespaced::<ConfigMap>(PUBLIC).update(&map).await?;
    }
    Ok(())
}
