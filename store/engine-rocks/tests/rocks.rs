//! RocksDB through the conformance suite, and what is special to it.

use std::{os::unix::fs::FileExt, path::Path, sync::Arc};

use keelstone_engine::{Batch, Column, Direction, Engine, EngineError, RangeRequest, conformance};
use keelstone_engine_rocks::{RocksEngine, RocksOptions};

#[test]
fn rocks_engine_conforms() {
    for write_buffer_bytes in [64 << 20, 1 << 16] {
        let root = tempfile::tempdir().unwrap();
        let next = std::cell::Cell::new(0);
        let options = RocksOptions { write_buffer_bytes, ..RocksOptions::default() };
        conformance::run(|| {
            next.set(next.get() + 1);
            let dir = root.path().join(next.get().to_string());
            Box::new(move || Arc::new(RocksEngine::open(&dir, options).unwrap()))
        });
    }
}

#[test]
fn a_second_open_is_refused() {
    let root = tempfile::tempdir().unwrap();
    let engine = RocksEngine::open(root.path(), RocksOptions::default()).unwrap();
    assert!(RocksEngine::open(root.path(), RocksOptions::default()).is_err());
    drop(engine);
    RocksEngine::open(root.path(), RocksOptions::default()).unwrap();
}

#[test]
fn sizes_follow_the_data() {
    let root = tempfile::tempdir().unwrap();
    let engine = RocksEngine::open(root.path(), RocksOptions::default()).unwrap();
    let mut batch = Batch::default();
    for key in 0..100u32 {
        let noise: Vec<u8> = (0..10_000u32).map(|i| (i.wrapping_mul(key * 2 + 1) >> 3) as u8).collect();
        batch.put(Column::Revisions, key.to_be_bytes().to_vec(), noise);
    }
    engine.write(batch).unwrap();
    assert!(engine.size_bytes().unwrap().1 >= 1_000_000);
    engine.flush().unwrap();
    assert!(engine.size_bytes().unwrap().0 > 10_000);
}

const ROWS: u32 = 200;

/// Rows that begin with `prefix`, of bytes that cannot be compressed.
fn batch(prefix: u8) -> Batch {
    let mut batch = Batch::default();
    for row in 0..ROWS {
        let noise: Vec<u8> = (0..4_000u32).map(|i| (i.wrapping_mul(row * 2 + 1) >> 3) as u8).collect();
        batch.put(Column::Revisions, [&[prefix][..], &row.to_be_bytes()].concat(), noise);
    }
    batch
}

fn count(engine: &RocksEngine, prefix: u8) -> Result<usize, EngineError> {
    let (column, direction) = (Column::Revisions, Direction::Ascending);
    let (start, end) = (vec![prefix].into(), Some(vec![prefix + 1].into()));
    Ok(engine.range(&RangeRequest { column, start, end, direction, limit: usize::MAX })?.pairs.len())
}

/// Flips bits in the middle of the largest file of data.
fn damage(dir: &Path) {
    let files = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let tables = files.filter(|path| path.extension().is_some_and(|extension| extension == "sst"));
    let largest = tables.max_by_key(|path| path.metadata().unwrap().len()).unwrap();
    let file = std::fs::File::options().read(true).write(true).open(&largest).unwrap();
    let (mut bytes, middle) = ([0; 8], file.metadata().unwrap().len() / 2);
    file.read_exact_at(&mut bytes, middle).unwrap();
    file.write_all_at(&bytes.map(|byte| !byte), middle).unwrap();
}

/// A member that takes another one's state in place of a damaged one counts on both.
#[test]
fn damaged_data_can_be_replaced_unread_until_a_compaction_meets_it() {
    let root = tempfile::tempdir().unwrap();
    let engine = RocksEngine::open(root.path(), RocksOptions::default()).unwrap();
    engine.write(batch(0)).unwrap();
    engine.flush().unwrap();
    drop(engine);
    damage(root.path());
    let engine = RocksEngine::open(root.path(), RocksOptions::default()).unwrap();
    assert!(matches!(count(&engine, 0), Err(EngineError::Corrupt(_))));
    engine.write(batch(1)).unwrap();
    let mut wipe = Batch::default();
    wipe.delete_range(Column::Revisions, vec![0], vec![1]);
    engine.write(wipe).unwrap();
    engine.flush().unwrap();
    assert_eq!(count(&engine, 0).unwrap(), 0);
    assert_eq!(count(&engine, 1).unwrap(), ROWS as usize);
    // From then on the engine takes nothing more, and says why.
    assert!(engine.reclaim().is_err());
    assert!(matches!(engine.write(batch(2)), Err(EngineError::Corrupt(_))));
    assert_eq!(count(&engine, 1).unwrap(), ROWS as usize);
}
