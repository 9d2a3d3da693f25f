//! Snapshots that somebody has bent, under right checksums: they are refused, or what is installed can be used.

use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use futures::FutureExt;
use keelstone_engine::{Engine, MemEngine};
use keelstone_etcd_api::{authpb, pb};
use proptest::{collection::vec, prelude::*, sample::Index};

use crate::{
    Applied, AuthChange, AuthCommand, Command, Entry, Moment, Mvcc, MvccError, MvccOptions, Op, Payload, WatchBatch,
    WatchSpec,
    record::{DATA_COLUMNS, FORMAT_VERSION, StateRecord},
    snapshot::{Chunk, Pair},
};

/// In front of each chunk.
const CRC_BYTES: usize = 4;
/// Pairs in one chunk.
const CHUNK_PAIRS: usize = 50;
/// Answers that are read of each watch, and steps that compaction is given.
const STEPS_MAX: usize = 100;

/// A corruption of the pairs or the state of a snapshot, made before it is cut into chunks.
#[derive(Clone, Debug)]
enum Bend {
    Byte {
        pair: Index,
        of_key: bool,
        at: Index,
        byte: u8,
    },
    Cut {
        pair: Index,
        of_key: bool,
        at: Index,
    },
    Without(Index),
    /// A pair gets the key or the value of another.
    Same {
        pair: Index,
        of_key: bool,
        other: Index,
    },
    Column(Index, u32),
    Version(u32),
    Revision(i64),
    Compacted(i64),
    Swept(i64),
}

fn number() -> impl Strategy<Value = i64> {
    prop_oneof![4 => -2..90_i64, 1 => Just(i64::MIN), 1 => Just(i64::MAX), 1 => Just(i64::MAX - 1), 1 => any::<i64>()]
}

fn bend() -> impl Strategy<Value = Bend> {
    let index = any::<Index>;
    prop_oneof![
        4 => (index(), any::<bool>(), index(), any::<u8>())
            .prop_map(|(pair, of_key, at, byte)| Bend::Byte { pair, of_key, at, byte }),
        2 => (index(), any::<bool>(), index()).prop_map(|(pair, of_key, at)| Bend::Cut { pair, of_key, at }),
        2 => index().prop_map(Bend::Without),
        2 => (index(), any::<bool>(), index()).prop_map(|(pair, of_key, other)| Bend::Same { pair, of_key, other }),
        1 => (index(), 0..5_u32).prop_map(|(pair, column)| Bend::Column(pair, column)),
        1 => (0..5_u32).prop_map(Bend::Version),
        1 => number().prop_map(Bend::Revision),
        1 => number().prop_map(Bend::Compacted),
        1 => number().prop_map(Bend::Swept),
    ]
}

impl Bend {
    fn apply(self, state: &mut StateRecord, pairs: &mut Vec<Pair>) {
        let count = pairs.len();
        match self {
            Self::Byte { pair, of_key, at, byte } => change(&mut pairs[pair.index(count)], of_key, |bytes| {
                let at = at.index(bytes.len());
                bytes[at] = byte;
            }),
            Self::Cut { pair, of_key, at } => {
                change(&mut pairs[pair.index(count)], of_key, |bytes| bytes.truncate(at.index(bytes.len())));
            }
            Self::Same { pair, of_key, other } => {
                let other = pairs[other.index(count)].clone();
                let pair = &mut pairs[pair.index(count)];
                *(if of_key { &mut pair.key } else { &mut pair.value }) = if of_key { other.key } else { other.value };
            }
            Self::Without(pair) => drop(pairs.remove(pair.index(count))),
            Self::Column(pair, column) => pairs[pair.index(count)].column = column,
            Self::Version(version) => state.format_version = version,
            Self::Revision(revision) => state.revision = revision,
            Self::Compacted(compacted) => state.compacted = compacted,
            Self::Swept(swept) => state.swept = swept,
        }
    }
}

/// Changes a key or a value, unless it is empty.
fn change(pair: &mut Pair, of_key: bool, change: impl FnOnce(&mut Vec<u8>)) {
    let part = if of_key { &mut pair.key } else { &mut pair.value };
    let mut bytes = part.to_vec();
    if !bytes.is_empty() {
        change(&mut bytes);
        *part = bytes.into();
    }
}

