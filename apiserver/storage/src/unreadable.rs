//! Objects in the store that this server cannot read.
//!
//! Such an object stops no list, watch or cache, and a read or write of the object itself fails: it is never taken for
//! gone. But when several objects of a resource cannot be decrypted, the fault is this server's, and what it could show of
//! the resource would mislead: it refuses lists and watches.

use std::fmt;

use keelstone_machinery::status::{ApiResult, ApiStatus, Cause, Details};

use crate::constants::UNDECRYPTABLE_OBJECTS_MAX;

/// The option of a deletion that removes an unreadable object, in the query or in the DeleteOptions.
pub const UNSAFE_DELETE_OPTION: &str = "ignoreStoreReadErrorWithClusterBreakingPotential";
const CAUSE: &str = "StorageReadError";

/// An object in the store that this server cannot read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unreadable {
    /// `namespace/name`, or `name`.
    pub key: String,
    /// The object's path in the API.
    pub path: String,
    pub error: String,
    /// A server with another key, or of a later release, may be able to read the object.
    pub may_be_intact: bool,
}

impl Unreadable {
    /// Whether a Status says that an object cannot be read.
    pub fn is_cause_of(status: &ApiStatus) -> bool {
        status.causes().iter().any(|cause| cause.reason == CAUSE)
    }
}

impl fmt::Display for Unreadable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { path, error, .. } = self;
        let when = match self.may_be_intact {
            true => {
                "the object may be intact: put its key back into --encryption-provider-config, or run the release that wrote it; only if that is impossible, "
            }
            false => "",
        };
        write!(f, "unable to read {path}: {error}; {when}an administrator deletes it with: ")?;
        write!(f, "kubectl delete --raw '{path}?{UNSAFE_DELETE_OPTION}=true'")
    }
}

impl From<Unreadable> for ApiStatus {
    fn from(unreadable: Unreadable) -> Self {
        let cause = Cause { reason: CAUSE.into(), message: unreadable.error.clone(), field: unreadable.key.clone() };
        Self::internal(unreadable.to_string()).with_details(Details { causes: vec![cause], ..Details::default() })
    }
}

/// Checks that the unreadable objects of a resource may be left out of its lists.
///
/// # Errors
/// 503, so that clients try another master, if more than `intact_max` of them may be intact.
pub(crate) fn check<'a>(unreadable: impl IntoIterator<Item = &'a Unreadable>, intact_max: usize) -> ApiResult<()> {
    let Some(one) = unreadable.into_iter().filter(|object| object.may_be_intact).nth(intact_max) else { return Ok(()) };
    Err(ApiStatus::service_unavailable(format!(
        "the resource has more than {UNDECRYPTABLE_OBJECTS_MAX} object that this API server cannot decrypt: \
         check its --encryption-provider-config ({one})"
    )))
}
