use clap::Args;
use k8s_openapi::api::core::v1::{Node, Pod};
use keelstone_client::{DeleteOptions, ListOptions};
use keelstone_env::Env;
use tokio::time::sleep;

use crate::{
    cluster::{master::MasterKeys, FOLLOW_TIME},
    host::Role,
    machines::{plan::STORE_PEER_PORT, Machine},
    Failure,
};

/// How many pods an error names.
const NAMED_PODS_MAX: usize = 5;

#[derive(Args)]
pub struct RemoveArguments {
    /// The name of a master, a worker or a node of kubeadm.
    name: String,
    /// Removes a worker that still has pods. Only for a machine that is off: its pods start elsewhere at once.
    #[arg(long)]
    force: bool,
}

pub async fn run(arguments: RemoveArguments) -> Result<(), Failure> {
    let (name, now) = (&arguments.name, Env::os().unix_time_s());
    let mut keys = MasterKeys::installed()?;
    keys.record = keys.store()?.read().await?;
    let (found, is_kubelet) = (keys.record.find(name), keys.record.kubelet(name).is_some());
    if found.is_none() && !is_kubelet {
        let machines = keys.record.settings.plan.machines().into_iter().map(|machine| machine.name);
        let all: Vec<String> = machines.chain(keys.record.all_kubelets().map(|(name, _)| name.clone())).collect();
        return Err(Failure::Usage(format!("the cluster has no machine {name}, but {}", all.join(", "))));
    }
    let master = found.filter(|(_, role)| *role == Role::Master).map(|(machine, _)| machine);
    // On a copy: what the record would refuse must not be begun.
    keys.record.clone().remove(name, now)?;
    // The record goes last, because a repetition finds the machine by it.
    match &master {
        Some(master) => remove_member(&keys, master).await?,
        None if arguments.force => delete_node(&keys, name).await?,
        None => {
            check_drained(&keys, name).await?;
            delete_node(&keys, name).await?;
        }
    }
    eprintln!("revoking the certificates of {name}");
    keys.store()?.update(|record| record.remove(name, now)).await?;
    sleep(FOLLOW_TIME).await;
    if master.is_none() {
        // Its agent may have registered again before the revocation.
        delete_node(&keys, name).await?;
    }
    let reset = if is_kubelet { "`kubeadm reset` and `keelstone reset`" } else { "`keelstone reset`" };
    println!("{name} is removed, and its certificates are revoked. If the machine still exists, run {reset} on it.");
    if master.is_some() {
        println!(
            "A master has the authorities' keys: if its disk may be in other hands, run `keelstone certs rotate`."
        );
    }
    Ok(())
}

async fn remove_member(keys: &MasterKeys, master: &Machine) -> Result<(), Failure> {
    let (name, members) = (&master.name, keys.members(&master.name)?);
    // By its address: a member that has never started has no name.
    let peer = format!("//{}", master.at(STORE_PEER_PORT));
    let find = || async {
        let silent =
            |error| Failure::Failed(format!("the other masters do not answer ({error}): repeat this on one of them"));
        let all = members.list().await.map_err(silent)?;
        Ok::<_, Failure>(all.into_iter().find(|member| member.peer_ur_ls.iter().any(|url| url.ends_with(&peer))))
    };
    let Some(member) = find().await? else { return Ok(()) };
    eprintln!("taking {name} out of the store");
    match members.remove(member.id).await {
        // The answer may have been lost.
        Err(error) if find().await?.is_some() => Err(Failure::Failed(format!(
            "{name} stays: without it the store would have no quorum, or another master is joining ({error}). \
             Start or remove the masters that are down first"
        ))),
        _ => Ok(()),
    }
}

async fn check_drained(keys: &MasterKeys, name: &str) -> Result<(), Failure> {
    let on_node = ListOptions { field_selector: Some(format!("spec.nodeName={name}")), ..ListOptions::default() };
    let pods = keys.api()?.resource::<Pod>().list_all(&on_node).await?.items;
    let named = |pod: &Pod| {
        [&pod.metadata.namespace, &pod.metadata.name].map(|part| part.clone().unwrap_or_default()).join("/")
    };
    let left: Vec<String> = pods.iter().filter(|pod| needs_a_drain(pod)).take(NAMED_PODS_MAX).map(named).collect();
    match left.is_empty() {
        true => Ok(()),
        false => Err(Failure::Failed(format!(
            "{name} still has pods, such as {}: run `kubectl drain {name} --ignore-daemonsets --delete-emptydir-data`, or \
             pass --force if the machine is off",
            left.join(", ")
        ))),
    }
}

/// A drain leaves the pods of DaemonSets and static pods, and those that have ended need none.
fn needs_a_drain(pod: &Pod) -> bool {
    let mut owners = pod.metadata.owner_references.iter().flatten();
    let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
    !owners.any(|owner| ["DaemonSet", "Node"].contains(&owner.kind.as_str()))
        && !matches!(phase, Some("Succeeded" | "Failed"))
}

async fn delete_node(keys: &MasterKeys, name: &str) -> Result<(), Failure> {
    match keys.api()?.resource::<Node>().delete(name, &DeleteOptions::default()).await {
        Err(error) if !error.is_not_found() => Err(error.into()),
        _ => Ok(()),
    }
}
