use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use keelstone_env::Identity;
use keelstone_machinery::status::{ApiResult, ApiStatus};

use super::{
    Issuers, StaticTokens, TokenError, TokenIssuer, TokenWebhook, bootstrap_token, secret_token, service_account,
    token_use::{Day, TokenUses},
};
use crate::{Lister, User, user::ANONYMOUS};

/// The credentials that an [`Authenticator`] accepts.
pub struct AuthnConfig {
    pub tokens: StaticTokens,
    pub issuer: Arc<TokenIssuer>,
    /// Let requests without credentials through as `system:anonymous`.
    pub anonymous: bool,
}

/// Identifies the user who sends a request.
pub struct Authenticator {
    config: AuthnConfig,
    lister: Arc<dyn Lister>,
    issuers: Option<Arc<Issuers>>,
    webhook: Option<TokenWebhook>,
    bootstrap_tokens: AtomicBool,
    uses: TokenUses,
}

impl Authenticator {
    pub fn new(config: AuthnConfig, lister: Arc<dyn Lister>) -> Self {
        let (bootstrap_tokens, uses) = Default::default();
        Self { config, lister, issuers: None, webhook: None, bootstrap_tokens, uses }
    }

    /// Accepts the tokens of these issuers as well.
    #[must_use]
    pub fn trusting(self, issuers: Option<Arc<Issuers>>) -> Self {
        Self { issuers, ..self }
    }

    /// Asks this webhook about tokens that nobody else accepts.
    #[must_use]
    pub fn asking(self, webhook: Option<TokenWebhook>) -> Self {
        Self { webhook, ..self }
    }

    /// Accepts bootstrap tokens as well, if `accepted`.
    #[must_use]
    pub fn with_bootstrap_tokens(self, accepted: bool) -> Self {
        self.accept_bootstrap_tokens(accepted);
        self
    }

    /// Switches bootstrap tokens on or off from now on.
    pub fn accept_bootstrap_tokens(&self, accepted: bool) {
        self.bootstrap_tokens.store(accepted, Ordering::Relaxed);
    }

    /// The uses of tokens in Secrets that are still to be recorded.
    pub fn uses(&self) -> &TokenUses {
        &self.uses
    }

    pub fn issuers(&self) -> Option<Arc<Issuers>> {
        self.issuers.clone()
    }

    /// Refuses a user without credentials at a path that is not for such users.
    ///
    /// # Errors
    /// 401.
    pub fn check_anonymous(&self, user: &User, path: &str) -> ApiResult<()> {
        match &self.issuers {
            Some(issuers) if user.name == ANONYMOUS && !issuers.allow_anonymous(path) => {
                Err(ApiStatus::unauthorized(""))
            }
            _ => Ok(()),
        }
    }

    pub fn issuer(&self) -> &Arc<TokenIssuer> {
        &self.config.issuer
    }

    /// The user of a request with a verified client certificate and an `Authorization` header, where present.
    ///
    /// # Errors
    /// 401: a token was shown and is not good, or nothing was shown and anonymous requests are not wanted.
    pub async fn authenticate(
        &self,
        certificate: Option<&Identity>,
        authorization: Option<&str>,
        now_s: i64,
    ) -> ApiResult<User> {
        if let Some(identity) = certificate.filter(|identity| !identity.common_name.is_empty()) {
            return Ok(User::from_certificate(identity));
        }
        if let Some(token) = authorization.and_then(bearer_token) {
            let audiences = self.config.issuer.api_audiences();
            return match self.authenticate_token(token, audiences, now_s).await {
                Ok((user, _)) => Ok(user),
                Err(TokenError::Unchecked(error)) => Err(error),
                Err(error) => {
                    tracing::debug!(%error, "a token was rejected");
                    Err(ApiStatus::unauthorized(""))
                }
            };
        }
        if self.config.anonymous {
            return Ok(User::anonymous());
        }
        Err(ApiStatus::unauthorized(""))
    }

    /// The seconds for which a pod has not renewed the token in the header that authenticated `user`, if that token is good
    /// only because it was extended.
    pub fn stale_token_s(authorization: Option<&str>, user: &User, now_s: i64) -> Option<i64> {
        service_account::stale_s(authorization.and_then(bearer_token)?, user, now_s)
    }

    /// The user of a bearer token, and for which of `audiences` it is good (TokenReview asks for this).
    ///
    /// # Errors
    /// Why the token is refused.
    pub async fn authenticate_token(
        &self,
        token: &str,
        audiences: &[String],
        now_s: i64,
    ) -> Result<(User, Vec<String>), TokenError> {
        match (&self.webhook, self.authenticate_known(token, audiences, now_s).await) {
            (Some(webhook), Err(refused)) if !matches!(refused, TokenError::Unchecked(_)) => {
                let known = webhook.authenticate(token, audiences, self.config.issuer.api_audiences()).await;
                known.map_err(TokenError::Webhook)?.ok_or(refused)
            }
            (_, known) => known,
        }
    }

    /// Authenticates by the tokens that this server can verify itself.
    async fn authenticate_known(
        &self,
        token: &str,
        audiences: &[String],
        now_s: i64,
    ) -> Result<(User, Vec<String>), TokenError> {
        let mut found = self.config.tokens.find(token).cloned();
        if found.is_none() && self.bootstrap_tokens.load(Ordering::Relaxed) {
            found = bootstrap_token::authenticate(token, &*self.lister, now_s);
        }
        if found.is_none() {
            let used = |secret: &serde_json::Value| self.uses.note(secret, Day::of(now_s));
            found = secret_token::authenticate(&self.config.issuer.keys(), token, &self.lister, now_s, used).await?;
        }
        if let (None, Some(issuers)) = (&found, &self.issuers) {
            let known = issuers.authenticate(token, now_s).await;
            found = known.transpose().map_err(TokenError::Issuer)?;
        }
        if let Some(user) = found {
            // Such a token has no audience of its own: it is good for this API server's.
            let own = self.config.issuer.api_audiences();
            let common: Vec<String> = audiences.iter().filter(|a| own.contains(a)).cloned().collect();
            if common.is_empty() {
                return Err(TokenError::Audience { found: own.to_vec(), wanted: audiences.to_vec() });
            }
            return Ok((user, common));
        }
        self.config.issuer.authenticate(token, audiences, &self.lister, now_s).await
    }
}

fn bearer_token(authorization: &str) -> Option<&str> {
    let (scheme, token) = authorization.trim().split_once(' ')?;
    let token = token.trim();
    (scheme.eq_ignore_ascii_case("bearer") && !token.is_empty()).then_some(token)
}
