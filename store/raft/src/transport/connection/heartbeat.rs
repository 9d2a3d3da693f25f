use std::{
    future::Future,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use keelstone_env::{Env, bug::TimingBug};
use tokio::time::Sleep;

use super::HEARTBEAT_INTERVAL;

/// Counts the heartbeat intervals in which the other end of a connection has been silent.
pub(super) struct HeartbeatTimer {
    env: Env,
    next_tick: Pin<Box<Sleep>>,
    silent_ticks: u32,
    /// The bytes of an incomplete message that have arrived.
    buffered: usize,
}

fn next_tick(env: &Env) -> Pin<Box<Sleep>> {
    Box::pin(tokio::time::sleep(env.aligned(HEARTBEAT_INTERVAL, HEARTBEAT_INTERVAL)))
}

impl HeartbeatTimer {
    pub fn new(env: Env) -> Self {
        Self { next_tick: next_tick(&env), env, silent_ticks: 0, buffered: 0 }
    }

    /// Resets the count, because a message has arrived.
    pub fn reset(&mut self) {
        (self.silent_ticks, self.buffered) = (0, 0);
    }

    /// Resets the count and returns true if more of a message has arrived: a thin link is no silent one.
    pub fn note_buffered(&mut self, bytes: usize) -> bool {
        let has_grown =
            std::mem::replace(&mut self.buffered, bytes) < bytes && !TimingBug::ImpatientConnection.is_planted();
        if has_grown {
            self.silent_ticks = 0;
        }
        has_grown
    }

    /// Ready once per interval, with the whole intervals in a row in which nothing has arrived. A pause of this process
    /// counts as one.
    pub fn poll_tick(&mut self, cx: &mut Context<'_>) -> Poll<Duration> {
        self.next_tick.as_mut().poll(cx).map(|()| {
            self.next_tick = next_tick(&self.env);
            let silent = self.silent_ticks;
            self.silent_ticks += 1;
            HEARTBEAT_INTERVAL * silent
        })
    }
}
