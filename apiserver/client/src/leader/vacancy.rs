//! Notices that a lease can be taken before its time is up.

use std::{future::pending, sync::Arc, time::Duration};

use async_trait::async_trait;
use k8s_openapi::api::coordination::v1::Lease;

use super::lease::{holder_of, token_of};
use crate::{Informer, InformerOptions, api::Api};

/// Evidence that a process with a member of the store is gone. It only decides when the lease of a fenced holder is
/// taken, so wrong evidence costs a change of leader and never safety.
#[async_trait]
pub trait FailureDetector: Send + Sync + 'static {
    /// The member in this process.
    fn member(&self) -> u64;

    /// Resolves once `member` is gone, and only at the candidate that should succeed it. Cancel safe.
    async fn wait_gone(&self, member: u64);

    /// About the time of one write if the store's hardware is slow; zero if it is not. The lease's periods grow with it.
    fn slack(&self) -> Duration {
        Duration::ZERO
    }
}

/// Watches one lease.
pub struct Vacancy {
    informer: Informer<Lease>,
    key: String,
    detector: Arc<dyn FailureDetector>,
}

impl Vacancy {
    pub fn watch(api: Api<Lease>, key: String, name: &str, detector: Arc<dyn FailureDetector>) -> Self {
        Self { informer: Informer::spawn(api, InformerOptions::fields(format!("metadata.name={name}"))), key, detector }
    }

    /// As the watch has last shown it.
    pub fn lease(&self) -> Option<Arc<Lease>> {
        self.informer.store().get(&self.key)
    }

    /// Waits until the lease is given back (`None`), or until the member of its fenced holder is gone.
    pub async fn wait(&self) -> Option<u64> {
        let store = self.informer.store();
        let mut changes = store.subscribe();
        // Renewals leave this as it is, so they do not interrupt the detector.
        let holder = || store.get(&self.key).map(|l| (holder_of(&l).is_empty(), token_of(&l).map(|t| t.member)));
        loop {
            let before = holder();
            let gone = async {
                match before {
                    Some((true, _)) => None,
                    Some((false, Some(member))) => {
                        self.detector.wait_gone(member).await;
                        Some(member)
                    }
                    _ => pending().await,
                }
            };
            let changed = async {
                while holder() == before {
                    changes.next().await;
                }
            };
            tokio::select! {
                biased;
                () = changed => {}
                gone = gone => return gone,
            }
        }
    }
}
