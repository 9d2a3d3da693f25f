//! Drivers that come to this node and leave it, as the API shows them: in the node's CSINode, its labels, and an annotation
//! that controllers of drivers read.

use std::{collections::BTreeMap, path::Path, sync::Arc, time::Duration};

use k8s_openapi::{
    api::{
        core::v1::Node,
        storage::v1::{CSINode, CSINodeDriver, VolumeNodeResources},
    },
    apimachinery::pkg::apis::meta::v1::OwnerReference,
};
use keelstone_client::{ClientResult, Object, Patch, PatchOptions};
use keelstone_plugin_api::csi::NodeGetInfoResponse;
use serde_json::{Value, json};

use super::{Csi, Driver};
use crate::{agent::Shared, constants::CSI_LIMITS_POLL_S};

const NODE_IDS: &str = "csi.volume.kubernetes.io/nodeid";

/// The driver's entry in the CSINode.
fn entry(name: &str, info: &NodeGetInfoResponse) -> CSINodeDriver {
    let topology = info.accessible_topology.as_ref();
    let count = i32::try_from(info.max_volumes_per_node).unwrap_or(i32::MAX);
    CSINodeDriver {
        name: name.to_owned(),
        node_id: info.node_id.clone(),
        topology_keys: topology.map(|topology| topology.segments.keys().cloned().collect()),
        allocatable: (count > 0).then_some(VolumeNodeResources { count: Some(count) }),
    }
}

/// The annotation with the driver's id for this node, or without it. `None` if it says so already.
fn node_ids(node: &Node, driver: &str, id: Option<&str>) -> Option<Value> {
    let old: BTreeMap<String, String> =
        node.annotation(NODE_IDS).and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
    let mut new = old.clone();
    match id {
        Some(id) => drop(new.insert(driver.to_owned(), id.to_owned())),
        None => drop(new.remove(driver)),
    }
    (new != old).then(|| if new.is_empty() { Value::Null } else { json!(json!(new).to_string()) })
}

/// A label that the driver wants and that has another value already.
fn collision(node: &Node, wanted: &BTreeMap<String, String>) -> Option<String> {
    let other = |(key, value): (&String, &String)| {
        let own = node.label(key).filter(|own| own != value)?;
        Some(format!("the driver reports {key}={value}, but the node's label is {own}"))
    };
    wanted.iter().find_map(other)
}

/// Makes the CSINode, which a node has also without drivers, and keeps its limits of volumes as the drivers tell them.
pub async fn keep_node_forever(shared: Arc<Shared>) {
    let (csi, mut is_made, mut asked) = (&shared.csi, false, BTreeMap::new());
    loop {
        if !is_made && shared.node().is_some() {
            let _one = csi.registering.lock().await;
            is_made = csi.list("", None).await.is_ok();
        }
        let names: Vec<String> = csi.drivers.lock().expect("no panic under this lock").keys().cloned().collect();
        asked.retain(|name, _| names.contains(name));
        for name in names {
            let at = asked.entry(name.clone()).or_insert_with(|| shared.env.now());
            if csi.limit_period(&name).await.is_some_and(|period| shared.env.now() - *at >= period) {
                *at = shared.env.now();
                csi.update_limit(&name).await;
            }
        }
        tokio::time::sleep(Duration::from_secs(CSI_LIMITS_POLL_S)).await;
    }
}

impl Csi {
    /// How often a driver wants to be asked for its limit of volumes; `None` if that does not change.
    pub(super) async fn limit_period(&self, name: &str) -> Option<Duration> {
        let period_s = self.about(name).await.ok()??.spec.node_allocatable_update_period_seconds?;
        u64::try_from(period_s).ok().filter(|period_s| *period_s > 0).map(Duration::from_secs)
    }

    pub(super) async fn update_limit(&self, name: &str) {
        let updated = async {
            let info = self.driver(name)?.info().await.map_err(|error| error.to_string())?;
            let _one = self.registering.lock().await;
            // It may have left meanwhile.
            self.driver(name)?;
            self.list(name, Some(entry(name, &info))).await.map_err(|error| error.to_string())
        };
        if let Err(error) = updated.await {
            tracing::info!(driver = name, %error, "the node's limit of volumes is not updated");
        }
    }

    /// A driver has come to this node. `socket` is its path as plug-ins know it.
    ///
    /// # Errors
    /// The message that the driver is to be told.
    pub async fn install(&self, name: &str, socket: &Path) -> Result<(), String> {
        let driver = Driver::meet(&self.paths.own(socket)).await.map_err(|error| error.to_string())?;
        let info = driver.info().await.map_err(|error| error.to_string())?;
        if info.node_id.is_empty() {
            return Err("the driver returned no node ID".into());
        }
        let _one = self.registering.lock().await;
        self.label(name, &info).await?;
        self.list(name, Some(entry(name, &info))).await.map_err(|error| error.to_string())?;
        self.drivers.lock().expect("no panic under this lock").insert(name.to_owned(), Arc::new(driver));
        Ok(())
    }

