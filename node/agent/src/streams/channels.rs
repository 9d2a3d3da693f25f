//! The streams of a remote command in a WebSocket's binary messages: the first byte names the stream. Protocol
//! `v5.channel.k8s.io`, in which a client can also close one stream alone. Pure.

use bytes::{BufMut, Bytes, BytesMut};

use crate::runtime::Streams;

/// Followed by a stream's number: the client says no more on it.
const CLOSE: u8 = 255;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Channel {
    Stdin = 0,
    Stdout = 1,
    Stderr = 2,
    /// Tells how the command has ended, as a Status.
    Error = 3,
    /// The terminal's size, as `{"Width":80,"Height":24}`.
    Resize = 4,
}

impl Channel {
    /// The value of the header `streamType` that a SPDY stream bears.
    pub fn stream_type(self) -> &'static str {
        match self {
            Self::Stdin => "stdin",
            Self::Stdout => "stdout",
            Self::Stderr => "stderr",
            Self::Error => "error",
            Self::Resize => "resize",
        }
    }

    /// The channels that a command with these streams has.
    pub fn of(streams: Streams) -> Vec<Self> {
        let all = [
            (Self::Error, true),
            (Self::Stdin, streams.stdin),
            (Self::Stdout, streams.stdout),
            (Self::Stderr, streams.stderr),
            (Self::Resize, streams.tty),
        ];
        all.into_iter().filter(|(_, wanted)| *wanted).map(|(channel, _)| channel).collect()
    }

    fn from_client(number: u8) -> Option<Self> {
        [Self::Stdin, Self::Resize].into_iter().find(|channel| *channel as u8 == number)
    }

    /// A message with bytes of this channel.
    pub fn message(self, data: &[u8]) -> Bytes {
        let mut message = BytesMut::with_capacity(1 + data.len());
        message.put_u8(self as u8);
        message.put_slice(data);
        message.freeze()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Said {
    pub channel: Channel,
    pub data: Bytes,
    /// Nothing more comes on this channel.
    pub last: bool,
}

/// The content of a client's message; `None` if it is about a channel on which clients say nothing.
pub fn read(message: &Bytes) -> Option<Said> {
    let (number, data) = (*message.first()?, message.slice(1..));
    if number == CLOSE {
        let channel = Channel::from_client(*data.first()?)?;
        return Some(Said { channel, data: Bytes::new(), last: true });
    }
    Some(Said { channel: Channel::from_client(number)?, data, last: false })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_name_their_channel() {
        let said = |channel, data: &'static str, last| Some(Said { channel, data: Bytes::from(data), last });
        let cases: [(&[u8], _); 8] = [
            (b"\0hello", said(Channel::Stdin, "hello", false)),
            (b"\0", said(Channel::Stdin, "", false)),
            (b"\xff\0", said(Channel::Stdin, "", true)),
            (b"\x04{}", said(Channel::Resize, "{}", false)),
            (b"", None),
            (b"\xff", None),
            (b"\xff\x01", None),
            (b"\x01not a client's", None),
        ];
        for (message, wanted) in cases {
            assert_eq!(read(&Bytes::from_static(message)), wanted, "{message:?}");
        }
        assert_eq!(Channel::Stderr.message(b"oh"), &b"\x02oh"[..]);
    }

    #[test]
    fn a_terminal_has_a_size_and_the_error_channel_is_always_there() {
        let streams = |stdin, stderr, tty| Streams { stdin, stdout: true, stderr, tty };
        let types = |s| Channel::of(s).into_iter().map(Channel::stream_type).collect::<Vec<_>>().join(" ");
        assert_eq!(types(streams(false, true, false)), "error stdout stderr");
        assert_eq!(types(streams(true, false, true)), "error stdin stdout resize");
    }
}
