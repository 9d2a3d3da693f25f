//! The authorization configuration, which is reloaded when it, or a file that it names, changes.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc};

use keelstone_access::authz::{AuthorizationConfig, Authorizer, WebhookConfig};
use keelstone_env::Env;
use tokio::sync::watch;

use crate::{
    config::ApiServerConfig,
    files,
    server::StartError,
    state::State,
    webhook::{Asker, Client, Target, kubeconfig},
};

/// The contents of the files that configure authorization.
#[derive(Clone, PartialEq)]
struct ConfigFiles {
    /// The text of the configuration's own file; `None`: flags name the authorizers.
    text: Option<String>,
    /// The targets of its webhooks, by the files that name them.
    targets: BTreeMap<PathBuf, Target>,
}

impl ConfigFiles {
    fn read(env: &Env, config: &ApiServerConfig) -> Result<Self, String> {
        let text = config.authorization_file.as_ref().map(|file| files::text(env, file)).transpose()?;
        let mut loaded = Self { text, targets: BTreeMap::new() };
        for webhook in loaded.config(config)?.webhooks() {
            let target = kubeconfig::read(env, &webhook.connection)?;
            loaded.targets.insert(webhook.connection.clone(), target);
        }
        Ok(loaded)
    }

    fn config(&self, config: &ApiServerConfig) -> Result<AuthorizationConfig, String> {
        match (&self.text, &config.authorization_file) {
            (Some(text), Some(file)) => {
                AuthorizationConfig::parse(text).map_err(|why| format!("{}: {why}", file.display()))
            }
            _ => Ok(config.authorization.clone()),
        }
    }

    /// Replaces the authorizers with the configured ones.
    fn take(
        &self,
        env: &Env,
        config: &ApiServerConfig,
        client: &Arc<Client>,
        authorizer: &Authorizer,
    ) -> Result<(), String> {
        let config = self.config(config)?;
        authorizer.replace(env, &config, |webhook: &WebhookConfig| {
            // All of its files were read with it.
            let target = self.targets.get(&webhook.connection).cloned().unwrap_or_default();
            Arc::new(Asker::new(client, target, webhook.timeout))
        });
        Ok(())
    }
}

/// Installs the configured authorizers.
///
/// # Errors
/// The reason why the configuration cannot be used.
pub fn begin(
    env: &Env,
    config: &ApiServerConfig,
    client: &Arc<Client>,
    authorizer: &Authorizer,
) -> Result<(), StartError> {
    let loaded = ConfigFiles::read(env, config).map_err(StartError::Config)?;
    loaded.take(env, config, client, authorizer).map_err(StartError::Config)
}

/// Reloads the authorization configuration when its files change, until the server stops.
pub async fn follow(state: Arc<State>, stop: watch::Receiver<bool>) {
    if state.config.authorization_file.is_none() && state.config.authorization.webhooks().next().is_none() {
        return;
    }
    let read = |state: &State| ConfigFiles::read(&state.env, &state.config);
    let take =
        |state: &State, loaded: ConfigFiles| loaded.take(&state.env, &state.config, &state.client, &state.authorizer);
    files::follow(state, stop, "authorization", read, take).await;
}
