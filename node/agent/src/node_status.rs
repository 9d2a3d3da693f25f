//! Registers the Node and reports its status.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use k8s_openapi::{
    api::core::v1::{
        ContainerImage, Node, NodeAddress, NodeCondition, NodeDaemonEndpoints, NodeSpec, NodeStatus, NodeSystemInfo,
        Taint,
    },
    apimachinery::pkg::{
        api::resource::Quantity,
        apis::meta::v1::{ObjectMeta, Time},
    },
    jiff::Timestamp,
};
use keelstone_client::{ClientResult, Informer, InformerOptions, Object, Patch, PatchOptions};
use keelstone_machinery::node_features;
use serde_json::{Value, json};

use crate::{
    agent::Shared,
    config::AgentConfig,
    constants::{NODE_IMAGE_NAMES_MAX, NODE_IMAGES_MAX, NODE_STATUS_S_MAX, RUNTIME_SILENT_S_MAX},
    eviction::signals::Condition,
    images::Image,
    node_events::{self, NodeEvents},
    offer::{self, HugePages},
    retry::Retry,
    volumes::provisioned,
};

/// This annotation names the folder of the node in which local volumes are made.
const CLAIMS: &str = "keelstone.io/volumes";
/// Says that a controller attaches the node's volumes, not the node itself.
const ATTACHED_BY_CONTROLLER: &str = "volumes.kubernetes.io/controller-managed-attach-detach";
/// The condition by which the controllers take a silent node out of Services. A node that reports is not silent.
const UNREACHABLE: &str = "keelstone.io/Unreachable";
/// Keeps pods away from a node until a cloud controller manager has initialised it.
const UNINITIALIZED: &str = "node.cloudprovider.kubernetes.io/uninitialized";
/// This annotation tells a cloud controller manager which of the machine's addresses are to be the node's.
const PROVIDED_ADDRESSES: &str = "alpha.kubernetes.io/provided-node-ip";
/// Sizes that processors have.
const HUGE_PAGES_KIB: [u64; 5] = [64, 2 << 10, 32 << 10, 512 << 10, 1 << 20];

/// Registers the node, then reports its status at least once in each period.
pub async fn report_forever(shared: Arc<Shared>) {
    let period = shared.config.status_period;
    let (mut retry, mut events) = (Retry::within(period), NodeEvents::default());
    let name = &shared.config.node_name;
    let watch =
        || Informer::spawn(shared.client.resource::<Node>(), InformerOptions::fields(format!("metadata.name={name}")));
    let (mut informer, mut unchanged) = (None, None);
    loop {
        match report(&shared, unchanged.take(), &mut events).await {
            Ok(settled) => {
                retry = Retry::within(period);
                // A volume that is to be mounted waits until the API knows.
                tokio::select! {
                    biased;
                    () = shared.csi.in_use.due() => {}
                    () = shared.shutdown.changed() => {}
                    // The node may have been marked as lost, and the informer may not be back yet.
                    () = shared.heartbeat_resumed.notified() => {}
                    () = tokio::time::sleep(period) => {
                        // Started late: many nodes that come at once first have to register.
                        let informer = informer.get_or_insert_with(watch);
                        unchanged = informer.store().get(name).filter(|node| settled.as_deref() == Some(node.resource_version()));
                    }
                }
            }
            Err(error) => {
                tracing::debug!(%error, "the node's status could not be written and will be retried");
                tokio::time::sleep(retry.pause(&shared.env)).await;
            }
        }
    }
}

async fn read_or_register(shared: &Shared) -> ClientResult<Arc<Node>> {
    let api = shared.client.resource::<Node>();
    let name = shared.config.node_name.clone();
    let mut node = match api.get_opt(&name).await? {
        Some(node) => node,
        None => match api.create(&new_node(shared)).await {
            Err(error) if error.is_already_exists() => api.get(&name).await?,
            created => created?,
        },
    };
    node.slim();
    shared.set_node(node.clone());
    Ok(Arc::new(node))
}

