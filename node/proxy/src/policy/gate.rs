use std::{
    collections::BTreeMap,
    net::IpAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::{
    sync::{watch, Notify},
    time::timeout,
};

use crate::constants::COVER_MS_MAX;

/// Addresses of pods, by `namespace/name`.
pub type Addresses = BTreeMap<String, Vec<IpAddr>>;

/// Where an agent waits until policies hold for a new pod. The API learns the pod's address only later, so the agent
/// says it here. Clones are the same gate.
#[derive(Clone, Debug, Default)]
pub struct Gate(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    /// The pod addresses that the agent has reported and the API does not know yet.
    told: Mutex<Addresses>,
    news: Notify,
    covered: watch::Sender<Covered>,
}

/// The pods for which the rules are in the kernel.
#[derive(Debug, Default)]
enum Covered {
    /// Not known yet.
    #[default]
    Unknown,
    /// There are no policies, or nobody knows of any.
    All,
    These(Addresses),
}

impl Gate {
    /// Returns when the rules for a pod with these addresses are in the kernel, or cannot be had in time.
    pub async fn cover(&self, namespace: &str, name: &str, addresses: &[IpAddr]) {
        let pod = format!("{namespace}/{name}");
        let mut covered = self.0.covered.subscribe();
        let is_covered = |covered: &Covered| match covered {
            Covered::Unknown => false,
            Covered::All => true,
            Covered::These(pods) => pods.get(&pod).is_some_and(|known| has_all(known, addresses)),
        };
        if is_covered(&covered.borrow_and_update()) {
            return;
        }
        self.told().insert(pod.clone(), addresses.to_vec());
        let mut waiting = Waiting { gate: self, pod: &pod, is_covered: false };
        self.0.news.notify_one();
        waiting.is_covered = timeout(Duration::from_millis(COVER_MS_MAX), covered.wait_for(is_covered)).await.is_ok();
        if !waiting.is_covered {
            tracing::warn!(pod, "a pod starts before it is known which network policies hold for it");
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

    /// There are no policies: no pod needs to wait.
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
