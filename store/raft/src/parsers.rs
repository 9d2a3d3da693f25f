//! The readers of the members' messages, for `sim-tests/fuzz`. They are no part of the crate's interface.

use prost::Message;

use crate::{
    log::outcome::Outcome,
    transport::convert::{self, Invalid},
};

/// Reads a message as its receiver does, and writes it as its sender does; `None` if the message is refused.
pub type Rewrite = fn(&[u8]) -> Option<Vec<u8>>;

/// A [`Rewrite`] for each kind of message.
pub const MESSAGES: [Rewrite; 6] = [
    |bytes| rewrite(bytes, convert::append_in, convert::append_out),
    |bytes| rewrite(bytes, convert::append_result_in, |result| convert::append_result_out(&result)),
    |bytes| rewrite(bytes, convert::vote_request_in, |request| convert::vote_request_out(&request)),
    |bytes| rewrite(bytes, convert::vote_response_in, |response| convert::vote_response_out(&response)),
    |bytes| rewrite(bytes, convert::stored_membership_in, |stored| convert::stored_membership_out(&stored)),
    |bytes| rewrite(bytes, |outcome| Ok(Outcome::from_wire(outcome)), Outcome::into_wire),
];

fn rewrite<M: Message + Default, T>(
    bytes: &[u8],
    read: impl Fn(M) -> Result<T, Invalid>,
    write: impl Fn(T) -> M,
) -> Option<Vec<u8>> {
    Some(write(read(M::decode(bytes).ok()?).ok()?).encode_to_vec())
}
