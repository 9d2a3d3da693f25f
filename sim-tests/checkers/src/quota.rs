//! Creations at the same time, on whatever masters, do not overrun a quota.

use crate::{
    Violation,
    objects::{Change, replay},
};

pub const INVARIANT: &str = "objects within the quota";

/// `changes` are the changes of a namespace whose quota allows `hard` objects of `resource`.
///
/// # Errors
/// The first creation beyond it.
pub fn check(changes: &[&Change], resource: &str, hard: usize) -> Result<(), Violation> {
    replay(changes, INVARIANT, |_, state| {
        let used = state.of(resource).count();
        (used > hard).then(|| format!("there are {used} {resource}, and the quota allows {hard}"))
    })
}
