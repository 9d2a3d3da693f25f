//! The authorizer that asks a webhook.

mod conditions;
mod question;

use std::sync::{Arc, Mutex, PoisonError};

use keelstone_env::Env;
use serde_json::{Value, json};

pub use conditions::MatchConditions;

use super::{Decision, config::WebhookConfig};
use crate::{
    Attributes,
    constants::KEPT_QUESTION_BYTES_MAX,
    reviewer::{Kept, Reviewer, review},
};

/// A webhook that decides on requests.
pub struct Webhook {
    env: Env,
    config: Arc<WebhookConfig>,
    reviewer: Arc<dyn Reviewer>,
    answers: Mutex<Kept<Decision>>,
}

impl Webhook {
    pub fn new(env: Env, config: Arc<WebhookConfig>, reviewer: Arc<dyn Reviewer>) -> Self {
        Self { env, config, reviewer, answers: Mutex::default() }
    }

    /// The decision that is known without a call: the webhook's conditions do not match the request, or it has just
    /// answered the same question.
    pub(super) fn known(&self, asked: &Attributes) -> Option<Decision> {
        if !self.config.conditions.is_empty() {
            match self.config.conditions.hold(&question::seen(asked)) {
                Ok(true) => {}
                Ok(false) => return Some(Decision::default()),
                Err(error) => return Some(self.failed(error)),
            }
        }
        let question = self.question(asked).to_string();
        self.answers.lock().unwrap_or_else(PoisonError::into_inner).get(&question, self.env.now())
    }

    /// Asks the webhook for its decision.
    pub(super) async fn ask(&self, asked: &Attributes) -> Decision {
        let question = self.question(asked);
        let kept = question.to_string();
        let asking = review(&self.config.version, "SubjectAccessReview", question, json!({"allowed": false}));
        let decision = match self.reviewer.review(&asking).await {
            Ok(answer) if answer["status"].is_object() => decision(&answer["status"]),
            answer => {
                let error = answer.err().unwrap_or_else(|| "the response has no status".into());
                tracing::warn!(webhook = %self.config.name, %error, "failed to call an authorization webhook");
                return self.failed(error);
            }
        };
        let time = if decision.allowed { self.config.allowed_time } else { self.config.refused_time };
        if let Some(time) = time.filter(|_| kept.len() < KEPT_QUESTION_BYTES_MAX) {
            let until = self.env.now() + time;
            self.answers.lock().unwrap_or_else(PoisonError::into_inner).keep(kept, decision.clone(), until);
        }
        decision
    }

    fn question(&self, asked: &Attributes) -> Value {
        question::spec(asked, if self.config.version.ends_with("/v1beta1") { "group" } else { "groups" })
    }

    fn failed(&self, error: String) -> Decision {
        Decision { denied: self.config.denies_on_failure, error, ..Decision::default() }
    }
}

fn decision(status: &Value) -> Decision {
    let reason = status["reason"].as_str().unwrap_or_default();
    match (status["allowed"] == true, status["denied"] == true) {
        (true, true) => {
            let error = "webhook subject access review returned both allow and deny response".into();
            Decision { error, ..Decision::deny(reason) }
        }
        (true, false) => Decision::allow(reason),
        (false, true) => Decision::deny(reason),
        (false, false) => Decision::leave(reason),
    }
}
