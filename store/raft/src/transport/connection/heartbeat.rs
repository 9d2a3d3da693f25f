use std::{
    future::Future,
    pin::Pin,
    task::{Context, Poll},
};

use tokio::time::Sleep;

use super::HEARTBEAT_INTERVAL;

/// Counts the heartbeat intervals in which the other end of a connection has been silent.
pub(super) struct HeartbeatTimer {
    next_tick: Pin<Box<Sleep>>,
    silent_ticks: u32,
}

impl HeartbeatTimer {
    pub fn new() -> Self {
        Self { next_tick: Box::pin(tokio::time::sleep(HEARTBEAT_INTERVAL)), silent_ticks: 0 }
    }

    /// Resets the count, because a message has arrived.
    pub fn reset(&mut self) {
        self.silent_ticks = 0;
    }

    /// Ready once per interval, with the number of whole intervals in a row without a message.
    pub fn poll_tick(&mut self, cx: &mut Context<'_>) -> Poll<u32> {
        self.next_tick.as_mut().poll(cx).map(|()| {
            self.next_tick = Box::pin(tokio::time::sleep(HEARTBEAT_INTERVAL));
            let silent = self.silent_ticks;
            self.silent_ticks += 1;
            silent
        })
    }
}
