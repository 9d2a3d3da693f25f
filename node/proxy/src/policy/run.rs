use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
    time::Duration,
};

use http::{Method, header::WARNING};
use k8s_openapi::api::{core::v1::Namespace, networking::v1::NetworkPolicy};
use keelstone_client::{
    Client, ClientResult, Index, Informer, InformerOptions, ListOptions, Object, Store, StoreEvent,
};

use super::{
    Cause, frame,
    gate::{Addresses, Gate},
    kernel::Kernel,
    plan::Policies,
    pod::Pod,
    rules::Policy,
};
use crate::{
    constants::{UNREADABLE_RETRY_MS, UNSERVED_MS},
    family::Family,
    nft::{Nft, PacketFilter},
    table::Part,
    tables::{Changed, Plan, Turn},
    warnings::{Warning, Warnings},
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
    gate.set_problem(Cause::Stopped, None);
    let _stopped_at_end = StoppedAtEnd(gate.clone());
    tokio::join!(check_access(&client, &gate), follow(&client, &node, &gate, filter));
}

/// Nobody waits for rules that nobody writes.
struct StoppedAtEnd(Gate);

impl Drop for StoppedAtEnd {
    fn drop(&mut self) {
        self.0.set_problem(Cause::Stopped, Some(""));
        self.0.open();
    }
}

/// Tells the gate whether policies and pods can be read, for ever: informers retry without a word.
async fn check_access(client: &Client, gate: &Gate) {
    let one = ListOptions { limit: Some(1), ..ListOptions::default() };
    loop {
        let error = match are_policies_left_out(client).await {
            Ok(are_left_out) => {
                gate.set_problem(Cause::DamagedPolicy, are_left_out.then_some(""));
                client.resource::<Pod>().list(&one).await.err()
            }
            Err(error) => Some(error),
        };
        let (is_forbidden, is_unserved) =
            error.as_ref().map(|e| (e.is_forbidden(), e.is_not_found())).unwrap_or_default();
        if is_unserved {
            // Older masters have no policies.
            gate.know(Store::new());
        }
        let error = error.filter(|_| !is_unserved).map(|error| error.to_string());
        gate.set_problem(Cause::Forbidden, error.as_deref().filter(|_| is_forbidden));
        gate.set_problem(Cause::Unreadable, error.as_deref().filter(|_| !is_forbidden));
        if is_unserved || (is_forbidden && !gate.knows_policies()) {
            gate.open();
        }
        let pause_ms = if error.is_some() { UNREADABLE_RETRY_MS } else { UNSERVED_MS };
        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
    }
}

/// Whether a list of policies comes with a warning, which is all that tells of an unreadable one.
async fn are_policies_left_out(client: &Client) -> ClientResult<bool> {
    let request = client.request(Method::GET, "/apis/networking.k8s.io/v1/networkpolicies?limit=1", None)?;
    Ok(client.stream(request).await?.headers().contains_key(WARNING))
}

async fn follow(client: &Client, node: &str, gate: &Gate, filter: Arc<dyn PacketFilter>) {
    let policies = Informer::spawn(client.resource::<NetworkPolicy>(), InformerOptions::default());
    // Rules that an earlier process has left hold until all is known.
    policies.wait_synced().await;
    gate.know(policies.store().clone());
    let mut kernel = Kernel::new(client.env(), filter, gate.clone());
    loop {
        // Where there are no policies, nobody needs to know of all the cluster's pods.
        if policies.store().is_empty() {
            gate.open();
            rest(&mut kernel, policies.store()).await;
        } else {
            gate.close();
            enforce(client, node, gate, &mut kernel, policies.store()).await;
        }
    }
}