/// Writes what has changed. The Node is read unless it is `unchanged` since the last report. Returns its resourceVersion if
/// its status needed no write: after a write the informer may be behind.
async fn report(
    shared: &Shared,
    unchanged: Option<Arc<Node>>,
    events: &mut NodeEvents,
) -> ClientResult<Option<String>> {
    let (api, name) = (shared.client.resource::<Node>(), shared.config.node_name.clone());
    // The files that describe the machine are read again with the Node, which is every few minutes.
    let known_info = unchanged.as_ref().and_then(|node| node.status.as_ref()?.node_info.clone());
    let node = match unchanged {
        Some(node) => node,
        None => read_or_register(shared).await?,
    };
    events.note_node(shared, &node);
    let runtime = shared.runtime.version().await;
    let in_use = shared.csi.attached_in_use();
    let mut status = node_status(shared, &node, runtime.as_deref().map_err(|error| error.node_message()), &in_use);
    let container_runtime_version = runtime.as_deref().unwrap_or_default().to_owned();
    status.node_info =
        Some(NodeSystemInfo { container_runtime_version, ..known_info.unwrap_or_else(|| system_info(shared)) });
    if let Some(store) = shared.runtime.images().filter(|_| runtime.is_ok()) {
        status.images = store.images().await.ok().map(largest).filter(|images| !images.is_empty());
    }
    let mut missing = labels(&shared.config);
    missing.retain(|name, value| node.label(name) != Some(value.as_str()));
    let annotations = annotations(shared, &node);
    if !missing.is_empty() || !annotations.is_empty() {
        let mut body = json!({"metadata": {"labels": missing}});
        if !annotations.is_empty() {
            body["metadata"]["annotations"] = json!(annotations);
        }
        api.patch(&name, &Patch::Merge(body), &PatchOptions::default()).await?;
    }
    if !is_news(node.status.as_ref(), &status, now(shared)) {
        shared.csi.in_use.told(in_use);
        return Ok(node.metadata.resource_version.clone());
    }
    let body = status_patch(node.status.as_ref(), &status);
    api.patch_status(&name, &Patch::Strategic(body), &PatchOptions::default()).await?;
    shared.csi.in_use.told(in_use);
    node_events::note_status(shared, &node, &status);
    Ok(None)
}

/// The configured labels, and the older names of two of them, by which many charts still select nodes.
fn labels(config: &AgentConfig) -> BTreeMap<String, String> {
    let older = |name: &str| Some((format!("beta.{name}"), config.labels.get(name)?.clone()));
    ["kubernetes.io/os", "kubernetes.io/arch"].into_iter().filter_map(older).chain(config.labels.clone()).collect()
}

/// The agent's annotations that the Node does not have right; `None` takes one away.
fn annotations(shared: &Shared, node: &Node) -> BTreeMap<&'static str, Option<String>> {
    let mut own = BTreeMap::from([(PROVIDED_ADDRESSES, provided_addresses(shared))]);
    if shared.runtime.has_files() {
        // Where the provisioner of local volumes may name folders.
        own.insert(CLAIMS, Some(provisioned::folder(&shared.config).display().to_string()));
        own.insert(ATTACHED_BY_CONTROLLER, Some("true".into()));
    }
    own.retain(|name, value| node.annotation(name) != value.as_deref());
    own
}

fn provided_addresses(shared: &Shared) -> Option<String> {
    shared.options.external_cloud_provider.then(|| shared.config.addresses().join(","))
}

fn addresses(config: &AgentConfig) -> Vec<NodeAddress> {
    let address = |kind: &str, address: String| NodeAddress { type_: kind.into(), address };
    let internal = config.addresses().into_iter().map(|ip| address("InternalIP", ip));
    internal.chain([address("Hostname", config.node_name.clone())]).collect()
}

/// The extended resources that are still allocatable, though their capacity has been removed.
fn withdrawn<'a>(told: Option<&'a NodeStatus>, status: &'a NodeStatus) -> impl Iterator<Item = &'a String> {
    let allocatable = told.into_iter().flat_map(|told| told.allocatable.iter().flat_map(BTreeMap::keys));
    allocatable
        .filter(|name| name.contains('/') && status.allocatable.as_ref().is_some_and(|own| !own.contains_key(*name)))
}

