//! The format of the log's segments.

use std::path::Path;

use bytes::Bytes;
use keelstone_backup::archive::{Change, Frame, LeaseMark, SegmentHeader, SegmentReader, SegmentWriter};
use keelstone_env::Env;
use proptest::prelude::*;
use tempfile::TempDir;

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// Whatever the bytes of a segment are: frames or an error, no panic, no memory without bound.
    #[test]
    fn hostile_segments_are_survived(
        frames in proptest::collection::vec((1..50i64, 0..300usize), 0..8),
        flips in proptest::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..12),
        is_open in any::<bool>(),
    ) {
        let dir = TempDir::new().unwrap();
        let env = Env::os();
        let path = dir.path().join("log-0000000000000001.part");
        let header = SegmentHeader { cluster_id: 1, first_revision: 1, unix_ms: 1 };
        let mut writer = SegmentWriter::create(&**env.disk(), &path, header).unwrap();
        let mut through = 0;
        for (step, size) in frames {
            let kv = keelstone_etcd_api::mvccpb::KeyValue { key: "k".into(), value: vec![1; size].into(), ..Default::default() };
            let change = Change { main: through + 1, sub: 0, kv: Some(kv) };
            through += step;
            writer.append(&Frame { through, changes: vec![change], ..Frame::default() }).unwrap();
        }
        let mut bytes = env.disk().read(&path).unwrap();
        for (at, value) in &flips {
            let at = at.index(bytes.len());
            bytes[at] = *value;
        }
        env.disk().write_atomically(&path, &bytes).unwrap();
        if let Ok(mut reader) = SegmentReader::open(&**env.disk(), &path, is_open) {
            while let Ok(Some(_)) = reader.next() {}
        }
        if flips.is_empty() {
            let mut reader = SegmentReader::open(&**env.disk(), &path, true).unwrap();
            let mut last = 0;
            while let Some(frame) = reader.next().unwrap() {
                last = frame.through;
            }
            prop_assert_eq!(last, through);
        }
    }
}

/// A segment of format version 1, as it was written when that was new. `BLESS=1` writes it anew, for a version
/// that comes after it: a version that is there never changes.
#[test]
fn segments_of_version_1_are_read_for_ever() {
    let dir = TempDir::new().unwrap();
    let env = Env::os();
    let path = dir.path().join("log-0000000000000007.part");
    let header = SegmentHeader { cluster_id: 0xc1, first_revision: 7, unix_ms: 1_800_000_000_000 };
    let kv = |key: &str, version: i64| keelstone_etcd_api::mvccpb::KeyValue {
        key: key.to_owned().into(),
        value: if version == 0 { Bytes::new() } else { "v".into() },
        create_revision: version.min(1) * 7,
        mod_revision: 7,
        version,
        lease: version * 3,
    };
    let change = |main, sub, kv| Change { main, sub, kv: Some(kv) };
    let frames = [
        Frame {
            through: 7,
            unix_ms: 1_800_000_000_500,
            changes: vec![change(7, 0, kv("a", 1)), change(7, 1, kv("b", 0))],
            leases: vec![LeaseMark { id: 3, ttl_s: 60 }],
            ..Frame::default()
        },
        Frame { through: 9, unix_ms: 1_800_000_001_000, leases_gone: vec![3], ..Frame::default() },
        Frame { through: 9, unix_ms: 1_800_000_002_000, sealed: true, ..Frame::default() },
    ];
    let mut writer = SegmentWriter::create(&**env.disk(), &path, header).unwrap();
    frames.iter().for_each(|frame| writer.append(frame).unwrap());
    let written = env.disk().read(&path).unwrap();
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/segment-1.seg");
    if std::env::var_os("BLESS").is_some() {
        env.disk().write_atomically(&fixture, &written).unwrap();
    }
    assert_eq!(written, env.disk().read(&fixture).unwrap());
    let mut reader = SegmentReader::open(&**env.disk(), &fixture, false).unwrap();
    assert_eq!(reader.header(), header);
    for frame in frames {
        assert_eq!(reader.next().unwrap(), Some(frame));
    }
    assert_eq!(reader.next().unwrap(), None);
    assert!(reader.is_sealed());
}
