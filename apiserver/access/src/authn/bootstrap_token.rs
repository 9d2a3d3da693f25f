//! Bootstrap tokens (`abcdef.0123456789abcdef`), with which a new node asks for its certificate. Each is a Secret in kube-system.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use keelstone_machinery::meta;
use ring::{digest, hmac};
use serde_json::{Value, json};

use super::secret_text;
use crate::{Lister, User, user::ALL_AUTHENTICATED};

const NAME_PREFIX: &str = "bootstrap-token-";
const GROUP: &str = "system:bootstrappers";
const ID_CHARS: usize = 6;
const SECRET_CHARS: usize = 16;

/// A token as its Secret describes it.
pub struct BootstrapToken<'a>(pub &'a Value);

impl BootstrapToken<'_> {
    pub const NAMESPACE: &'static str = "kube-system";
    pub const SECRET_TYPE: &'static str = "bootstrap.kubernetes.io/token";

    pub fn id(&self) -> String {
        secret_text(self.0, "token-id")
    }

    /// When it expires, in seconds since 1970. A time that cannot be read has passed.
    pub fn expires_s(&self) -> Option<i64> {
        let time = secret_text(self.0, "expiration");
        (!time.is_empty()).then(|| meta::parse_rfc3339(&time).map_or(0, |(seconds, _)| seconds))
    }

    /// The secret half, if the token may be used for `usage` now.
    fn secret_for(&self, usage: &str, now_s: i64) -> Option<String> {
        let (id, secret) = (self.id(), secret_text(self.0, "token-secret"));
        let is_good = self.0["type"] == Self::SECRET_TYPE
            && meta::name(self.0).strip_prefix(NAME_PREFIX) == Some(&id)
            && is_well_formed(&id, &secret)
            && meta::deletion_timestamp(self.0).is_none()
            && self.expires_s().is_none_or(|end| now_s < end)
            && secret_text(self.0, &format!("usage-bootstrap-{usage}")) == "true";
        is_good.then_some(secret)
    }

    /// A JSON Web Signature of `content` without its payload, by which the token's holder recognises the cluster.
    pub fn sign(&self, content: &str, now_s: i64) -> Option<String> {
        let key = hmac::Key::new(hmac::HMAC_SHA256, self.secret_for("signing", now_s)?.as_bytes());
        let header = URL_SAFE_NO_PAD.encode(json!({"alg": "HS256", "kid": self.id()}).to_string());
        let signature = hmac::sign(&key, format!("{header}.{}", URL_SAFE_NO_PAD.encode(content)).as_bytes());
        Some(format!("{header}..{}", URL_SAFE_NO_PAD.encode(signature)))
    }

    fn user(&self, shown_secret: &str, now_s: i64) -> Option<User> {
        // The time that it takes to compare digests says nothing of the secret.
        let digest = |secret: &str| digest::digest(&digest::SHA256, secret.as_bytes());
        if digest(&self.secret_for("authentication", now_s)?).as_ref() != digest(shown_secret).as_ref() {
            return None;
        }
        let mut user = User::new(&format!("system:bootstrap:{}", self.id()), &[GROUP]);
        for group in secret_text(self.0, "auth-extra-groups").split_terminator(',') {
            // The right to write Secrets must not lead into any other group.
            group.strip_prefix(GROUP)?.strip_prefix(':').filter(|name| !name.is_empty())?;
            user.add_group(group);
        }
        user.add_group(ALL_AUTHENTICATED);
        Some(user)
    }
}

fn is_well_formed(id: &str, secret: &str) -> bool {
    let mut characters = id.bytes().chain(secret.bytes());
    (id.len(), secret.len()) == (ID_CHARS, SECRET_CHARS)
        && characters.all(|c| c.is_ascii_lowercase() || c.is_ascii_digit())
}

/// The user of a good bootstrap token. Only the cache is asked, so that guessed tokens cost the store nothing.
pub(super) fn authenticate(token: &str, lister: &dyn Lister, now_s: i64) -> Option<User> {
    let (id, secret) = token.split_once('.').filter(|(id, secret)| is_well_formed(id, secret))?;
    let stored = lister.get("", "secrets", BootstrapToken::NAMESPACE, &format!("{NAME_PREFIX}{id}"))?;
    BootstrapToken(&stored).user(secret, now_s)
}

#[cfg(test)]
mod tests {
    use base64::engine::general_purpose::STANDARD;

    use super::*;

    const SECRET: &str = "0123456789abcdef";

    fn stored(key: &str, value: &str) -> Value {
        let data = [
            ("token-id", "abcdef"),
            ("token-secret", SECRET),
            ("usage-bootstrap-authentication", "true"),
            (key, value),
        ];
        let data = Value::from_iter(data.map(|(key, value)| (key, STANDARD.encode(value))));
        json!({"metadata": {"name": "bootstrap-token-abcdef"}, "type": BootstrapToken::SECRET_TYPE, "data": data})
    }

    #[test]
    fn a_token_is_good_only_as_its_secret_says() {
        let user = |key, value, shown| BootstrapToken(&stored(key, value)).user(shown, 60);
        let groups = [GROUP, "system:bootstrappers:workers", ALL_AUTHENTICATED];
        assert_eq!(user("auth-extra-groups", groups[1], SECRET), Some(User::new("system:bootstrap:abcdef", &groups)));
        assert!(user("expiration", "1970-01-01T00:01:01Z", SECRET).is_some());
        assert_eq!(user("description", "", "0123456789abcdeg"), None);
        for (key, value) in [
            ("expiration", "1970-01-01T00:01:00Z"),
            ("expiration", "tomorrow"),
            ("auth-extra-groups", "system:bootstrappers:a,system:masters"),
            ("usage-bootstrap-authentication", "false"),
            ("token-id", "fedcba"),
        ] {
            assert_eq!(user(key, value, SECRET), None, "{key}: {value}");
        }
    }

    #[test]
    fn only_a_token_for_signing_signs() {
        let sign = |usage| BootstrapToken(&stored("usage-bootstrap-signing", usage)).sign("content", 0);
        assert_eq!(
            sign("true").unwrap(),
            "eyJhbGciOiJIUzI1NiIsImtpZCI6ImFiY2RlZiJ9..psz1NayrXM3IaFzKZGsb5n_mBl7MjtlsZ1xE8MRmF_4"
        );
        assert_eq!(sign("false"), None);
    }
}