/// A strategic patch merges addresses by their type, and a dual-stack node has two of one type: its list is replaced.
/// Addresses of the types that others write stay.
fn status_patch(told: Option<&NodeStatus>, status: &NodeStatus) -> Value {
    let was_unreachable = is_called_unreachable(told);
    let mut patch = json!({"status": status});
    withdrawn(told, status).for_each(|name| patch["status"]["allocatable"][name] = Value::Null);
    let [told, own] = [told, Some(status)].map(|of| of.and_then(|of| of.addresses.as_deref()).unwrap_or_default());
    let types = |all: &[NodeAddress]| all.iter().map(|address| address.type_.clone()).collect::<BTreeSet<_>>();
    if !own.is_empty() && [told, own].iter().any(|all| types(all).len() < all.len()) {
        let own_types = types(own);
        let all = own.iter().chain(told.iter().filter(|address| !own_types.contains(&address.type_)));
        patch["status"]["addresses"] =
            all.map(|address| json!(address)).chain([json!({"$patch": "replace"})]).collect();
    }
    if let Some(conditions) = patch["status"]["conditions"].as_array_mut().filter(|_| was_unreachable) {
        conditions.push(json!({"type": UNREACHABLE, "$patch": "delete"}));
    }
    patch
}

fn is_called_unreachable(told: Option<&NodeStatus>) -> bool {
    told.iter().flat_map(|told| told.conditions.iter().flatten()).any(|condition| condition.type_ == UNREACHABLE)
}

/// Whether the status must be written: it has changed, or the last write is too old.
fn is_news(told: Option<&NodeStatus>, status: &NodeStatus, now: Timestamp) -> bool {
    let own: Vec<&str> = status.conditions.iter().flatten().map(|c| c.type_.as_str()).collect();
    let conditions = told.iter().flat_map(|s| s.conditions.iter().flatten());
    let heartbeats = conditions.filter(|c| own.contains(&c.type_.as_str())).map(|c| c.last_heartbeat_time.as_ref());
    let oldest = heartbeats.map(|at| at.map_or(i64::MIN, |at| at.0.as_second())).min();
    let is_old = oldest.is_none_or(|at| now.as_second().saturating_sub(at) >= NODE_STATUS_S_MAX);
    let in_use = |status: Option<&NodeStatus>| status.and_then(|s| s.volumes_in_use.clone()).unwrap_or_default();
    // A volume that is not used any more is news too.
    is_old
        || is_called_unreachable(told)
        || withdrawn(told, status).next().is_some()
        || in_use(told) != in_use(Some(status))
        || !says(&serde_json::to_value(told).unwrap_or_default(), &serde_json::to_value(status).unwrap_or_default())
}

/// Whether the reported status `told` has all that is in `status`; the times of heartbeats do not count.
fn says(told: &Value, status: &Value) -> bool {
    match (told, status) {
        (Value::Object(told), Value::Object(status)) => status
            .iter()
            .filter(|(field, _)| *field != "lastHeartbeatTime")
            .all(|(field, value)| told.get(field).is_some_and(|told| says(told, value))),
        (Value::Array(told), Value::Array(status)) => status.iter().all(|s| told.iter().any(|t| says(t, s))),
        _ => told == status,
    }
}

fn new_node(shared: &Shared) -> Node {
    let (config, options) = (&shared.config, &shared.options);
    let mut taints = options.taints.clone();
    if options.external_cloud_provider && !taints.iter().any(|taint| taint.key == UNINITIALIZED) {
        let (key, value) = (UNINITIALIZED.into(), Some("true".into()));
        taints.push(Taint { key, value, effect: "NoSchedule".into(), time_added: None });
    }
    Node {
        metadata: ObjectMeta {
            name: Some(config.node_name.clone()),
            labels: Some(labels(config)),
            annotations: provided_addresses(shared).map(|all| [(PROVIDED_ADDRESSES.into(), all)].into()),
            ..ObjectMeta::default()
        },
        spec: Some(NodeSpec {
            pod_cidr: Some(config.pod_cidr.clone()).filter(|c| !c.is_empty()),
            pod_cidrs: (!config.pod_cidr.is_empty())
                .then(|| [&config.pod_cidr].into_iter().chain(&config.settings.pod_cidr_ipv6).cloned().collect()),
            provider_id: options.provider_id.clone(),
            taints: Some(taints).filter(|taints| !taints.is_empty()),
            ..NodeSpec::default()
        }),
        // A later write could undo that of a quick cloud controller.
        status: options
            .external_cloud_provider
            .then(|| NodeStatus { addresses: Some(addresses(config)), ..NodeStatus::default() }),
    }
}

