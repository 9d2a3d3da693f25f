//! A pod that moves from node to node with a storage driver's volume. Its user also plays the driver's attacher, and a slow one.

use async_trait::async_trait;
use keelstone_checkers::{Violation, exclusive, objects::Change};
use keelstone_client::{ClientResult, DynamicObject, Object, Patch, PatchOptions};
use keelstone_env::Random;
use serde_json::json;
use tokio::task::JoinHandle;

use super::{
    Workload, odd,
    tenant::{Tenant, object, with_pods},
};
use crate::stack::Scenario;

pub const NAME: &str = "attachments";
const ATTACHMENTS: &str = "volumeattachments.storage.k8s.io";
const DRIVER: &str = "d.example.com";
const THINK_MS_MAX: u64 = 1_500;

pub struct Attachments;

#[async_trait]
impl Workload for Attachments {
    fn name(&self) -> &'static str {
        NAME
    }

    fn start(&self, scenario: &Scenario) -> Vec<JoinHandle<()>> {
        vec![tokio::spawn(run(Tenant::new(scenario, NAME, 0)))]
    }

    fn check(&self, changes: &[Change]) -> Result<(), Violation> {
        let own = changes.iter().filter(|change| change.resource == "volumeattachments" && !odd::is_odd(change));
        exclusive::ATTACHMENTS.check(&own.collect::<Vec<_>>())
    }

    async fn unsettled(&self, scenario: &Scenario) -> ClientResult<Option<String>> {
        let user = Tenant::new(scenario, NAME, 0);
        attach(&user).await?;
        let wanted = &user.api("deployments.apps").get(NAME).await?.0["spec"]["template"]["spec"]["nodeName"];
        let lists = |node: &&DynamicObject| node.0["status"]["volumesAttached"][0].is_object();
        let nodes = user.list("nodes").await?;
        let having: Vec<_> =
            nodes.iter().filter(lists).map(Object::name).filter(|name| name.starts_with("node-")).collect();
        let pods = user.list("pods").await?.len();
        Ok((json!(having) != json!([wanted]) || pods != 1)
            .then(|| format!("{pods} pods for {wanted}, the volume on {having:?}")))
    }
}

/// Does the attacher's work, and annotates each node as an agent with storage drivers does.
async fn attach(user: &Tenant) -> ClientResult<()> {
    let (api, options) = (user.api(ATTACHMENTS), PatchOptions::default());
    for worker in &user.scenario.workers {
        let managed =
            json!({"metadata": {"annotations": {"volumes.kubernetes.io/controller-managed-attach-detach": "true"}}});
        user.api("nodes").patch(&worker.node, &Patch::Merge(managed), &options).await?;
    }
    for found in user.list(ATTACHMENTS).await?.iter().filter(|found| found.0["spec"]["attacher"] == DRIVER) {
        let held = if found.is_terminating() { json!([]) } else { json!([format!("{DRIVER}/attacher")]) };
        let metadata = json!({"resourceVersion": found.resource_version(), "finalizers": held});
        api.patch(found.name(), &Patch::Merge(json!({"metadata": metadata})), &options).await?;
        if !found.is_terminating() {
            api.patch_status(found.name(), &Patch::Merge(json!({"status": {"attached": true}})), &options).await?;
        }
    }
    Ok(())
}

async fn run(user: Tenant) {
    let workers = &user.scenario.workers;
    let (size, modes) = (json!({"storage": "1Gi"}), json!(["ReadWriteOnce"]));
    let source = json!({"driver": DRIVER, "volumeHandle": "h"});
    let volume = json!({"storageClassName": NAME, "accessModes": modes, "capacity": size, "csi": source});
    let claim = json!({"storageClassName": NAME, "accessModes": modes, "resources": {"requests": size}});
    // The new pod comes before the old one has gone, so that two nodes want the volume.
    let mut deployment = with_pods(NAME, json!({"replicas": 1}));
    deployment["template"]["spec"]["nodeName"] = json!(workers[0].node);
    deployment["template"]["spec"]["volumes"] = json!([{"name": "data", "persistentVolumeClaim": {"claimName": NAME}}]);
    deployment["template"]["spec"]["containers"][0]["volumeMounts"] = json!([{"name": "data", "mountPath": "/data"}]);
    // A pod with a node's name would be made and evicted without end while that node is away.
    deployment["template"]["spec"]["tolerations"] = json!([{"operator": "Exists"}]);
    let all = [("persistentvolumes", volume), ("persistentvolumeclaims", claim), ("deployments.apps", deployment)];
    user.move_in(all.map(|(resource, spec)| (resource, object(NAME, spec))).into()).await;
    while user.goes_on(THINK_MS_MAX).await {
        user.note("volumes_attached", attach(&user).await);
        if user.random.chance(25) {
            let node = &workers[user.random.below(workers.len() as u64) as usize].node;
            user.merge("deployments.apps", NAME, json!({"spec": {"template": {"spec": {"nodeName": node}}}})).await;
        }
    }
}
