//! A master as a candidate for the leases of the scheduler and the controllers.

use std::{
    future::Future,
    sync::{Arc, OnceLock},
    time::Duration,
};

use async_trait::async_trait;
use futures::future::{BoxFuture, Shared};
use keelstone_client::{CancellationToken, Client, FailureDetector, LeaderConfig, LeaderElector};
use keelstone_raft::RaftNode;
use keelstone_runtime::{LeaderContext, Parts, SharedInformers, Standby, run_elected};
use keelstone_store_server::StoreGauges;
use tokio::{task::JoinHandle, time::timeout};

use crate::Election;

/// The time that a candidate which is not at the store's leader waits before it stands for election, so that all
/// leading parts begin on one master.
const AWAY_FROM_LEADER_PAUSE: Duration = Duration::from_millis(1_500);

#[derive(Clone)]
pub struct Candidate {
    pub name: String,
    pub stop: CancellationToken,
    pub election: Election,
    pub parts: Parts,
    pub raft: RaftNode,
    pub store: StoreGauges,
    /// Resolves once the parts' clients are pinned to this master's cluster, and its watch caches are filled. A standby that
    /// listed before would be older than these caches, and would have to list again when it takes over.
    pub pinned: Shared<BoxFuture<'static, ()>>,
    /// The standby informers that scheduler and controllers share; `None` if each has its own.
    pub standby: Option<Arc<OnceLock<Standby>>>,
}

impl Candidate {
    /// Runs `work` whenever this master holds the lease of that name in kube-system.
    pub fn stand<W, F>(&self, lease: &str, client: Client, work: W) -> JoinHandle<()>
    where
        W: Fn(LeaderContext, SharedInformers) -> F + Send + Sync + 'static,
        F: Future<Output = ()> + Send,
    {
        let (this, env) = (self.clone(), client.env().clone());
        let identity = format!("{}_{}", self.name, env.random().uuid());
        let mut config = LeaderConfig::new("kube-system", lease, &identity);
        config.lease_s = self.election.lease_s;
        config.renew_deadline = self.election.renew_deadline;
        config.retry_period = self.election.retry_period;
        let elector = LeaderElector::new(&client, config)
            .fenced(Arc::new(Witnesses { raft: self.raft.clone(), store: self.store.clone() }));
        env.spawn(async move {
            let Some(standby) = this.stop.run_until_cancelled(this.prepare(&client)).await else { return };
            let (standby, work) = (&standby, &work);
            let lead = |context: LeaderContext| async move {
                let informers = standby.promote(&context.leadership).await;
                Box::pin(work(context, informers)).await;
            };
            run_elected(&client, elector, &this.stop, &this.parts, lead).await;
        })
    }

    async fn prepare(&self, client: &Client) -> Standby {
        self.pinned.clone().await;
        let standby = match &self.standby {
            Some(shared) => shared.get_or_init(|| Standby::start(client)).shared_with(client),
            None => Standby::start(client),
        };
        let mut status = self.raft.status_watch();
        // A wait that fails means that the store is stopping.
        let _ = status.wait_for(|s| s.leader.is_some()).await;
        // The pause ends early, because only the store's leader succeeds a lost holder.
        let _ = timeout(AWAY_FROM_LEADER_PAUSE, status.wait_for(|s| s.leader == Some(s.id))).await;
        standby
    }
}

/// The store's members as witnesses of each other's death. Only the store's leader asks them, so one candidate takes over.
struct Witnesses {
    raft: RaftNode,
    store: StoreGauges,
}

#[async_trait]
impl FailureDetector for Witnesses {
    fn member(&self) -> u64 {
        self.raft.status().id
    }

    async fn wait_gone(&self, member: u64) {
        self.raft.wait_gone(member).await;
    }

    fn slack(&self) -> Duration {
        self.store.slack()
    }
}
