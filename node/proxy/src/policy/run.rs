use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use k8s_openapi::api::{core::v1::Namespace, networking::v1::NetworkPolicy};
use keelstone_client::{Client, Index, Informer, InformerOptions, ListOptions, Object, Store, StoreEvent};

use super::{
    frame,
    gate::{Addresses, Gate},
    plan::Policies,
    pod::Pod,
    rules::Policy,
};
use crate::{
    constants::UNSERVED_MS,
    family::Family,
    nft::{Nft, PacketFilter},
    table::Part,
    tables::{Changed, Plan, Tables, Turn},
};

const BY_NODE: &str = "node";
/// Owners in the tables are named by what they are: `policy/`, `pod/`, or one of these.
const FRAME: &str = "frame";
const SETS: &str = "sets";

/// Holds the cluster's NetworkPolicies for the pods of a node, until it is dropped. The rules stay when it ends.
pub async fn run(client: Client, node: String, gate: Gate) {
    run_on(client, node, gate, Arc::new(Nft)).await;
}

/// [`run`] with another packet filter.
pub async fn run_on(client: Client, node: String, gate: Gate, filter: Arc<dyn PacketFilter>) {
    let _open_at_end = OpenAtEnd(gate.clone());
    served(&client, &gate).await;
    let policies = Informer::spawn(client.resource::<NetworkPolicy>(), InformerOptions::default());
    policies.wait_synced().await;
    let mut tables = Tables::new(client.env(), &filter, frame::frame);
    Family::ALL.into_iter().for_each(|family| tables.serve(family));
    loop {
        // Where there are no policies, nobody needs to know of all the cluster's pods.
        if policies.store().is_empty() {
            gate.open();
            rest(&mut tables, policies.store()).await;
        } else {
            gate.close();
            enforce(&client, &node, &gate, &mut tables, policies.store()).await;
        }
    }
}

/// Nobody waits for rules that nobody writes.
struct OpenAtEnd(Gate);

impl Drop for OpenAtEnd {
    fn drop(&mut self) {
        self.0.open();
    }
}

/// Waits until the API knows policies: older masters do not.
async fn served(client: &Client, gate: &Gate) {
    let one = ListOptions { limit: Some(1), ..ListOptions::default() };
    while let Err(error) = client.resource::<NetworkPolicy>().list(&one).await {
        if error.is_not_found() {
            tracing::info!("the API server has no network policies yet");
            gate.open();
            tokio::time::sleep(Duration::from_millis(UNSERVED_MS)).await;
        } else {
            return;
        }
    }
}

/// Keeps the tables empty until there is a policy.
async fn rest(tables: &mut Tables, policies: &Store<NetworkPolicy>) {
    let nothing = View::default();
    let mut events = policies.subscribe();
    let mut changed = Changed { everything: true, ..Changed::default() };
    while policies.is_empty() {
        tokio::select! {
            biased;
            _ = events.next() => {}
            turn = tables.turn(!changed.is_empty()) => match turn {
                Turn::Write => drop(tables.write(&nothing, &std::mem::take(&mut changed)).await),
                Turn::Tidy => drop(tables.tidy().await),
                Turn::Look => tables.look().await,
            },
        }
    }
}

