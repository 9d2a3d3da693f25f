use k8s_openapi::api::core::v1::{Node, Pod};
use keelstone_client::{DeleteOptions, ListOptions};
use tokio::time::sleep;

use crate::{
    Error, FOLLOW_TIME, Host, Role,
    master::MasterKeys,
    plan::{Machine, STORE_PEER_PORT},
    record::Revoked,
    refuse,
};

/// How many pods an error names.
const NAMED_PODS_MAX: usize = 5;

/// What [`remove`] has taken out.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Removed {
    pub role: Role,
    /// It was a node of kubeadm.
    pub is_kubelet: bool,
    pub revoked: Revoked,
}

/// Takes a machine out of the cluster and revokes its certificates. With `force`, a worker may still have pods.
pub async fn remove(host: &dyn Host, name: &str, force: bool) -> Result<Removed, Error> {
    let (mut keys, now) = (MasterKeys::installed(host.env())?, host.env().unix_time_s());
    keys.record = keys.store()?.read().await?;
    let (names, is_kubelet) = (keys.record.machine_names(), keys.record.kubelet(name).is_some());
    // After a restore of an older backup, a Node may be missing from the record.
    if !names.contains(name) && keys.api()?.resource::<Node>().get_opt(name).await?.is_none() {
        return Err(Error::Usage(format!(
            "the cluster has no machine {name}; its machines are {}",
            Vec::from_iter(names).join(", ")
        )));
    }
    let master = keys.record.find(name).filter(|(_, role)| *role == Role::Master).map(|(machine, _)| machine);
    // On a copy: what the record would refuse must not be begun.
    let revoked = keys.record.clone().remove(name, now)?;
    // The record goes last, because a repetition finds the machine by it.
    match &master {
        Some(master) => remove_member(host, &keys, master).await?,
        None if force => delete_node(&keys, name).await?,
        None => {
            check_drained(&keys, name).await?;
            delete_node(&keys, name).await?;
        }
    }
    host.say(&format!("revoking the certificates of {name}"));
    for other in keys.record.masters_without_record().into_iter().filter(|other| *other != name) {
        host.say(&format!(
            "if {other} is running, it accepts these certificates until it is reinstalled from `keelstone machines`"
        ));
    }
    keys.store()?.update(|record| record.remove(name, now)).await?;
    sleep(FOLLOW_TIME).await;
    if master.is_none() {
        // Its agent may have registered again before the revocation.
        delete_node(&keys, name).await?;
    }
    let is_kubelet = is_kubelet || (master.is_none() && keys.record.settings.plan.imported.is_some());
    Ok(Removed { role: if master.is_some() { Role::Master } else { Role::Worker }, is_kubelet, revoked })
}

async fn remove_member(host: &dyn Host, keys: &MasterKeys, master: &Machine) -> Result<(), Error> {
    let (name, members) = (&master.name, keys.members(&master.name)?);
    // A member that has never started has no name, and one that has just moved has another address.
    let peer = format!("//{}", master.at(STORE_PEER_PORT));
    let find = || async {
        let silent = |error| {
            Error::Unavailable(format!("the other masters do not answer ({error}): repeat this on one of them"))
        };
        let all = members.list().await.map_err(silent)?;
        Ok::<_, Error>(
            all.into_iter()
                .find(|member| member.name == *name || member.peer_ur_ls.iter().any(|url| url.ends_with(&peer))),
        )
    };
    let Some(member) = find().await? else { return Ok(()) };
    host.say(&format!("removing {name} from the store"));
    match members.remove(member.id).await {
        // The answer may have been lost.
        Err(error) if find().await?.is_some() => refuse(format!(
            "{name} was not removed: without it the store would have no quorum, or another master is joining \
             ({error}). Start or remove the masters that are down first"
        )),
        _ => Ok(()),
    }
}

async fn check_drained(keys: &MasterKeys, name: &str) -> Result<(), Error> {
    let on_node = ListOptions { field_selector: Some(format!("spec.nodeName={name}")), ..ListOptions::default() };
    let pods = keys.api()?.resource::<Pod>().list_all(&on_node).await?.items;
    let named = |pod: &Pod| {
        [&pod.metadata.namespace, &pod.metadata.name].map(|part| part.clone().unwrap_or_default()).join("/")
    };
    let left: Vec<String> = pods.iter().filter(|pod| needs_a_drain(pod)).take(NAMED_PODS_MAX).map(named).collect();
    match left.is_empty() {
        true => Ok(()),
        false => refuse(format!(
            "{name} still has pods, such as {}: run `kubectl drain {name} --ignore-daemonsets --delete-emptydir-data`, or \
             pass --force if the machine is off",
            left.join(", ")
        )),
    }
}

/// A drain leaves the pods of DaemonSets and static pods, and those that have ended need none.
fn needs_a_drain(pod: &Pod) -> bool {
    let mut owners = pod.metadata.owner_references.iter().flatten();
    let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
    !owners.any(|owner| ["DaemonSet", "Node"].contains(&owner.kind.as_str()))
        && !matches!(phase, Some("Succeeded" | "Failed"))
}

async fn delete_node(keys: &MasterKeys, name: &str) -> Result<(), Error> {
    match keys.api()?.resource::<Node>().delete(name, &DeleteOptions::default()).await {
        Err(error) if !error.is_not_found() => Err(error.into()),
        _ => Ok(()),
    }
}
