//! A memory cache of recent writes: index rows of keys, and their values if those are small. A write needs the version
//! before it, and a key that was written is mostly written and read again: finding it here costs a tenth of searching
//! the engine.

use std::sync::{
    Arc, Mutex, MutexGuard, OnceLock, PoisonError,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use bytes::{Buf, Bytes};

use crate::{
    constants::{RECENT_BYTES_MAX, RECENT_RECORD_BYTES_MAX, RECENT_ROWS_MAX},
    index::Version,
    record::Revision,
};

/// A row of an existing key that was written.
pub struct Note<'a> {
    pub row: &'a [u8],
    /// The version in it; `None` if the key was deleted.
    pub version: Option<&'a [u8]>,
    /// The key-value of that version.
    pub record: Option<(Revision, &'a [u8])>,
}

/// The newest versions of some keys, shared by one writer and all readers. Places come in pairs; each row has a pair, by
/// its hash, in which it takes the slot that was used less lately. With two pairs:
///
/// ```text
/// note a, b, c     c a | b -      (a and c hash to the first pair, b to the second)
/// look at a        a c | b -
/// note d           d a | b -      (d hashes to the first pair too: c is forgotten)
/// ```
///
/// A row is noted before the state that has it is shown to readers, so that a reader whose state is at least as new as
/// what it finds here has found the newest version; what is newer than its state does not count for it.
#[derive(Default)]
pub struct Recent {
    /// [`RECENT_ROWS_MAX`] slots, once something was noted.
    pairs: OnceLock<Box<[Mutex<Pair>]>>,
    /// Bytes in all slots. Only the writer changes it.
    bytes: AtomicUsize,
}

/// Two slots; the first was used last.
type Pair = [Slot; 2];

/// A row and its hash. Rows are compared by hash first, because another row's bytes are rarely in the processor's cache.
#[derive(Clone, Copy)]
struct Hashed<'a> {
    row: &'a [u8],
    hash: u32,
}

impl<'a> Hashed<'a> {
    fn new(row: &'a [u8]) -> Self {
        Self { row, hash: crc32c::crc32c(row) }
    }
}

/// Row, version and record lie one behind the other in a buffer that readers share: copying them costs less than
/// keeping what they came in. Nothing is noted while the row is empty, which no row is.
#[derive(Default)]
struct Slot {
    hash: u32,
    bytes: Arc<[u8]>,
    row_end: usize,
    version_end: usize,
    /// The revision of the record; without a record, no bytes follow the version.
    at: Revision,
}

impl Slot {
    fn is(&self, Hashed { row, hash }: Hashed<'_>) -> bool {
        self.hash == hash && !row.is_empty() && self.bytes[..self.row_end] == *row
    }

    fn set(&mut self, Hashed { row, hash }: Hashed<'_>, version: &[u8], record: Option<(Revision, &[u8])>) {
        let (at, record) = record.unwrap_or_default();
        let (row_end, version_end) = (row.len(), row.len() + version.len());
        if self.bytes.len() != version_end + record.len() {
            self.bytes = std::iter::repeat_n(0, version_end + record.len()).collect();
        }
        // In place, unless a reader has the old record.
        let bytes = Arc::make_mut(&mut self.bytes);
        bytes[..row_end].copy_from_slice(row);
        bytes[row_end..version_end].copy_from_slice(version);
        bytes[version_end..].copy_from_slice(record);
        (self.hash, self.row_end, self.version_end, self.at) = (hash, row_end, version_end, at);
    }

    fn clear(&mut self) {
        *self = Self::default();
    }
}

impl Recent {
    fn pair(&self, row: Hashed<'_>) -> Option<MutexGuard<'_, Pair>> {
        Some(lock(&self.pairs.get()?[row.hash as usize % (RECENT_ROWS_MAX / 2)]))
    }

    /// The pair that has this row, in its first slot.
    fn known(&self, row: &[u8]) -> Option<MutexGuard<'_, Pair>> {
        let row = Hashed::new(row);
        let mut pair = self.pair(row)?;
        if pair[1].is(row) {
            pair.swap(0, 1);
        }
        pair[0].is(row).then_some(pair)
    }

