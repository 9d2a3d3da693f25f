//! One program on its way through one cluster.

use std::time::Duration;

use keelstone_client::{
    ClientError, ClientResult, DeleteOptions, DynamicApi, Object, Patch, PatchOptions, Propagation,
};
use keelstone_machinery::{meta, status::ApiStatus};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{
    cluster::{Cluster, api_of},
    kubelet,
    program::{Dependents, PodEvent, Program, Report, Step},
    state::{Names, State},
};
use crate::{
    program::NAMESPACE,
    steps::{picked, refusal},
};

/// Well below the time after which a silent node is unreachable.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);
/// A controller has seen a write after this time.
const CACHE_DELAY: Duration = Duration::from_millis(500);
/// After this many conflicts of one write, the run counts as timed out and is repeated.
const CONFLICTS_MAX: usize = 10;
/// Kubernetes' Job controller collects the changes of pods for a second, and ours acts on each.
const JOB_BATCH_TIME: Duration = Duration::from_millis(1_500);

pub(super) struct Run<'a> {
    cluster: &'a Cluster,
    program: &'a Program,
    namespace: &'a str,
    nodes: Vec<String>,
    names: Names,
    last_heartbeat: Option<Instant>,
    /// The status code with which the last step was refused.
    refusal: Option<u16>,
    needs_pokes: bool,
}

impl<'a> Run<'a> {
    /// Creates the namespace, the nodes and the workload.
    pub async fn begin(cluster: &'a Cluster, program: &'a Program, namespace: &'a str) -> ClientResult<Self> {
        let nodes = (0..program.nodes).map(|index| format!("{namespace}-node-{index}")).collect();
        let names = Names::new(namespace);
        let run =
            Self { cluster, program, namespace, nodes, names, last_heartbeat: None, refusal: None, needs_pokes: false };
        cluster.api("Namespace", "").create(&json!({"metadata": {"name": namespace}}).into()).await?;
        match run.api("ServiceAccount").create(&json!({"metadata": {"name": "default"}}).into()).await {
            Err(error) if !error.is_already_exists() => return Err(error),
            _ => {}
        }
        for name in &run.nodes {
            let node = json!({"metadata": {"name": name, "labels": {"program": namespace}},
                "status": {"conditions": [{"type": "Ready", "status": "True"}]}});
            cluster.api("Node", "").create(&node.into()).await?;
            // Admission has added the taint `not-ready`.
            merge(&cluster.api("Node", ""), name, json!({"spec": {"taints": null}})).await?;
        }
        run.create(&program.workload).await?;
        Ok(run)
    }

    /// For Kubernetes' controllers, which miss some changes. Ours must notice them without help.
    pub fn with_pokes(self) -> Self {
        Self { needs_pokes: true, ..self }
    }

    /// Deletes the workload and the nodes, so that the controllers spend no more time on them.
    pub async fn end(self) -> ClientResult<()> {
        match self.delete_workload(Dependents::Background).await {
            Err(error) if !error.is_not_found() => return Err(error),
            _ => {}
        }
        for name in &self.nodes {
            self.cluster.api("Node", "").delete(name, &DeleteOptions::default()).await?;
        }
        Ok(())
    }

    /// Changes whenever the state may have changed, and is much cheaper.
    pub fn versions(&self) -> Vec<String> {
        let objects = self.cluster.objects(self.namespace, &self.nodes).into_iter();
        // A controller may repeat an event for ever, which only raises its count.
        objects
            .map(|(kind, object)| if kind == "Event" { object.uid() } else { object.resource_version() }.into())
            .collect()
    }

    pub fn state(&mut self) -> State {
        State::new(&mut self.names, self.cluster.objects(self.namespace, &self.nodes), self.refusal)
    }

