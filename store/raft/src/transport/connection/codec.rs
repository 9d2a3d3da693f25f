use std::{io, marker::PhantomData};

use bytes::{Buf, BufMut, BytesMut};
use prost::Message;
use tokio_util::codec::{Decoder, Encoder};

use crate::constants::MESSAGE_BYTES_MAX;

const LENGTH_BYTES: usize = 4;

/// Length-prefixed protobuf messages; decodes `In`, encodes `Out`.
pub(super) struct Codec<In, Out>(PhantomData<fn(Out) -> In>);

impl<In, Out> Default for Codec<In, Out> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

fn invalid(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

impl<In, Out: Message> Encoder<Out> for Codec<In, Out> {
    type Error = io::Error;

    fn encode(&mut self, message: Out, bytes: &mut BytesMut) -> io::Result<()> {
        let length = message.encoded_len();
        if length > MESSAGE_BYTES_MAX {
            return Err(invalid("a message is too large"));
        }
        bytes.reserve(LENGTH_BYTES + length);
        bytes.put_u32(length as u32);
        message.encode(bytes).map_err(io::Error::other)
    }
}

impl<In: Message + Default, Out> Decoder for Codec<In, Out> {
    type Item = In;
    type Error = io::Error;

    fn decode(&mut self, bytes: &mut BytesMut) -> io::Result<Option<In>> {
        let Some(length) = bytes.first_chunk::<LENGTH_BYTES>() else { return Ok(None) };
        let length = u32::from_be_bytes(*length) as usize;
        if length > MESSAGE_BYTES_MAX {
            return Err(invalid("a message is too large"));
        }
        if bytes.len() < LENGTH_BYTES + length {
            bytes.reserve(LENGTH_BYTES + length - bytes.len());
            return Ok(None);
        }
        bytes.advance(LENGTH_BYTES);
        In::decode(bytes.split_to(length).freeze()).map(Some).map_err(|_| invalid("a message cannot be read"))
    }
}
