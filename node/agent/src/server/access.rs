//! Authentication and authorization of the agent's clients. API servers and administrators are known by their certificates alone, so that they are
//! answered whatever happens to the API. Of all others the API is asked, and its answers are kept for a while.

use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use http::{Method, Response, StatusCode, header};
use keelstone_client::{Client, ClientResult};
use keelstone_env::Identity;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tokio::time::Instant;

use super::{Body, Call, places::Authorized, text};
use crate::constants::{ALLOWED_KEPT, REFUSED_KEPT, REVIEWS_MAX, TOKENS_KEPT};

/// The group of administrators, and of the API servers of older clusters.
const MASTERS: &str = "system:masters";
/// The name in the certificate that API servers show to nodes.
const API_SERVER: &str = "kube-apiserver-kubelet-client";
const AUTHENTICATED: &str = "system:authenticated";
/// The one right of anonymous clients, such as the health checks of balancers.
pub const HEALTH: &str = "healthz";

/// The client at the other end of a connection.
#[derive(Clone, Debug)]
pub enum Peer {
    /// No client can prove its identity without TLS: the simulation's plain worlds.
    Trusted,
    Connected(Option<Identity>),
}

/// A user as reviews name it: `username`, `groups`, `uid`, `extra`.
type User = Value;

/// The API's answers.
#[derive(Default)]
pub struct Reviews {
    tokens: Mutex<Kept<Option<User>>>,
    decisions: Mutex<Kept<bool>>,
}

/// Answers and until when they hold, by the hash of the question.
struct Kept<T>(BTreeMap<[u8; 32], (T, Instant)>);

impl<T> Default for Kept<T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<T: Clone> Kept<T> {
    fn find(&self, question: &[u8; 32], now: Instant) -> Option<T> {
        self.0.get(question).filter(|(_, until)| *until > now).map(|(answer, _)| answer.clone())
    }

    fn keep(&mut self, question: [u8; 32], answer: T, now: Instant, time: Duration) {
        if self.0.len() >= REVIEWS_MAX {
            self.0.retain(|_, (_, until)| *until > now);
        }
        if self.0.len() >= REVIEWS_MAX {
            self.0.pop_first();
        }
        self.0.insert(question, (answer, now + time));
    }
}

fn hash(text: &str) -> [u8; 32] {
    Sha256::digest(text.as_bytes()).into()
}

impl Reviews {
    /// Decides whether a request may be answered that takes one of these rights. `None`: the client is anonymous, and may ask.
    ///
    /// # Errors
    /// The response for a client that is refused.
    pub async fn check(&self, peer: &Peer, call: &Call, rights: &[&str]) -> Result<Option<Authorized>, Response<Body>> {
        let certificate = match peer {
            Peer::Trusted => return Ok(Some(Authorized::Master)),
            Peer::Connected(certificate) => certificate.as_ref(),
        };
        if certificate.is_some_and(|c| c.common_name == API_SERVER || c.organizations.iter().any(|o| o == MASTERS)) {
            return Ok(Some(Authorized::Master));
        }
        let token = call.headers.get(header::AUTHORIZATION).and_then(|v| v.to_str().ok()?.strip_prefix("Bearer "));
        let user = match (certificate, token) {
            (Some(certificate), _) => Some(user_of(certificate)),
            (None, Some(token)) => self.user_of_token(call, token.trim()).await,
            (None, None) if rights.contains(&HEALTH) => return Ok(None),
            (None, None) => None,
        };
        let Some(user) = user else { return Err(text(StatusCode::UNAUTHORIZED, "Unauthorized")) };
        let verb = verb(&call.method);
        for right in rights {
            match self.may(call, &user, verb, right).await {
                Ok(true) => return Ok(Some(Authorized::Other)),
                Ok(false) => {}
                Err(error) => {
                    let said = format!("Authorization error: {error}");
                    return Err(text(StatusCode::INTERNAL_SERVER_ERROR, said));
                }
            }
        }
        let (name, rights) = (user["username"].as_str().unwrap_or_default(), rights.join(" "));
        let said = format!("Forbidden (user={name}, verb={verb}, resource=nodes, subresource(s)=[{rights}])\n");
        Err(text(StatusCode::FORBIDDEN, said))
    }

