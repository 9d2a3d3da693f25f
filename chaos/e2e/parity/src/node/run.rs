//! One program on its way through one node.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    time::Duration,
};

use http::Method;
use keelstone_client::{ClientResult, DeleteOptions, DynamicApi, ListOptions, Patch, PatchOptions};
use regex::Regex;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    cluster::Cluster,
    generate::CATALOG,
    process::Process,
    program::{Program, Step},
    state::State,
};
use crate::{
    events::at_limit,
    plain::{items, pattern_of},
    program::NAMESPACE,
    steps::{failure, picked, refusal},
    text,
};

const POD: &str = "p";
/// The agent has read a ConfigMap or Secret again after this time.
const CACHE_TIME: Duration = Duration::from_secs(11);
/// Both nodes have compared a pod's files with its storage limits after this time.
const STORAGE_TIME: Duration = Duration::from_secs(80);
/// No program has a lower storage limit.
const STORAGE_BYTES_MIN: usize = 8 << 20;
const BINDING_POLLS_MAX: usize = 100;
const BINDING_POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(super) struct Run<'a> {
    cluster: &'a Cluster,
    node: &'static str,
    namespace: String,
    /// The containers whose probes a step has made fail.
    failing: BTreeSet<String>,
    /// Each namespace has other ones.
    service_ips: Vec<Regex>,
    outcome: Value,
}

impl<'a> Run<'a> {
    /// Creates the namespace `name-node`, its objects and the pod. `None` if the pod is invalid.
    pub async fn begin(
        cluster: &'a Cluster,
        node: &'static str,
        program: &Program,
        name: &str,
    ) -> io::Result<Option<Self>> {
        let namespace = format!("{name}-{node}");
        cluster.api("namespaces").create(&json!({"metadata": {"name": namespace}}).into()).await.map_err(failure)?;
        let (failing, service_ips, outcome) = Default::default();
        let mut run = Self { cluster, node, namespace, failing, service_ips, outcome };
        for (resource, object) in &CATALOG.objects {
            match run.api(resource).create(&object.clone().into()).await {
                Ok(created) => {
                    let address = created.0["spec"]["clusterIP"].as_str().filter(|address| *address != "None");
                    // One address can be the start of another.
                    run.service_ips
                        .extend(address.map(|address| pattern_of(&format!(r"{}\b", regex::escape(address)))));
                }
                Err(error) if error.is_already_exists() => {}
                Err(error) => return Err(failure(error)),
            }
        }
        let metadata = json!({"name": POD, "labels": {"a": "1", "b": "2"}, "finalizers": ["keelstone.io/parity"]});
        let mut pod = json!({"metadata": metadata, "spec": program.spec});
        pod["spec"]["nodeName"] = node.into();
        if items(&program.spec["volumes"]).any(|volume| volume["persistentVolumeClaim"].is_object()) {
            run.bind_claim().await?;
        }
        match run.api("pods").create(&run.named(&pod).into()).await {
            Err(error) if error.code() == 422 => Ok(None),
            created => created.map(|_| Some(run)).map_err(failure),
        }
    }

    /// A pod that came before the binding would report that it waits, depending on timing.
    async fn bind_claim(&self) -> io::Result<()> {
        let [volume, claim] = CATALOG.storage.each_ref().map(|object| self.named(object));
        let path = text(&volume["spec"]["local"]["path"]);
        Cluster::create_directory(path).map_err(|error| io::Error::other(format!("cannot create {path}: {error}")))?;
        self.cluster.api("persistentvolumes").create(&volume.into()).await.map_err(failure)?;
        let claims = self.api("persistentvolumeclaims");
        let mut claim = claims.create(&claim.into()).await.map_err(failure)?;
        for _ in 0..BINDING_POLLS_MAX {
            if claim.0["status"]["phase"] == "Bound" {
                return Ok(());
            }
            sleep(BINDING_POLL_INTERVAL).await;
            claim = claims.get(text(&claim.0["metadata"]["name"])).await.map_err(failure)?;
        }
        Err(io::Error::new(io::ErrorKind::TimedOut, format!("the claim in {} is still not bound", self.namespace)))
    }