pub(crate) fn now(shared: &Shared) -> Timestamp {
    let since = shared.env.wall_now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    let micros = i64::try_from(since.as_micros()).unwrap_or(i64::MAX);
    Timestamp::from_microsecond(micros).unwrap_or_default()
}

/// The status as the node sees itself. Conditions keep the time of their last change.
fn node_status(shared: &Shared, node: &Node, runtime: Result<&str, String>, in_use: &BTreeSet<String>) -> NodeStatus {
    let config = &shared.config;
    let now = Time(Timestamp::from_second(now(shared).as_second()).unwrap_or_default());
    let old = node.status.as_ref().and_then(|s| s.conditions.clone()).unwrap_or_default();
    let condition = |name: &str, status: &str, reason: &str, message: &str| {
        let before = old.iter().find(|c| c.type_ == name && c.status == status);
        NodeCondition {
            type_: name.into(),
            status: status.into(),
            reason: Some(reason.into()),
            message: Some(message.into()),
            last_heartbeat_time: Some(now.clone()),
            last_transition_time: before.and_then(|c| c.last_transition_time.clone()).or_else(|| Some(now.clone())),
        }
    };
    let silent_s = shared.runtime_silent_for().as_secs();
    let ready = match &runtime {
        _ if shared.shutdown.has_begun() => condition("Ready", "False", "KubeletNotReady", "node is shutting down"),
        Ok(_) if silent_s >= RUNTIME_SILENT_S_MAX => {
            let message = format!("the container runtime has not listed its containers for {silent_s} s");
            condition("Ready", "False", "KubeletNotReady", &message)
        }
        Ok(_) => condition("Ready", "True", "KubeletReady", "the agent is posting ready status"),
        Err(said) => condition("Ready", "False", "KubeletNotReady", said),
    };
    let short = shared.eviction.conditions(shared.env.now());
    let pressure = |kind: Condition, [fine, pressed]: [&str; 2], what: &str| match short.contains(&kind) {
        true => condition(kind.name(), "True", pressed, &format!("the node is low on {what}")),
        false => condition(kind.name(), "False", fine, &format!("the node has enough {what}")),
    };
    let mut conditions = vec![
        pressure(Condition::Memory, ["KubeletHasSufficientMemory", "KubeletHasInsufficientMemory"], "memory"),
        pressure(Condition::Disk, ["KubeletHasNoDiskPressure", "KubeletHasDiskPressure"], "disk space"),
        pressure(Condition::Processes, ["KubeletHasSufficientPID", "KubeletHasInsufficientPID"], "process ids"),
        ready,
    ];
    let policies = config.settings.network_gate.as_ref().and_then(|gate| gate.condition());
    conditions.extend(policies.map(|is| condition("NetworkPolicyUnavailable", is.status, is.reason, &is.message)));
    let [mut capacity, mut allocatable] = offer::resources(config, &huge_pages(shared))
        .map(|all| all.into_iter().map(|(name, amount)| (name, Quantity(amount))).collect::<BTreeMap<_, _>>());
    for (name, (all, healthy)) in shared.devices.counts() {
        capacity.insert(name.clone(), Quantity(all.to_string()));
        allocatable.insert(name, Quantity(healthy.to_string()));
    }
    // An administrator advertises an extended resource by its capacity alone.
    let advertised = node.status.iter().flat_map(|told| told.capacity.iter().flatten());
    for (name, amount) in advertised.filter(|(name, _)| name.contains('/')) {
        allocatable.entry(name.clone()).or_insert_with(|| amount.clone());
    }
    let has_addresses = node.status.iter().flat_map(|told| &told.addresses).any(|all| !all.is_empty());
    let are_the_clouds = shared.options.external_cloud_provider && has_addresses;
    NodeStatus {
        addresses: (!are_the_clouds).then(|| addresses(config)),
        capacity: Some(capacity),
        allocatable: Some(allocatable),
        conditions: Some(conditions),
        daemon_endpoints: Some(NodeDaemonEndpoints {
            kubelet_endpoint: Some(k8s_openapi::api::core::v1::DaemonEndpoint { port: i32::from(config.port) }),
        }),
        declared_features: Some(node_features::OF_AGENT.map(String::from).into()),
        volumes_in_use: volumes_in_use(node, in_use),
        ..NodeStatus::default()
    }
}

