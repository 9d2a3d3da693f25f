//! The power goes at every sync and rename of a short script, one after the other, before it takes effect and after. What
//! was acknowledged is there again; what was on its way is there as a whole, or not at all.

use std::{sync::Arc, time::Duration};

use keelstone_engine::{Batch, Column, Engine, MemEngine, MemOptions};
use keelstone_wal::{LogEntry, Wal, WalError, WalOptions};
use keelstone_world::{DiskFaults, Host, PowerCut};
use tokio::sync::oneshot;

/// The part of the unsynced data that a crash keeps is drawn from the seed.
const SEEDS: u64 = 4;
/// Two entries of these fill a segment.
const ENTRY_BYTES: usize = 600;
const SEGMENT_BYTES_MAX: u64 = 1_000;
const APPLIED: &[u8] = b"applied";

#[derive(Clone, Copy, Debug)]
enum Step {
    Vote(u8),
    Append { index: u64, term: u64 },
    Truncate { from: u64 },
    Purge { through: u64 },
}

/// The content of the log.
#[derive(Clone, Debug, Default, PartialEq)]
struct Content {
    vote: Option<Vec<u8>>,
    purged: Option<u64>,
    entries: Vec<LogEntry>,
}

impl Content {
    fn after(&self, step: Step) -> Self {
        let mut after = self.clone();
        match step {
            Step::Vote(vote) => after.vote = Some(vec![vote]),
            Step::Append { index, term } => after.entries.push(entry(index, term)),
            Step::Truncate { from } => after.entries.retain(|entry| entry.index < from),
            Step::Purge { through } => {
                after.purged = Some(through);
                after.entries.retain(|entry| entry.index > through);
            }
        }
        after
    }
}

fn entry(index: u64, term: u64) -> LogEntry {
    let body = format!("{index} of {term} {}", "-".repeat(ENTRY_BYTES));
    LogEntry { index, term, kind: 1, body: body.into() }
}

fn script() -> Vec<Step> {
    let append = |term: u64| move |index: u64| Step::Append { index, term };
    let mut steps = vec![Step::Vote(1)];
    steps.extend((0..5).map(append(1)));
    steps.extend([Step::Truncate { from: 3 }, Step::Vote(2)]);
    steps.extend((3..7).map(append(2)));
    steps.push(Step::Purge { through: 4 });
    steps.extend((7..9).map(append(2)));
    steps.extend([Step::Truncate { from: 6 }, Step::Purge { through: 5 }]);
    steps.extend((6..8).map(append(3)));
    steps
}

async fn open(host: &Host) -> Result<Wal, WalError> {
    let options = WalOptions { segment_bytes_max: SEGMENT_BYTES_MAX, ..WalOptions::new("/data/wal") };
    Wal::open(host.env(), options).await
}

/// Whether the step was acknowledged.
async fn carry_out(wal: &Wal, step: Step) -> bool {
    let done = match step {
        Step::Vote(vote) => wal.save_vote(vec![vote].into()).await,
        Step::Truncate { from } => wal.truncate(from).await,
        Step::Purge { through } => wal.purge(through, "mark".into()).await,
        Step::Append { index, term } => {
            let (done, flushed) = oneshot::channel();
            let queued = wal.append(vec![entry(index, term)], Box::new(move |result| drop(done.send(result)))).await;
            return queued.is_ok() && matches!(flushed.await, Ok(Ok(())));
        }
    };
    done.is_ok()
}

async fn content(wal: &Wal) -> Content {
    let state = wal.state();
    let (first, end) = (state.first.unwrap_or(0), state.last.map_or(0, |(index, _)| index + 1));
    Content {
        vote: state.vote.map(|vote| vote.to_vec()),
        purged: state.purged.map(|(through, _)| through),
        entries: wal.read(first, end, None).await.expect("the entries can be read"),
    }
}

fn cut(host: &Host, boundaries: u64, before: bool) {
    host.disk.set_faults(DiskFaults { power_cut: Some(PowerCut { boundaries, before }), ..DiskFaults::default() });
}

/// The host starts again; false if its power never went.
fn restart(host: &Host) -> bool {
    let was_cut = host.disk.power_is_gone();
    host.disk.set_faults(DiskFaults::default());
    host.disk.process_ended();
    host.disk.power_on();
    was_cut
}

