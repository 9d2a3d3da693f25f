//! The fencing token of a leader: its Lease holds the token, each of its writes carries it, and the API server commits
//! a write only while the two are equal.

use std::fmt;

/// The Lease's annotation with the holder's [`FencingToken`].
pub const FENCE_ANNOTATION: &str = "keelstone.io/fence";
/// In a request `NAMESPACE/NAME TOKEN`: a Lease and its token. In a response it says that the server enforces fences.
pub const FENCE_HEADER: &str = "keelstone-fence";
/// Precedes the path of a fenced write. A server that knows no fences would ignore the header; it refuses this path.
pub const FENCED_PATH_PREFIX: &str = "/fenced";
/// The reason of the Status (409) for a write whose token is not the Lease's.
pub const FENCED_REASON: &str = "Fenced";

/// Names a term of a Lease, and the writes of that term between two barriers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FencingToken {
    /// The Lease's `leaseTransitions`.
    pub epoch: u64,
    /// The holder counts it up to stop its own writes of unknown outcome.
    pub barrier: u64,
    /// The member of the store in the holder's process. Evidence of its death is evidence of the holder's.
    pub member: u64,
    /// The Lease's `holderIdentity`.
    pub holder: String,
}

impl FencingToken {
    pub fn parse(text: &str) -> Option<Self> {
        let mut words = text.splitn(4, ' ');
        let (epoch, barrier) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
        let member = u64::from_str_radix(words.next()?, 16).ok()?;
        Some(Self { epoch, barrier, member, holder: words.next()?.to_owned() })
    }

    /// Whether the token is of the term that a Lease's spec shows. Other candidates, client-go's for example, leave the
    /// annotation of their predecessor in place.
    pub fn is_of(&self, holder: &str, epoch: u64) -> bool {
        self.holder == holder && self.epoch == epoch
    }
}

impl fmt::Display for FencingToken {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} {} {:x} {}", self.epoch, self.barrier, self.member, self.holder)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_read_as_it_was_written() {
        let token = FencingToken { epoch: 3, barrier: 7, member: 0xab, holder: "m 1_x".into() };
        assert_eq!(token.to_string(), "3 7 ab m 1_x");
        assert_eq!(FencingToken::parse("3 7 ab m 1_x"), Some(token));
        assert!(["", "3 7 ab", "3 -7 ab m", "3 7 xy m"].iter().all(|text| FencingToken::parse(text).is_none()));
    }
}