/// The images by which the scheduler prefers this node; of each first the names with a digest.
fn largest(mut images: Vec<Image>) -> Vec<ContainerImage> {
    images.retain(|image| !image.names.is_empty());
    images.sort_by(|a, b| (b.bytes, &a.id).cmp(&(a.bytes, &b.id)));
    let shown = |Image { mut names, bytes, .. }: Image| {
        names.sort_by_key(|name| (!name.contains('@'), name.clone()));
        names.truncate(NODE_IMAGE_NAMES_MAX);
        ContainerImage { names: Some(names), size_bytes: i64::try_from(bytes).ok().filter(|bytes| *bytes > 0) }
    };
    images.into_iter().take(NODE_IMAGES_MAX).map(shown).collect()
}

fn huge_pages(shared: &Shared) -> HugePages {
    let reserved = |kib: u64| {
        let path = format!("/sys/kernel/mm/hugepages/hugepages-{kib}kB/nr_hugepages");
        let text = shared.env.disk().read(path.as_ref()).ok()?;
        let pages: u64 = String::from_utf8_lossy(&text).trim().parse().ok()?;
        Some((kib << 10, pages.saturating_mul(kib << 10)))
    };
    HUGE_PAGES_KIB.into_iter().filter_map(reserved).collect()
}

/// Absent as long as there has never been one.
fn volumes_in_use(node: &Node, in_use: &BTreeSet<String>) -> Option<Vec<String>> {
    let told = node.status.as_ref().is_some_and(|status| status.volumes_in_use.is_some());
    (told || !in_use.is_empty()).then(|| in_use.iter().cloned().collect())
}

fn system_info(shared: &Shared) -> NodeSystemInfo {
    let read = |path: &str| {
        let text = shared.env.disk().read(std::path::Path::new(path)).ok();
        text.map(|t| String::from_utf8_lossy(&t).trim().to_owned()).unwrap_or_default()
    };
    NodeSystemInfo {
        architecture: architecture().into(),
        boot_id: read("/proc/sys/kernel/random/boot_id"),
        kernel_version: read("/proc/sys/kernel/osrelease"),
        kube_proxy_version: String::new(),
        kubelet_version: format!("v1.37.0-keelstone.{}", env!("CARGO_PKG_VERSION")),
        machine_id: read("/etc/machine-id"),
        operating_system: "linux".into(),
        os_image: os_image(&read("/etc/os-release")),
        system_uuid: Some(read("/sys/class/dmi/id/product_uuid"))
            .filter(|uuid| !uuid.is_empty())
            .unwrap_or_else(|| shared.config.node_name.clone()),
        ..NodeSystemInfo::default()
    }
}

/// The machine's architecture, as images and Go programs name it.
pub fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "x86" => "386",
        "aarch64" => "arm64",
        "powerpc64" => "ppc64le",
        other => other,
    }
}

/// The operating system's own name for people.
fn os_image(release: &str) -> String {
    let name = release.lines().find_map(|line| line.strip_prefix("PRETTY_NAME="));
    name.map(|name| name.trim_matches('"').to_owned()).filter(|n| !n.is_empty()).unwrap_or_else(|| "Linux".into())
}

#[cfg(test)]
mod tests {
    use keelstone_machinery::{gvk::GroupVersionKind, patch::strategic_merge_patch};