    /// Takes the step with this index. A refusal becomes part of the state.
    pub async fn take(&mut self, index: usize) -> ClientResult<()> {
        self.send_heartbeats().await?;
        let (state, time) = (self.state(), kubelet::time_of(index, self.program.backs_off));
        let step = &self.program.steps[index];
        let is_eviction = matches!(step, Step::Pod { event: PodEvent::Drained, .. });
        self.refusal = refusal(self.carry_out(step, &state, &time).await, is_eviction)?;
        Ok(())
    }

    async fn carry_out(&self, step: &Step, state: &State, time: &str) -> ClientResult<()> {
        let workload = &self.program.workload;
        let (api, name) = (self.api(meta::kind(workload)), meta::name(workload));
        match step {
            Step::Patch(patch) => merge(&api, name, patch.clone()).await?,
            Step::Delete(dependents) => self.delete_workload(*dependents).await?,
            Step::Recreate => self.create(workload).await?,
            Step::Create(object) => self.create(object).await?,
            Step::CreateOwned(object) => {
                let mut object = object.clone();
                object["metadata"]["ownerReferences"] = json!([{"apiVersion": workload["apiVersion"],
                    "kind": workload["kind"], "name": name, "uid": api.get(name).await?.uid(), "controller": true}]);
                self.create(&object).await?;
            }
            Step::Remove { kind, pick } => {
                let Some(object) = picked(state.objects(kind), *pick) else { return Ok(()) };
                let options = DeleteOptions::default().propagation(Propagation::Background);
                self.api(kind).delete(meta::name(object), &options).await?;
            }
            Step::Change { kind, pick, patch } => {
                let Some(object) = picked(state.objects(kind), *pick) else { return Ok(()) };
                let mut patch = self.in_namespace(patch);
                if let Some(uid) = patch.pointer_mut("/spec/claimRef/uid").filter(|uid| uid.is_string()) {
                    *uid = api.get(name).await?.uid().into();
                }
                merge(&self.api(kind), meta::name(object), patch).await?;
            }
            Step::Own { owner, dependent, blocks } => {
                let secrets = [owner, dependent].map(|pick| picked(state.objects("Secret"), *pick));
                let [Some(owner), Some(dependent)] = secrets else { return Ok(()) };
                let patch =
                    Patch::Strategic(json!({"metadata": {"ownerReferences": [{"apiVersion": "v1", "kind": "Secret",
                    "name": meta::name(owner), "uid": meta::uid(owner), "blockOwnerDeletion": blocks}]}}));
                self.api("Secret").patch(meta::name(dependent), &patch, &PatchOptions::default()).await?;
            }
            Step::Node { pick, patch } => {
                let Some(node) = picked(state.objects("Node"), *pick) else { return Ok(()) };
                merge(&self.cluster.api("Node", ""), meta::name(node), patch.clone()).await?;
            }
            Step::Start => {
                let waits = |pod: &&Value| pod["status"]["phase"] == "Pending" && !is_terminating(pod);
                // A ready pod can make a rollout delete the others, and one without a node would be gone at once.
                for pod in state.objects("Pod").filter(waits) {
                    self.bind(pod).await?;
                }
                for pod in state.objects("Pod").filter(waits) {
                    self.write_status(pod, Report::Ready, time).await?;
                }
            }
            Step::Stop => {
                for (index, pod) in state.objects("Pod").filter(|pod| is_terminating(pod)).enumerate() {
                    if index > 0 && is_of_job(pod) {
                        sleep(JOB_BATCH_TIME).await;
                    }
                    if !kubelet::has_finished(pod) {
                        self.report(pod, Report::Exited(kubelet::KILLED), time).await?;
                    }
                    self.remove_pod(pod).await?;
                }
            }
            Step::Pod { pick, event } => {
                let pods = state.objects("Pod").filter(|pod| !kubelet::has_finished(pod));
                let Some(pod) = picked(pods, *pick) else { return Ok(()) };
                self.befall(pod, *event, time).await?;
            }
        }
        self.wake_controllers(step, state).await
    }

