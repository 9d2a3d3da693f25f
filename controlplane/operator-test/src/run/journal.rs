//! A run's recording while it is made, and which faults are still to come.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use keelstone_env::Env;
use keelstone_machinery::meta;
use serde_json::Value;
use tokio::time::Instant;

use super::clock::Clock;
use crate::{
    Fault, Kind, Plan, Point, Recording,
    constants::{CHANGES_MAX, TIMELINE_ENTRIES_MAX},
    fields::difference,
    recording::{Change, Entry, Event, Lane, Write},
};

pub struct Journal {
    env: Env,
    began: Instant,
    pub clock: Clock,
    /// Why changes of the store are missing.
    pub gap: Option<String>,
    pub recording: Recording,
    pub step: usize,
    /// All changes up to this revision of the store are noted.
    pub revision: i64,
    /// The last change, fault, or new watch of the operator.
    active: Duration,
    /// The last request, response or event that passed the proxy, except those of ignored resources.
    exchanged: Duration,
    /// Whether the operator has made a request since its last start.
    pub is_connected: bool,
    /// The resources that it has begun to watch since its watches were last broken.
    pub watching: BTreeSet<String>,
    /// Whether an object's content has changed since its last start.
    pub has_news: bool,
    /// For the path of each lock that it has written, the patch that releases the lock.
    pub releases: BTreeMap<String, Value>,
    /// The faults whose points have not come yet.
    pending: Plan,
    /// The faults that wait for their `until`, with the revision at their point.
    pub scheduled: Vec<(Fault, i64)>,
    /// For each key, the place of its last change.
    latest: BTreeMap<String, usize>,
}

impl Journal {
    pub fn new(env: &Env, plan: Plan) -> Self {
        Self {
            env: env.clone(),
            began: env.now(),
            clock: Clock::new(env),
            gap: None,
            recording: Recording::default(),
            step: 0,
            revision: 0,
            active: Duration::ZERO,
            exchanged: Duration::ZERO,
            is_connected: false,
            watching: BTreeSet::new(),
            has_news: false,
            releases: BTreeMap::new(),
            pending: plan,
            scheduled: Vec::new(),
            latest: BTreeMap::new(),
        }
    }

    fn ms(&self) -> u64 {
        u64::try_from((self.env.now() - self.began).as_millis()).unwrap_or(u64::MAX)
    }

    pub fn quiet(&self) -> Duration {
        self.clock.now() - self.active
    }

    /// Like [`Self::quiet`], but reads and writes that change nothing count too.
    pub fn silent(&self) -> Duration {
        self.quiet().min(self.clock.now() - self.exchanged)
    }

    pub fn touch(&mut self) {
        self.active = self.clock.now();
    }

    pub fn is_full(&self) -> bool {
        self.recording.changes.len() == CHANGES_MAX
    }

    pub fn note(&mut self, lane: Lane, text: String) {
        match lane {
            Lane::Step | Lane::Fault => self.touch(),
            Lane::Read | Lane::Write => self.exchanged = self.clock.now(),
            _ => {}
        }
        if self.recording.timeline.len() < TIMELINE_ENTRIES_MAX {
            let ms = self.ms();
            self.recording.timeline.push(Entry { ms, lane, text, write: None });
        }
    }

    /// Notes a write when it is sent, so that it comes before its effects. Returns its place in the time line.
    pub fn note_request(&mut self, text: String) -> usize {
        let place = self.recording.timeline.len();
        self.note(Lane::Write, text);
        place
    }

    /// `has_changed` says that the write is noted next.
    pub fn note_answer(&mut self, place: usize, text: String, has_changed: bool) {
        self.exchanged = self.clock.now();
        let write = has_changed.then_some(self.recording.writes.len());
        if let Some(entry) = self.recording.timeline.get_mut(place) {
            (entry.text, entry.write) = (text, write);
        }
    }

    pub fn note_refusal(&mut self, text: String) {
        if !self.recording.refusals().any(|known| known == text) {
            self.note(Lane::Refused, text);
        }
    }

    pub fn note_setup(&mut self) {
        self.recording.setup_ms = self.ms();
        self.recording.timeline.clear();
        self.note(Lane::Step, "the operator starts".into());
    }

    /// `change` is `None` for an ignored resource.
    pub fn note_change(&mut self, revision: i64, change: Option<Change>) {
        self.revision = revision;
        let Some(change) = change.filter(|_| !self.is_full()) else { return };
        let before = self.latest.insert(change.key.clone(), self.recording.changes.len());
        let what = match (before.and_then(|place| self.recording.changes[place].object.as_ref()), &change.object) {
            (_, None) => "gone".to_owned(),
            (None, Some(new)) => format!("created, uid {:.8}", meta::uid(new)),
            (Some(old), Some(new)) => difference(old, new),
        };
        self.has_news |= !what.is_empty();
        self.note(Lane::Truth, format!("@{revision} {}: {what}", change.key));
        self.recording.changes.push(change);
        self.touch();
    }

    /// The revision of an object's last change.
    pub fn changed_at(&self, key: &str) -> i64 {
        self.latest.get(key).map_or(0, |place| self.recording.changes[*place].revision)
    }

    /// The point that a write has if it changes something.
    pub fn next_write(&self, verb: &str, resource: &str) -> Point {
        self.next(verb, resource, self.recording.writes.iter().map(|write| &write.point))
    }

    fn next<'a>(&self, verb: &str, resource: &str, earlier: impl Iterator<Item = &'a Point>) -> Point {
        let count = earlier.filter(|at| at.step == self.step && at.verb == verb && at.resource == resource).count();
        Point { step: self.step, verb: verb.into(), resource: resource.into(), nth: count + 1 }
    }

    pub fn note_write(&mut self, write: Write) {
        if self.recording.writes.len() < CHANGES_MAX {
            self.recording.writes.push(write);
        }
    }

    /// The point of an event; `None` if another watch has had it before.
    pub fn note_event(&mut self, resource: &str, key: &str, revision: i64) -> Option<Point> {
        if self.is_full() || self.recording.events.iter().any(|event| event.revision == revision) {
            return None;
        }
        let point = self.next("watch", resource, self.recording.events.iter().map(|event| &event.point));
        self.recording.events.push(Event { point: point.clone(), key: key.into(), revision });
        Some(point)
    }

    /// The plan's fault at this point, if it is of one of these kinds. Each fault comes once.
    pub fn take_fault(&mut self, at: &Point, kinds: &[Kind]) -> Option<Fault> {
        let place = self.pending.iter().position(|fault| fault.at == *at && kinds.contains(&fault.kind))?;
        self.recording.injected += 1;
        Some(self.pending.remove(place))
    }

    pub fn finish(&self, log: String) -> Recording {
        Recording { log, total_ms: self.ms(), ..self.recording.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn changes_and_entries_end_at_their_bounds() {
        let mut journal = Journal::new(&Env::os(), Plan::new());
        for revision in (1..).take(CHANGES_MAX + 1) {
            journal.note_change(revision, Some(Change { revision, key: "pods d/a".into(), object: None }));
        }
        assert!(journal.is_full());
        assert_eq!(journal.recording.timeline.len(), TIMELINE_ENTRIES_MAX);
    }
}
