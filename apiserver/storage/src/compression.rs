//! Compresses cached objects against similar ones. The pods of a Deployment differ in little but names and times, and so do
//! their Events: with one of them as LZ4's dictionary, the others take a tenth of their size.

use std::{collections::BTreeMap, sync::Arc};

use lz4_flex::block::{compress_with_dict, decompress_into_with_dict};

use crate::constants::{COMPRESSED_OBJECT_BYTES_MAX, DICTIONARIES_MAX};

/// An object's JSON as an LZ4 block.
pub struct Compressed {
    dictionary: Arc<[u8]>,
    block: Box<[u8]>,
    pub json_len: usize,
}

impl Compressed {
    fn new(json: &[u8], dictionary: Arc<[u8]>) -> Self {
        Self { block: compress_with_dict(json, &dictionary).as_slice().into(), dictionary, json_len: json.len() }
    }

    /// Appends the JSON to `out`.
    pub fn write(&self, out: &mut Vec<u8>) {
        let start = out.len();
        out.resize(start + self.json_len, 0);
        decompress_into_with_dict(&self.block, &mut out[start..], &self.dictionary).expect("made by `new`");
    }
}

/// The current dictionaries of one resource, by the keys without their generated suffix. A former dictionary lives as
/// long as an object that uses it.
#[derive(Default)]
pub struct Dictionaries(BTreeMap<Box<str>, Arc<[u8]>>);

impl Dictionaries {
    /// Compresses an object, unless it is too large. An object that is unlike its dictionary becomes the next one.
    pub fn compress(&mut self, key: &str, json: &[u8]) -> Option<Compressed> {
        if json.len() > COMPRESSED_OBJECT_BYTES_MAX {
            return None;
        }
        let prefix = key.rfind(['-', '/']).map_or("", |end| &key[..end]);
        // A pod grows as it starts, and the dictionary follows. A small object must not keep a large dictionary alive.
        let sizes = json.len() * 7 / 8..=json.len() * 4;
        let current = self.0.get(prefix).filter(|dictionary| sizes.contains(&dictionary.len()));
        let compressed = current.map(|dictionary| Compressed::new(json, dictionary.clone()));
        compressed.filter(|compressed| compressed.block.len() <= json.len() / 2).or_else(|| {
            if self.0.len() == DICTIONARIES_MAX {
                self.0.clear();
            }
            let dictionary = Arc::<[u8]>::from(json);
            self.0.insert(prefix.into(), dictionary.clone());
            Some(Compressed::new(json, dictionary))
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    fn restored(compressed: &Compressed) -> Vec<u8> {
        let mut out = vec![7];
        compressed.write(&mut out);
        out.split_off(1)
    }

    /// Text that does not compress by itself.
    fn text(seed: u64, bytes: usize) -> Vec<u8> {
        let word = |n: u64| format!("{:x}", (n + (seed << 20)).wrapping_pow(9).swap_bytes()).into_bytes();
        (1..).step_by(2).flat_map(word).take(bytes).collect()
    }

    #[test]
    fn replicas_share_a_dictionary_until_one_is_unlike_it() {
        let mut all = Dictionaries::default();
        let first = all.compress("ns/web-a", &text(1, 4_000)).unwrap();
        all.compress("ns/db-a", &text(2, 4_000));
        let second = all.compress("ns/web-b", &text(1, 4_100)).unwrap();
        assert!(Arc::ptr_eq(&first.dictionary, &second.dictionary) && second.block.len() < 200);
        for unlike in [text(3, 4_000), text(3, 999), text(3, 1_200)] {
            assert_eq!(*all.compress("ns/web-c", &unlike).unwrap().dictionary, unlike);
        }
        assert_eq!(restored(&second), text(1, 4_100));
    }

    #[test]
    fn dictionaries_are_bounded_in_size_and_number() {
        let (mut all, largest) = (Dictionaries::default(), text(1, COMPRESSED_OBJECT_BYTES_MAX));
        assert!(all.compress("ns/a", &text(1, COMPRESSED_OBJECT_BYTES_MAX + 1)).is_none());
        assert_eq!(restored(&all.compress("ns/a", &largest).unwrap()), largest);
        for namespace in 0..DICTIONARIES_MAX {
            all.compress(&format!("{namespace}/a"), b"{}");
            assert!(all.0.len() <= DICTIONARIES_MAX);
        }
    }

    proptest! {
        #[test]
        fn every_object_is_restored(
            mut json in vec(any::<u8>(), 0..3_000),
            edits in vec((any::<usize>(), 0..200_usize, vec(0..4_u8, 0..200)), 1..20),
        ) {
            let mut all = Dictionaries::default();
            for (at, removed, inserted) in edits {
                let at = at % (json.len() + 1);
                json.splice(at..json.len().min(at + removed), inserted);
                prop_assert_eq!(&restored(&all.compress("ns/a", &json).unwrap()), &json);
            }
        }
    }
}