    /// Pokes the objects whose controller in Kubernetes does not notice this step.
    async fn wake_controllers(&self, step: &Step, state: &State) -> ClientResult<()> {
        let workload = &self.program.workload;
        let (kind, name) = (meta::kind(workload), meta::name(workload));
        match step {
            // It looks at a DaemonSet only if the node needs a pod or must lose one, and at a Service not at all.
            Step::Node { .. } => self.poke_one(kind, name).await?,
            // It does not look at a budget when a pod leaves it.
            Step::Pod { event: PodEvent::Relabeled, .. } => self.poke(state, "PodDisruptionBudget").await?,
            // Nor at a Service when a pod finishes that was not ready.
            Step::Pod { .. } if kind == "Service" => self.poke_one(kind, name).await?,
            // Nor at a workload when its ControllerRevisions or claims change, or a terminating pod loses its owner.
            Step::Change { kind: changed, .. } | Step::Remove { kind: changed, .. }
                if ["ControllerRevision", "PersistentVolumeClaim", "Pod"].contains(&changed.as_str()) =>
            {
                self.poke(state, kind).await?;
            }
            _ => {}
        }
        // Nor at a StatefulSet when an orphan frees a pod's name.
        if state.objects("Pod").any(|pod| is_terminating(pod) && meta::owner_references(pod).is_empty())
            && matches!(step, Step::Stop | Step::Pod { .. })
        {
            self.poke(state, "StatefulSet").await?;
        }
        // It looks at a claim only every 15 s when volumes change, and at a volume when a pending claim is deleted.
        if kind == "PersistentVolumeClaim" {
            if !matches!(step, Step::Delete(_)) {
                self.poke(state, "PersistentVolumeClaim").await?;
            }
            let is_reserved =
                |one: &&Value| one["status"]["phase"] != "Bound" && one["spec"]["claimRef"]["uid"].is_string();
            for volume in state.objects("PersistentVolume").filter(is_reserved) {
                self.poke_one("PersistentVolume", meta::name(volume)).await?;
            }
        }
        Ok(())
    }

    async fn befall(&self, pod: &Value, event: PodEvent, time: &str) -> ClientResult<()> {
        let (api, name) = (self.api("Pod"), meta::name(pod));
        if is_of_job(pod) && matches!(event, PodEvent::Deleted | PodEvent::Vanishes) {
            // The Job's backoff then begins at `time`, and not at the real time of the deletion.
            self.report(pod, Report::Unready, time).await?;
        }
        match event {
            PodEvent::Is(report) => self.report(pod, report, time).await,
            PodEvent::Deleted => api.delete(name, &DeleteOptions::default()).await.map(drop),
            PodEvent::Drained => api.evict(name, &DeleteOptions::default()).await,
            PodEvent::Vanishes => self.remove_pod(pod).await,
            PodEvent::Relabeled => merge(&api, name, json!({"metadata": {"labels": {"app": null}}})).await,
            PodEvent::Copied => {
                let kept = ["generateName", "labels", "annotations"].map(|key| (key, pod["metadata"][key].clone()));
                self.create(&json!({"kind": "Pod", "metadata": Value::from_iter(kept), "spec": pod["spec"]})).await
            }
        }
    }

    /// Makes a controller look at its objects again.
    async fn poke(&self, state: &State, kind: &str) -> ClientResult<()> {
        for object in state.objects(kind).filter(|object| !is_terminating(object)) {
            self.poke_one(kind, meta::name(object)).await?;
        }
        Ok(())
    }