/// Holds policies until there are none.
async fn enforce(client: &Client, node: &str, gate: &Gate, tables: &mut Tables, policies: &Store<NetworkPolicy>) {
    let pods = Informer::spawn(client.resource::<Pod>(), InformerOptions::default());
    let namespaces = Informer::spawn(client.resource::<Namespace>(), InformerOptions::default());
    pods.store().add_index(Index::new(BY_NODE, |pod: &Pod| vec![pod.node.to_string()]));
    // Rules that an earlier process has left hold until all is known.
    tokio::join!(pods.wait_synced(), namespaces.wait_synced());
    let mut view = View { node: node.to_owned(), pods: pods.store().clone(), ..View::default() };
    let (mut policy, mut pod, mut namespace) =
        (policies.subscribe(), pods.store().subscribe(), namespaces.store().subscribe());
    let mut changed = Changed::default();
    while !policies.is_empty() {
        tokio::select! {
            biased;
            _ = policy.next() => changed.everything = true,
            _ = namespace.next() => changed.everything = true,
            event = pod.next() => match event {
                StoreEvent::Added(pod) | StoreEvent::Deleted(pod) => drop(changed.owners.insert(owner(&pod))),
                // Most changes of a pod are of no interest.
                StoreEvent::Updated { old, new } => if !is_same(&old, &new) {
                    changed.owners.insert(owner(&new));
                },
                StoreEvent::Resync => changed.everything = true,
            },
            () = gate.news() => {
                changed.owners.extend(gate.pods().keys().map(|pod| format!("pod/{pod}")));
                tables.hurry();
            }
            turn = tables.turn(!changed.is_empty()) => match turn {
                Turn::Write => {
                    view.told = gate.pods();
                    changed.owners.extend(view.told.keys().map(|pod| format!("pod/{pod}")));
                    // A pod may be the first here that a policy selects.
                    changed.everything |= view.look(policies, namespaces.store());
                    let written = tables.write(&view, &std::mem::take(&mut changed)).await;
                    if written.iter().all(|written| written.is_written) {
                        gate.covered(view.here(), view.told.clone());
                    }
                }
                Turn::Tidy => drop(tables.tidy().await),
                Turn::Look => tables.look().await,
            },
        }
    }
}

fn owner(pod: &Pod) -> String {
    format!("pod/{}", pod.key())
}

fn is_same(old: &Pod, new: &Pod) -> bool {
    (&old.labels, &old.addresses, &old.node, &old.ports) == (&new.labels, &new.addresses, &new.node, &new.ports)
}

/// The known state of the cluster.
#[derive(Default)]
struct View {
    node: String,
    pods: Store<Pod>,
    policies: Policies,
    /// Addresses of new pods that the API does not know yet.
    told: Addresses,
}

impl View {
    /// The pods of this node.
    fn here(&self) -> Addresses {
        let pods = self.pods.by_index(BY_NODE, &self.node);
        pods.iter().map(|pod| (pod.key(), pod.addresses.clone())).collect()
    }

    /// Takes over the policies that matter on this node. Returns whether that changed anything.
    fn look(&mut self, policies: &Store<NetworkPolicy>, namespaces: &Store<Namespace>) -> bool {
        let here = self.pods.by_index(BY_NODE, &self.node);
        let labels = |namespace: Arc<Namespace>| {
            let labels: BTreeMap<String, String> = namespace.metadata.labels.clone().unwrap_or_default();
            (namespace.name().to_owned(), labels)
        };
        let namespaces = namespaces.list().into_iter().map(labels).collect();
        let all = policies.list();
        let policies = Policies::new(all.iter().map(|policy| Policy::read(policy)), &here, namespaces);
        let changed = policies != self.policies;
        self.policies = policies;
        changed
    }
}

impl Plan for View {
    fn owners(&self) -> Vec<String> {
        let policies = self.policies.keys().map(|key| format!("policy/{key}"));
        let pods = self.pods.keys().into_iter().map(|key| format!("pod/{key}"));
        let owners: BTreeSet<String> = policies.chain(pods).chain([FRAME.into(), SETS.into()]).collect();
        owners.into_iter().collect()
    }

    fn part(&self, owner: &str, family: Family) -> Part {
        match owner.split_once('/') {
            Some(("policy", key)) => self.policies.policy(key, family),
            Some((_, key)) => {
                let told = self.told.get(key).map(Vec::as_slice).unwrap_or_default();
                let part = |pod: Arc<Pod>| self.policies.pod(&pod, told, *pod.node == *self.node, family);
                self.pods.get(key).map(part).unwrap_or_default()
            }
            None if owner == FRAME => frame::rules(family),
            None => self.policies.sets(family),
        }
    }
}
