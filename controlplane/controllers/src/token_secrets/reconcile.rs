use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use k8s_openapi::api::core::v1::{ConfigMap, Pod, Secret, ServiceAccount};
use keelstone_access::{
    authn::{
        BoundObject, TokenKeys, resigned_secret_token, secret_token,
        token_use::{Day, INVALID_SINCE, TRACKING},
    },
    authz::secrets_of_pod,
};
use keelstone_client::{Client, ClientResult, DeleteOptions, Informer, InformerOptions, ListOptions, Object, Store};
use keelstone_runtime::{Action, Controller, ReconcileError, Reconciler, SharedInformers};
use serde_json::json;

use super::{
    plan::{account_name, belongs_to, filled},
    unused::{self, Step},
};
use crate::{Selection, constants::UNUSED_TOKEN_POLL_S};

/// Keeps the Secrets that hold tokens of service accounts.
pub struct TokenSecrets {
    client: Client,
    /// Its own informer, so that the controllers hold no other Secrets.
    secrets: Informer<Secret>,
    accounts: Store<ServiceAccount>,
    keys: TokenKeys,
    root_ca: String,
    cleans: bool,
}

impl TokenSecrets {
    pub fn controller(
        client: &Client,
        informers: &SharedInformers,
        keys: TokenKeys,
        root_ca: &str,
        selection: &Selection,
    ) -> Controller {
        let of_type = InformerOptions::fields("type=kubernetes.io/service-account-token");
        let this = Arc::new(Self {
            client: client.named("tokens-controller"),
            secrets: Informer::spawn(informers.client().resource(), of_type),
            accounts: informers.store(),
            keys,
            root_ca: root_ca.to_owned(),
            cleans: selection.runs("legacy-serviceaccount-token-cleaner"),
        });
        let secrets = this.secrets.store().clone();
        Controller::new(client.env(), this.clone()).watch(&secrets).watch_mapped(&this.accounts, move |account| {
            let all = secrets.list_in(account.namespace());
            all.iter().filter(|secret| account_name(secret) == account.name()).map(|secret| secret.key()).collect()
        })
    }

    /// Invalidates or deletes an automatic token if it is unused. That is rare, so no cache is kept for it.
    async fn clean(&self, secret: &Secret) -> ClientResult<()> {
        let tracking = self.client.namespaced::<ConfigMap>("kube-system").get_opt(TRACKING).await?;
        let since = tracking.and_then(|map| Day::parse(map.data?.get("since")?));
        let today = Day::of(self.client.env().unix_time_s());
        let Some(step) = since.and_then(|since| unused::plan(secret, since, today)) else { return Ok(()) };
        let pods = self.client.namespaced::<Pod>(secret.namespace()).list_all(&ListOptions::default()).await?;
        if pods.items.iter().any(|pod| secrets_of_pod(&json!(pod)).any(|name| name == secret.name())) {
            return Ok(());
        }
        let api = self.client.namespaced::<Secret>(secret.namespace());
        match step {
            Step::Invalidate => {
                let mut invalid = secret.clone();
                invalid.metadata.labels.get_or_insert_default().insert(INVALID_SINCE.into(), today.to_string());
                api.update(&invalid).await?;
            }
            Step::Delete => drop(api.delete(secret.name(), &DeleteOptions::unchanged(secret)).await?),
        }
        tracing::info!(secret = secret.key(), ?step, "this Secret's token has not been used for a year");
        Ok(())
    }
}

fn bound(object: &impl Object) -> BoundObject {
    BoundObject { name: object.name().into(), uid: object.uid().into() }
}

#[async_trait]
impl Reconciler for TokenSecrets {
    fn name(&self) -> &'static str {
        "tokens-controller"
    }

    async fn reconcile(&self, key: &str) -> Result<Action, ReconcileError> {
        let Some(secret) = self.secrets.store().get(key).filter(|secret| !secret.is_terminating()) else {
            return Ok(Action::Done);
        };
        let (namespace, name) = (secret.namespace(), account_name(&secret));
        // The cache may still show an earlier account of this name, or not yet the new one.
        let account = self.client.namespaced::<ServiceAccount>(namespace).get_opt(name).await?;
        let api = self.client.namespaced::<Secret>(namespace);
        let written = match account.filter(|account| belongs_to(&secret, account)) {
            Some(account) => {
                let token = |held: Option<&str>| match held {
                    None => Some(secret_token(&self.keys, namespace, bound(&account), bound(&*secret))),
                    Some(held) => resigned_secret_token(&self.keys, held, namespace, bound(&account), bound(&*secret)),
                };
                match filled(&secret, &account, &self.root_ca, &token) {
                    Some(filled) => api.update(&filled).await.map(drop),
                    None if self.cleans && unused::is_automatic(&secret, &account) => {
                        self.clean(&secret).await?;
                        return Ok(Action::Requeue(Duration::from_secs(UNUSED_TOKEN_POLL_S)));
                    }
                    None => Ok(()),
                }
            }
            None => api.delete(secret.name(), &DeleteOptions::unchanged(&*secret)).await.map(drop),
        };
        match written {
            Err(error) if !error.is_not_found() => Err(error.into()),
            _ => Ok(Action::Done),
        }
    }
}
