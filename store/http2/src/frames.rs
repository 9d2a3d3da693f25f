//! Finds the blocks of header fields in the frames that a client sends (RFC 9113), however reads divide them.

use std::mem;

use crate::fields::Next;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const HEAD_BYTES: usize = 9;
const HEADERS: u8 = 1;
const CONTINUATION: u8 = 9;
const PADDED: u8 = 0x8;
const PRIORITY: u8 = 0x20;
const PRIORITY_BYTES: usize = 5;

/// The position in a client's bytes.
#[derive(Debug, Default)]
pub(crate) struct Frames {
    preface_bytes: usize,
    is_other_protocol: bool,
    head: [u8; HEAD_BYTES],
    head_bytes: usize,
    /// What is left of the current frame, in this order.
    has_pad_length: bool,
    skipped_bytes: usize,
    block_bytes: usize,
    padding_bytes: usize,
    next: Next,
}

impl Frames {
    /// Takes the client's next bytes.
    pub(crate) fn rewrite(&mut self, mut bytes: &mut [u8]) {
        while !bytes.is_empty() && !self.is_other_protocol {
            let taken = self.step(bytes);
            bytes = &mut mem::take(&mut bytes)[taken..];
        }
    }

    /// Takes at least one of `bytes`, and returns their number.
    fn step(&mut self, bytes: &mut [u8]) -> usize {
        if self.preface_bytes < PREFACE.len() {
            self.is_other_protocol = bytes[0] != PREFACE[self.preface_bytes];
            self.preface_bytes += 1;
            1
        } else if mem::take(&mut self.has_pad_length) {
            self.padding_bytes = take(&mut self.block_bytes, usize::from(bytes[0]));
            1
        } else if self.skipped_bytes > 0 {
            take(&mut self.skipped_bytes, bytes.len())
        } else if self.block_bytes > 0 {
            let taken = take(&mut self.block_bytes, bytes.len());
            self.next.rewrite(&mut bytes[..taken]);
            taken
        } else if self.padding_bytes > 0 {
            take(&mut self.padding_bytes, bytes.len())
        } else {
            let taken = bytes.len().min(HEAD_BYTES - self.head_bytes);
            self.head[self.head_bytes..][..taken].copy_from_slice(&bytes[..taken]);
            self.head_bytes = (self.head_bytes + taken) % HEAD_BYTES;
            if self.head_bytes == 0 {
                self.begin_frame();
            }
            taken
        }
    }

    fn begin_frame(&mut self) {
        let [high, middle, low, kind, flags, ..] = self.head;
        let mut length = (usize::from(high) << 16) | (usize::from(middle) << 8) | usize::from(low);
        match kind {
            HEADERS => {
                self.has_pad_length = take(&mut length, usize::from(flags & PADDED != 0)) > 0;
                self.skipped_bytes = take(&mut length, if flags & PRIORITY == 0 { 0 } else { PRIORITY_BYTES });
                (self.block_bytes, self.next) = (length, Next::Field);
            }
            CONTINUATION => self.block_bytes = length,
            _ => self.skipped_bytes = length,
        }
    }
}

