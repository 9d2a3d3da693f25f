//! Range reads, with etcd's options and their quirks.

use std::cmp::Ordering;

use bytes::Bytes;
use keelstone_engine::{Column, EngineError};
use keelstone_env::bug::{self, Bug};
use keelstone_etcd_api::{
    ApiError, mvccpb,
    pb::{
        self,
        range_request::{SortOrder, SortTarget},
    },
};

use crate::{
    MvccError, RangeBounds,
    constants::{RANGE_KEY_OVERHEAD_BYTES, VALUES_PAGE, VALUES_PAGE_BYTES},
    index::{Index, Version},
    record::{self, Revision},
};

/// Reserves memory before a response grows by that many bytes; an error ends the read.
pub type Admit<'a> = &'a mut dyn FnMut(usize) -> Result<(), ApiError>;

#[derive(Debug)]
pub enum ReadError {
    Api(ApiError),
    Failed(MvccError),
}

impl From<EngineError> for ReadError {
    fn from(error: EngineError) -> Self {
        Self::Failed(error.into())
    }
}

impl From<MvccError> for ReadError {
    fn from(error: MvccError) -> Self {
        Self::Failed(error)
    }
}

impl From<ApiError> for ReadError {
    fn from(error: ApiError) -> Self {
        Self::Api(error)
    }
}

/// The key-value of `key` written at `at`; `None` if compaction has removed it.
pub fn find_kv(index: Index<'_>, key: &[u8], at: Revision) -> Result<Option<mvccpb::KeyValue>, MvccError> {
    let record = match index.recent_record(key, at) {
        Some(record) => Some(record),
        None => index.rows.get(Column::Revisions, &record::revision_key(index.generation, at))?,
    };
    record.map(record::decode_kv).transpose()
}

/// The key-value of a version that the index knows.
pub fn kv(index: Index<'_>, key: &[u8], version: Version) -> Result<mvccpb::KeyValue, MvccError> {
    find_kv(index, key, version.at)?.ok_or_else(missing)
}

fn missing() -> MvccError {
    MvccError::Corrupt("a value that should exist is missing".to_owned())
}

/// Reads a range as of the index's revision or the requested one. Not for requests whose revision is compacted.
pub fn range(
    index: Index<'_>,
    compacted: i64,
    request: &pb::RangeRequest,
    admit: Admit<'_>,
) -> Result<pb::RangeResponse, ReadError> {
    check_revision(compacted, index.revision, request.revision)?;
    let header = Some(header(index.revision));
    if request.count_only {
        let bounds = RangeBounds::new(&request.key, &request.range_end);
        return Ok(pb::RangeResponse {
            header,
            count: index.count(&bounds, at(index, request))?,
            ..Default::default()
        });
    }
    let SelectedKeys { keys, count, more } = find(index, request, admit)?;
    if !reads_values(request) {
        let kvs = keys.into_iter().map(|(key, version)| key_only(key, version)).collect();
        return Ok(pb::RangeResponse { header, kvs, more, count });
    }
    let mut kvs = values(index, &keys, admit)?;
    if is_by_value(request) {
        sort_by(&mut kvs, request, |a, b| a.value.cmp(&b.value));
        kvs.truncate(limit(request));
        if request.keys_only {
            kvs.iter_mut().for_each(|kv| kv.value = Bytes::new());
        }
    }
    Ok(pb::RangeResponse { header, kvs, more, count })
}

/// The answer to a range, for a caller that only sends it on: the key-values are neither decoded nor encoded again.
#[derive(Debug, Default)]
pub struct EncodedRange {
    /// The answer without its key-values.
    pub response: pb::RangeResponse,
    /// The key-values in their wire form, which is how they are stored.
    pub kvs: Vec<Bytes>,
}

/// As [`range`], with the key-values encoded.
pub fn encoded_range(
    index: Index<'_>,
    compacted: i64,
    request: &pb::RangeRequest,
    admit: Admit<'_>,
) -> Result<EncodedRange, ReadError> {
    if request.count_only || request.keys_only || is_by_value(request) {
        let mut response = range(index, compacted, request, admit)?;
        let kvs = std::mem::take(&mut response.kvs).into_iter().map(|kv| record::encode(&kv)).collect();
        return Ok(EncodedRange { response, kvs });
    }
    check_revision(compacted, index.revision, request.revision)?;
    let SelectedKeys { keys, count, more } = find(index, request, admit)?;
    admit(bytes(&keys))?;
    let response = pb::RangeResponse { header: Some(header(index.revision)), kvs: Vec::new(), more, count };
    // A record that the disk has damaged must be found here, not by the client.
    let checked = |record: Bytes| record::decode_kv(record.clone()).map(|_| record);
    Ok(EncodedRange { response, kvs: records(index, &keys, Ok, checked)? })
}

