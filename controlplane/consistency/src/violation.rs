/// A broken invariant, told so that a person can follow it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{invariant}: {story}")]
pub struct Violation {
    /// The name of the checker.
    pub invariant: &'static str,
    pub story: String,
}

impl Violation {
    pub fn new(invariant: &'static str, story: impl Into<String>) -> Self {
        Self { invariant, story: story.into() }
    }
}
