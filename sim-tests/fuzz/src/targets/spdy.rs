//! The streams of exec, attach and port-forward: SPDY's frames, and the channels in a WebSocket's messages.

use bytes::{Bytes, BytesMut};
use keelstone_agent::{
    constants::SPDY_HEADER_BYTES_MAX,
    parsers::channels,
    streams::spdy::{Decoder, Encoder, Frame, SpdyError},
};

use crate::{Target, input};

pub const TARGET: Target = Target {
    name: "spdy",
    parsers: &[("frames", frames), ("headers", headers), ("channel", channel)],
    bytes_max: 128 << 10,
    seed_file: include_str!("../../seeds/spdy.txt"),
    computed_seeds,
};

/// The frames of a connection whose bytes arrive in these pieces, and the error that ends it. The data of a stream is
/// joined, since a long frame is handed on as it arrives.
fn decode<'a>(pieces: impl IntoIterator<Item = &'a [u8]>) -> (Vec<Frame>, Option<SpdyError>) {
    let (mut decoder, mut buffer, mut frames) = (Decoder::default(), BytesMut::new(), Vec::new());
    for piece in pieces {
        buffer.extend_from_slice(piece);
        loop {
            match decoder.decode(&mut buffer) {
                Ok(Some(frame)) => push(&mut frames, frame),
                Ok(None) => break,
                Err(error) => return (frames, Some(error)),
            }
        }
    }
    (frames, None)
}

fn push(frames: &mut Vec<Frame>, frame: Frame) {
    match (frames.last_mut(), frame) {
        (Some(Frame::Data { stream, data, last }), Frame::Data { stream: next, data: more, last: ends })
            if *stream == next && !*last =>
        {
            (*data, *last) = ([&data[..], &more].concat().into(), ends);
        }
        (_, frame) => frames.push(frame),
    }
}

fn encode(frames: &[Frame]) -> BytesMut {
    let (mut encoder, mut bytes) = (Encoder::default(), BytesMut::new());
    frames.iter().for_each(|frame| encoder.encode(frame, &mut bytes));
    bytes
}

fn header_bytes(frame: &Frame) -> usize {
    let (Frame::SynStream { headers, .. } | Frame::SynReply { headers, .. }) = frame else { return 0 };
    4 + headers.iter().map(|(name, value)| 8 + name.len() + value.len()).sum::<usize>()
}

/// The frames do not depend on how the bytes arrive, headers stay within their bound, and what is read can be sent on.
fn frames(bytes: &[u8]) -> Option<()> {
    let (mut frames, error) = decode(input::parts(bytes));
    let whole: Vec<u8> = input::parts(bytes).flatten().copied().collect();
    assert_eq!(decode([&whole[..]]), (frames.clone(), error.clone()), "the frames depend on the pieces");
    // A byte that is no UTF-8 becomes a replacement character of three.
    assert!(frames.iter().all(|frame| header_bytes(frame) <= 3 * SPDY_HEADER_BYTES_MAX), "headers past their bound");
    frames.retain(|frame| !matches!(frame, Frame::Other { .. }) && header_bytes(frame) < SPDY_HEADER_BYTES_MAX);
    let sent = encode(&frames);
    frames = frames.into_iter().fold(Vec::new(), |mut joined, frame| {
        push(&mut joined, frame);
        joined
    });
    assert_eq!(decode([&sent[..]]), (frames, None), "frames change when they are sent on");
    error.is_none().then_some(())
}

/// Names and values, which a fuzzer cannot compress by itself, arrive whole or are refused for their size.
fn headers(bytes: &[u8]) -> Option<()> {
    let texts: Vec<&str> = input::parts(bytes).map(input::text).collect::<Option<_>>()?;
    let headers: Vec<_> =
        texts.as_chunks::<2>().0.iter().map(|pair| (pair[0].to_owned(), pair[1].to_owned())).collect();
    let sent = [
        Frame::SynStream { stream: 1, headers: headers.clone(), last: false },
        Frame::SynReply { stream: 1, headers, last: true },
    ];
    let (received, error) = decode([&encode(&sent)[..]]);
    if error.is_some() {
        assert!(header_bytes(&sent[0]) >= SPDY_HEADER_BYTES_MAX, "headers within their bound are refused");
        return None;
    }
    assert_eq!(received, sent);
    assert!(header_bytes(&sent[0]) <= SPDY_HEADER_BYTES_MAX, "headers past their bound");
    Some(())
}

/// A message is its channel and its data, and a client writes only to the channels that are meant for it.
fn channel(bytes: &[u8]) -> Option<()> {
    let read = channels::read(&Bytes::copy_from_slice(bytes))?;
    assert!(matches!(read.channel, channels::Channel::Stdin | channels::Channel::Resize));
    assert!(if read.last { read.data.is_empty() } else { read.channel.message(&read.data) == bytes });
    Some(())
}

fn computed_seeds() -> Vec<Vec<u8>> {
    let headers = vec![("streamtype".to_owned(), "stdin".to_owned())];
    let bytes = encode(&[
        Frame::SynStream { stream: 1, headers: headers.clone(), last: false },
        Frame::SynReply { stream: 1, headers, last: false },
        Frame::Data { stream: 1, data: "hello".into(), last: true },
        Frame::Ping { id: 1 },
        Frame::Reset { stream: 1 },
        Frame::GoAway,
    ]);
    vec![input::seed("frames", &bytes.chunks(29).collect::<Vec<_>>())]
}