    async fn poke_one(&self, kind: &str, name: &str) -> ClientResult<()> {
        if !self.needs_pokes {
            return Ok(());
        }
        sleep(CACHE_DELAY).await;
        for value in [json!("true"), Value::Null] {
            match merge(&self.api(kind), name, json!({"metadata": {"labels": {"poked": value}}})).await {
                Err(error) if !error.is_not_found() => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    /// Binds the pod if it has no node, and writes its status.
    async fn report(&self, pod: &Value, report: Report, time: &str) -> ClientResult<()> {
        self.bind(pod).await?;
        self.write_status(pod, report, time).await
    }

    /// A pod that was just bound to a tainted node gets a condition, which this write must not overwrite.
    async fn write_status(&self, pod: &Value, report: Report, time: &str) -> ClientResult<()> {
        let (api, name) = (self.api("Pod"), meta::name(pod));
        for _ in 0..CONFLICTS_MAX {
            let current = json!(api.get(name).await?);
            let mut patch = kubelet::status(&current, report, time);
            patch["metadata"]["resourceVersion"] = meta::resource_version(&current).into();
            match merge(&api, name, patch).await {
                Err(error) if error.is_conflict() => {}
                outcome => return outcome,
            }
        }
        Err(ClientError::Status(ApiStatus::timeout(&format!("the pod {name} keeps changing"), 1)))
    }

    async fn bind(&self, pod: &Value) -> ClientResult<()> {
        if pod["spec"]["nodeName"].is_null() {
            let node = super::state::node_of(pod).unwrap_or(&self.nodes[0]);
            self.api("Pod").bind(meta::name(pod), meta::uid(pod), node).await?;
        }
        Ok(())
    }

    /// The controller may have removed a finished pod first, or even replaced it under the same name.
    async fn remove_pod(&self, pod: &Value) -> ClientResult<()> {
        match self.api("Pod").delete(meta::name(pod), &DeleteOptions::uid(meta::uid(pod)).grace_period_s(0)).await {
            Err(error) if !error.is_not_found() && !error.is_conflict() => Err(error),
            _ => Ok(()),
        }
    }

    async fn create(&self, object: &Value) -> ClientResult<()> {
        self.api(meta::kind(object)).create(&self.in_namespace(object).into()).await.map(drop)
    }

    fn in_namespace(&self, object: &Value) -> Value {
        serde_json::from_str(&object.to_string().replace(NAMESPACE, self.namespace)).unwrap_or_default()
    }

    async fn delete_workload(&self, dependents: Dependents) -> ClientResult<()> {
        let options = DeleteOptions::default().propagation(match dependents {
            Dependents::Background => Propagation::Background,
            Dependents::Foreground => Propagation::Foreground,
            Dependents::Orphan => Propagation::Orphan,
        });
        let workload = &self.program.workload;
        self.api(meta::kind(workload)).delete(meta::name(workload), &options).await.map(drop)
    }

    async fn send_heartbeats(&mut self) -> ClientResult<()> {
        if self.last_heartbeat.is_some_and(|last| last.elapsed() < HEARTBEAT_INTERVAL) {
            return Ok(());
        }
        self.last_heartbeat = Some(Instant::now());
        let leases = api_of(&self.cluster.client, "coordination.k8s.io/v1", "Lease").within("kube-node-lease");
        let now = meta::now_micro_time(leases.client().env().wall_now());
        let options = PatchOptions { field_manager: Some("kubelet".into()), ..PatchOptions::default() };
        for name in &self.nodes {
            let lease = json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": name},
                "spec": {"holderIdentity": name, "renewTime": now}});
            leases.patch(name, &Patch::Apply(lease), &options).await?;
        }
        Ok(())
    }

    fn api(&self, kind: &str) -> DynamicApi {
        self.cluster.api(kind, self.namespace)
    }
}

async fn merge(api: &DynamicApi, name: &str, patch: Value) -> ClientResult<()> {
    let (is_status, patch, options) = (patch.get("status").is_some(), Patch::Merge(patch), PatchOptions::default());
    match is_status {
        true => api.patch_status(name, &patch, &options).await.map(drop),
        false => api.patch(name, &patch, &options).await.map(drop),
    }
}

fn is_of_job(pod: &Value) -> bool {
    meta::controller_of(pod).is_some_and(|owner| owner["kind"] == "Job")
}

fn is_terminating(pod: &Value) -> bool {
    meta::deletion_timestamp(pod).is_some()
}
