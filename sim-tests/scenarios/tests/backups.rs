//! The disk that holds a continuous backup loses its power at every sync and rename, one after the other, before it takes effect
//! and after. What the backup had said to hold can be restored, and it goes on without a gap.

use std::{path::Path, sync::Arc, time::Duration};

use keelstone_backup::{
    archive::{Folder, MvccSource, Recorder, RecorderOptions, Target, plan, restore},
    etcd::{About, Epoch, ImportPlace},
};
use keelstone_engine::MemEngine;
use keelstone_etcd_api::pb;
use keelstone_mvcc::{Applied, Command, Entry, Mvcc, MvccOptions, Op, Payload};
use keelstone_world::{DiskFaults, Host, PowerCut};

/// The part of the unsynced data that a crash keeps is drawn from the seed.
const SEEDS: u64 = 2;
const FAILING_SEEDS: u64 = 60;
const WRITES: u64 = 8;
const DIR: &str = "/backup";
/// Some writes fill a segment.
const SEGMENT_BYTES: u64 = 500;

fn empty() -> Mvcc {
    Mvcc::open(Arc::new(MemEngine::volatile()), MvccOptions::default()).expect("an empty store opens")
}

/// Writes one revision.
fn write(store: &Mvcc) {
    let revision = store.revision();
    let (key, value) = (format!("key {}", revision % 3), revision.to_string().repeat(40));
    let put = Op::Put(pb::PutRequest { key: key.into(), value: value.into(), ..Default::default() });
    let payload = Payload::Command(Command { proposer_term: 1, op: Some(put), caller: None });
    let entry = Entry { index: revision.unsigned_abs(), term: 1, log_id: "x".into(), payload };
    store.apply(vec![entry]).expect("it applies");
}

/// Backs the store up while it is written to, as long as the disk has power. Returns how far the backup said to be.
async fn back_up(host: &Host, store: &Arc<Mvcc>) -> i64 {
    let source = Arc::new(MvccSource::new(host.env(), Arc::clone(store), 7, About::default()));
    let options = RecorderOptions {
        flush_interval: Duration::from_millis(2),
        segment_bytes: SEGMENT_BYTES,
        ..RecorderOptions::new(DIR)
    };
    let Ok(recorder) = Recorder::new(host.env(), source, options) else { return 0 };
    let mut progress = recorder.progress();
    let load = async {
        for _ in 0..WRITES {
            write(store);
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        let newest = store.revision();
        // Without power it never comes so far.
        let _ = tokio::time::timeout(Duration::from_secs(5), progress.wait_for(|said| said.revision >= newest)).await;
    };
    // Without power it ends in an error.
    let _ = recorder.run(load).await;

    recorder.progress().borrow().revision
}

/// The store at `revision` as the backup has it.
fn restored(host: &Host, revision: i64) -> Mvcc {
    let (folder, mvcc) = (Folder::new(&host.env(), Path::new(DIR)), empty());
    let applied = Applied { index: 1, log_id: "y".into(), membership: "".into() };
    let plan = plan(&folder, Target::Revision(revision)).expect("the backup covers what it said to hold");
    restore(&folder, &plan, &mvcc, ImportPlace { applied, epoch: Epoch::default() }).expect("it is restored");
    mvcc
}

/// False if the backup had no such boundary.
async fn crash_the_backup(seed: u64, boundaries: u64, before: bool) -> bool {
    let (host, store) = (Host::new(seed, "m1", 0), Arc::new(empty()));
    write(&store);
    let power_cut = Some(PowerCut { boundaries, before });
    host.disk.set_faults(DiskFaults { power_cut, ..DiskFaults::default() });
    let said = back_up(&host, &store).await;
    let was_cut = host.disk.power_is_gone();
    host.disk.set_faults(DiskFaults::default());
    host.disk.process_ended();
    host.disk.power_on();
    let at = |mvcc: &Mvcc, revision| mvcc.hash_kv(revision).expect("there is such a revision");
    if said > 0 {
        assert_eq!(at(&restored(&host, said), said), at(&store, said), "seed {seed}, {boundaries}, before: {before}");
    }
    let newest = back_up(&host, &store).await;
    assert_eq!(newest, store.revision(), "seed {seed}, {boundaries}, before: {before}: the backup does not go on");
    assert_eq!(at(&restored(&host, newest), newest), at(&store, newest));
    was_cut
}

#[tokio::test(start_paused = true)]
async fn a_backup_keeps_what_it_said_to_hold_wherever_the_power_goes() {
    for (seed, before) in (0..SEEDS).flat_map(|seed| [(seed, true), (seed, false)]) {
        let mut boundaries = 0;
        while crash_the_backup(seed, boundaries, before).await {
            boundaries += 1;
        }
        assert!(boundaries > 2 * WRITES, "only {boundaries} boundaries");
    }
}

/// After a failed sync the kernel may go on showing a frame that the disk does not have.
#[tokio::test(start_paused = true)]
async fn a_backup_keeps_what_it_said_to_hold_after_failed_syncs() {
    for seed in 0..FAILING_SEEDS {
        let (host, store) = (Host::new(seed, "m1", 0), Arc::new(empty()));
        write(&store);
        let mut said = 0;
        for error_percent in [0, 5, 0, 5, 5, 0] {
            host.disk.set_faults(DiskFaults { error_percent, ..DiskFaults::default() });
            said = back_up(&host, &store).await;
        }
        assert_eq!(said, store.revision(), "seed {seed}: the backup does not go on");
        host.disk.crash();
        assert_eq!(restored(&host, said).hash_kv(said).unwrap(), store.hash_kv(said).unwrap(), "seed {seed}");
    }
}
