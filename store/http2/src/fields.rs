//! Finds the value of `:authority` in a block of header fields (HPACK, RFC 7541), and overwrites it.
//!
//! The new value is plain text with the length of the encoded one. If that was compressed, the server's table of fields gets a
//! smaller entry than the client's. That does no harm: entries are numbered from the newest, and the server only keeps old ones
//! for longer.

const NAME: &[u8] = b":authority";
/// The number of `:authority` in HPACK's static table.
const NAME_INDEX: usize = 1;
/// In the first byte of a string's length: the string is compressed.
const HUFFMAN: u8 = 0x80;
/// Three bytes after an integer's first one hold more than a server accepts; the rest of such a block is left as it is.
const SHIFT_MAX: u32 = 14;

/// What an integer stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Integer {
    /// The number of a whole field, or a new size of the table.
    Alone,
    /// The number of a field's name; 0 if the name follows.
    NameIndex,
    NameLength,
    ValueLength,
    AuthorityLength,
}

/// The meaning of a block's next byte.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Next {
    #[default]
    Field,
    Length(Integer),
    MoreOf {
        integer: Integer,
        value: usize,
        shift: u32,
    },
    Name {
        left: usize,
        is_authority: bool,
    },
    Value {
        left: usize,
    },
    Authority {
        left: usize,
    },
    /// The rest of the block is of no interest.
    Rest,
}

impl Next {
    /// Takes the next bytes of the block.
    pub(crate) fn rewrite(&mut self, bytes: &mut [u8]) {
        for byte in bytes {
            *self = match *self {
                Self::Rest => return,
                Self::Field => match *byte {
                    0x80.. => Self::integer(Integer::Alone, *byte, 0x7f),
                    0x40.. => Self::integer(Integer::NameIndex, *byte, 0x3f),
                    0x20.. => Self::integer(Integer::Alone, *byte, 0x1f),
                    _ => Self::integer(Integer::NameIndex, *byte, 0x0f),
                },
                Self::Length(integer) => {
                    if integer == Integer::AuthorityLength {
                        *byte &= !HUFFMAN;
                    }
                    Self::integer(integer, *byte, !HUFFMAN)
                }
                Self::MoreOf { integer, value, shift } => {
                    let value = value + (usize::from(*byte & 0x7f) << shift);
                    match *byte {
                        ..0x80 => Self::after(integer, value),
                        _ if shift == SHIFT_MAX => Self::Rest,
                        _ => Self::MoreOf { integer, value, shift: shift + 7 },
                    }
                }
                Self::Name { left, is_authority } => match (left, is_authority && *byte == NAME[NAME.len() - left]) {
                    (1, true) => Self::Length(Integer::AuthorityLength),
                    (1, false) => Self::Length(Integer::ValueLength),
                    (_, is_authority) => Self::Name { left: left - 1, is_authority },
                },
                Self::Value { left } => Self::after(Integer::ValueLength, left - 1),
                Self::Authority { left } => {
                    *byte = b'a';
                    Self::after(Integer::AuthorityLength, left - 1)
                }
            };
        }
    }

    /// Begins an integer in the bits `prefix` of `byte`.
    fn integer(integer: Integer, byte: u8, prefix: u8) -> Self {
        let value = usize::from(byte & prefix);
        match byte & prefix == prefix {
            true => Self::MoreOf { integer, value, shift: 0 },
            false => Self::after(integer, value),
        }
    }

    fn after(integer: Integer, value: usize) -> Self {
        match (integer, value) {
            (Integer::Alone, _) | (Integer::ValueLength, 0) => Self::Field,
            (Integer::NameIndex, 0) => Self::Length(Integer::NameLength),
            (Integer::NameIndex, NAME_INDEX) => Self::Length(Integer::AuthorityLength),
            (Integer::NameIndex, _) | (Integer::NameLength, 0) => Self::Length(Integer::ValueLength),
            (Integer::NameLength, left) => Self::Name { left, is_authority: left == NAME.len() },
            (Integer::ValueLength, left) => Self::Value { left },
            (Integer::AuthorityLength, 0) => Self::Rest,
            (Integer::AuthorityLength, left) => Self::Authority { left },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_integer_past_the_bound_leaves_the_rest_as_it_is() {
        for (size_of_table, last) in [(&[0x3f, 0xff, 0xff, 0x7f][..], b'a'), (&[0x3f, 0xff, 0xff, 0xff, 0], b'#')] {
            let mut block = [size_of_table, &[0x41, 1, b'#']].concat();
            Next::default().rewrite(&mut block);
            assert_eq!(block, [size_of_table, &[0x41, 1, last]].concat());
        }
    }
}