    /// The index row that the newest state has.
    pub fn row(&self, row: &[u8]) -> Option<Bytes> {
        let [slot, _] = &*self.known(row)?;
        Some(Bytes::copy_from_slice(&slot.bytes[slot.row_end..slot.version_end]))
    }

    /// The version in that row, if the state at `revision` has it too.
    pub fn version(&self, row: &[u8], revision: i64) -> Option<Version> {
        let [slot, _] = &*self.known(row)?;
        let version = Version::decode(&slot.bytes[slot.row_end..slot.version_end]).ok()?;
        (version.at.main <= revision).then_some(version)
    }

    /// The record of the row's key that was written at `at`.
    pub fn record(&self, row: &[u8], at: Revision) -> Option<Bytes> {
        let [slot, _] = &*self.known(row)?;
        (slot.at == at && slot.bytes.len() > slot.version_end).then(|| {
            let mut record = Bytes::from_owner(Arc::clone(&slot.bytes));
            record.advance(slot.version_end);
            record
        })
    }

    /// Remembers what is being written, and no longer what is being deleted.
    pub fn note(&self, note: &Note<'_>) {
        debug_assert!(!note.row.is_empty(), "no row is empty");
        self.pairs.get_or_init(|| (0..RECENT_ROWS_MAX / 2).map(|_| Mutex::default()).collect());
        let row = Hashed::new(note.row);
        let Some(mut pair) = self.pair(row) else { return };
        if !pair[0].is(row) {
            pair.swap(0, 1);
        }
        debug_assert!(!pair[1].is(row), "a row has one slot at most");
        let slot = &mut pair[0];
        let others = self.bytes.load(Relaxed).saturating_sub(slot.bytes.len());
        match note.version {
            Some(version) => {
                let fits = |bytes| bytes <= RECENT_RECORD_BYTES_MAX && others + bytes <= RECENT_BYTES_MAX;
                slot.set(row, version, note.record.filter(|(_, record)| fits(record.len())));
            }
            None if slot.is(row) => slot.clear(),
            None => {}
        }
        self.bytes.store(others + slot.bytes.len(), Relaxed);
    }

    /// Forgets everything, because what was noted was not written.
    pub fn forget(&self) {
        for pair in self.pairs.get().into_iter().flatten() {
            lock(pair).iter_mut().for_each(Slot::clear);
        }
        self.bytes.store(0, Relaxed);
    }
}

