//! Before the load: the API is served. After the faults: every pod ends where it should, all masters show the
//! same, list + watch is the state, and the whole log can be read.

use std::{collections::BTreeMap, collections::BTreeSet, time::Duration};

use keelstone_checkers::{Violation, objects::is_so};
use keelstone_client::{ClientResult, DynamicObject, ListOptions, Object};
use keelstone_controllers::node_reachability::plan::UNREACHABLE;
use keelstone_machinery::gvk::GroupVersionResource;
use keelstone_raft::Timing;
use serde_json::Value;
use tokio::time::Instant;

use super::{
    Scenario, machines, master_loss, node_loss, rest, restore, slow,
    workloads::{self, configs, garbage, namespaces, odd, web},
};
use crate::{
    constants::*,
    hardware::{RECOVERY, RECOVERY_TIME},
    simulation::Stage,
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The first start, with all its bootstrap objects, takes no longer.
const START_TIME_MAX: Duration = Duration::from_secs(60);
/// Evictions and back-offs that began before the heal have passed after this.
const SETTLE_TIME_MAX: Duration = Duration::from_secs(150);

pub async fn wait_until_served(scenario: &Scenario) -> Result<(), Violation> {
    let hardware = scenario.plan.knobs.hardware;
    let end = Instant::now() + hardware.stretch(START_TIME_MAX);
    let namespaces = scenario.user(0).dynamic(&GroupVersionResource::new("", "v1", "namespaces"));
    loop {
        match namespaces.get("default").await {
            Ok(_) => return Ok(()),
            Err(error) if Instant::now() > end => {
                let story = format!("the API is not served after the start: {error}");
                return Err(Violation::new(hardware.invariant("liveness"), story));
            }
            Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}

pub async fn settle(scenario: &Scenario) -> Result<(), Violation> {
    while scenario.shared.stage() != Stage::Healed {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    if scenario.runs(odd::NAME) {
        settled(scenario).await.map_err(odd::beside_them)?;
        odd::remove(scenario).await?;
    }
    settled(scenario).await?;
    if scenario.plan.knobs.hardware.is_slow() {
        slow::check(scenario).await?;
    } else if scenario.plan.knobs.node_loss > 0 {
        timeouts_are_back(scenario).await?;
        node_loss::check(scenario).await?;
        settled(scenario).await?;
    }
    if scenario.plan.knobs.master_loss > 0 {
        timeouts_are_back(scenario).await?;
        master_loss::check(scenario).await?;
        settled(scenario).await?;
    }
    read_log(scenario).await?;
    rest::check(scenario).await?;
    if scenario.plan.knobs.restore > 0 {
        restore::check(scenario).await?;
    }
    Ok(())
}

/// Faults raise the members' time-outs for a while. The bounds of fail-over hold once they are the default again.
async fn timeouts_are_back(scenario: &Scenario) -> Result<(), Violation> {
    let end = Instant::now() + RECOVERY_TIME;
    while scenario.members.election_timeout() > Timing::default().election_timeout() {
        if Instant::now() > end {
            let timeout = scenario.members.election_timeout();
            let story = format!("a member's election time-out is {timeout:?} after {RECOVERY_TIME:?} without faults");
            return Err(Violation::new(RECOVERY, story));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Waits until all is as it should be.
pub async fn settled(scenario: &Scenario) -> Result<(), Violation> {
    let hardware = scenario.shared.hardware();
    let bound = hardware.stretch(SETTLE_TIME_MAX);
    let end = Instant::now() + bound;
    loop {
        let missing = match missing(scenario).await {
            Ok(None) => return Ok(()),
            Ok(Some(missing)) => missing,
            Err(error) => error.to_string(),
        };
        if Instant::now() > end {
            let story = format!("after {bound:?} without faults: {missing}");
            return Err(Violation::new(hardware.invariant("liveness"), story));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

pub async fn read_log(scenario: &Scenario) -> Result<(), Violation> {
    let end = Instant::now() + LIVENESS_TIME_MAX;
    while let Err(error) = scenario.log.read(&scenario.kv()).await {
        if Instant::now() > end {
            return Err(Violation::new("liveness", format!("the log cannot be read: {error}")));
        }
    }
    Ok(())
}

/// Describes the state that is still not as it should be, if there is any.
async fn missing(scenario: &Scenario) -> ClientResult<Option<String>> {
    let client = scenario.user(0);
    let nodes = client.dynamic(&GroupVersionResource::new("", "v1", "nodes")).list_all(&ListOptions::default()).await?;
    let is_ready = |node: &&DynamicObject| condition(node, "Ready") && !condition(node, UNREACHABLE);
    let ready: BTreeSet<&str> = nodes.items.iter().filter(is_ready).map(Object::name).collect();
    if ready.len() != scenario.workers.len() {
        return Ok(Some(format!("ready nodes: {ready:?}")));
    }
    let deployment = web::api(&client, "apps", "deployments").get(web::NAME).await?.0;
    let wanted = deployment["spec"]["replicas"].as_u64().unwrap_or(1);
    let status = &deployment["status"];
    let counts = ["replicas", "readyReplicas", "updatedReplicas", "availableReplicas"];
    if counts.iter().any(|name| status[*name].as_u64().unwrap_or(0) != wanted)
        || status["observedGeneration"] != deployment["metadata"]["generation"]
    {
        return Ok(Some(format!("{wanted} replicas are wanted, the Deployment's status is {status}")));
    }
    let pods = web::api(&client, "", "pods").list_all(&ListOptions::default()).await?.items;
    if let Some(wrong) = pods.iter().find(|pod| !runs_well(pod, &ready)) {
        let (spec, status) = (&wrong.0["spec"]["nodeName"], &wrong.0["status"]);
        return Ok(Some(format!("pod {} on {spec}: terminating {}, {status}", wrong.name(), wrong.is_terminating())));
    }
    if pods.len() as u64 != wanted {
        return Ok(Some(format!("{} pods, {wanted} are wanted", pods.len())));
    }
    if let Some(wrong) = wrong_machines(scenario, &pods) {
        return Ok(Some(wrong));
    }
    if let Some(wrong) = endpoints(scenario, &pods).await? {
        return Ok(Some(wrong));
    }
    if let Some(wrong) = leftovers(scenario).await? {
        return Ok(Some(wrong));
    }
    for workload in workloads::all().iter().filter(|workload| scenario.runs(workload.name())) {
        if let Some(wrong) = workload.unsettled(scenario).await? {
            return Ok(Some(wrong));
        }
    }
    masters_agree(scenario, &pods).await
}

/// No namespace is on its way out, and no dependent is left whose owner is gone.
async fn leftovers(scenario: &Scenario) -> ClientResult<Option<String>> {
    let client = scenario.user(0);
    let namespaces = client.dynamic(&GroupVersionResource::new("", "v1", "namespaces"));
    let namespaces = namespaces.list_all(&ListOptions::default()).await?.items;
    let ours = namespaces.iter().filter(|namespace| namespace.name().starts_with(namespaces::PREFIX));
    if let Some(leaving) = ours.into_iter().find(|namespace| namespace.is_terminating()) {
        return Ok(Some(format!("the namespace {} is still terminating: {}", leaving.name(), leaving.0["status"])));
    }
    let maps = web::api(&client, "", "configmaps").list_all(&ListOptions::default()).await?.items;
    let owners = garbage::owners(&client).await?;
    let uids: BTreeSet<&str> = owners.iter().map(Object::uid).collect();
    let orphan = maps.iter().find(|map| {
        let owner = map.0["metadata"]["ownerReferences"][0]["uid"].as_str();
        owner.is_some_and(|uid| !uids.contains(uid))
    });
    Ok(orphan.map(|orphan| format!("{} is still there, its owner is gone", orphan.name())))
}

pub fn condition(object: &DynamicObject, name: &str) -> bool {
    is_so(&object.0, name)
}

fn runs_well(pod: &DynamicObject, ready: &BTreeSet<&str>) -> bool {
    let node = pod.0["spec"]["nodeName"].as_str().unwrap_or_default();
    !pod.is_terminating()
        && pod.0["status"]["phase"] == "Running"
        && condition(pod, "Ready")
        && ready.contains(node)
        && pod.label("app") == Some("web")
}

/// The machines run exactly these pods of the default namespace.
fn wrong_machines(scenario: &Scenario, pods: &[DynamicObject]) -> Option<String> {
    let wanted: BTreeSet<(String, String)> = pods
        .iter()
        .map(|pod| (pod.0["spec"]["nodeName"].as_str().unwrap_or_default().to_owned(), pod.uid().to_owned()))
        .collect();
    let running = machines::running(&scenario.workers).into_iter().filter(|running| running.pod.namespace == "default");
    let all: Vec<(String, String)> = running.map(|running| (running.node, running.pod.uid)).collect();
    let found: BTreeSet<(String, String)> = all.iter().cloned().collect();
    (found != wanted || all.len() != found.len()).then(|| format!("the machines run {all:?}, {wanted:?} is wanted"))
}

/// The Service's slices, and its Endpoints, name exactly these pods' addresses. Another controller writes each, and after
/// errors it waits before it tries again: one that is not done yet would write while all rest.
async fn endpoints(scenario: &Scenario, pods: &[DynamicObject]) -> ClientResult<Option<String>> {
    let client = scenario.user(0);
    let slices = web::api(&client, "discovery.k8s.io", "endpointslices");
    let selection = ListOptions::default().labels(format!("kubernetes.io/service-name={}", web::NAME));
    let slices = slices.list_all(&selection).await?.items;
    let listed = slices.iter().flat_map(|slice| slice.0["endpoints"].as_array().into_iter().flatten());
    let ready = listed.filter(|endpoint| endpoint["conditions"]["ready"] != Value::Bool(false));
    let in_slices: BTreeSet<String> = ready.filter_map(|e| Some(e["addresses"][0].as_str()?.to_owned())).collect();
    let object = web::api(&client, "", "endpoints").get(web::NAME).await?.0;
    let subsets = object["subsets"].as_array().into_iter().flatten();
    let listed = subsets.flat_map(|subset| subset["addresses"].as_array().into_iter().flatten());
    let in_object: BTreeSet<String> = listed.filter_map(|address| Some(address["ip"].as_str()?.to_owned())).collect();
    let wanted: BTreeSet<String> =
        pods.iter().filter_map(|pod| Some(pod.0["status"]["podIP"].as_str()?.to_owned())).collect();
    Ok((in_slices != wanted || in_object != wanted).then(|| {
        format!(
            "the Service's slices have {in_slices:?}, its Endpoints {in_object:?}, the pods' addresses are {wanted:?}"
        )
    }))
}

/// Each master alone lists the same, by consistent and by cached reads, and so does the watcher.
async fn masters_agree(scenario: &Scenario, pods: &[DynamicObject]) -> ClientResult<Option<String>> {
    let names = |items: &[DynamicObject]| items.iter().map(|item| item.name().to_owned()).collect::<BTreeSet<_>>();
    for master in scenario.masters.iter().filter(|master| !scenario.shared.is_away(master)) {
        let client = scenario.user_at(master);
        for options in [ListOptions::default(), ListOptions::cached()] {
            let shown = names(&web::api(&client, "", "pods").list(&options).await?.items);
            if shown != names(pods) {
                return Ok(Some(format!("{master} shows the pods {shown:?}, not {:?}", names(pods))));
            }
        }
        let list = web::api(&client, "", "configmaps").list(&ListOptions::default()).await?.items;
        let users = list.iter().filter(|object| object.name().starts_with(configs::NAME_PREFIX));
        let state: BTreeMap<String, String> =
            users.map(|object| (object.name().to_owned(), configs::value_of(object))).collect();
        let followed = scenario.followed.state();
        if scenario.plan.plant.is_none() && state != followed {
            return Ok(Some(format!("{master} lists the ConfigMaps {state:?}, list + watch has {followed:?}")));
        }
    }
    Ok(None)
}
