use keelstone_machinery::status::{ApiResult, ApiStatus};

use crate::Attributes;

/// The decision of one authorizer on a request, or of several together. An authorizer that neither allows nor denies
/// leaves the request to the next one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Decision {
    pub allowed: bool,
    /// The request is forbidden, even if another authorizer would allow it.
    pub denied: bool,
    /// Why, in Kubernetes' words; empty if there is nothing to say.
    pub reason: String,
    /// The reason why an authorizer could not decide; empty if all could.
    pub error: String,
}

impl Decision {
    pub fn allow(reason: impl Into<String>) -> Self {
        Self { allowed: true, reason: reason.into(), ..Self::default() }
    }

    pub fn deny(reason: impl Into<String>) -> Self {
        Self { denied: true, reason: reason.into(), ..Self::default() }
    }

    /// Neither, with a reason.
    pub fn leave(reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), ..Self::default() }
    }

    /// Adds what the next authorizer says. True if that settles it.
    pub(super) fn add(&mut self, next: Self) -> bool {
        if next.allowed || next.denied {
            *self = next;
            return true;
        }
        for (all, more, between) in [(&mut self.reason, next.reason, "\n"), (&mut self.error, next.error, ", ")] {
            if !all.is_empty() && !more.is_empty() {
                all.push_str(between);
            }
            all.push_str(&more);
        }
        false
    }

    /// # Errors
    /// 403 for a request that is not allowed; 500 if an authorizer that might have allowed it could not decide.
    pub fn check(&self, asked: &Attributes) -> ApiResult<()> {
        match (self.allowed, self.error.is_empty()) {
            (true, _) => Ok(()),
            (false, true) => Err(asked.forbidden(&self.reason)),
            (false, false) => Err(ApiStatus::internal(self.error.clone())),
        }
    }
}
