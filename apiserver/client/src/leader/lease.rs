//! Reads and writes the fields of a Lease.

use k8s_openapi::api::coordination::v1::Lease;
use keelstone_env::bug::{self, Bug};
use keelstone_machinery::fence::{FENCE_ANNOTATION, FencingToken};

use crate::{object::Object, store::parse_version};

/// The holder's identity; empty if the lease was given back.
pub fn holder_of(lease: &Lease) -> &str {
    lease.spec.as_ref().and_then(|spec| spec.holder_identity.as_deref()).unwrap_or_default()
}

pub fn version(lease: &Lease) -> u64 {
    parse_version(lease.resource_version())
}

pub fn epoch_of(lease: &Lease) -> u64 {
    let transitions = lease.spec.as_ref().and_then(|spec| spec.lease_transitions).unwrap_or(0);
    u64::try_from(transitions).unwrap_or(0)
}

/// The token of the present holder; `None` if that holder's writes are not fenced.
pub fn token_of(lease: &Lease) -> Option<FencingToken> {
    let token = FencingToken::parse(lease.annotation(FENCE_ANNOTATION)?)?;
    (token.is_of(holder_of(lease), epoch_of(lease)) || bug::planted(Bug::TrustedAnnotation)).then_some(token)
}

/// Writes the token of the term that the lease's spec shows.
pub fn set_token(lease: &mut Lease, member: u64, barrier: u64) {
    let token = FencingToken { epoch: epoch_of(lease), barrier, member, holder: holder_of(lease).to_owned() };
    lease.metadata.annotations.get_or_insert_default().insert(FENCE_ANNOTATION.into(), token.to_string());
}