/// A command at each index.
fn apply(mvcc: &Mvcc, first: u64, ops: Vec<Op>) -> Result<(), MvccError> {
    let entry = |(index, op)| {
        let command = Command { proposer_term: 1, op: Some(op), caller: None };
        Entry { index, term: 1, log_id: Bytes::new(), payload: Payload::Command(command) }
    };
    mvcc.apply((first..).zip(ops).map(entry).collect()).map(drop)
}

fn put(i: usize) -> Op {
    let (key, value) = (format!("k{}", i % 3).into(), i.to_string().into());
    Op::Put(pb::PutRequest { key, value, lease: if i.is_multiple_of(4) { 5 } else { 0 }, ..Default::default() })
}

fn delete(key: &'static str, range_end: &'static str) -> Op {
    Op::DeleteRange(pb::DeleteRangeRequest { key: key.into(), range_end: range_end.into(), prev_kv: false })
}

/// A snapshot with some of everything, as it is sent.
static SENT: LazyLock<(StateRecord, Vec<Pair>)> = LazyLock::new(|| {
    let mvcc = Mvcc::open(Arc::new(MemEngine::volatile()), MvccOptions::default()).unwrap();
    mvcc.use_newest_format();
    let auth = |change| Op::Auth(AuthCommand { change: Some(change) });
    let perm = authpb::Permission { perm_type: 2, key: "k".into(), range_end: "l".into() };
    let mut ops = vec![
        Op::LeaseGrant(pb::LeaseGrantRequest { id: 5, ttl: 60 }),
        Op::Alarm(pb::AlarmRequest { action: 1, member_id: 3, alarm: 2 }),
        auth(AuthChange::RoleAdd(pb::AuthRoleAddRequest { name: "r".into() })),
        auth(AuthChange::RoleGrantPermission(pb::AuthRoleGrantPermissionRequest {
            name: "r".into(),
            perm: Some(perm),
        })),
        auth(AuthChange::UserAdd(pb::AuthUserAddRequest { name: "u".into(), ..Default::default() })),
        auth(AuthChange::UserGrantRole(pb::AuthUserGrantRoleRequest { user: "u".into(), role: "r".into() })),
    ];
    ops.extend((0..60).map(put));
    ops.extend([Op::Moment(Moment { unix_ms: 1_000 }), delete("k1", ""), put(1), delete("k2", "")]);
    ops.push(Op::Compact(pb::CompactionRequest { revision: 20, physical: false }));
    apply(&mvcc, 1, ops).unwrap();
    mvcc.compact_step(10).unwrap();
    let mut pinned = mvcc.pin().unwrap();
    let chunks = std::iter::from_fn(|| pinned.next_chunk().unwrap());
    let chunks: Vec<Chunk> = chunks.map(|chunk| Chunk::decode_checked(&chunk).unwrap()).collect();
    (chunks[0].state.clone().unwrap(), chunks.into_iter().flat_map(|chunk| chunk.pairs).collect())
});

fn chunks(state: StateRecord, pairs: &[Pair]) -> Vec<Bytes> {
    let mut state = Some(state);
    let count = pairs.len().div_ceil(CHUNK_PAIRS);
    let chunk = |(pairs, sequence): (&[Pair], u64)| Chunk {
        format_version: FORMAT_VERSION,
        sequence,
        state: state.take(),
        pairs: pairs.to_vec(),
        last: sequence + 1 == count as u64,
    };
    pairs.chunks(CHUNK_PAIRS).zip(0..).map(chunk).map(|chunk| chunk.encode_checked()).collect()
}

/// A right checksum, which says nothing about the message's origin, and the message.
fn checked(message: &[u8]) -> Bytes {
    [&crc32c::crc32c(message).to_le_bytes()[..], message].concat().into()
}

fn install(mvcc: &Mvcc, chunks: Vec<Bytes>, index: u64) -> Result<(), MvccError> {
    let mut installer = mvcc.begin_install()?;
    chunks.into_iter().try_for_each(|chunk| installer.chunk(chunk))?;
    installer.finish(Applied { index, ..Applied::default() })
}

