//! Lets in clients that give grpc-go the bare path of a socket, as NVIDIA's device plug-in does. They send the
//! percent-encoded path as `:authority`, for which the crate h2 resets the stream before any handler sees it.
//!
//! So the value is overwritten on its way to h2, in place: frames keep their lengths, and entries of HPACK's table their
//! numbers (RFC 7541).

use std::io;

use keelstone_env::Env;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream},
    net::UnixStream,
};

use crate::constants::HTTP2_FRAME_BYTES_MAX;

const PREFACE_BYTES: usize = 24;
const HEADERS: u8 = 1;
const PADDED: u8 = 0x8;
const PRIORITY: u8 = 0x20;
/// The number of `:authority` in HPACK's static table.
const AUTHORITY: usize = 1;
const HUFFMAN: u8 = 0x80;

/// The client's connection, with an authority that h2 takes in each request.
pub fn mended(env: &Env, client: UnixStream) -> DuplexStream {
    let (ours, servers) = tokio::io::duplex(HTTP2_FRAME_BYTES_MAX);
    env.spawn(async move {
        let ((from_client, mut to_client), (mut from_server, to_server)) =
            (client.into_split(), tokio::io::split(ours));
        // The end of either side, also by an error, ends the connection.
        tokio::select! {
            _ = forward(from_client, to_server) => {}
            _ = tokio::io::copy(&mut from_server, &mut to_client) => {}
        }
    });
    servers
}

async fn forward(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) -> io::Result<()> {
    let mut preface = [0; PREFACE_BYTES];
    from.read_exact(&mut preface).await?;
    to.write_all(&preface).await?;
    loop {
        let mut head = [0; 9];
        from.read_exact(&mut head).await?;
        let [high, middle, low, kind, flags, ..] = head;
        let length = usize::from(high) << 16 | usize::from(middle) << 8 | usize::from(low);
        if length > HTTP2_FRAME_BYTES_MAX {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let mut body = vec![0; length];
        from.read_exact(&mut body).await?;
        if kind == HEADERS {
            overwrite(&mut body, usize::from(flags & PADDED != 0) + 5 * usize::from(flags & PRIORITY != 0));
        }
        to.write_all(&[&head[..], &body].concat()).await?;
    }
}

/// Overwrites the authority among the fields that begin at `at`. `None`: there is none, or it is not whole.
fn overwrite(block: &mut [u8], mut at: usize) -> Option<()> {
    loop {
        let (bits, has_value) = match *block.get(at)? {
            0x80.. => (7, false),
            0x40.. => (6, true),
            0x20.. => (5, false),
            _ => (4, true),
        };
        let name = integer(block, &mut at, bits)?;
        if !has_value {
            continue;
        }
        if name == 0 {
            let length = integer(block, &mut at, 7)?;
            at += length;
        }
        let (flag_at, length) = (at, integer(block, &mut at, 7)?);
        if name == AUTHORITY {
            block.get_mut(at..at + length)?.fill(b'a');
            block[flag_at] &= !HUFFMAN;
            return Some(());
        }
        at += length;
    }
}

/// Reads an integer of HPACK that begins in the lowest `bits` of a byte. Three more bytes hold more than any frame has.
fn integer(block: &[u8], at: &mut usize, bits: u32) -> Option<usize> {
    let mut next = || {
        *at += 1;
        block.get(*at - 1).copied().map(usize::from)
    };
    let full = (1 << bits) - 1;
    let mut value = next()? & full;
    if value < full {
        return Some(value);
    }
    for shift in [0, 7, 14] {
        let byte = next()?;
        value += (byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_the_authority_is_overwritten() {
        // An indexed field, a new size of the table, a field with its name, then a long authority and one more field.
        let before = [0x83, 0x3f, 0x41, 0x00, 1, 0x41, 1, 0x41, 0x41];
        let mut block = [&before[..], &[0xff, 3], &[0x54; 130], &[0x5f, 1, b'%']].concat();
        overwrite(&mut block, 0);
        assert_eq!(block, [&before[..], &[0x7f, 3], &[b'a'; 130], &[0x5f, 1, b'%']].concat());
    }

    #[tokio::test]
    async fn a_frame_past_the_bound_ends_the_connection() {
        for (length, passes) in [(HTTP2_FRAME_BYTES_MAX, true), (HTTP2_FRAME_BYTES_MAX + 1, false)] {
            let head = [&u32::try_from(length).unwrap().to_be_bytes()[1..], &[0; 6]].concat();
            let (sent, mut passed) = ([vec![0; PREFACE_BYTES], head, vec![0; length]].concat(), Vec::new());
            forward(&sent[..], &mut passed).await.unwrap_err();
            assert_eq!(passed == sent, passes);
        }
    }

    proptest! {
        #[test]
        fn a_block_without_a_whole_authority_stays_as_it_is(block: Vec<u8>, at in 0_usize..7) {
            let mut after = block.clone();
            prop_assert!(overwrite(&mut after, at).is_some() || after == block);
        }
    }
}
