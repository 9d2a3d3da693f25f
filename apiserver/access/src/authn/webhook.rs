//! Tokens that only a webhook knows.

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use keelstone_env::Env;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::{
    User,
    constants::TOKEN_BYTES_MAX,
    reviewer::{Kept, Reviewer, review},
    user::ALL_AUTHENTICATED,
};

/// A user, and the audiences for which the token is good.
type Authenticated = (User, Vec<String>);

/// Asks a webhook whose a token is.
pub struct TokenWebhook {
    env: Env,
    /// `authentication.k8s.io/v1`, or `v1beta1`.
    version: String,
    /// For how long its answers are good.
    kept_time: Duration,
    reviewer: Arc<dyn Reviewer>,
    answers: Mutex<Kept<Option<Authenticated>>>,
}

impl TokenWebhook {
    pub fn new(env: Env, version: &str, kept_time: Duration, reviewer: Arc<dyn Reviewer>) -> Self {
        Self { env, version: version.to_owned(), kept_time, reviewer, answers: Mutex::default() }
    }

    /// The user of a token that has to be good for one of `wanted`; `None` if the webhook does not know it. An answer
    /// without audiences counts for `own`, the audiences of this API server.
    ///
    /// # Errors
    /// The webhook's reason for refusing the token, or the reason why the webhook could not be asked.
    pub async fn authenticate(
        &self,
        token: &str,
        wanted: &[String],
        own: &[String],
    ) -> Result<Option<Authenticated>, String> {
        if token.len() > TOKEN_BYTES_MAX {
            return Ok(None);
        }
        // Tokens themselves are not kept.
        let question = format!("{} {}", base16ct::lower::encode_string(&Sha256::digest(token)), wanted.join(" "));
        let kept = self.answers.lock().unwrap_or_else(PoisonError::into_inner).get(&question, self.env.now());
        if let Some(kept) = kept {
            return Ok(kept);
        }
        let spec = json!({"token": token, "audiences": wanted});
        let answer = self.reviewer.review(&review(&self.version, "TokenReview", spec, json!({"user": {}}))).await?;
        let known = read(&answer["status"], wanted, own)?;
        let until = self.env.now() + self.kept_time;
        self.answers.lock().unwrap_or_else(PoisonError::into_inner).keep(question, known.clone(), until);
        Ok(known)
    }
}

fn read(status: &Value, wanted: &[String], own: &[String]) -> Result<Option<Authenticated>, String> {
    if status["authenticated"] != true {
        return match status["error"].as_str() {
            None | Some("") => Ok(None),
            Some(error) => Err(error.to_owned()),
        };
    }
    let texts = |list: &Value| -> Vec<String> {
        list.as_array().into_iter().flatten().filter_map(Value::as_str).map(Into::into).collect()
    };
    let said = texts(&status["audiences"]);
    let good_for = if said.is_empty() { own } else { said.as_slice() };
    let common: Vec<String> = wanted.iter().filter(|audience| good_for.contains(audience)).cloned().collect();
    if common.is_empty() {
        return Ok(None);
    }
    let (of, text) = (&status["user"], |field: &str| status["user"][field].as_str().unwrap_or_default().to_owned());
    let extra = of["extra"].as_object().into_iter().flatten().map(|(key, values)| (key.clone(), texts(values)));
    let mut user =
        User { name: text("username"), uid: text("uid"), groups: texts(&of["groups"]), extra: extra.collect() };
    user.add_group(ALL_AUTHENTICATED);
    Ok(Some((user, common)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_say_whose_a_token_is_and_what_it_is_for() {
        let own = ["api".to_owned()];
        let of = |status: Value, wanted: &str| read(&status, &[wanted.to_owned()], &own);
        let user = json!({"username": "ann", "groups": ["dev"], "extra": {"a": ["b"]}});
        let status = |audiences: Value| json!({"authenticated": true, "user": user, "audiences": audiences});
        let (ann, good_for) = of(status(Value::Null), "api").unwrap().unwrap();
        assert_eq!((ann.name.as_str(), good_for), ("ann", vec!["api".to_owned()]));
        assert_eq!(
            (ann.groups, &ann.extra["a"]),
            (vec!["dev".to_owned(), ALL_AUTHENTICATED.into()], &vec!["b".to_owned()])
        );
        assert!(of(status(json!(["vault"])), "vault").unwrap().is_some());
        for (status, wanted) in [(status(json!(["vault"])), "api"), (status(Value::Null), "vault"), (json!({}), "api")]
        {
            assert_eq!(of(status, wanted), Ok(None));
        }
        assert_eq!(of(json!({"authenticated": false, "error": "too old"}), "api"), Err("too old".into()));
    }
}
