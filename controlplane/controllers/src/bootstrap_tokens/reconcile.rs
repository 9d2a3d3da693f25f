use std::sync::Arc;

use async_trait::async_trait;
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use keelstone_access::authn::BootstrapToken;
use keelstone_client::{Client, DeleteOptions, Informer, InformerOptions, Object, Store};
use keelstone_runtime::{Action, Controller, ReconcileError, Reconciler, SharedInformers};
use serde_json::json;

use super::plan::signed;
use crate::{Selection, common::clock};

/// The key for the signatures; all other keys name tokens.
const CLUSTER_INFO: &str = "kube-public/cluster-info";

/// Signs with bootstrap tokens, and deletes them when they expire.
pub struct BootstrapTokens {
    client: Client,
    secrets: Informer<Secret>,
    maps: Store<ConfigMap>,
    signs: bool,
    cleans: bool,
}

impl BootstrapTokens {
    pub fn controller(client: &Client, informers: &SharedInformers, selection: &Selection) -> Controller {
        let of_type = InformerOptions::fields(format!("type={}", BootstrapToken::SECRET_TYPE));
        let secrets = Informer::spawn(informers.client().namespaced(BootstrapToken::NAMESPACE), of_type);
        let this = Arc::new(Self {
            client: client.named("bootstrap-signer"),
            secrets,
            maps: informers.store_named("cluster-info"),
            signs: selection.runs("bootstrap-signer"),
            cleans: selection.runs("token-cleaner"),
        });
        Controller::new(client.env(), this.clone())
            .watch_mapped(this.secrets.store(), |secret| vec![secret.key(), CLUSTER_INFO.into()])
            .watch_some(&this.maps, |map| map.key() == CLUSTER_INFO)
    }

    async fn sign(&self, now_s: i64) -> Result<Action, ReconcileError> {
        let secrets: Vec<_> = self.secrets.store().list().iter().map(|secret| json!(secret)).collect();
        if let Some(signed) = self.maps.get(CLUSTER_INFO).and_then(|info| signed(&info, &secrets, now_s)) {
            self.client.resource().update(&signed).await?;
        }
        Ok(Action::Done)
    }

    async fn expire(&self, secret: &Secret, now_s: i64) -> Result<Action, ReconcileError> {
        let Some(end_s) = BootstrapToken(&json!(secret)).expires_s() else { return Ok(Action::Done) };
        if now_s < end_s {
            return Ok(Action::Requeue(clock::seconds(end_s - now_s)));
        }
        let api = self.client.namespaced::<Secret>(secret.namespace());
        match api.delete(secret.name(), &DeleteOptions::unchanged(secret)).await {
            Err(error) if !error.is_not_found() => Err(error.into()),
            _ => Ok(Action::Done),
        }
    }
}

#[async_trait]
impl Reconciler for BootstrapTokens {
    fn name(&self) -> &'static str {
        "bootstrap-signer"
    }

    async fn reconcile(&self, key: &str) -> Result<Action, ReconcileError> {
        let now_s = self.client.env().unix_time_s();
        match self.secrets.store().get(key) {
            Some(secret) if self.cleans && !secret.is_terminating() => self.expire(&secret, now_s).await,
            None if self.signs && key == CLUSTER_INFO => self.sign(now_s).await,
            _ => Ok(Action::Done),
        }
    }
}
