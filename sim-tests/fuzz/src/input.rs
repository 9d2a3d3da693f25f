//! The syntax that the inputs of all targets share.
//!
//! | text | meaning |
//! |---|---|
//! | `;;` | separates the parts for a parser that takes several, such as an object and a patch |
//! | `<<3*ab>>` | `ababab` |
//! | `<<3*[~1~]>>` | `[[[1]]]` |
//!
//! With repetitions a short input reaches the bounds on size and depth, and one changed digit moves it past them.

use memchr::memmem;
use rand::Rng;

const SEPARATOR: &[u8] = b";;";

/// The separator, and numbers at which arithmetic overflows, for every dictionary.
pub(crate) const WORDS: [&str; 8] = [
    ";;",
    "-1",
    "2147483647",
    "4294967296",
    "9223372036854775807",
    "-9223372036854775808",
    "18446744073709551615",
    "1e308",
];

fn split_once<'a>(bytes: &'a [u8], separator: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    memmem::find(bytes, separator).map(|at| (&bytes[..at], &bytes[at + separator.len()..]))
}

/// The bytes before the first blank, and those after it.
pub(crate) fn first_word(bytes: &[u8]) -> (&[u8], &[u8]) {
    split_once(bytes, b" ").unwrap_or((bytes, b""))
}

/// The first part and the rest.
pub(crate) fn two_parts(bytes: &[u8]) -> (&[u8], &[u8]) {
    split_once(bytes, SEPARATOR).unwrap_or((bytes, b""))
}

pub(crate) fn parts(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut rest = Some(bytes);
    std::iter::from_fn(move || {
        let whole = rest.take()?;
        let Some((part, after)) = split_once(whole, SEPARATOR) else { return Some(whole) };
        rest = Some(after);
        Some(part)
    })
}

pub(crate) fn text(bytes: &[u8]) -> Option<&str> {
    std::str::from_utf8(bytes).ok()
}

/// An input for the parser of this name.
pub(crate) fn seed<P: AsRef<[u8]>>(parser: &str, parts: &[P]) -> Vec<u8> {
    let parts: Vec<&[u8]> = parts.iter().map(AsRef::as_ref).collect();
    [parser.as_bytes(), b" ", &parts.join(SEPARATOR)].concat()
}

/// Writes the repetitions out; `None` if the result would have more than `bytes_max`.
pub fn expand(input: &[u8], bytes_max: usize) -> Option<Vec<u8>> {
    let (mut expanded, mut rest) = (Vec::new(), input);
    while let Some((before, after)) = split_once(rest, b"<<") {
        expanded.extend_from_slice(before);
        let Some((times, [open, inner, close], after)) = repetition(after) else {
            expanded.extend_from_slice(b"<<");
            rest = after;
            continue;
        };
        if times.checked_mul(open.len() + close.len())? > bytes_max.checked_sub(expanded.len())? {
            return None;
        }
        expanded.extend([&open.repeat(times), inner, &close.repeat(times)].concat());
        rest = after;
    }
    expanded.extend_from_slice(rest);
    (expanded.len() <= bytes_max).then_some(expanded)
}

/// A mutation that repeats a short piece of the input, or two pieces around a third, up to 16,384 times.
pub fn repeat(input: &[u8], random: &mut impl Rng) -> Vec<u8> {
    let (before, mut rest) = input.split_at(random.random_range(0..=input.len()));
    let is_nested = random.random();
    let [open, inner, close] = [true, is_nested, is_nested].map(|is_wanted| {
        let length = if is_wanted { random.random_range(1..=12).min(rest.len()) } else { 0 };
        rest.split_off(..length).unwrap_or_default()
    });
    let times = format!("<<{}*", 1 << random.random_range(1..=14));
    [before, times.as_bytes(), open, b"~", inner, b"~", close, b">>", rest].concat()
}

/// What opens, what lies innermost, and what closes.
type Pieces<'a> = [&'a [u8]; 3];

/// Reads `3*[~1~]>>`: the count, the three pieces, and what follows.
fn repetition(bytes: &[u8]) -> Option<(usize, Pieces<'_>, &[u8])> {
    let (times, rest) = split_once(bytes, b"*")?;
    let (body, rest) = split_once(rest, b">>")?;
    let mut pieces = body.splitn(3, |byte| *byte == b'~');
    Some((text(times)?.parse().ok()?, std::array::from_fn(|_| pieces.next().unwrap_or_default()), rest))
}

/// The bytes of a line of a seed file, in which `\n` and `\x00` are the only escapes.
pub fn unescape(line: &str) -> Vec<u8> {
    let mut pieces = line.split("\\x");
    let plain = |piece: &str| piece.replace("\\n", "\n").into_bytes();
    let mut bytes = plain(pieces.next().unwrap_or_default());
    for piece in pieces {
        let (digits, rest) = piece.split_at(2);
        bytes.push(u8::from_str_radix(digits, 16).expect("two hexadecimal digits follow \\x"));
        bytes.extend(plain(rest));
    }
    bytes
}