fn lock(pair: &Mutex<Pair>) -> MutexGuard<'_, Pair> {
    // Only a failed assertion panics under the lock, and it leaves the slots whole.
    pair.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(n: usize) -> Bytes {
        n.to_be_bytes().to_vec().into()
    }

    fn at(main: i64) -> Revision {
        Revision { main, sub: 0 }
    }

    fn version(main: i64) -> Option<Bytes> {
        Some(Version { at: at(main), version: 1, ..Version::default() }.encode())
    }

    fn note(recent: &Recent, row: &Bytes, version: Option<Bytes>, record: Option<(Revision, Bytes)>) {
        let record = record.as_ref().map(|(at, record)| (*at, &record[..]));
        recent.note(&Note { row, version: version.as_deref(), record });
    }

    /// Three rows with one pair of slots.
    fn rivals() -> [Bytes; 3] {
        let pair = |n| crc32c::crc32c(&row(n)) as usize % (RECENT_ROWS_MAX / 2);
        let mut rivals = (0..).filter(|n| pair(*n) == pair(0)).map(row);
        std::array::from_fn(|_| rivals.next().expect("there are fewer slots than rows"))
    }

    #[test]
    fn it_knows_the_newest_value_of_what_was_written_lately_and_no_more() {
        let recent = Recent::default();
        assert_eq!(recent.row(&row(0)), None);
        for n in 0..3 * RECENT_ROWS_MAX {
            note(&recent, &row(n), Some(row(n + 1)), None);
            assert_eq!(recent.row(&row(n)), Some(row(n + 1)));
        }
        assert_eq!(recent.pairs.get().map(|pairs| 2 * pairs.len()), Some(RECENT_ROWS_MAX));
        note(&recent, &row(7), Some(row(1)), None);
        note(&recent, &row(7), Some(row(2)), None);
        assert_eq!(recent.row(&row(7)), Some(row(2)), "written again");
        note(&recent, &row(7), None, None);
        assert_eq!(recent.row(&row(7)), None);
    }

    #[test]
    fn a_row_never_has_the_value_of_its_rivals() {
        let [a, b, c] = rivals();
        let recent = Recent::default();
        note(&recent, &a, Some(row(1)), None);
        assert_eq!(recent.row(&b), None);
        note(&recent, &b, None, None);
        assert_eq!(recent.row(&a), Some(row(1)), "the deletion was of another row");
        note(&recent, &b, Some(row(2)), None);
        assert_eq!((recent.row(&b), recent.row(&a)), (Some(row(2)), Some(row(1))));
        note(&recent, &c, Some(row(3)), None);
        assert_eq!((recent.row(&a), recent.row(&b)), (Some(row(1)), None), "what was used last stays");
        note(&recent, &a, Some(row(4)), None);
        assert_eq!((recent.row(&a), recent.row(&c)), (Some(row(4)), Some(row(3))));
    }

    #[test]
    fn a_reader_of_an_older_state_is_told_nothing_newer() {
        let recent = Recent::default();
        note(&recent, &row(1), version(5), Some((at(5), row(50))));
        assert_eq!(recent.version(&row(1), 4), None);
        assert_eq!(recent.version(&row(1), 5).map(|version| version.at), Some(at(5)));
        assert_eq!(recent.record(&row(1), at(5)), Some(row(50)));
        note(&recent, &row(1), version(6), Some((at(6), row(60))));
        assert_eq!((recent.version(&row(1), 5), recent.record(&row(1), at(5))), (None, None));
        assert_eq!(recent.record(&row(1), at(6)), Some(row(60)));
    }

    #[test]
    fn a_record_that_a_reader_holds_is_not_overwritten() {
        let recent = Recent::default();
        note(&recent, &row(1), version(5), Some((at(5), row(50))));
        let held = recent.record(&row(1), at(5));
        note(&recent, &row(1), version(6), Some((at(6), row(60))));
        assert_eq!((held, recent.record(&row(1), at(6))), (Some(row(50)), Some(row(60))));
    }

    #[test]
    fn it_takes_bounded_memory() {
        let recent = Recent::default();
        let large = vec![0; RECENT_RECORD_BYTES_MAX];
        let kept = |n: usize| recent.record(&row(n), at(5)).is_some();
        let count = 2 * RECENT_BYTES_MAX / RECENT_RECORD_BYTES_MAX;
        for n in 0..count {
            note(&recent, &row(n), version(5), Some((at(5), large.clone().into())));
        }
        let bytes = |recent: &Recent| {
            let pairs = recent.pairs.get().into_iter().flatten();
            pairs.flat_map(|pair| lock(pair).each_ref().map(|slot| slot.bytes.len())).sum::<usize>()
        };
        assert_eq!(bytes(&recent), recent.bytes.load(Relaxed));
        assert!(bytes(&recent) < RECENT_BYTES_MAX + RECENT_ROWS_MAX * 64);
        assert!(kept(0) && !kept(count - 1));
        assert_eq!(recent.version(&row(count - 1), 5).map(|version| version.at), Some(at(5)), "there is room for it");
        for n in 0..count {
            note(&recent, &row(n), version(6), Some((at(6), row(n))));
        }
        assert_eq!(bytes(&recent), recent.bytes.load(Relaxed));
        assert!(bytes(&recent) < RECENT_ROWS_MAX * 128, "room is given back");
    }

    #[test]
    fn what_was_not_written_is_forgotten() {
        let recent = Recent::default();
        recent.forget();
        note(&recent, &row(1), Some(row(2)), None);
        recent.forget();
        assert_eq!(recent.row(&row(1)), None);
    }

    #[test]
    fn a_large_record_is_not_kept() {
        let recent = Recent::default();
        for (bytes, kept) in [(RECENT_RECORD_BYTES_MAX, true), (RECENT_RECORD_BYTES_MAX + 1, false)] {
            note(&recent, &row(1), version(5), Some((at(5), vec![0; bytes].into())));
            assert_eq!(recent.record(&row(1), at(5)).is_some(), kept);
            assert!(recent.version(&row(1), 5).is_some());
        }
    }
}