/// The log's content after a crash at this boundary, and the contents that are allowed; `None` if the script has fewer
/// boundaries.
async fn crash_the_log(steps: &[Step], seed: u64, boundaries: u64, before: bool) -> Option<(Content, [Content; 2])> {
    let host = Host::new(seed, "m1", 0);
    cut(&host, boundaries, before);
    let (mut acknowledged, mut next) = (Content::default(), Content::default());
    if let Ok(wal) = open(&host).await {
        for &step in steps {
            next = acknowledged.after(step);
            if !carry_out(&wal, step).await {
                break;
            }
            acknowledged = next.clone();
        }
    }
    // Any work that the process still does happens without power.
    tokio::time::sleep(Duration::from_secs(1)).await;
    if !restart(&host) {
        assert_eq!(acknowledged, next, "without a crash all is acknowledged");
        return None;
    }
    let found = content(&open(&host).await.expect("the log opens after a crash")).await;
    Some((found, [acknowledged, next]))
}

#[tokio::test(start_paused = true)]
async fn the_log_keeps_what_it_acknowledged_wherever_the_power_goes() {
    for (seed, before) in (0..SEEDS).flat_map(|seed| [(seed, true), (seed, false)]) {
        let mut boundaries = 0;
        while let Some((found, right)) = crash_the_log(&script(), seed, boundaries, before).await {
            assert!(
                right.contains(&found),
                "seed {seed}, boundary {boundaries}, before: {before}: {found:?}, {right:?}"
            );
            boundaries += 1;
        }
        assert!(boundaries > script().len() as u64, "only {boundaries} boundaries");
    }
}

/// The simulated disk never reorders removals, so only their syncs show that a crash cannot leave a gap.
#[tokio::test(start_paused = true)]
async fn a_removal_syncs_the_directory_only_if_the_one_before_it_is_not_durable_yet() {
    let mut steps: Vec<Step> = (0..7).map(|index| Step::Append { index, term: 1 }).collect();
    let mut syncs = Vec::new();
    for purge in [None, Some(1), Some(3)] {
        steps.extend(purge.map(|through| Step::Purge { through }));
        let mut boundaries = 0;
        while crash_the_log(&steps, 0, boundaries, true).await.is_some() {
            boundaries += 1;
        }
        syncs.push(boundaries);
    }
    // Each purge syncs the log. The last new segment has synced the directory for the first removal.
    assert_eq!([syncs[1] - syncs[0], syncs[2] - syncs[1]], [1, 2]);
}

/// The same of the engine: batches that were flushed, and the applied index with its data.
fn crash_the_engine(seed: u64, boundaries: u64, before: bool) -> bool {
    let host = Host::new(seed, "m1", 0);
    let open = || MemEngine::open(host.env(), "/data/state", MemOptions::default());
    cut(&host, boundaries, before);
    let (mut written, mut flushed) = (0_u64, 0_u64);
    if let Ok(engine) = open() {
        for applied in 1..=6_u64 {
            let mut batch = Batch::default();
            batch.put(Column::Meta, APPLIED, applied.to_be_bytes().to_vec());
            batch.put(Column::Leases, "data", applied.to_be_bytes().to_vec());
            written = applied;
            if engine.write(batch).is_err() || (applied % 2 == 0 && engine.flush().is_err()) {
                break;
            }
            flushed = if applied % 2 == 0 { applied } else { flushed };
        }
    }
    let was_cut = restart(&host);
    let engine: Arc<dyn Engine> = Arc::new(open().expect("the state opens after a crash"));
    let read = |column, key: &[u8]| engine.get(column, key).expect("it reads").map(|value| value.to_vec());
    let (applied, data) = (read(Column::Meta, APPLIED), read(Column::Leases, b"data"));
    assert_eq!(applied, data, "seed {seed}, boundary {boundaries}, before: {before}");
    let applied = applied.map_or(0, |bytes| u64::from_be_bytes(bytes.try_into().expect("eight bytes")));
    assert!(
        (flushed..=written).contains(&applied),
        "seed {seed}, boundary {boundaries}: {applied}, {flushed} was flushed"
    );
    was_cut
}

#[tokio::test(start_paused = true)]
async fn the_state_is_one_flushed_batch_wherever_the_power_goes() {
    for (seed, before) in (0..SEEDS).flat_map(|seed| [(seed, true), (seed, false)]) {
        let mut boundaries = 0;
        while crash_the_engine(seed, boundaries, before) {
            boundaries += 1;
        }
        assert!(boundaries >= 3, "only {boundaries} boundaries");
    }
}