/// Asks `admit` for what [`range`] would ask it for, and reads no values. What [`range`] refuses needs no room.
pub fn admit_range(
    index: Index<'_>,
    compacted: i64,
    request: &pb::RangeRequest,
    admit: Admit<'_>,
) -> Result<(), ReadError> {
    if request.count_only || check_revision(compacted, index.revision, request.revision).is_err() {
        return Ok(());
    }
    let found = find(index, request, admit)?;
    if reads_values(request) {
        admit(bytes(&found.keys))?;
    }
    Ok(())
}

/// The keys that a range selects, before any value is read.
struct SelectedKeys {
    /// The keys, sorted and cut to the limit, unless their values decide the order.
    keys: Vec<(Bytes, Version)>,
    count: i64,
    more: bool,
}

fn find(index: Index<'_>, request: &pb::RangeRequest, admit: Admit<'_>) -> Result<SelectedKeys, ReadError> {
    let at = at(index, request);
    let bounds = RangeBounds::new(&request.key, &request.range_end);
    let limit = limit(request);
    // As in etcd, the count ignores limit and filters, and without an order one more than the limit is taken
    // before any sorting.
    let wanted = if takes_all(request) { usize::MAX } else { limit.saturating_add(1) };
    admit_keys(index, &bounds, at, wanted, admit)?;
    let mut keys = index.page(&bounds, at, wanted)?;
    if bug::planted(Bug::EarlierOfTwo) {
        show_earlier(index, &mut keys)?;
    }
    let count = if keys.len() < wanted { whole(keys.len()) } else { index.count(&bounds, at)? };
    keys.retain(|(_, version)| passes(*version, request));
    let more = keys.len() > limit;
    if !is_by_value(request) {
        sort_by(&mut keys, request, |a, b| compare(a, b, request));
        keys.truncate(limit);
    }
    Ok(SelectedKeys { keys, count, more })
}

/// Carries out [`Bug::EarlierOfTwo`].
fn show_earlier(index: Index<'_>, keys: &mut [(Bytes, Version)]) -> Result<(), ReadError> {
    for (key, version) in keys {
        let before = index.before(key, version.at)?.filter(|before| !before.is_tombstone());
        let Some(before) = before.filter(|before| before.at.main + 1 == version.at.main) else { continue };
        if find_kv(index, key, before.at)?.is_some() {
            *version = before;
        }
    }
    Ok(())
}

/// The revision that a range reads.
fn at(index: Index<'_>, request: &pb::RangeRequest) -> i64 {
    if request.revision > 0 && !bug::planted(Bug::PresentForPast) { request.revision } else { index.revision }
}

fn limit(request: &pb::RangeRequest) -> usize {
    usize::try_from(request.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX)
}

fn is_by_value(request: &pb::RangeRequest) -> bool {
    request.sort_target == SortTarget::Value as i32
}

fn reads_values(request: &pb::RangeRequest) -> bool {
    !request.keys_only || is_by_value(request)
}

/// Reserves memory for the keys that a range may find.
fn admit_keys(
    index: Index<'_>,
    bounds: &RangeBounds,
    at: i64,
    wanted: usize,
    admit: Admit<'_>,
) -> Result<(), ReadError> {
    let keys = match bounds {
        RangeBounds::Key(_) => 1,
        _ if wanted <= VALUES_PAGE => wanted,
        _ => usize::try_from(index.count(bounds, at)?).unwrap_or(0).min(wanted),
    };
    Ok(admit(keys.saturating_mul(RANGE_KEY_OVERHEAD_BYTES))?)
}

/// The key-values of versions, read in pages after memory is reserved for all of them.
pub fn values(
    index: Index<'_>,
    found: &[(Bytes, Version)],
    admit: Admit<'_>,
) -> Result<Vec<mvccpb::KeyValue>, ReadError> {
    admit(bytes(found))?;
    records(index, found, record::decode_kv, record::decode_kv)
}

