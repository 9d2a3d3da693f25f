use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use keelstone_checkers::{
    fence::{FencedWrite, Trace},
    leadership::{Acting, Term},
};
use tracing::{Event, Subscriber, field::Visit};
use tracing_subscriber::layer::{Context, Layer};

/// Where the leader elector's events come from.
pub const TARGET: &str = "keelstone_client::leader";
/// Where each write of a leader without a fence is traced.
pub const WRITES: &str = "keelstone_runtime::leading";
/// Where each fenced write is traced.
pub const FENCED_WRITES: &str = "keelstone_storage::fence";

/// Reads from the leader elector's own events which holder acts under which lease, and when; and under which term each
/// write is sent.
#[derive(Clone, Default)]
pub struct Leaders(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    changes: Vec<Change>,
    writes: Vec<(Duration, Term)>,
    fenced_writes: Vec<FencedWrite>,
    taken_early: BTreeSet<(String, String)>,
}

#[derive(Clone, Debug)]
struct Change {
    at: Duration,
    lease: String,
    /// The candidate's identity and the epoch of its term: each term counts as a holder of its own.
    holder: String,
    begins: bool,
}

impl Leaders {
    pub fn fenced_writes(&self) -> Vec<FencedWrite> {
        self.state().fenced_writes.clone()
    }

    /// Each Lease and holder that a candidate has decided not to wait for.
    pub fn taken_early(&self) -> BTreeSet<(String, String)> {
        self.state().taken_early.clone()
    }

    /// Every write without a fence, with the time at which it was sent.
    pub fn writes(&self) -> Vec<(Duration, Term)> {
        self.state().writes.clone()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no panic while locked")
    }

    /// The times of acting, one for each term, up to `end`. A host's crash (time, name) ends what its candidates did:
    /// their identities begin with its name.
    pub fn acting(&self, crashes: &[(Duration, String)], end: Duration) -> Vec<Acting> {
        let mut open: BTreeMap<(String, String), Duration> = BTreeMap::new();
        let mut acting = Vec::new();
        let mut close = |key: (String, String), from: Duration, to: Duration| {
            let (start_us, end_us) = (from.as_micros() as u64, to.as_micros() as u64);
            acting.push(Acting { lease: key.0, holder: key.1, start_us, end_us });
        };
        let mut crashes = crashes.iter().peekable();
        for change in &self.state().changes {
            while let Some((at, host)) = crashes.next_if(|(at, _)| *at <= change.at) {
                let gone: Vec<_> = open.keys().filter(|key| of_host(&key.1, host)).cloned().collect();
                for key in gone {
                    let from = open.remove(&key).unwrap_or(*at);
                    close(key, from, *at);
                }
            }
            let key = (change.lease.clone(), change.holder.clone());
            if change.begins {
                open.insert(key, change.at);
            } else if let Some(from) = open.remove(&key) {
                close(key, from, change.at);
            }
        }
        for (key, from) in open {
            let crash = crashes.clone().find(|(_, host)| of_host(&key.1, host)).map_or(end, |(at, _)| *at);
            close(key, from, crash);
        }
        acting
    }
}

fn of_host(holder: &str, host: &str) -> bool {
    holder.strip_prefix(host).is_some_and(|rest| rest.starts_with('_'))
}

#[derive(Default)]
struct Fields(BTreeMap<&'static str, String>);

impl Visit for Fields {
    fn record_debug(&mut self, field: &tracing::field::Field, value: &dyn std::fmt::Debug) {
        self.0.insert(field.name(), format!("{value:?}"));
    }
}

impl<S: Subscriber> Layer<S> for Leaders {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        self.event(event);
    }
}

impl Leaders {
    /// Takes note of an event of [`TARGET`], [`WRITES`] or [`FENCED_WRITES`].
    pub fn event(&self, event: &Event<'_>) {
        let mut fields = Fields::default();
        event.record(&mut fields);
        let mut field = |name| fields.0.remove(name).unwrap_or_default();
        let (message, lease, identity, epoch) = (field("message"), field("lease"), field("identity"), field("epoch"));
        let at = turmoil::sim_elapsed().unwrap_or_default();
        let (hash, revision) =
            (field("hash").parse().map(Trace::Value), field("revision").parse().map(Trace::Revision));
        if let Ok(trace) = hash.or(revision) {
            return self.state().fenced_writes.push(FencedWrite { lease, token: field("token"), trace });
        }
        let begins = match message.as_str() {
            "leading" => true,
            "leadership lost" | "leadership given up" => false,
            "a leader writes" => {
                let term = Term { lease, holder: identity, epoch: epoch.parse().unwrap_or(-1) };
                return self.state().writes.push((at, term));
            }
            "the lease holder is gone: acquiring the lease before it expires" => {
                self.state().taken_early.insert((lease, field("holder").trim_matches('"').to_owned()));
                return;
            }
            _ => return,
        };
        let holder = format!("{identity} in epoch {epoch}");
        let change = Change { at, lease, holder, begins };
        // A fenced holder may believe that it leads beside its successor. Only its beginning must not fall into the term
        // of a holder without a fence.
        let end = (field("fenced") == "true").then(|| Change { begins: false, ..change.clone() });
        self.state().changes.extend([change].into_iter().chain(end));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acting_ends_with_the_loss_the_crash_or_the_run() {
        let ms = Duration::from_millis;
        let change = |at, holder: &str, begins| Change { at: ms(at), lease: "l".into(), holder: holder.into(), begins };
        let leaders = Leaders::default();
        let changes =
            [change(1, "m1_a", true), change(5, "m1_a", false), change(7, "m2_b", true), change(20, "m1_c", true)];
        leaders.state().changes.extend(changes);
        let acting = leaders.acting(&[(ms(3), "m2".into()), (ms(9), "m2".into())], ms(30));
        let times: Vec<(u64, u64)> = acting.iter().map(|a| (a.start_us / 1000, a.end_us / 1000)).collect();
        assert_eq!(times, [(1, 5), (7, 9), (20, 30)]);
    }
}
