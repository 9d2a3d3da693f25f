//! The sources of tokens: this cluster's issuer, OIDC issuers, whose configuration file is reloaded when it changes, and
//! the token webhook.

use std::{path::PathBuf, sync::Arc, time::Duration};

use keelstone_access::authn::{AuthenticationConfig, Issuers, TokenError, TokenIssuer, TokenKeys, TokenWebhook};
use keelstone_env::Env;
use tokio::sync::watch;

use crate::{
    config::ApiServerConfig,
    constants::TOKEN_WEBHOOK_TIMEOUT,
    files,
    issuer_client::IssuerClient,
    server::StartError,
    state::State,
    webhook::{Asker, Client, kubeconfig},
};

/// The settings of webhook token authentication (TokenReview).
#[derive(Clone, Debug)]
pub struct TokenWebhookConfig {
    /// The kubeconfig with the webhook's address and this server's credentials for it.
    pub connection: PathBuf,
    /// `v1` or `v1beta1`.
    pub version: String,
    /// How long the webhook's answers are cached.
    pub kept_time: Duration,
}

/// The issuer of this cluster's service account tokens.
///
/// # Errors
/// The reason why a key cannot be used.
pub fn own_issuer(config: &ApiServerConfig) -> Result<TokenIssuer, StartError> {
    let wrong_key = |error: TokenError| StartError::Config(error.to_string());
    let mut keys = TokenKeys::from_pem(&config.service_account_key).map_err(wrong_key)?;
    for old in &config.service_account_old_keys {
        keys.accept_also(old).map_err(wrong_key)?;
    }
    let audiences = match config.api_audiences.is_empty() {
        true => config.service_account_issuers(),
        false => config.api_audiences.clone(),
    };
    Ok(TokenIssuer::new(&config.service_account_issuer, audiences, keys)
        .with_old_issuers(config.service_account_old_issuers.clone())
        .with_extended_pod_tokens(config.extend_pod_tokens))
}

/// The issuers that the configuration names; `None` if there is no file.
///
/// # Errors
/// The reason why the file cannot be used.
pub fn issuers(env: &Env, config: &ApiServerConfig, client: &Arc<Client>) -> Result<Option<Arc<Issuers>>, StartError> {
    let Some(file) = &config.authentication_file else { return Ok(None) };
    let named = files::text(env, file).and_then(|text| {
        let named = AuthenticationConfig::parse_beside(&text, &config.service_account_issuers());
        named.map_err(|why| format!("{}: {why}", file.display()))
    });
    let fetcher = Arc::new(IssuerClient { client: client.clone(), proxy: config.issuer_proxy.clone() });
    Ok(Some(Arc::new(Issuers::new(fetcher, named.map_err(StartError::Config)?))))
}

/// The webhook that the configuration names.
///
/// # Errors
/// The reason why the webhook's file cannot be used.
pub fn webhook(env: &Env, config: &ApiServerConfig, client: &Arc<Client>) -> Result<Option<TokenWebhook>, StartError> {
    let Some(webhook) = &config.token_webhook else { return Ok(None) };
    let target = kubeconfig::read(env, &webhook.connection).map_err(StartError::Config)?;
    let asker = Arc::new(Asker::new(client, target, TOKEN_WEBHOOK_TIMEOUT));
    let version = format!("authentication.k8s.io/{}", webhook.version);
    Ok(Some(TokenWebhook::new(env.clone(), &version, webhook.kept_time, asker)))
}

/// Reloads the authentication configuration when it changes, until the server stops.
pub async fn follow(state: Arc<State>, stop: watch::Receiver<bool>) {
    if state.config.authentication_file.is_none() {
        return;
    }
    let read = |state: &State| match &state.config.authentication_file {
        Some(file) => files::text(&state.env, file),
        None => Ok(String::new()),
    };
    let take = |state: &State, text: String| {
        let named = AuthenticationConfig::parse_beside(&text, &state.config.service_account_issuers())?;
        state.authenticator.issuers().into_iter().for_each(|issuers| issuers.replace(named.clone()));
        Ok(())
    };
    files::follow(state, stop, "authentication", read, take).await;
}