fn bytes(found: &[(Bytes, Version)]) -> usize {
    found.iter().map(|(_, version)| version.bytes as usize).sum()
}

/// Reads the records of versions in pages: recent ones from memory, all others of a page in one read of the engine.
fn records<T>(
    index: Index<'_>,
    mut versions: &[(Bytes, Version)],
    from_memory: impl Fn(Bytes) -> Result<T, MvccError>,
    from_engine: impl Fn(Bytes) -> Result<T, MvccError>,
) -> Result<Vec<T>, ReadError> {
    let mut all = Vec::with_capacity(versions.len());
    while !versions.is_empty() {
        let (page, rest) = versions.split_at(fitting(versions, VALUES_PAGE_BYTES).min(VALUES_PAGE));
        versions = rest;
        let known = index.recent_records(page);
        let unknown = page.iter().zip(&known).filter(|(_, known)| known.is_none());
        let keys = Vec::from_iter(unknown.map(|((_, version), _)| record::revision_key(index.generation, version.at)));
        let mut read = match keys.is_empty() {
            true => Vec::new(),
            false => index.rows.get_many(Column::Revisions, &keys)?,
        }
        .into_iter();
        for known in known {
            all.push(match known {
                Some(record) => from_memory(record)?,
                None => from_engine(read.next().flatten().ok_or_else(missing)?)?,
            });
        }
    }
    Ok(all)
}

/// How many of the first versions' records are about `bytes_max` together; at least one.
pub fn fitting<'a>(found: impl IntoIterator<Item = &'a (Bytes, Version)>, bytes_max: usize) -> usize {
    let mut bytes = 0;
    let fits = found.into_iter().take_while(|(_, version)| {
        bytes += version.bytes as usize;
        bytes <= bytes_max
    });
    fits.count().max(1)
}

/// Whether `revision` (0 or less = current) can be read.
pub fn check_revision(compacted: i64, current: i64, revision: i64) -> Result<(), ApiError> {
    if revision > current {
        return Err(ApiError::FutureRevision);
    }
    if revision > 0 && revision < compacted {
        return Err(ApiError::Compacted);
    }
    Ok(())
}

pub fn header(revision: i64) -> pb::ResponseHeader {
    pb::ResponseHeader { revision, ..Default::default() }
}

fn whole(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

fn takes_all(request: &pb::RangeRequest) -> bool {
    request.limit <= 0 || request.sort_order != SortOrder::None as i32 || has_filters(request)
}

/// Whether a range is limited to some revisions.
pub fn has_filters(request: &pb::RangeRequest) -> bool {
    request.min_mod_revision != 0
        || request.max_mod_revision != 0
        || request.min_create_revision != 0
        || request.max_create_revision != 0
}

fn passes(version: Version, request: &pb::RangeRequest) -> bool {
    let within = |value: i64, min: i64, max: i64| (min == 0 || value >= min) && (max == 0 || value <= max);
    within(version.at.main, request.min_mod_revision, request.max_mod_revision)
        && within(version.create, request.min_create_revision, request.max_create_revision)
}

fn compare(a: &(Bytes, Version), b: &(Bytes, Version), request: &pb::RangeRequest) -> Ordering {
    match SortTarget::try_from(request.sort_target) {
        Ok(SortTarget::Version) => a.1.version.cmp(&b.1.version),
        Ok(SortTarget::Create) => a.1.create.cmp(&b.1.create),
        Ok(SortTarget::Mod) => a.1.at.main.cmp(&b.1.at.main),
        _ => a.0.cmp(&b.0),
    }
}

/// Sorts if the request asks for it; a target other than the key alone means ascending.
fn sort_by<T>(items: &mut [T], request: &pb::RangeRequest, compare: impl Fn(&T, &T) -> Ordering) {
    let by_key = request.sort_target == SortTarget::Key as i32;
    match SortOrder::try_from(request.sort_order) {
        Ok(SortOrder::Descend) => items.sort_by(|a, b| compare(b, a)),
        Ok(SortOrder::None | SortOrder::Ascend) if !by_key => items.sort_by(compare),
        // The index is in key order.
        _ => {}
    }
}

pub fn key_only(key: Bytes, version: Version) -> mvccpb::KeyValue {
    mvccpb::KeyValue {
        key,
        create_revision: version.create,
        mod_revision: version.at.main,
        version: version.version,
        lease: version.lease,
        value: Bytes::new(),
    }
}
