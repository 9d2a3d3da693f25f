//! Whether the balancer has clients. Without any it checks no master, because checks are much of an idle master's work.

use std::time::Duration;

use tokio::{sync::watch, time::Instant};

use super::check::CHECK_INTERVAL;

/// The checks pause once the balancer has had no connection for so long.
pub const PAUSE_AFTER: Duration = Duration::from_secs(10);

pub struct Clients(watch::Sender<State>);

struct State {
    open: usize,
    last_closed: Instant,
    checked_by: Instant,
}

impl State {
    fn is_paused(&self) -> bool {
        self.open == 0 && self.last_closed.elapsed() >= PAUSE_AFTER
    }
}

/// An open connection.
pub struct Client<'a> {
    clients: &'a Clients,
    /// After a pause, the time by which responsive masters have been checked again; otherwise in the past.
    pub checked_by: Instant,
}

impl Clients {
    pub fn new() -> Self {
        let now = Instant::now();
        Self(watch::Sender::new(State { open: 0, last_closed: now, checked_by: now }))
    }

    pub fn enter(&self) -> Client<'_> {
        self.0.send_modify(|state| {
            if state.is_paused() {
                state.checked_by = Instant::now() + CHECK_INTERVAL;
            }
            state.open += 1;
        });
        Client { clients: self, checked_by: self.0.borrow().checked_by }
    }

    pub fn is_paused(&self) -> bool {
        self.0.borrow().is_paused()
    }

    pub async fn resumed(&self) {
        // This cannot fail while the sender lives.
        let _ = self.0.subscribe().wait_for(|state| !state.is_paused()).await;
    }
}

impl Drop for Client<'_> {
    fn drop(&mut self) {
        self.clients.0.send_modify(|state| (state.open, state.last_closed) = (state.open - 1, Instant::now()));
    }
}