/// Keeps the tables empty until there is a policy.
async fn rest(kernel: &mut Kernel, policies: &Store<NetworkPolicy>) {
    let nothing = View::default();
    let mut events = policies.subscribe();
    let mut changed = Changed { everything: true, ..Changed::default() };
    while policies.is_empty() {
        tokio::select! {
            biased;
            _ = events.next() => {}
            turn = kernel.tables.turn(!changed.is_empty()) => match turn {
                Turn::Write => kernel.write(&nothing, &std::mem::take(&mut changed), Vec::new()).await,
                Turn::Tidy => drop(kernel.tables.tidy().await),
                Turn::Look => kernel.check().await,
            },
        }
    }
}

/// Holds policies until there are none.
async fn enforce(client: &Client, node: &str, gate: &Gate, kernel: &mut Kernel, policies: &Store<NetworkPolicy>) {
    let pods = Informer::spawn(client.resource::<Pod>(), InformerOptions::default());
    let namespaces = Informer::spawn(client.resource::<Namespace>(), InformerOptions::default());
    pods.store().add_index(Index::new(BY_NODE, |pod: &Pod| vec![pod.node.to_string()]));
    tokio::join!(pods.wait_synced(), namespaces.wait_synced());
    let mut view = View { node: node.to_owned(), pods: pods.store().clone(), ..View::default() };
    let (mut policy, mut pod, mut namespace) =
        (policies.subscribe(), pods.store().subscribe(), namespaces.store().subscribe());
    let (mut changed, mut warnings) = (Changed::default(), Warnings::new(client, super::COMPONENT, node));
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
                kernel.tables.hurry();
            }
            turn = kernel.tables.turn(!changed.is_empty()) => match turn {
                Turn::Write => {
                    view.told = gate.pods();
                    // The store moves on during the write: only the pods that are planned now get their rules.
                    let here = view.pods.by_index(BY_NODE, node);
                    changed.owners.extend(here.iter().map(|pod| owner(pod)));
                    // A pod may be the first here that a policy selects.
                    changed.everything |= view.update(&here, policies, namespaces.store());
                    let local = here.iter().map(|pod| view.policies.local(pod, view.told_of(&pod.key()))).collect();
                    kernel.write(&view, &std::mem::take(&mut changed), local).await;
                    if kernel.tables.error().is_none() {
                        let here = here.iter().map(|pod| (pod.key(), pod.addresses.clone())).collect();
                        gate.covered(here, view.told.clone());
                    }
                    warnings.replace(&too_large(&view.policies, policies));
                }
                Turn::Tidy => drop(kernel.tables.tidy().await),
                Turn::Look => kernel.check().await,
            },
        }
    }
}

/// The warnings about policies that exceed a bound.
fn too_large(planned: &Policies, stored: &Store<NetworkPolicy>) -> BTreeMap<String, Warning> {
    let warning = |(key, bound): (&String, &str)| {
        let message = format!(
            "The policy isolates its pods and allows nothing: it has more than {bound}. Split it into several policies."
        );
        Some((key.clone(), Warning::new(&*stored.get(key)?, "NetworkPolicyTooLarge", message)))
    };
    planned.too_large().filter_map(warning).collect()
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
    fn told_of(&self, pod: &str) -> &[IpAddr] {
        self.told.get(pod).map(Vec::as_slice).unwrap_or_default()
    }

    /// Takes over the policies that matter for the pods of this node. Returns whether that changed anything.
    fn update(&mut self, here: &[Arc<Pod>], policies: &Store<NetworkPolicy>, namespaces: &Store<Namespace>) -> bool {
        let labels = |namespace: Arc<Namespace>| {
            let labels: BTreeMap<String, String> = namespace.metadata.labels.clone().unwrap_or_default();
            (namespace.name().to_owned(), labels)
        };
        let namespaces = namespaces.list().into_iter().map(labels).collect();
        let all = policies.list();
        let policies = Policies::new(all.iter().map(|policy| Policy::read(policy)), here, namespaces);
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
                let told = self.told_of(key);
                let part = |pod: Arc<Pod>| self.policies.pod(&pod, told, *pod.node == *self.node, family);
                self.pods.get(key).map(part).unwrap_or_default()
            }
            None if owner == FRAME => frame::rules(family),
            None => self.policies.sets(family),
        }
    }
}