    fn named(&self, object: &Value) -> Value {
        serde_json::from_str(&object.to_string().replace(NAMESPACE, &self.namespace)).unwrap_or_default()
    }

    /// Deletes the pod with its namespace.
    pub async fn end(&self) -> ClientResult<()> {
        let release = Patch::Merge(json!({"metadata": {"finalizers": null}}));
        self.api("pods").patch(POD, &release, &PatchOptions::default()).await?;
        self.cluster.api("namespaces").delete(&self.namespace, &DeleteOptions::default()).await.map(drop)
    }

    pub async fn state(&self) -> ClientResult<State> {
        let pod = json!(self.api("pods").get(POD).await?);
        let events = self.api("events").list(&ListOptions::default()).await?.items;
        let events: Vec<Value> = events.iter().map(|event| json!(event)).collect();
        let dropped = at_limit(&events).map(|(_, of)| of.to_owned()).collect();
        let events = events.iter().filter_map(|event| self.steady(event)).collect();
        let mut state = State { pod, events, dropped, views: Default::default(), outcome: self.outcome.clone() };
        let view = |(_, status): (&str, &Value)| {
            let view = self.process(status).and_then(|process| process.view()).map(|view| self.without_ips(&view));
            (text(&status["name"]).to_owned(), view.unwrap_or_else(|error| error.kind().to_string().into()))
        };
        state.views = state.running().map(view).collect();
        Ok(state)
    }

    fn without_ips(&self, view: &Value) -> Value {
        let mask = |text: String, address: &Regex| address.replace_all(&text, "SERVICE_IP").into_owned();
        let text = self.service_ips.iter().fold(view.to_string(), mask);
        serde_json::from_str(&text).unwrap_or_default()
    }

    /// `None` for an event that depends on timing: a first probe can precede the container's server, and a node reports
    /// a backoff only if it looks at the pod in the meantime.
    fn steady(&self, event: &Value) -> Option<String> {
        let (reason, place) = (text(&event["reason"]), text(&event["involvedObject"]["fieldPath"]));
        let container = place.split(['{', '}']).nth(1).unwrap_or_default();
        let is_unsteady = reason == "BackOff" || (reason == "Unhealthy" && !self.failing.contains(container));
        (!is_unsteady).then(|| format!("{} {reason} {container}", text(&event["type"])).trim_end().to_owned())
    }

    /// Takes a step from this state. Its outcome becomes part of the next state.
    pub async fn take(&mut self, step: &Step, state: &State) -> io::Result<()> {
        let (pods, options) = (self.api("pods"), PatchOptions::default());
        self.outcome = Value::Null;
        let sent = match step {
            Step::Write { pick, path, text, times } => {
                return self.write(state, *pick, path, &text.repeat(*times)).await;
            }
            Step::Logs(parameters) => return self.read_logs(state, parameters).await,
            Step::Succeed(pick) | Step::Fail(pick) | Step::FailProbes(pick) => {
                if let Some((_, status)) = picked(state.running(), *pick) {
                    self.disturb(step, status)?;
                }
                Ok(())
            }
            Step::Image { pick, image } => {
                let started = state.containers().filter(|(_, status)| status["containerID"].is_string());
                let Some((field, status)) = picked(started, *pick) else { return Ok(()) };
                let patch = json!({"spec": {field: [{"name": status["name"], "image": image}]}});
                pods.patch(POD, &Patch::Strategic(patch), &options).await.map(drop)
            }
            Step::Resize { pick, resource } => {
                let Some((field, status)) = picked(state.running(), *pick) else { return Ok(()) };
                let specs = items(&state.pod["spec"][field]).filter(|spec| spec["name"] == status["name"]);
                let resized: Vec<Value> = specs.map(|spec| doubled(spec, resource)).collect();
                let patch = Patch::Strategic(json!({"spec": {field: resized}}));
                pods.patch_subresource::<Value>(POD, "resize", &patch, &options).await.map(drop)
            }
            Step::Patch(patch) => pods.patch(POD, &Patch::Merge(patch.clone()), &options).await.map(drop),
            // A kubelet does not complete such a resize.
            Step::PatchPart { subresource, .. }
                if subresource == "resize" && state.pod["status"]["phase"] != "Running" =>
            {
                Ok(())
            }
            Step::PatchPart { subresource, patch } => {
                let patch = Patch::Strategic(patch.clone());
                pods.patch_subresource::<Value>(POD, subresource, &patch, &options).await.map(drop)
            }
            Step::Edit { resource, name, patch } => {
                let edited = self.api(resource).patch(name, &Patch::Merge(patch.clone()), &options).await;
                sleep(CACHE_TIME).await;
                // A new annotation makes both nodes update the pod's files now, and not within a minute.
                let version = &edited.map_err(failure)?.0["metadata"]["resourceVersion"];
                let touch = Patch::Merge(json!({"metadata": {"annotations": {"edited": version}}}));
                pods.patch(POD, &touch, &options).await.map(drop)
            }
            Step::Delete => pods.delete(POD, &DeleteOptions::default()).await.map(drop),
        };
        self.outcome = json!(refusal(sent, false).map_err(failure)?);
        Ok(())
    }

