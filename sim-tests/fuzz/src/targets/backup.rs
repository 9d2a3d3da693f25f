//! The files that a restore reads: bbolt's pages, etcd's rows within them, and the segments of a continuous backup.

use std::collections::BTreeMap;

use bytes::{BufMut, Bytes};
use keelstone_backup::{
    BackupError,
    archive::{Change, Frame, LeaseMark, SegmentReader},
    bbolt::{self, Bolt, BoltWriter, Bucket, Value},
    etcd::{self, About, Epoch, EtcdFile, EtcdSnapshot, ImportPlace},
};
use keelstone_etcd_api::mvccpb::KeyValue;
use keelstone_mvcc::{Applied, Mvcc};

use super::store::{content, empty_state, sample_state};
use crate::{Target, input, sandbox};

pub const TARGET: Target = Target {
    name: "backup",
    parsers: &[("bbolt", pages), ("etcd", etcd_rows), ("segment", segment)],
    bytes_max: 64 << 10,
    seed_file: include_str!("../../seeds/backup.txt"),
    computed_seeds,
};

/// The smallest that bbolt has, so that a short input has branches.
const PAGE_BYTES: usize = 512;
/// Where a page's meta is, without its checksum.
const META: std::ops::Range<usize> = 16..72;

/// Values by their bucket and key.
type Rows = BTreeMap<Bytes, BTreeMap<Bytes, Bytes>>;

fn write(rows: &Rows) -> Result<Vec<u8>, BackupError> {
    let mut writer = BoltWriter::with_page_bytes(Vec::new(), PAGE_BYTES);
    for (bucket, pairs) in rows {
        writer.begin_bucket(bucket.clone())?;
        pairs.iter().try_for_each(|(key, value)| writer.put(key.clone(), value.clone()))?;
        writer.end_bucket()?;
    }
    let (layout, pages) = writer.finish()?;
    Ok([&layout.head()[..], &pages].concat())
}

fn items(bucket: &Bucket) -> Result<Vec<bbolt::Item>, BackupError> {
    let mut cursor = bucket.cursor();
    std::iter::from_fn(|| cursor.next().transpose()).collect()
}

/// The values in the buckets of the first level.
fn read(bolt: &Bolt) -> Result<Rows, BackupError> {
    let mut rows = Rows::new();
    for item in items(&bolt.root())? {
        let Value::Bucket(bucket) = item.value else { continue };
        let pairs = items(&bucket)?.into_iter().filter_map(|item| match item.value {
            Value::Bytes(value) => Some((item.key, value)),
            Value::Bucket(_) => None,
        });
        rows.insert(item.key, pairs.collect());
    }
    Ok(rows)
}

fn open(file: &[u8]) -> Result<Bolt, BackupError> {
    Bolt::open(sandbox::file(file), file.len() as u64)
}

/// A file that passes the check can be read to its end, and has no more pairs than bytes.
fn pages(bytes: &[u8]) -> Option<()> {
    let mut file = bytes.to_vec();
    for page in file.as_chunks_mut::<PAGE_BYTES>().0.iter_mut().take(2) {
        let fnv = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
        let checksum = page[META].iter().fold(0xcbf2_9ce4_8422_2325, fnv);
        (&mut page[META.end..]).put_u64_le(checksum);
    }
    let bolt = open(&file).ok()?;
    let (rows, _last) = (read(&bolt), bolt.root().last());
    let checked = bbolt::check(&bolt).ok()?;
    assert!(checked.pairs <= file.len() as u64, "{} pairs in a small file", checked.pairs);
    rows.expect("a checked file can be read");
    Some(())
}

fn snapshot_file(mvcc: &Mvcc) -> Vec<u8> {
    let mut snapshot = EtcdSnapshot::new(mvcc.export().unwrap(), About::default()).unwrap();
    std::iter::from_fn(|| snapshot.next_bytes().unwrap()).flatten().collect()
}

/// A refused file leaves the state empty.
fn import(file: &[u8]) -> Result<Mvcc, BackupError> {
    let (file, mvcc) = (EtcdFile::from_file(sandbox::file(file), true)?, empty_state());
    let _ = etcd::status(&file);
    let place = ImportPlace { applied: Applied { index: 1, ..Applied::default() }, epoch: Epoch::default() };
    let imported = etcd::import(&file, &mvcc, place);
    assert!(imported.is_ok() || mvcc.revision() == 1, "a refused file changes the state");
    imported.map(|_| mvcc)
}

/// Takes a bucket, a key and a value for each row. The rows are read as they were written, and a store that imports
/// them makes a backup that restores the same keys.
fn etcd_rows(bytes: &[u8]) -> Option<()> {
    let (parts, mut rows) = (input::parts(bytes).map(Bytes::copy_from_slice).collect::<Vec<_>>(), Rows::new());
    for row in parts.as_chunks::<3>().0 {
        rows.entry(row[0].clone()).or_default().insert(row[1].clone(), row[2].clone());
    }
    let file = write(&rows).ok()?;
    assert_eq!(read(&open(&file).unwrap()).unwrap(), rows, "rows change in a file");
    let mvcc = import(&file).ok()?;
    let restored = import(&snapshot_file(&mvcc)).expect("our own backup can be restored");
    assert_eq!((restored.revision(), content(&restored)), (mvcc.revision(), content(&mvcc)));
    Some(())
}

/// Takes a torn tail and the payloads of frames, which get right checksums. The changes that are read are in order, and
/// none is later than its frame says.
fn segment(bytes: &[u8]) -> Option<()> {
    let (tail, payloads) = input::two_parts(bytes);
    let mut file = [&b"KSBLOG\0\x01"[..], &1_u64.to_le_bytes().repeat(3)].concat();
    file.put_u64_le(crc32c::crc32c(&file).into());
    for (number, payload) in (0_u32..).zip(input::parts(payloads)) {
        let head = [number, payload.len() as u32].map(u32::to_le_bytes).concat();
        let crc = crc32c::crc32c(&[&head, payload].concat());
        file.extend([b"KSBF", &head[..], &crc.to_le_bytes(), payload].concat());
    }
    file.extend_from_slice(tail);
    let mut reader = SegmentReader::from_file(sandbox::file(&file), true).expect("the header is valid");
    let mut previous = None;
    while let Some(frame) = reader.next().ok()? {
        for change in &frame.changes {
            let revision = Some((change.main, change.sub));
            assert!(revision > previous && change.main <= frame.through, "changes out of order");
            previous = revision;
        }
    }
    previous.map(drop)
}

fn computed_seeds() -> Vec<Vec<u8>> {
    let mut rows =
        read(&EtcdFile::from_file(sandbox::file(&snapshot_file(&sample_state())), false).unwrap().bolt).unwrap();
    let pairs = rows.iter().flat_map(|(bucket, pairs)| pairs.iter().map(move |(key, value)| [bucket, key, value]));
    let etcd = input::seed("etcd", &pairs.flatten().collect::<Vec<_>>());
    rows.retain(|bucket, _| bucket == "meta");
    rows.insert("wide".into(), (0..6_u8).map(|key| (vec![key].into(), vec![key; 100].into())).collect());
    let frame = |through| {
        let change = Change { main: through, sub: 0, kv: Some(KeyValue { key: "a".into(), ..KeyValue::default() }) };
        let leases = vec![LeaseMark { id: 5, ttl_s: 60 }];
        Frame { through, changes: vec![change], leases, ..Frame::default() }.encode_bytes()
    };
    let segment = input::seed("segment", &["KSBF".into(), frame(2), frame(3)]);
    vec![etcd, input::seed("bbolt", &[write(&rows).unwrap()]), segment]
}
