//! Frames as bytes; pure.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::{
    Headers, SpdyError,
    headers::{Compressor, Decompressor},
};
use crate::constants::SPDY_CONTROL_BYTES_MAX;

const VERSION: u16 = 3;
const CONTROL: u16 = 0x8000;
/// The flag of a sender who says no more on this stream.
const LAST: u8 = 1;
const HEAD_BYTES: usize = 8;

const SYN_STREAM: u16 = 1;
const SYN_REPLY: u16 = 2;
const RST_STREAM: u16 = 3;
const PING: u16 = 6;
const GOAWAY: u16 = 7;

/// Why a stream is reset: it is not wanted any more.
const CANCEL: u32 = 5;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Frame {
    /// Opens a stream.
    SynStream { stream: u32, headers: Headers, last: bool },
    /// Takes part in a stream that the other side has opened.
    SynReply { stream: u32, headers: Headers, last: bool },
    /// Bytes of a stream. A long frame is read in several pieces, of which the final one bears `last`.
    Data { stream: u32, data: Bytes, last: bool },
    /// Ends a stream in both directions.
    Reset { stream: u32 },
    /// To be sent back as it is by the side that did not begin it. A client's have odd numbers.
    Ping { id: u32 },
    /// No new streams; the connection ends.
    GoAway,
    /// A frame without meaning here: settings, windows, more headers.
    Other { kind: u16 },
}

#[derive(Default)]
pub struct Encoder {
    headers: Compressor,
}

impl Encoder {
    pub fn encode(&mut self, frame: &Frame, out: &mut BytesMut) {
        match frame {
            Frame::Data { stream, data, last } => {
                out.put_u32(*stream);
                out.put_u32(flags_and_length(*last, data.len()));
                out.put_slice(data);
            }
            Frame::SynStream { stream, headers, last } => {
                let headers = self.headers.compress(headers);
                control(SYN_STREAM, *last, headers.len() + 10, out);
                out.put_u32(*stream);
                // No other stream is meant, the highest priority, no certificate.
                out.put_slice(&[0; 6]);
                out.put_slice(&headers);
            }
            Frame::SynReply { stream, headers, last } => {
                let headers = self.headers.compress(headers);
                control(SYN_REPLY, *last, headers.len() + 4, out);
                out.put_u32(*stream);
                out.put_slice(&headers);
            }
            Frame::Reset { stream } => {
                control(RST_STREAM, false, 8, out);
                out.put_u32(*stream);
                out.put_u32(CANCEL);
            }
            Frame::Ping { id } => {
                control(PING, false, 4, out);
                out.put_u32(*id);
            }
            Frame::GoAway => {
                control(GOAWAY, false, 8, out);
                out.put_u64(0);
            }
            Frame::Other { kind } => debug_assert!(false, "a frame of kind {kind} is never sent"),
        }
    }
}

fn control(kind: u16, last: bool, length: usize, out: &mut BytesMut) {
    out.put_u16(CONTROL | VERSION);
    out.put_u16(kind);
    out.put_u32(flags_and_length(last, length));
}

fn flags_and_length(last: bool, length: usize) -> u32 {
    debug_assert!(length < 1 << 24, "a frame's length has 24 bits");
    u32::from(last) << 24 | length as u32
}

/// A data frame of which not all has come.
struct Begun {
    stream: u32,
    left: usize,
    last: bool,
}

#[derive(Default)]
pub struct Decoder {
    headers: Decompressor,
    begun: Option<Begun>,
}

impl Decoder {
    /// Takes the next frame, or the next piece of a long one, from what has come; `None` if more has to come first.
    ///
    /// # Errors
    /// If it is not SPDY. The connection is of no use then.
    pub fn decode(&mut self, come: &mut BytesMut) -> Result<Option<Frame>, SpdyError> {
        if let Some(begun) = self.begun.take() {
            return Ok(self.piece(begun, come));
        }
        let Some(head) = come.first_chunk::<HEAD_BYTES>() else { return Ok(None) };
        let mut head = &head[..];
        let (first, flags_and_length) = (head.get_u32(), head.get_u32());
        let (last, length) = ((flags_and_length >> 24) as u8 & LAST != 0, (flags_and_length & 0xff_ffff) as usize);
        let (version, kind) = ((first >> 16) as u16, first as u16);
        if version & CONTROL == 0 {
            come.advance(HEAD_BYTES);
            return Ok(self.piece(Begun { stream: first, left: length, last }, come));
        }
        if version != CONTROL | VERSION {
            return Err(SpdyError("another version"));
        }
        if length > SPDY_CONTROL_BYTES_MAX {
            return Err(SpdyError("a control frame that is too long"));
        }
        if come.len() < HEAD_BYTES + length {
            return Ok(None);
        }
        come.advance(HEAD_BYTES);
        self.control(kind, last, come.split_to(length).freeze()).map(Some)
    }