    /// Unregisters a driver that has left. What it has mounted stays, until it comes back to unmount it.
    pub async fn uninstall(&self, name: &str) -> ClientResult<()> {
        let _one = self.registering.lock().await;
        self.drivers.lock().expect("no panic under this lock").remove(name);
        self.list(name, None).await?;
        let nodes = self.client.resource::<Node>();
        let Some(node) = nodes.get_opt(&self.node).await? else { return Ok(()) };
        let Some(ids) = node_ids(&node, name, None) else { return Ok(()) };
        let change = json!({"metadata": {"annotations": {NODE_IDS: ids}}});
        nodes.patch(&self.node, &Patch::Merge(change), &PatchOptions::default()).await.map(drop)
    }

    async fn label(&self, name: &str, info: &NodeGetInfoResponse) -> Result<(), String> {
        let nodes = self.client.resource::<Node>();
        let node = nodes.get(&self.node).await.map_err(|error| error.to_string())?;
        let labels = info.accessible_topology.clone().unwrap_or_default().segments;
        if let Some(said) = collision(&node, &labels) {
            return Err(said);
        }
        let ids = node_ids(&node, name, Some(&info.node_id));
        if ids.is_none() && labels.keys().all(|key| node.label(key).is_some()) {
            return Ok(());
        }
        let mut change = json!({"metadata": {"labels": labels}});
        if let Some(ids) = ids {
            change["metadata"]["annotations"] = json!({NODE_IDS: ids});
        }
        let changed = nodes.patch(&self.node, &Patch::Merge(change), &PatchOptions::default()).await;
        changed.map(drop).map_err(|error| error.to_string())
    }

    /// Puts the driver's entry into the CSINode of this node, or takes it out.
    async fn list(&self, name: &str, entry: Option<CSINodeDriver>) -> ClientResult<()> {
        let all = self.client.resource::<CSINode>();
        let node = self.client.resource::<Node>().get(&self.node).await?;
        let is_own = |found: &CSINode| found.metadata.owner_references.iter().flatten().any(|o| o.uid == node.uid());
        let found = match all.get_opt(&self.node).await? {
            // Of an earlier node of this name.
            Some(found) if !is_own(&found) => {
                all.delete(&self.node, &keelstone_client::DeleteOptions::uid(found.uid())).await?;
                None
            }
            found => found,
        };
        let Some(mut found) = found else {
            let mut new = CSINode::default();
            new.metadata.name = Some(self.node.clone());
            new.metadata.owner_references = Some(vec![OwnerReference {
                api_version: "v1".into(),
                kind: "Node".into(),
                name: self.node.clone(),
                uid: node.uid().to_owned(),
                ..OwnerReference::default()
            }]);
            new.spec.drivers.extend(entry);
            return all.create(&new).await.map(drop);
        };
        let old = found.spec.drivers.clone();
        found.spec.drivers.retain(|driver| driver.name != name);
        found.spec.drivers.extend(entry);
        let is_same = old.len() == found.spec.drivers.len() && old.iter().all(|d| found.spec.drivers.contains(d));
        match is_same {
            true => Ok(()),
            false => all.update(&found).await.map(drop),
        }
    }
}

#[cfg(test)]
mod tests {
    use keelstone_plugin_api::csi::Topology;

    use super::*;

    #[test]
    fn a_driver_is_shown_as_it_says() {
        let segments = BTreeMap::from([("zone".to_owned(), "a".to_owned())]);
        let info = NodeGetInfoResponse {
            node_id: "n".into(),
            max_volumes_per_node: 1 << 40,
            accessible_topology: Some(Topology { segments: segments.clone() }),
        };
        let shown = entry("d", &info);
        assert_eq!((shown.allocatable.unwrap().count, shown.topology_keys.unwrap().len()), (Some(i32::MAX), 1));
        assert_eq!(entry("d", &NodeGetInfoResponse { max_volumes_per_node: 0, ..info }).allocatable, None);
        let node = |label: &str| -> Node {
            let metadata = json!({"labels": {"zone": label}, "annotations": {NODE_IDS: "{\"d\":\"n\"}"}});
            serde_json::from_value(json!({"metadata": metadata})).unwrap()
        };
        assert_eq!(collision(&node("a"), &segments), None);
        assert!(collision(&node("b"), &segments).is_some());
        assert_eq!(node_ids(&node("a"), "d", Some("n")), None);
        assert_eq!(node_ids(&node("a"), "e", Some("m")), Some(json!("{\"d\":\"n\",\"e\":\"m\"}")));
        assert_eq!(node_ids(&node("a"), "d", None), Some(Value::Null));
    }
}
