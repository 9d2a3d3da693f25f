use std::{
    collections::BTreeMap,
    fmt,
    net::IpAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use k8s_openapi::api::networking::v1::NetworkPolicy;
use keelstone_client::Store;
use tokio::{
    sync::{Notify, watch},
    time::timeout,
};

use super::{Cause, Problem, rules::Policy};
use crate::constants::COVER_MS_MAX;

/// Addresses of pods, by `namespace/name`.
pub type Addresses = BTreeMap<String, Vec<IpAddr>>;

/// Where an agent waits until policies hold for a new pod. The API learns the pod's address only later, so the agent
/// says it here. The gate also knows why policies are not enforced. Clones are the same gate.
#[derive(Clone, Debug, Default)]
pub struct Gate(Arc<Inner>);

/// A pod whose network is there, and whose first container is about to start.
#[derive(Clone, Copy, Debug)]
pub struct StartingPod<'a> {
    pub namespace: &'a str,
    pub name: &'a str,
    pub labels: &'a BTreeMap<String, String>,
    pub addresses: &'a [IpAddr],
    /// False for a static pod and for a pod that has run before: those must start without masters too.
    pub may_wait_for_masters: bool,
}

#[derive(Default)]
struct Inner {
    /// The pod addresses that the agent has reported and the API does not know yet.
    told: Mutex<Addresses>,
    news: Notify,
    covered: watch::Sender<Covered>,
    /// The cluster's policies, once they have been read.
    policies: Mutex<Option<Store<NetworkPolicy>>>,
    problems: watch::Sender<BTreeMap<Cause, Problem>>,
}

impl fmt::Debug for Inner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Gate").field("covered", &self.covered).field("problems", &self.problems).finish_non_exhaustive()
    }
}

/// The pods for which the rules are in the kernel.
#[derive(Debug, Default)]
enum Covered {
    /// Not known yet.
    #[default]
    Unknown,
    /// There is nothing to wait for: there are no policies, or nobody writes their rules.
    All,
    These(Addresses),
}

impl Covered {
    fn has(&self, pod: &str, addresses: &[IpAddr]) -> bool {
        matches!(self, Self::These(pods) if pods.get(pod).is_some_and(|known| has_all(known, addresses)))
    }
}

impl Gate {
    /// Waits for the pod's rules as [`Gate::cover`] does, and decides whether the pod may start.
    ///
    /// # Errors
    /// Why the pod must wait, for its owner: a policy selects it, or may do so, and would have no effect.
    pub async fn admit(&self, pod: StartingPod<'_>) -> Result<(), String> {
        self.cover(pod.namespace, pod.name, pod.addresses).await;
        let causes: Vec<Cause> = self.0.problems.borrow().keys().copied().collect();
        let has_rules = self.0.covered.borrow().has(&format!("{}/{}", pod.namespace, pod.name), pod.addresses);
        if has_rules && !causes.iter().any(|cause| cause.voids_rules()) {
            return Ok(());
        }
        let why = self.problem().map_or_else(|| "It will be tried again.".to_owned(), |problem| problem.message);
        let Some(policies) = self.policies().clone() else {
            // A node that is not set up to read policies would wait for ever.
            let will_know = !causes.iter().any(|cause| matches!(cause, Cause::NoServiceProxy | Cause::Forbidden));
            return match pod.may_wait_for_masters && will_know {
                true => Err(format!("The pod waits until its node has read the network policies. {why}")),
                false => Ok(()),
            };
        };
        let policies = policies.list_in(pod.namespace);
        match policies.iter().map(|policy| Policy::read(policy)).find(|policy| policy.selects_labels(pod.labels)) {
            Some(policy) => Err(format!("The pod waits for the rules of the NetworkPolicy {}. {why}", policy.key)),
            None => Ok(()),
        }
    }

    fn policies(&self) -> MutexGuard<'_, Option<Store<NetworkPolicy>>> {
        self.0.policies.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// These are the cluster's policies.
    pub(super) fn know(&self, policies: Store<NetworkPolicy>) {
        *self.policies() = Some(policies);
    }

    /// True once the cluster's policies have been read.
    pub fn knows_policies(&self) -> bool {
        self.policies().is_some()
    }

    /// The worst reason why policies are not enforced.
    pub fn problem(&self) -> Option<Problem> {
        self.0.problems.borrow().values().next().cloned()
    }

    /// Waits until [`Gate::problem`] has another answer.
    pub(super) async fn problem_other_than(&self, known: Option<Problem>) {
        // The sender lives as long as the gate.
        let _ = self.0.problems.subscribe().wait_for(|problems| problems.values().next() != known.as_ref()).await;
    }

