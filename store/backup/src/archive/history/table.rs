//! The stored form of an index, version 1 (docs/formats.md). A lookup reads one block of it.

use std::{collections::BTreeMap, io, ops::ControlFlow};

use bytes::{Buf, BufMut, Bytes};
use keelstone_env::DiskFile;
use prost::Message;

use super::version::Version;
use crate::{archive::timeline::Point, constants::HISTORY_BLOCK_BYTES};

const MAGIC_AND_VERSION: &[u8; 8] = b"KSBIDX\0\x01";
const FOOTER_BYTES: usize = 16;
/// These bytes of a segment have its cluster and its creation time.
const START_BYTES: u64 = 64;

/// Tells a file from another one that has had the same name.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Identity {
    #[prost(uint64, tag = "1")]
    length: u64,
    #[prost(fixed32, tag = "2")]
    start_crc: u32,
}

impl Identity {
    pub fn of(file: &dyn DiskFile) -> io::Result<Self> {
        let length = file.len()?;
        Ok(Self { length, start_crc: crc32c::crc32c(&read(file, 0, length.min(START_BYTES))?) })
    }
}

#[derive(Message)]
struct Contents {
    #[prost(message, optional, tag = "1")]
    source: Option<Identity>,
    #[prost(int64, tag = "2")]
    through: i64,
    #[prost(message, repeated, tag = "3")]
    points: Vec<Point>,
    #[prost(message, repeated, tag = "4")]
    blocks: Vec<Place>,
}

#[derive(Message)]
struct Place {
    #[prost(bytes = "bytes", tag = "1")]
    last_key: Bytes,
    #[prost(uint64, tag = "2")]
    offset: u64,
    #[prost(uint64, tag = "3")]
    length: u64,
    #[prost(fixed32, tag = "4")]
    crc: u32,
}

#[derive(Message)]
struct Row {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(message, repeated, tag = "2")]
    versions: Vec<Version>,
}

pub(super) struct Table {
    file: Box<dyn DiskFile>,
    blocks: Vec<Place>,
}

impl Table {
    pub fn encode(source: Identity, through: i64, points: &[Point], keys: &BTreeMap<Bytes, Vec<Version>>) -> Vec<u8> {
        let mut contents = Contents { source: Some(source), through, points: points.to_vec(), blocks: Vec::new() };
        let (mut out, mut start) = (Vec::new(), 0);
        for ((key, versions), count) in keys.iter().zip(1..) {
            out.extend(Row { key: key.clone(), versions: versions.clone() }.encode_length_delimited_to_vec());
            let block = &out[start..];
            if block.len() >= HISTORY_BLOCK_BYTES || count == keys.len() {
                let (offset, length, crc) = (start as u64, block.len() as u64, crc32c::crc32c(block));
                contents.blocks.push(Place { last_key: key.clone(), offset, length, crc });
                start = out.len();
            }
        }
        let contents = contents.encode_to_vec();
        out.put_slice(&contents);
        out.put_u32_le(contents.len() as u32);
        out.put_u32_le(crc32c::crc32c(&contents));
        out.put_slice(MAGIC_AND_VERSION);
        out
    }

    /// With the source's last revision and its points. `None` unless this is a readable index of that source.
    pub fn open(file: Box<dyn DiskFile>, source: Identity) -> Option<(Self, i64, Vec<Point>)> {
        let end = file.len().ok()?.checked_sub(FOOTER_BYTES as u64)?;
        let mut footer = read(&*file, end, FOOTER_BYTES as u64).ok()?;
        let (length, crc) = (footer.get_u32_le().into(), footer.get_u32_le());
        let start = end.checked_sub(length).filter(|_| *footer == *MAGIC_AND_VERSION)?;
        let contents = Contents::decode(read_checked(&*file, start, length, crc)?).ok()?;
        (contents.source == Some(source))
            .then(|| (Self { file, blocks: contents.blocks }, contents.through, contents.points))
    }

    /// The approximate size in memory.
    pub fn bytes(&self) -> usize {
        self.blocks.iter().map(|block| size_of::<Place>() + block.encoded_len()).sum()
    }

    /// Passes the keys from `start` on to `each`, until it breaks. `None` if the table is damaged.
    pub fn scan(&self, start: &[u8], mut each: impl FnMut(&Bytes, &[Version]) -> ControlFlow<()>) -> Option<()> {
        let mut row = Row::default();
        for place in &self.blocks[self.blocks.partition_point(|block| block.last_key < start)..] {
            let mut block = read_checked(&*self.file, place.offset, place.length, place.crc)?;
            while !block.is_empty() {
                row.clear();
                row.merge_length_delimited(&mut block).ok()?;
                if row.key >= start && each(&row.key, &row.versions).is_break() {
                    return Some(());
                }
            }
        }
        Some(())
    }
}

fn read(file: &dyn DiskFile, offset: u64, length: u64) -> io::Result<Bytes> {
    let mut bytes = vec![0; usize::try_from(length).map_err(io::Error::other)?];
    file.read_exact_at(&mut bytes, offset)?;
    Ok(bytes.into())
}

fn read_checked(file: &dyn DiskFile, offset: u64, length: u64, crc: u32) -> Option<Bytes> {
    read(file, offset, length).ok().filter(|bytes| crc32c::crc32c(bytes) == crc)
}