    async fn write(&mut self, state: &State, pick: usize, path: &str, text: &str) -> io::Result<()> {
        let Some((_, status)) = picked(state.running(), pick) else { return Ok(()) };
        match self.process(status).and_then(|process| process.append(path, text)) {
            Err(error) => self.outcome = error.kind().to_string().into(),
            Ok(()) if text.len() > STORAGE_BYTES_MIN => sleep(STORAGE_TIME).await,
            Ok(()) => {}
        }
        Ok(())
    }

    async fn read_logs(&mut self, state: &State, parameters: &BTreeMap<String, String>) -> io::Result<()> {
        let query: String = parameters.iter().map(|(name, value)| format!("&{name}={value}")).collect();
        let client = self.api("pods").client().clone();
        for name in state.containers().map(|(_, status)| text(&status["name"])) {
            let path = format!("/api/v1/namespaces/{}/pods/{POD}/log?container={name}{query}", self.namespace);
            self.outcome[name] = match client.bytes(client.request(Method::GET, &path, None).map_err(failure)?).await {
                Ok(log) => json!({"log": String::from_utf8_lossy(&log)}),
                Err(error) if error.code() == 400 => json!({"refusal": error.to_string()}),
                Err(error) => return Err(failure(error)),
            };
        }
        Ok(())
    }

    /// The script in `pods.yaml` reacts to these.
    fn disturb(&mut self, step: &Step, status: &Value) -> io::Result<()> {
        let name = text(&status["name"]);
        let done = self.process(status).and_then(|process| match step {
            Step::Succeed(_) => process.signal("USR1"),
            Step::Fail(_) => process.signal("USR2"),
            _ => process.remove_file(&format!("/dev/shm/{name}")),
        });
        self.failing.extend(matches!(step, Step::FailProbes(_)).then(|| name.to_owned()));
        // An earlier step has removed the file, or the container has just exited.
        done.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
    }

    fn process(&self, status: &Value) -> io::Result<Process> {
        Process::of(&self.cluster.pid_file(self.node, text(&status["containerID"])))
    }

    fn api(&self, resource: &str) -> DynamicApi {
        self.cluster.api(resource).within(&self.namespace)
    }
}

/// The patch that doubles a container's request and limit of a resource.
fn doubled(container: &Value, resource: &str) -> Value {
    let mut patch = json!({"name": container["name"]});
    for side in ["requests", "limits"] {
        let amount = text(&container["resources"][side][resource]);
        let digits = amount.trim_end_matches(char::is_alphabetic);
        if let Ok(number) = digits.parse::<u64>() {
            patch["resources"][side][resource] = format!("{}{}", 2 * number, &amount[digits.len()..]).into();
        }
    }
    patch
}