/// Takes up to `wanted` from `left`.
fn take(left: &mut usize, wanted: usize) -> usize {
    let taken = wanted.min(*left);
    *left -= taken;
    taken
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, option, prelude::*, sample::Index};

    use super::*;

    fn rewritten(mut bytes: Vec<u8>, read_bytes: usize) -> Vec<u8> {
        let mut frames = Frames::default();
        bytes.chunks_mut(read_bytes).for_each(|read| frames.rewrite(read));
        bytes
    }

    fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
        [&u32::try_from(payload.len()).unwrap().to_be_bytes()[1..], &[kind, flags, 0, 0, 0, 1], payload].concat()
    }

    /// A string of less than 255 bytes.
    fn string(is_compressed: bool, text: &[u8]) -> Vec<u8> {
        let (flag, length) = (u8::from(is_compressed) << 7, u8::try_from(text.len()).unwrap());
        let length = if length < 127 { vec![flag | length] } else { vec![flag | 127, length - 127] };
        [&length[..], text].concat()
    }

    fn other_field() -> impl Strategy<Value = Vec<u8>> {
        let name = prop::sample::select(vec![
            vec![0x44],
            vec![0x0f, 1],
            vec![0x7f, 0x81, 1],
            vec![0x00, 0],
            [&[0x10, 10][..], b":authorita"].concat(),
            [&[0x40, 11][..], b":authority2"].concat(),
        ]);
        let literal = (name, any::<bool>(), vec(any::<u8>(), 0..200));
        prop_oneof![
            prop::sample::select(vec![vec![0x81], vec![0xff, 1], vec![0x21], vec![0x3f, 0x41]]),
            literal.prop_map(|(name, is_compressed, value)| [name, string(is_compressed, &value)].concat()),
        ]
    }

    prop_compose! {
        /// The frames of a request as they are sent, and as the server must get them.
        fn request()(
            before in vec(other_field(), 0..4),
            name in prop::sample::select(vec![vec![0x41], vec![0x01], vec![0x11], [&[0x40, 10][..], b":authority"].concat()]),
            authority in option::of((any::<bool>(), vec(any::<u8>(), 1..200))),
            after in vec(other_field(), 0..3),
            padding in option::of(0_u8..9),
            has_priority in any::<bool>(),
            cut in any::<Index>(),
            data in vec(any::<u8>(), 0..40),
        ) -> (Vec<u8>, Vec<u8>) {
            let frames = |value: Option<Vec<u8>>| {
                let field = value.map(|value| [&name[..], &value[..]].concat()).unwrap_or_default();
                let block = [before.concat(), field, after.concat()].concat();
                let (first, second) = block.split_at(cut.index(block.len() + 1));
                let flags = padding.map_or(0, |_| PADDED) | if has_priority { PRIORITY } else { 0 };
                let priority = vec![0x41; PRIORITY_BYTES * usize::from(has_priority)];
                let pad = vec![0x41; padding.map_or(0, usize::from)];
                let payload = [padding.as_slice(), &priority[..], first, &pad[..]].concat();
                [frame(HEADERS, flags, &payload), frame(CONTINUATION, 4, second), frame(0, 1, &data)].concat()
            };
            let sent = authority.as_ref().map(|(is_compressed, value)| string(*is_compressed, value));
            let wanted = authority.as_ref().map(|(_, value)| string(false, &vec![b'a'; value.len()]));
            (frames(sent), frames(wanted))
        }
    }

    proptest! {
        #[test]
        fn only_the_authority_is_overwritten(requests in vec(request(), 1..4), read_bytes in 1_usize..600) {
            let (sent, wanted): (Vec<_>, Vec<_>) = requests.into_iter().unzip();
            let whole = |frames: Vec<Vec<u8>>| [PREFACE.to_vec(), frames.concat()].concat();
            prop_assert_eq!(rewritten(whole(sent), read_bytes), whole(wanted));
        }

        #[test]
        fn other_protocols_pass_unchanged((sent, _) in request(), wrong in 0..PREFACE.len()) {
            let mut bytes = [PREFACE.to_vec(), sent].concat();
            bytes[wrong] ^= 1;
            prop_assert_eq!(rewritten(bytes.clone(), 7), bytes);
        }

        #[test]
        fn the_size_of_reads_changes_nothing_in_garbage(
            garbage in vec((any::<u8>(), vec(any::<u8>(), 0..40)), 0..8),
            read_bytes in 1_usize..20,
        ) {
            let frames = garbage.iter().flat_map(|(flags, payload)| frame(HEADERS, *flags, payload));
            let bytes: Vec<u8> = PREFACE.iter().copied().chain(frames).collect();
            prop_assert_eq!(rewritten(bytes.clone(), read_bytes), rewritten(bytes, usize::MAX));
        }
    }
}
