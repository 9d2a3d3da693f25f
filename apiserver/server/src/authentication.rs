//! Authentication by other services: OIDC issuers, whose configuration file is reloaded when it changes, and
//! the token webhook.

use std::{path::PathBuf, sync::Arc, time::Duration};

use async_trait::async_trait;
use keelstone_access::authn::{AuthenticationConfig, Issuers, Publisher, TokenWebhook};
use keelstone_env::Env;
use serde_json::Value;
use tokio::sync::watch;

use crate::{
    config::ApiServerConfig,
    constants::{ISSUER_TIMEOUT, TOKEN_WEBHOOK_TIMEOUT},
    files,
    server::StartError,
    state::State,
    webhook::{kubeconfig, Asker, Client, Target},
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

struct Fetcher(Arc<Client>);

#[async_trait]
impl Publisher for Fetcher {
    async fn fetch(&self, url: &str, authority: &str) -> Result<Value, String> {
        let mut target = Target::read(&serde_json::json!({"url": url}))?;
        authority.trim().clone_into(&mut target.ca);
        let host_and_path = url.split_once("://").map_or(url, |(_, rest)| rest);
        let path = host_and_path.find('/').map_or("/", |begin| &host_and_path[begin..]);
        self.0.get(&target, path, ISSUER_TIMEOUT).await
    }
}

/// The issuers that the configuration names; `None` if there is no file.
///
/// # Errors
/// The reason why the file cannot be used.
pub fn issuers(env: &Env, config: &ApiServerConfig, client: &Arc<Client>) -> Result<Option<Arc<Issuers>>, StartError> {
    let Some(file) = &config.authentication_file else { return Ok(None) };
    let named = files::text(env, file).and_then(|text| {
        let named = AuthenticationConfig::parse(&text, &config.service_account_issuer);
        named.map_err(|why| format!("{}: {why}", file.display()))
    });
    let fetcher = Arc::new(Fetcher(client.clone()));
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
        let named = AuthenticationConfig::parse(&text, &state.config.service_account_issuer)?;
        state.authenticator.issuers().into_iter().for_each(|issuers| issuers.replace(named.clone()));
        Ok(())
    };
    files::follow(state, stop, "authentication", read, take).await;
}