    /// Notes the error behind a cause, which may be empty; `None`: the cause is gone.
    pub fn set_problem(&self, cause: Cause, error: Option<&str>) {
        self.0.problems.send_modify(|problems| match error {
            Some(error) => drop(problems.insert(cause, cause.problem(error))),
            None => drop(problems.remove(&cause)),
        });
    }

    /// Returns when the rules for a pod with these addresses are in the kernel, or cannot be had in time.
    pub async fn cover(&self, namespace: &str, name: &str, addresses: &[IpAddr]) {
        let pod = format!("{namespace}/{name}");
        let mut covered = self.0.covered.subscribe();
        let is_covered = |covered: &Covered| matches!(covered, Covered::All) || covered.has(&pod, addresses);
        if is_covered(&covered.borrow_and_update()) {
            return;
        }
        self.told().insert(pod.clone(), addresses.to_vec());
        let mut waiting = Waiting { gate: self, pod: &pod, is_covered: false };
        self.0.news.notify_one();
        waiting.is_covered = timeout(Duration::from_millis(COVER_MS_MAX), covered.wait_for(is_covered)).await.is_ok();
        if !waiting.is_covered {
            tracing::warn!(pod, "timed out waiting for a pod's network policy rules");
            // Without an API server, the next pods need not wait as well.
            self.0.covered.send_if_modified(|covered| {
                let is_unknown = matches!(covered, Covered::Unknown);
                if is_unknown {
                    *covered = Covered::All;
                }
                is_unknown
            });
        }
    }

    fn told(&self) -> MutexGuard<'_, Addresses> {
        self.0.told.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until the agent says something. Cancel safe.
    pub async fn news(&self) {
        self.0.news.notified().await;
    }

    /// The pod addresses that the agent has reported and the API did not know the last time.
    pub fn pods(&self) -> Addresses {
        self.told().clone()
    }

    /// No rules will be written: no pod needs to wait for them.
    pub fn open(&self) {
        self.told().clear();
        self.0.covered.send_replace(Covered::All);
    }

    /// There are policies, but it is not known yet for which pods they hold.
    pub fn close(&self) {
        self.0.covered.send_replace(Covered::Unknown);
    }

    /// The rules for the pods of this node are in the kernel: for the addresses that the API knows, and for the
    /// addresses that the agent had `told` before they were planned.
    pub fn covered(&self, mut pods: Addresses, told: Addresses) {
        self.told().retain(|pod, addresses| match pods.get(pod) {
            Some(known) => !has_all(known, addresses),
            // Either the API does not show the pod yet and the agent waits, or the pod has gone.
            None => !matches!(&*self.0.covered.borrow(), Covered::These(before) if before.contains_key(pod)),
        });
        for (pod, addresses) in told {
            if let Some(known) = pods.get_mut(&pod) {
                known.extend(addresses);
            }
        }
        self.0.covered.send_replace(Covered::These(pods));
    }
}

fn has_all(known: &[IpAddr], addresses: &[IpAddr]) -> bool {
    addresses.iter().all(|address| known.contains(address))
}

/// Forgets what was said of a pod if nobody waits for it any more.
struct Waiting<'a> {
    gate: &'a Gate,
    pod: &'a str,
    is_covered: bool,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        if !self.is_covered {
            self.gate.told().remove(self.pod);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(pod: &str, address: &str) -> Addresses {
        Addresses::from([(pod.to_owned(), vec![address.parse().unwrap()])])
    }

    #[tokio::test(start_paused = true)]
    async fn a_pod_waits_for_its_own_rules() {
        let gate = Gate::default();
        let address = ["10.88.1.2".parse().unwrap()];
        let cover = gate.cover("n", "a", &address);
        tokio::pin!(cover);
        tokio::select! {
            biased;
            () = &mut cover => panic!("nothing is known yet"),
            () = gate.news() => {}
        }
        let told = gate.pods();
        assert_eq!(told, addresses("n/a", "10.88.1.2"));
        // The API knows the pod, but not where it is.
        gate.covered(Addresses::from([("n/a".into(), Vec::new())]), told);
        cover.await;
        gate.cover("n", "a", &address).await;
        assert_eq!(gate.pods().len(), 1, "the next rules are to have it too");
        gate.covered(addresses("n/a", "10.88.1.2"), gate.pods());
        assert_eq!(gate.pods().len(), 0, "the API knows it");
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_first_waits_for_nothing() {
        let gate = Gate::default();
        let address = ["10.88.1.2".parse().unwrap()];
        for longest_ms in [COVER_MS_MAX, 0] {
            let begun = tokio::time::Instant::now();
            gate.cover("n", "a", &address).await;
            assert!(begun.elapsed() <= Duration::from_millis(longest_ms));
            assert_eq!(gate.pods().len(), 0);
        }
    }
}
