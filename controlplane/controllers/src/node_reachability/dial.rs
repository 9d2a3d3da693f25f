//! One dial of an agent's port. The machine's kernel answers, however busy the agent is.
//!
//! A lossy or distant machine must not look dead, and a dead one must be found no later for that. So the time-out is fixed,
//! but a dial is repeated within it, and an answer counts also after it.

use std::{io::ErrorKind, net::SocketAddr, sync::Arc, time::Duration};

use futures::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use keelstone_env::Env;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{timeout, timeout_at},
};

use super::probes::Outcome;
use crate::constants::{PROBE_LATE_MS, PROBE_REPEAT_MS, PROBE_TIMEOUT_MS};

/// The connections that one dial is opening.
pub struct Attempts(FuturesUnordered<BoxFuture<'static, Outcome>>);

/// Dials until the time-out. Each repetition takes a permit of `repeats`; without them there is none.
pub async fn dial(env: Env, address: SocketAddr, repeats: Option<Arc<Semaphore>>) -> (Outcome, Option<Attempts>) {
    let end = env.now() + Duration::from_millis(PROBE_TIMEOUT_MS);
    let mut open = FuturesUnordered::from_iter([connect(env.clone(), address, None).boxed()]);
    loop {
        let next = end.min(env.now() + Duration::from_millis(PROBE_REPEAT_MS));
        match timeout_at(next, open.next()).await {
            Ok(outcome) => return (outcome.unwrap_or(Outcome::Failed), None),
            Err(_) if next == end => return (Outcome::Unanswered, Some(Attempts(open))),
            Err(_) => {}
        }
        if let Some(permit) = repeats.clone().and_then(|repeats| repeats.try_acquire_owned().ok()) {
            open.push(connect(env.clone(), address, Some(permit)).boxed());
        }
    }
}

impl Attempts {
    /// The outcome of a dial that has timed out, if it is only late.
    pub async fn late_outcome(mut self) -> Outcome {
        timeout(Duration::from_millis(PROBE_LATE_MS), self.0.next()).await.ok().flatten().unwrap_or(Outcome::Unanswered)
    }
}

/// Opens a TCP connection and closes it.
async fn connect(env: Env, address: SocketAddr, _permit: Option<OwnedSemaphorePermit>) -> Outcome {
    match env.net().connect(&address.ip().to_string(), address.port()).await.map_err(|error| error.kind()) {
        Ok(_) => Outcome::Accepted,
        Err(ErrorKind::ConnectionRefused | ErrorKind::ConnectionReset) => Outcome::Refused,
        // Nobody answered the search for the machine's hardware address.
        Err(ErrorKind::HostUnreachable) => Outcome::Unanswered,
        Err(_) => Outcome::Failed,
    }
}

#[cfg(test)]
mod tests {
    use std::{future::pending, io};

    use keelstone_env::{BoxedIo, Listener, Net};

    use super::*;

    struct Silent;

    #[async_trait::async_trait]
    impl Net for Silent {
        async fn connect(&self, _: &str, _: u16) -> io::Result<BoxedIo> {
            pending().await
        }

        async fn bind(&self, _: &str) -> io::Result<Box<dyn Listener>> {
            Err(ErrorKind::Unsupported.into())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn repetitions_are_bounded_and_return_their_permits() {
        let (env, repeats) = (Env::os().with_net(Arc::new(Silent)), Arc::new(Semaphore::new(10)));
        let mut all = Vec::new();
        for _ in 0..3 {
            all.extend(dial(env.clone(), ([192, 0, 2, 1], 10250).into(), Some(repeats.clone())).await.1);
        }
        assert_eq!(all.iter().map(|attempts| attempts.0.len()).collect::<Vec<_>>(), [8, 4, 1]);
        for attempts in all {
            assert_eq!(attempts.late_outcome().await, Outcome::Unanswered);
        }
        assert_eq!(repeats.available_permits(), 10);
    }
}
