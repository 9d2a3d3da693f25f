//! What a member reads from other members and from its log. The checksums are made right, since they keep out damage
//! but say nothing about who wrote the bytes.

use std::path::Path;

use bytes::{BufMut, Bytes};
use keelstone_mvcc::{Applied, Command, Mvcc, MvccError};
use keelstone_raft::parsers::MESSAGES;
use keelstone_wal::{LogEntry, Wal, WalOptions};
use prost::Message;

use super::store::{apply, command, content, empty_state, sample_ops, sample_state};
use crate::{Target, input, sandbox};

pub const TARGET: Target = Target {
    name: "replication",
    parsers: &[("message", message), ("command", log_command), ("snapshot", snapshot), ("log", log)],
    bytes_max: 64 << 10,
    seed_file: include_str!("../../seeds/replication.txt"),
    computed_seeds,
};

const CRC_BYTES: usize = 4;
const COMPACTION_STEPS_MAX: usize = 100;

/// Takes a digit for the kind of a message, and the message. A member reads what it writes as the same message.
fn message(bytes: &[u8]) -> Option<()> {
    let (kind, bytes) = bytes.split_first()?;
    let rewrite = MESSAGES.get(usize::from(kind.checked_sub(b'0')?))?;
    let written = rewrite(bytes)?;
    assert_eq!(rewrite(&written), Some(written), "a message changes on its way");
    Some(())
}

fn chunks(mvcc: &Mvcc) -> Vec<Bytes> {
    let mut pinned = mvcc.pin().unwrap();
    std::iter::from_fn(|| pinned.next_chunk().unwrap()).collect()
}

fn install(mvcc: &Mvcc, chunks: Vec<Bytes>, applied: Applied) -> Result<(), MvccError> {
    let mut installer = mvcc.begin_install()?;
    chunks.into_iter().try_for_each(|chunk| installer.chunk(chunk))?;
    installer.finish(applied)
}

/// Whatever commands a state has applied, another member can install its snapshot and has the same state then.
fn log_command(bytes: &[u8]) -> Option<()> {
    let commands: Vec<Command> = input::parts(bytes).map(|part| Command::decode(part).ok()).collect::<Option<_>>()?;
    let (mvcc, copy) = (sample_state(), empty_state());
    for command in commands {
        let _refused = apply(&mvcc, command).ok()?;
    }
    install(&copy, chunks(&mvcc), mvcc.applied()).expect("our own snapshot can be installed");
    assert_eq!((content(&copy), copy.state_hash()), (content(&mvcc), mvcc.state_hash()));
    Some(())
}

/// Takes chunks. A refused snapshot leaves the old state. An installed one can be read, changed and compacted, where
/// damage shows as errors.
fn snapshot(bytes: &[u8]) -> Option<()> {
    let checked = |chunk: &[u8]| Bytes::from([&crc32c::crc32c(chunk).to_le_bytes(), chunk].concat());
    let (mvcc, applied) = (empty_state(), Applied { index: sample_ops().len() as u64, ..Applied::default() });
    if install(&mvcc, input::parts(bytes).map(checked).collect(), applied).is_err() {
        assert_eq!((mvcc.revision(), mvcc.applied().index), (1, 0), "a refused snapshot changes the state");
        return None;
    }
    let _ = (content(&mvcc), mvcc.hash_kv(0), mvcc.lease_keys(5));
    let _ = sample_ops().into_iter().try_for_each(|op| apply(&mvcc, command(op)).map(drop));
    (0..COMPACTION_STEPS_MAX).find(|_| !matches!(mvcc.compact_step(10), Ok(true)));
    Some(())
}

/// A segment of the log with these payloads in its frames, and `tail` behind them (docs/formats.md).
fn segment<'a>(payloads: impl Iterator<Item = &'a [u8]>, tail: &[u8]) -> Vec<u8> {
    let (sequence, salt) = (1_u64.to_le_bytes(), 7_u64.to_le_bytes());
    let mut segment = [&b"KSWAL\0\x01\0"[..], &sequence, &salt].concat();
    segment.put_u64_le(crc32c::crc32c(&segment).into());
    for (number, payload) in (0_u64..).zip(payloads) {
        let (length, synced) = (payload.len() as u32, segment.len() as u64);
        let head = [&length.to_le_bytes()[..], &number.to_le_bytes(), &synced.to_le_bytes()].concat();
        let crc = crc32c::crc32c(&[&salt, &head[..], payload].concat());
        segment.extend([b"KSFR", &head[..], &crc.to_le_bytes(), payload].concat());
    }
    [&segment, tail].concat()
}

/// Takes a torn tail and the payloads of frames. A log opens if and only if `verify` passes it, with the same entries,
/// and keeps the next entry.
fn log(bytes: &[u8]) -> Option<()> {
    let (tail, payloads) = input::two_parts(bytes);
    let dir = Path::new("/fuzz/wal");
    let env = sandbox::env_with_file(&dir.join("0000000000000001.wal"), &segment(input::parts(payloads), tail));
    let verified = keelstone_wal::verify(&env, dir).map(|summary| summary.last).ok();
    sandbox::block_on(async {
        let wal = Wal::open(env.clone(), WalOptions::new(dir)).await.ok();
        assert_eq!(wal.as_ref().map(|wal| wal.state().last), verified, "verify and open disagree");
        let (wal, (last, term)) = (wal?, verified??);
        let index = last.checked_add(1).filter(|index| *index < u64::MAX)?;
        let entry = LogEntry { index, term, kind: 1, body: "next".into() };
        wal.append(vec![entry], Box::new(drop)).await.expect("an open log takes the next entry");
        wal.sync().await.unwrap();
        assert_eq!(keelstone_wal::verify(&env, dir).unwrap().last, Some((index, term)), "the next entry is lost");
        Some(())
    })
}

fn computed_seeds() -> Vec<Vec<u8>> {
    let chunks: Vec<Bytes> = chunks(&sample_state()).iter().map(|chunk| chunk.slice(CRC_BYTES..)).collect();
    let commands = sample_ops().into_iter().map(|op| input::seed("command", &[command(op).encode_to_vec()]));
    commands.chain([input::seed("snapshot", &chunks)]).collect()
}
