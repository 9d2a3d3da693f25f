//! The process that writes is killed at any moment, again and again: what is found afterwards is the end of one batch, in all
//! columns alike, and no batch is missing that a flush had made durable.
#![allow(clippy::disallowed_methods, reason = "a process has to be killed, and the writer of it is this file")]

use std::{
    env,
    io::{BufRead, BufReader},
    path::Path,
    process::{Command, Stdio},
    thread,
    time::Duration,
};

use keelstone_engine::{Batch, Column, Engine};
use keelstone_engine_rocks::{RocksEngine, RocksOptions};

/// Where the process that is killed writes.
const DIR: &str = "KEELSTONE_CRASH_DIR";
/// Set if it flushes each column by itself.
const APART: &str = "KEELSTONE_CRASH_APART";
const KILLS: u64 = 12;
const KEYS: u64 = 64;
const VALUE_BYTES: usize = 700;
const FLUSH_EVERY: u64 = 150;
const AT: &[u8] = b"at";

fn open(dir: &Path, atomic_flush: bool) -> RocksEngine {
    let options = RocksOptions { write_buffer_bytes: 1 << 16, atomic_flush, ..RocksOptions::default() };
    RocksEngine::open(dir, options).unwrap()
}

fn number(bytes: Option<bytes::Bytes>) -> u64 {
    bytes.map_or(0, |bytes| u64::from_be_bytes(bytes[..8].try_into().unwrap()))
}

/// Each batch writes one key in two columns, and its own number. Ends only with its process.
fn write_for_ever(dir: &Path) -> ! {
    let engine = open(dir, env::var_os(APART).is_none());
    for at in number(engine.get(Column::Meta, AT).unwrap()) + 1.. {
        let value = [&at.to_be_bytes()[..], &vec![at as u8; VALUE_BYTES]].concat();
        let mut batch = Batch::default();
        batch.put(Column::Revisions, (at % KEYS).to_be_bytes().to_vec(), value.clone());
        batch.put(Column::Index, (at % KEYS).to_be_bytes().to_vec(), value);
        batch.put(Column::Meta, AT, at.to_be_bytes().to_vec());
        engine.write(batch).unwrap();
        if at % FLUSH_EVERY == 0 {
            engine.flush().unwrap();
            println!("\ndurable {at}");
        }
    }
    unreachable!("there are always more numbers")
}

/// Describes data that differs from the state after the last whole batch, or is missing although it was durable.
fn wrong(dir: &Path, durable: u64) -> Option<String> {
    let engine = open(dir, true);
    let at = number(engine.get(Column::Meta, AT).unwrap());
    if at < durable {
        return Some(format!("batch {durable} was durable, the last one is {at}"));
    }
    let last =
        |key: u64| if at % KEYS >= key { at - at % KEYS + key } else { (at - at % KEYS + key).saturating_sub(KEYS) };
    for (column, key) in [Column::Revisions, Column::Index].into_iter().flat_map(|c| (0..KEYS).map(move |key| (c, key)))
    {
        let found = number(engine.get(column, &key.to_be_bytes()).unwrap());
        if found != last(key) {
            return Some(format!("after batch {at} key {key} of {column:?} is of batch {found}, not {}", last(key)));
        }
    }
    None
}

/// Kills the writer [`KILLS`] times, or until something is wrong.
fn kill_again_and_again(writer: &str, atomic_flush: bool) -> Option<String> {
    let root = tempfile::tempdir().unwrap();
    (0..KILLS).find_map(|kill| {
        let mut command = Command::new(env::current_exe().unwrap());
        command.args(["--exact", writer, "--nocapture"]).env(DIR, root.path()).stdout(Stdio::piped());
        if !atomic_flush {
            command.env(APART, "1");
        }
        let mut child = command.spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map_while(Result::ok);
        let mut durable = || lines.find_map(|line| line.strip_prefix("durable ")?.parse().ok());
        let mut last = durable().expect("the writer writes until it is killed");
        thread::sleep(Duration::from_millis(kill * 7 % 23));
        child.kill().unwrap();
        child.wait().unwrap();
        while let Some(newer) = durable() {
            last = newer;
        }
        wrong(root.path(), last)
    })
}

#[test]
fn a_killed_process_leaves_the_end_of_a_batch() {
    if let Some(dir) = env::var_os(DIR) {
        write_for_ever(Path::new(&dir));
    }
    assert_eq!(kill_again_and_again("a_killed_process_leaves_the_end_of_a_batch", true), None);
}

/// The check above would notice columns that are flushed at different moments.
#[test]
fn columns_that_are_flushed_apart_are_noticed() {
    let found = kill_again_and_again("a_killed_process_leaves_the_end_of_a_batch", false);
    assert!(found.is_some(), "{KILLS} kills have shown nothing");
}
