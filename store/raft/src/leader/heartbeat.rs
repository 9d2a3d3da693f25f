//! The leader's heartbeats, and whether their answers can come in time.
//!
//! openraft waits for an answer only as long as its own interval, and takes no writes without answers. So its interval is
//! [`Timing::round_trip_max`](crate::Timing::round_trip_max), and the heartbeats are triggered here.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use tokio::time::sleep;

use crate::{core::Core, RaftNode};

/// A leader that no quorum has answered for so long measures its round trips, and again at this interval.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A member that takes longer is not distant, but out of reach.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);

pub(crate) async fn run(core: Arc<Core>) {
    let mut status = core.status.subscribe();
    while status.wait_for(|status| status.is_leader() && status.members.keys().any(|id| *id != status.id)).await.is_ok()
    {
        tokio::select! {
            biased;
            _ = status.wait_for(|status| !status.is_leader()) => {}
            () = beat(&core) => return,
            () = check_distance(&core) => {}
        }
        core.silence.set_too_distant(false);
    }
}

async fn beat(core: &Core) {
    while core.raft.trigger().heartbeat().await.is_ok() {
        core.env.next_tick(core.config.timing.heartbeat).await;
    }
}

async fn check_distance(core: &Core) {
    loop {
        sleep(CHECK_INTERVAL).await;
        let is_too_distant = core.silence.unheard() > CHECK_INTERVAL && quorum_answers_late(core).await;
        if is_too_distant && !core.silence.is_too_distant() {
            let limit = core.config.timing.round_trip_max();
            tracing::warn!(?limit, "the round trip to a quorum is too long for writes: a nearer member must lead");
        }
        core.silence.set_too_distant(is_too_distant);
    }
}

/// A ping is answered from memory, so a slow disk is not taken for a slow link.
async fn quorum_answers_late(core: &Core) -> bool {
    let (voters, begun) = (core.status.borrow().voters.clone(), core.env.now());
    let round_trips = join_all(voters.iter().map(|voter| async move {
        if *voter != core.config.id {
            core.ping(*voter, ANSWER_TIME_MAX).await.ok()?;
        }
        Some(core.env.now() - begun)
    }));
    let mut round_trips: Vec<_> = round_trips.await.into_iter().flatten().collect();
    round_trips.sort_unstable();
    round_trips.get(voters.len() / 2).is_some_and(|of_quorum| *of_quorum >= core.config.timing.round_trip_max())
}

impl RaftNode {
    /// Whether this member leads, but takes no writes because the round trip to a quorum is too long.
    pub fn is_too_distant(&self) -> bool {
        self.core().silence.is_too_distant()
    }
}
