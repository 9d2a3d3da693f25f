//! Lets clients leave a server that is about to stop, so that none of their requests fails.
//!
//! HTTP/2 needs no time for that: GOAWAY tells a client which requests to send elsewhere. HTTP/1.1 can only say
//! `Connection: close` in an answer, and closing an idle connection races with the client's next request. Closing the
//! listener resets the connections that wait in its backlog, so it waits until balancers send none.

use http::{HeaderValue, Response, StatusCode, header};
use tokio::{sync::watch, time::timeout};

use crate::constants::{DRAIN_QUIET_TIME, DRAIN_TIME_MAX};

/// The draining of one server.
#[derive(Default)]
pub struct Drain {
    has_begun: watch::Sender<bool>,
    /// The number of open connections that are not known to speak HTTP/2.
    awaited: watch::Sender<usize>,
}

/// A connection whose end the draining waits for, until this value is dropped.
pub struct Awaited(watch::Sender<usize>);

impl Drain {
    pub fn has_begun(&self) -> bool {
        *self.has_begun.borrow()
    }

    pub async fn begun(&self) {
        // The sender lives as long as `self`.
        let _ = self.has_begun.subscribe().wait_for(|has_begun| *has_begun).await;
    }

    /// Counts a new connection.
    pub fn arrive(&self) -> Awaited {
        self.awaited.send_modify(|count| *count += 1);
        Awaited(self.awaited.clone())
    }

    /// Makes an HTTP/1.1 `response` the last of its connection, once the draining has begun.
    pub fn close_after<B>(&self, response: &mut Response<B>) {
        if self.has_begun() && response.status() != StatusCode::SWITCHING_PROTOCOLS {
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
    }

    /// Drains until no connection is awaited and none has come for [`DRAIN_QUIET_TIME`], or for [`DRAIN_TIME_MAX`].
    pub async fn run(&self) {
        self.has_begun.send_replace(true);
        let mut awaited = self.awaited.subscribe();
        let drained = async {
            while awaited.wait_for(|count| *count == 0).await.is_ok() {
                if timeout(DRAIN_QUIET_TIME, awaited.changed()).await.is_err() {
                    return;
                }
            }
        };
        // The connections that are left are idle or have watches.
        let _ = timeout(DRAIN_TIME_MAX, drained).await;
    }
}

impl Drop for Awaited {
    fn drop(&mut self) {
        self.0.send_modify(|count| *count -= 1);
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn draining_lasts_while_connections_are_open_or_keep_coming() {
        let drain = Drain::default();
        let duration = || async {
            let began = Instant::now();
            drain.run().await;
            began.elapsed()
        };
        assert_eq!(duration().await, DRAIN_QUIET_TIME);
        let latecomer = async {
            sleep(DRAIN_QUIET_TIME / 2).await;
            drop(drain.arrive());
        };
        assert_eq!(tokio::join!(duration(), latecomer).0, DRAIN_QUIET_TIME * 3 / 2);
        let _idle = drain.arrive();
        assert_eq!(duration().await, DRAIN_TIME_MAX);
    }
}