/// Reads all that there is in every way, and says what was found; damage shows as errors.
fn read_all(mvcc: &Mvcc) -> Vec<String> {
    let (compacted, revision) = (mvcc.compacted_revision(), mvcc.revision());
    let mut said = vec![format!("{:?} {:?} {:?}", mvcc.hash_kv(0), mvcc.leases(), mvcc.alarms())];
    said.push(format!("{:?} {:?} {:?}", mvcc.lease_keys(5), mvcc.last_moment().ok(), mvcc.auth().users(None)));
    for at in [0, compacted, compacted.saturating_add(1), revision - 1] {
        for (end, limit, count_only) in [("", 0, false), ("l", 0, false), ("l", 2, false), ("k2", 0, true)] {
            let (key, range_end) = ("k1".into(), end.into());
            let request = pb::RangeRequest { key, range_end, revision: at, limit, count_only, ..Default::default() };
            said.push(format!("{:?}", mvcc.range(&request)));
        }
    }
    for (start_revision, prev_kv) in [(compacted, false), (compacted.saturating_add(1), true), (0, true)] {
        let (key, range_end) = ("\0".into(), "\0".into());
        let mut watcher = mvcc.watch(WatchSpec { key, range_end, start_revision, prev_kv, ..Default::default() });
        for _ in 0..STEPS_MAX {
            let Some(Ok(Some(batch))) = watcher.next().now_or_never() else { break };
            said.push(format!("{batch:?}"));
            if matches!(batch, WatchBatch::Compacted { .. }) {
                break;
            }
        }
    }
    let mut export = mvcc.export().unwrap();
    while let Ok(Some(rows)) = export.next_rows() {
        said.push(format!("{rows:?}"));
    }
    said
}

fn open(engine: &Arc<MemEngine>) -> Mvcc {
    Mvcc::open(Arc::clone(engine) as Arc<dyn Engine>, MvccOptions::default()).unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 500, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn bent_snapshots_are_refused_or_can_be_used(
        bends in vec(bend(), 0..4),
        bytes in vec((any::<Index>(), any::<Index>(), any::<Option<u8>>()), 0..2),
    ) {
        let (mut state, mut pairs) = SENT.clone();
        let index = state.applied_next - 1;
        bends.into_iter().for_each(|bend| bend.apply(&mut state, &mut pairs));
        let mut chunks = chunks(state, &pairs);
        // In a chunk's own bytes: one is replaced, or the chunk ends there.
        for (chunk, at, byte) in bytes {
            let chunk = chunk.index(chunks.len());
            let mut bent = chunks[chunk][CRC_BYTES..].to_vec();
            let at = at.index(bent.len());
            match byte {
                Some(byte) => bent[at] = byte,
                None => bent.truncate(at),
            }
            chunks[chunk] = checked(&bent);
        }

        let engine = Arc::new(MemEngine::volatile());
        let mvcc = open(&engine);
        if install(&mvcc, chunks, index).is_err() {
            prop_assert_eq!((mvcc.revision(), mvcc.applied().index), (1, 0), "the old state stays");
            return Ok(());
        }
        prop_assert_eq!(read_all(&mvcc), read_all(&open(&Arc::new(engine.crash()))), "a new start finds the same");
        // Damaged data ends the member with an error; nothing else may end it.
        let _ = apply(&mvcc, index + 1, vec![put(1), put(2), delete("k", "l"), put(0)]);
        for _ in 0..STEPS_MAX {
            if !matches!(mvcc.compact_step(10), Ok(true)) {
                break;
            }
        }
        read_all(&mvcc);
    }
}

#[test]
fn chunks_of_an_unknown_version_are_refused() {
    let read = |format_version| Chunk::decode_checked(&Chunk { format_version, ..Chunk::default() }.encode_checked());
    (1..=FORMAT_VERSION).for_each(|version| drop(read(version).unwrap()));
    for version in [0, FORMAT_VERSION + 1] {
        assert!(matches!(read(version), Err(MvccError::Snapshot(_))));
    }
}

#[test]
fn what_nobody_has_bent_is_installed() {
    let (state, pairs) = SENT.clone();
    let columns = pairs.iter().map(|pair| pair.column).collect::<std::collections::BTreeSet<_>>();
    assert_eq!(columns.len(), DATA_COLUMNS.len());
    let mvcc = open(&Arc::new(MemEngine::volatile()));
    install(&mvcc, chunks(state.clone(), &pairs), state.applied_next - 1).unwrap();
    assert_eq!((mvcc.revision(), mvcc.state_hash().1), (state.revision, state.hash));
    assert!(read_all(&mvcc).len() > 20);
}