    fn piece(&mut self, begun: Begun, come: &mut BytesMut) -> Option<Frame> {
        if come.is_empty() && begun.left > 0 {
            self.begun = Some(begun);
            return None;
        }
        let Begun { stream, left, last } = begun;
        let data = come.split_to(left.min(come.len())).freeze();
        let left = left - data.len();
        if left > 0 {
            self.begun = Some(Begun { stream, left, last });
        }
        Some(Frame::Data { stream, data, last: last && left == 0 })
    }

    fn control(&mut self, kind: u16, last: bool, mut body: Bytes) -> Result<Frame, SpdyError> {
        let least = match kind {
            SYN_STREAM => 10,
            RST_STREAM | GOAWAY => 8,
            SYN_REPLY | PING => 4,
            _ => return Ok(Frame::Other { kind }),
        };
        if body.len() < least {
            return Err(SpdyError("a control frame that is too short"));
        }
        let number = body.get_u32();
        Ok(match kind {
            SYN_STREAM => {
                body.advance(6);
                Frame::SynStream { stream: number, headers: self.headers.decompress(&body)?, last }
            }
            SYN_REPLY => Frame::SynReply { stream: number, headers: self.headers.decompress(&body)?, last },
            RST_STREAM => Frame::Reset { stream: number },
            PING => Frame::Ping { id: number },
            _ => Frame::GoAway,
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn headers() -> impl Strategy<Value = Headers> {
        prop::collection::vec(("[a-z-]{1,12}", "[ -~]{0,40}"), 0..6)
    }

    fn frame() -> impl Strategy<Value = Frame> {
        let stream = 1..0x7fff_ffff_u32;
        prop_oneof![
            (stream.clone(), headers(), any::<bool>()).prop_map(|(stream, headers, last)| Frame::SynStream {
                stream,
                headers,
                last
            }),
            (stream.clone(), headers(), any::<bool>()).prop_map(|(stream, headers, last)| Frame::SynReply {
                stream,
                headers,
                last
            }),
            (stream.clone(), prop::collection::vec(any::<u8>(), 0..300), any::<bool>())
                .prop_map(|(stream, data, last)| Frame::Data { stream, data: data.into(), last }),
            stream.clone().prop_map(|stream| Frame::Reset { stream }),
            stream.prop_map(|id| Frame::Ping { id }),
            Just(Frame::GoAway),
        ]
    }

    /// Joins the pieces of data frames: what came on a stream in a row is one frame until its end.
    fn joined(frames: Vec<Frame>) -> Vec<Frame> {
        let mut out: Vec<Frame> = Vec::new();
        for frame in frames {
            match (out.last_mut(), frame) {
                (
                    Some(Frame::Data { stream, data, last: last @ false }),
                    Frame::Data { stream: same, data: more, last: end },
                ) if *stream == same => {
                    *data = [&data[..], &more[..]].concat().into();
                    *last = end;
                }
                (_, frame) => out.push(frame),
            }
        }
        out
    }

    proptest! {
        #[test]
        fn what_is_sent_arrives_however_it_is_cut(frames in prop::collection::vec(frame(), 0..12), cut in 1_usize..200) {
            let (mut encoder, mut decoder) = (Encoder::default(), Decoder::default());
            let mut bytes = BytesMut::new();
            frames.iter().for_each(|frame| encoder.encode(frame, &mut bytes));
            let (mut come, mut seen) = (BytesMut::new(), Vec::new());
            for piece in bytes.chunks(cut) {
                come.extend_from_slice(piece);
                while let Some(frame) = decoder.decode(&mut come).unwrap() {
                    seen.push(frame);
                }
            }
            prop_assert!(come.is_empty());
            prop_assert_eq!(joined(seen), joined(frames));
        }

        #[test]
        fn no_bytes_make_it_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let (mut decoder, mut come) = (Decoder::default(), BytesMut::from(&bytes[..]));
            while let Ok(Some(_)) = decoder.decode(&mut come) {}
        }
    }

    #[test]
    fn the_bytes_are_the_protocols() {
        let mut bytes = BytesMut::new();
        let mut encoder = Encoder::default();
        encoder.encode(&Frame::Data { stream: 3, data: Bytes::from("hi"), last: true }, &mut bytes);
        encoder.encode(&Frame::Ping { id: 1 }, &mut bytes);
        assert_eq!(&bytes[..], b"\0\0\0\x03\x01\0\0\x02hi\x80\x03\0\x06\0\0\0\x04\0\0\0\x01");
        // The compressed headers begin with the dictionary's checksum.
        bytes.clear();
        encoder.encode(&Frame::SynReply { stream: 1, headers: Vec::new(), last: false }, &mut bytes);
        assert_eq!(&bytes[14..18], 0xe3c6_a7c2_u32.to_be_bytes());
    }

    #[test]
    fn a_control_frame_has_a_bound() {
        let frame = |length: usize| {
            let mut bytes = BytesMut::new();
            control(4, false, length, &mut bytes);
            bytes.resize(HEAD_BYTES + length, 0);
            Decoder::default().decode(&mut bytes)
        };
        assert_eq!(frame(SPDY_CONTROL_BYTES_MAX), Ok(Some(Frame::Other { kind: 4 })));
        assert!(frame(SPDY_CONTROL_BYTES_MAX + 1).is_err());
    }
}