    use super::*;

    fn status(ready: &str, heartbeat_unix_s: i64) -> NodeStatus {
        let time = Timestamp::from_second(heartbeat_unix_s).unwrap().to_string();
        let ready = json!({"type": "Ready", "status": ready, "lastHeartbeatTime": time});
        serde_json::from_value(json!({"conditions": [ready], "capacity": {"cpu": "1"}})).unwrap()
    }

    #[test]
    fn a_status_is_written_when_it_says_something_new_or_is_old() {
        let now = Timestamp::from_second(1000 + NODE_STATUS_S_MAX).unwrap();
        let mut told = status("True", 1001);
        let network = json!({"type": "NetworkUnavailable", "status": "False"});
        told.conditions.as_mut().unwrap().push(serde_json::from_value(network).unwrap());
        assert!(!is_news(Some(&told), &status("True", 1300), now));
        assert!(is_news(Some(&told), &status("False", 1300), now));
        assert!(is_news(Some(&status("Unknown", 1001)), &status("True", 1300), now));
        assert!(is_news(Some(&status("True", 1000)), &status("True", 1300), now), "too old");
        assert!(is_news(None, &status("True", 1300), now));
    }

    #[test]
    fn a_node_that_is_called_unreachable_removes_that_condition() {
        let (now, own) = (Timestamp::from_second(1001).unwrap(), status("True", 1001));
        let mut told = status("True", 1000);
        let unreachable = json!({"type": UNREACHABLE, "status": "True"});
        told.conditions.as_mut().unwrap().push(serde_json::from_value(unreachable).unwrap());
        assert!(is_news(Some(&told), &own, now));
        let (node, patch) = (json!({"status": told}), status_patch(Some(&told), &own));
        let patched = strategic_merge_patch(&GroupVersionKind::new("", "v1", "Node"), &node, &patch).unwrap();
        assert_eq!(patched["status"], json!(own));
    }

    #[test]
    fn both_addresses_of_a_dual_stack_node_outlast_its_patches() {
        let addresses = |all: &[(&str, &str)]| -> Value {
            all.iter().map(|(kind, address)| json!({"type": kind, "address": address})).collect()
        };
        let (v4, v6, others) = (("InternalIP", "10.0.0.1"), ("InternalIP", "fd00::1"), ("ExternalIP", "192.0.2.1"));
        for (told, own) in
            [(&[v4, v6, others][..], &[v4, v6][..]), (&[v4, others], &[v4, v6]), (&[v4, v6, others], &[v4])]
        {
            let [told_status, status] = [told, own].map(|all| json!({"addresses": addresses(all)}));
            let node = json!({"status": told_status});
            let [told_status, status] = [told_status, status].map(|of| serde_json::from_value(of).unwrap());
            let patch = status_patch(Some(&told_status), &status);
            let patched = strategic_merge_patch(&GroupVersionKind::new("", "v1", "Node"), &node, &patch).unwrap();
            assert_eq!(patched["status"]["addresses"], addresses(&[own, &[others]].concat()));
        }
    }

    #[test]
    fn the_operating_system_has_its_own_name() {
        assert_eq!(os_image("ID=debian\nPRETTY_NAME=\"Debian GNU/Linux 12\"\n"), "Debian GNU/Linux 12");
        assert_eq!(os_image(""), "Linux");
    }

    #[test]
    fn the_largest_images_are_listed() {
        let names: Vec<String> =
            (0..NODE_IMAGE_NAMES_MAX).map(|tag| format!("i:{tag}")).chain(["i@sha256:1".into()]).collect();
        let image = |bytes| Image { names: names.clone(), bytes, ..Image::default() };
        let listed = largest((1..=NODE_IMAGES_MAX as u64 + 1).map(image).collect());
        assert_eq!((listed.len(), listed[NODE_IMAGES_MAX - 1].size_bytes), (NODE_IMAGES_MAX, Some(2)));
        assert_eq!(listed[0].names.as_deref().unwrap(), ["i@sha256:1", "i:0", "i:1", "i:2", "i:3"]);
    }
}
