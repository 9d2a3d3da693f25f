//! A member repairs its database only if the engine calls the error damage. So every lost, cut or altered file must
//! either open or be called that.
#![allow(clippy::disallowed_methods, reason = "RocksDB has real files")]

use std::{collections::BTreeMap, ffi::OsString, fs};

use keelstone_engine::{Batch, Column, Engine, EngineError};
use keelstone_engine_rocks::{RocksEngine, RocksOptions};

/// Each file is cut, and has a bit flipped, at so many places.
const PLACES: usize = 8;
/// More than the 16 that RocksDB opens at its start.
const TABLES: u8 = 40;

type Files = BTreeMap<OsString, Vec<u8>>;

/// The files of a database whose manifest also names tables that a compaction has removed.
fn files() -> Files {
    let root = tempfile::tempdir().unwrap();
    let engine = RocksEngine::open(root.path(), RocksOptions::default()).unwrap();
    for round in 0..4_u8 {
        let mut batch = Batch::default();
        batch.put(Column::Revisions, vec![0], vec![round]);
        batch.put(Column::Meta, vec![0], vec![round]);
        engine.write(batch).unwrap();
        engine.flush().unwrap();
    }
    engine.reclaim().unwrap();
    drop(engine);
    let entries = fs::read_dir(root.path()).unwrap().map(Result::unwrap);
    entries.map(|entry| (entry.file_name(), fs::read(entry.path()).unwrap())).collect()
}

/// The error of opening the files with `name` changed to `content`, unless it says that the database is damaged.
fn other_error(files: &Files, name: &OsString, content: Option<&[u8]>) -> Option<EngineError> {
    let root = tempfile::tempdir().unwrap();
    let whole = files.iter().filter(|(other, _)| *other != name).map(|(other, bytes)| (other, &bytes[..]));
    for (name, bytes) in whole.chain(content.map(|bytes| (name, bytes))) {
        fs::write(root.path().join(name), bytes).unwrap();
    }
    RocksEngine::open(root.path(), RocksOptions::default()).err().filter(|e| !matches!(e, EngineError::Corrupt(_)))
}

#[test]
fn a_database_with_a_lost_cut_or_altered_file_opens_or_is_called_damaged() {
    let files = files();
    let mut wrong = Vec::new();
    // RocksDB never reads its own log and the record of its options again.
    let is_read = |name: &OsString| !["LOG", "OPTIONS"].iter().any(|start| name.to_string_lossy().starts_with(start));
    for (name, bytes) in files.iter().filter(|(name, _)| is_read(name)) {
        let mut judge = |how: String, content: Option<&[u8]>| {
            wrong.extend(other_error(&files, name, content).map(|error| format!("{name:?} {how}: {error}")));
        };
        judge("lost".into(), None);
        for at in (0..bytes.len()).step_by(bytes.len().div_ceil(PLACES).max(1)) {
            judge(format!("cut at {at}"), Some(&bytes[..at]));
            let mut altered = bytes.clone();
            altered[at] ^= 1;
            judge(format!("altered at {at}"), Some(&altered));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// RocksDB opens only its first tables at the start, and the others when they are read.
#[test]
fn a_lost_table_of_many_is_called_damage_when_it_is_read() {
    let root = tempfile::tempdir().unwrap();
    let engine = RocksEngine::open(root.path(), RocksOptions::default()).unwrap();
    for key in 0..TABLES {
        let mut batch = Batch::default();
        batch.put(Column::Revisions, vec![key], vec![key]);
        engine.write(batch).unwrap();
        engine.flush().unwrap();
    }
    drop(engine);
    let engine = RocksEngine::open(root.path(), RocksOptions::default()).unwrap();
    let paths = fs::read_dir(root.path()).unwrap().map(|entry| entry.unwrap().path());
    paths
        .filter(|path| path.extension().is_some_and(|end| end == "sst"))
        .for_each(|path| fs::remove_file(path).unwrap());
    let errors: Vec<EngineError> = (0..TABLES).filter_map(|key| engine.get(Column::Revisions, &[key]).err()).collect();
    assert!(!errors.is_empty() && errors.iter().all(|error| matches!(error, EngineError::Corrupt(_))), "{errors:#?}");
}

#[test]
fn reclaiming_fails_if_its_compaction_fails() {
    let root = tempfile::tempdir().unwrap();
    let engine = RocksEngine::open(root.path(), RocksOptions::default()).unwrap();
    for round in 0..2 {
        let mut batch = Batch::default();
        // Tables that do not overlap would only be moved, not read.
        batch.put(Column::Revisions, vec![0], vec![round]);
        batch.put(Column::Revisions, vec![1], vec![round]);
        engine.write(batch).unwrap();
        engine.flush().unwrap();
    }
    let paths = fs::read_dir(root.path()).unwrap().map(|entry| entry.unwrap().path());
    for path in paths.filter(|path| path.extension().is_some_and(|end| end == "sst")) {
        let mut table = fs::read(&path).unwrap();
        table[0] ^= 1;
        fs::write(path, table).unwrap();
    }
    let error = engine.reclaim().unwrap_err().to_string();
    assert!(error.contains("a compaction has failed"), "{error}");
}