    async fn user_of_token(&self, call: &Call, token: &str) -> Option<User> {
        let (question, now) = (hash(token), call.shared.env.now());
        if let Some(user) = self.tokens.lock().unwrap_or_else(PoisonError::into_inner).find(&question, now) {
            return user;
        }
        let review = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": {"token": token}});
        let path = "/apis/authentication.k8s.io/v1/tokenreviews";
        let answer = ask(&call.shared.client, path, &review).await;
        // A review that failed is not cached: the API is asked again next time.
        let status = answer.inspect_err(|error| tracing::info!(%error, "a token could not be reviewed")).ok()?;
        let user = (status["authenticated"] == true).then(|| status["user"].clone());
        let mut tokens = self.tokens.lock().unwrap_or_else(PoisonError::into_inner);
        tokens.keep(question, user.clone(), now, TOKENS_KEPT);
        user
    }

    async fn may(&self, call: &Call, user: &User, verb: &str, right: &str) -> ClientResult<bool> {
        let node = &call.shared.config.node_name;
        let attributes = json!({
            "group": "", "version": "v1", "resource": "nodes", "subresource": right, "name": node, "verb": verb,
        });
        let spec = json!({
            "user": user["username"], "groups": user["groups"], "uid": user["uid"], "extra": user["extra"],
            "resourceAttributes": attributes,
        });
        let (question, now) = (hash(&spec.to_string()), call.shared.env.now());
        if let Some(may) = self.decisions.lock().unwrap_or_else(PoisonError::into_inner).find(&question, now) {
            return Ok(may);
        }
        let review = json!({"apiVersion": "authorization.k8s.io/v1", "kind": "SubjectAccessReview", "spec": spec});
        let path = "/apis/authorization.k8s.io/v1/subjectaccessreviews";
        let may = ask(&call.shared.client, path, &review).await?["allowed"] == true;
        let mut decisions = self.decisions.lock().unwrap_or_else(PoisonError::into_inner);
        decisions.keep(question, may, now, if may { ALLOWED_KEPT } else { REFUSED_KEPT });
        Ok(may)
    }
}

/// The status of a review.
async fn ask(client: &Client, path: &str, review: &Value) -> ClientResult<Value> {
    let mut answer: Value = client.call(Method::POST, path, Some(("application/json", review))).await?;
    Ok(answer["status"].take())
}

fn user_of(certificate: &Identity) -> User {
    let groups: Vec<&str> = certificate.organizations.iter().map(String::as_str).chain([AUTHENTICATED]).collect();
    json!({"username": certificate.common_name, "groups": groups})
}

/// The verb of the API that a method stands for.
fn verb(method: &Method) -> &'static str {
    match *method {
        Method::GET | Method::HEAD => "get",
        Method::POST => "create",
        Method::PUT => "update",
        Method::PATCH => "patch",
        Method::DELETE => "delete",
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_are_kept_for_their_time_and_up_to_a_bound() {
        let (mut kept, now, time) = (Kept::default(), Instant::now(), Duration::from_secs(5));
        kept.keep(hash("old"), 0, now, time);
        assert_eq!(kept.find(&hash("old"), now), Some(0));
        assert_eq!(kept.find(&hash("old"), now + time), None);
        for n in 1..=REVIEWS_MAX {
            kept.keep(hash(&n.to_string()), n, now + time, time);
        }
        assert_eq!((kept.0.len(), kept.find(&hash("old"), now)), (REVIEWS_MAX, None));
        kept.keep(hash("more"), 0, now + time, time);
        assert_eq!((kept.0.len(), kept.find(&hash("more"), now + time)), (REVIEWS_MAX, Some(0)));
    }
}
