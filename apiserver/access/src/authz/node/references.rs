//! The API objects that a pod refers to: its node may read them, and a mirror pod has none.

use serde_json::Value;

/// Where the parts of a volume name a Secret.
const SECRETS_OF_VOLUMES: [&str; 10] = [
    "/azureFile/secretName",
    "/cephfs/secretRef/name",
    "/cinder/secretRef/name",
    "/csi/nodePublishSecretRef/name",
    "/flexVolume/secretRef/name",
    "/iscsi/secretRef/name",
    "/rbd/secretRef/name",
    "/scaleIO/secretRef/name",
    "/secret/secretName",
    "/storageos/secretRef/name",
];

/// True for a pod that only shows what its node runs without the API server.
pub(crate) fn is_mirror(pod: &Value) -> bool {
    pod["metadata"]["annotations"].get("kubernetes.io/config.mirror").is_some()
}

/// `Value::pointer` for plain keys. That one allocates twice for each step, and each change of a pod takes dozens.
fn at<'a>(value: &'a Value, pointer: &str) -> Option<&'a Value> {
    pointer.strip_prefix('/').map_or(Some(value), |path| keelstone_machinery::lookup::at(value, path, b'/'))
}

/// The text at `pointer`, unless it is empty.
pub(crate) fn text<'a>(value: &'a Value, pointer: &str) -> Option<&'a str> {
    at(value, pointer).and_then(Value::as_str).filter(|text| !text.is_empty())
}

/// The list at `pointer`.
pub(crate) fn items<'a>(value: &'a Value, pointer: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
    at(value, pointer).and_then(Value::as_array).into_iter().flatten()
}

/// The sources of all projected volumes.
pub(crate) fn projected(pod: &Value) -> impl Iterator<Item = &Value> {
    items(pod, "/spec/volumes").flat_map(|volume| items(volume, "/projected/sources"))
}

/// The service account, also under its older name.
pub(crate) fn service_account(pod: &Value) -> Option<&str> {
    text(pod, "/spec/serviceAccountName").or_else(|| text(pod, "/spec/serviceAccount"))
}

/// The names of the Secrets that a pod reads.
pub fn secrets(pod: &Value) -> impl Iterator<Item = &str> {
    let of_volumes = items(pod, "/spec/volumes").flat_map(|v| SECRETS_OF_VOLUMES.iter().filter_map(|p| text(v, p)));
    items(pod, "/spec/imagePullSecrets")
        .filter_map(|reference| text(reference, "/name"))
        .chain(of_containers(pod, "/secretRef/name", "/valueFrom/secretKeyRef/name"))
        .chain(of_volumes)
        .chain(projected(pod).filter_map(|source| text(source, "/secret/name")))
}

pub(crate) fn config_maps(pod: &Value) -> impl Iterator<Item = &str> {
    of_containers(pod, "/configMapRef/name", "/valueFrom/configMapKeyRef/name")
        .chain(items(pod, "/spec/volumes").filter_map(|volume| text(volume, "/configMap/name")))
        .chain(projected(pod).filter_map(|source| text(source, "/configMap/name")))
}

/// The names of the objects that the variables of all containers refer to, in `envFrom` and in `env`.
fn of_containers<'a>(pod: &'a Value, whole: &'static str, key: &'static str) -> impl Iterator<Item = &'a str> {
    let lists = ["/spec/initContainers", "/spec/containers", "/spec/ephemeralContainers"];
    lists.into_iter().flat_map(move |list| items(pod, list)).flat_map(move |container| {
        let sources = items(container, "/envFrom").filter_map(move |source| text(source, whole));
        sources.chain(items(container, "/env").filter_map(move |variable| text(variable, key)))
    })
}

/// The claim that a volume of this pod is bound to.
pub(crate) fn claim_of_volume(pod: &Value, volume: &Value) -> Option<String> {
    if volume.get("ephemeral").is_some_and(|source| !source.is_null()) {
        return Some(format!("{}-{}", text(pod, "/metadata/name")?, text(volume, "/name")?));
    }
    text(volume, "/persistentVolumeClaim/claimName").map(str::to_owned)
}

/// The resource claims that the pod names, and the claims that were made for it.
pub(crate) fn resource_claims(pod: &Value) -> impl Iterator<Item = &str> {
    let lists = ["/spec/resourceClaims", "/status/resourceClaimStatuses"];
    let named = lists.into_iter().flat_map(|list| items(pod, list));
    named
        .filter_map(|claim| text(claim, "/resourceClaimName"))
        .chain(text(pod, "/status/extendedResourceClaimStatus/resourceClaimName"))
}
