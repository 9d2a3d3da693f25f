//! The generated part of a name: the suffix after a `generateName`, the hash of a pod template.

/// A generated name keeps this much of its prefix, so that with its suffix it is a valid label value.
pub const GENERATED_PREFIX_CHARS_MAX: usize = 58;

/// Without vowels and without what is easily misread, so that no words come out.
const ALPHABET: &[u8] = b"bcdfghjklmnpqrstvwxz2456789";

/// One letter or digit for each number. Stored objects carry hashes that are spelled so: the spelling must not change.
pub fn suffix(numbers: impl IntoIterator<Item = impl Into<u64>>) -> String {
    let letter = |number: u64| char::from(ALPHABET[(number % ALPHABET.len() as u64) as usize]);
    numbers.into_iter().map(Into::into).map(letter).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_go_round_the_alphabet() {
        assert_eq!(suffix(0..29_u8), "bcdfghjklmnpqrstvwxz2456789bc");
        assert_eq!(suffix([255, u64::MAX]), "q7");
    }
}
