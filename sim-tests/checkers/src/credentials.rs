//! (26) A credential of a removed machine, or from before a rotation, works nowhere.

use crate::Violation;

pub const INVARIANT: &str = "old credentials work nowhere (26)";

/// How a server has answered a credential.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    Accepted,
    Refused,
    /// The attempt has failed for another reason, and so proves nothing.
    Unclear(String),
}

#[derive(Clone, Debug)]
pub struct Attempt {
    pub credential: String,
    pub place: String,
    pub answer: Answer,
}

/// Returns how many attempts were refused.
///
/// # Errors
/// The first one that was accepted.
pub fn check(attempts: &[Attempt]) -> Result<usize, Violation> {
    match attempts.iter().find(|attempt| attempt.answer == Answer::Accepted) {
        Some(Attempt { credential, place, .. }) => {
            Err(Violation::new(INVARIANT, format!("{place} accepts {credential}")))
        }
        None => Ok(attempts.iter().filter(|attempt| attempt.answer == Answer::Refused).count()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_acceptance_is_a_violation_and_only_refusals_count() {
        let attempt = |answer| Attempt { credential: "w1.pem".into(), place: "the API of m1".into(), answer };
        assert_eq!(check(&[Answer::Refused, Answer::Unclear("no route".into())].map(attempt)), Ok(1));
        let violation = check(&[Answer::Refused, Answer::Accepted].map(attempt)).unwrap_err();
        assert_eq!(violation.story, "the API of m1 accepts w1.pem");
    }
}
