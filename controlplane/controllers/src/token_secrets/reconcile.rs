use std::sync::Arc;

use async_trait::async_trait;
use k8s_openapi::api::core::v1::{Secret, ServiceAccount};
use keelstone_access::authn::{secret_token, BoundObject, TokenKeys};
use keelstone_client::{Client, DeleteOptions, Informer, InformerOptions, Object, Store};
use keelstone_runtime::{Action, Controller, ReconcileError, Reconciler, SharedInformers};

use super::plan::{account_name, belongs_to, filled};

/// Keeps the Secrets that hold tokens of service accounts.
pub struct TokenSecrets {
    client: Client,
    /// Its own informer, so that the controllers hold no other Secrets.
    secrets: Informer<Secret>,
    accounts: Store<ServiceAccount>,
    keys: TokenKeys,
    root_ca: String,
}

impl TokenSecrets {
    pub fn controller(client: &Client, informers: &SharedInformers, keys: TokenKeys, root_ca: &str) -> Controller {
        let of_type = InformerOptions::fields("type=kubernetes.io/service-account-token");
        let this = Arc::new(Self {
            client: client.named("tokens-controller"),
            secrets: Informer::spawn(informers.client().resource(), of_type),
            accounts: informers.store(),
            keys,
            root_ca: root_ca.to_owned(),
        });
        let secrets = this.secrets.store().clone();
        Controller::new(client.env(), this.clone()).watch(&secrets).watch_mapped(&this.accounts, move |account| {
            let all = secrets.list_in(account.namespace());
            all.iter().filter(|secret| account_name(secret) == account.name()).map(|secret| secret.key()).collect()
        })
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
                let token = || secret_token(&self.keys, namespace, bound(&account), bound(&*secret));
                let Some(filled) = filled(&secret, &account, &self.root_ca, &token) else { return Ok(Action::Done) };
                api.update(&filled).await.map(drop)
            }
            None => api.delete(secret.name(), &DeleteOptions::unchanged(&*secret)).await.map(drop),
        };
        match written {
            Err(error) if !error.is_not_found() => Err(error.into()),
            _ => Ok(Action::Done),
        }
    }
}
