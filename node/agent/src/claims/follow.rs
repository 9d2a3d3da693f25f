//! Background work for claims, beside the starts of containers: the claims of ended pods are taken back, devices of
//! drivers that do not return are no longer offered to the scheduler, and pods report a change of their devices' health.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use k8s_openapi::api::resource::v1::ResourceSlice;
use keelstone_client::{ClientResult, DeleteOptions, ListOptions};
use tokio::time::Instant;

use super::Claims;
use crate::{
    agent::Shared,
    constants::{CSI_POLL_S, CSI_RETRY_S},
};

pub async fn follow_forever(shared: Arc<Shared>) {
    tokio::join!(biased; clean_up_forever(&shared), report_health_forever(&shared));
}

/// It polls while there are claims, because a report also changes by expiring.
async fn report_health_forever(shared: &Shared) {
    let mut known = Vec::new();
    loop {
        if known.is_empty() && shared.claims.state().held.is_empty() {
            shared.claims.newly_held.notified().await;
        }
        tokio::time::sleep(Duration::from_secs(CSI_POLL_S)).await;
        if std::mem::replace(&mut known, shared.claims.all_health()) != known {
            shared.report_again(&shared.claims.pods());
        }
    }
}

async fn clean_up_forever(shared: &Shared) {
    let claims = &shared.claims;
    let mut paused: BTreeMap<String, Instant> = BTreeMap::new();
    loop {
        tokio::time::sleep(Duration::from_secs(CSI_POLL_S)).await;
        let now = shared.env.now();
        paused.retain(|_, until| now < *until);
        let is_gone =
            |uid: &str| shared.knows_pods() && shared.pod(uid).is_none() && shared.sandboxes_of(uid).is_empty();
        for uid in claims.pods().into_iter().filter(|uid| shared.has_ended(uid) || is_gone(uid)) {
            if paused.contains_key(&uid) {
                continue;
            }
            if let Err(error) = claims.take_back(&uid).await {
                tracing::info!(uid, %error, "a claim of a terminated pod is still in use");
                paused.insert(uid, now + Duration::from_secs(CSI_RETRY_S));
            }
        }
        if claims.state().withdraw_at.take_if(|at| *at <= now).is_some()
            && let Err(error) = claims.withdraw(&shared.config.node_name).await
        {
            tracing::info!(%error, "failed to withdraw the devices of unregistered drivers");
            claims.state().withdraw_soon(&shared.env);
        }
    }
}

impl Claims {
    /// Removes what drivers have said of this node's devices and then left: pods would wait here for them.
    async fn withdraw(&self, node: &str) -> ClientResult<()> {
        let slices = self.client.resource::<ResourceSlice>();
        let on_node = ListOptions { field_selector: Some(format!("spec.nodeName={node}")), ..ListOptions::default() };
        let offered = slices.list_all(&on_node).await?.items;
        let drivers: BTreeSet<&str> = offered.iter().map(|slice| slice.spec.driver.as_str()).collect();
        for driver in drivers.into_iter().filter(|driver| self.driver(driver).is_err()) {
            let selector = Some(format!("spec.nodeName={node},spec.driver={driver}"));
            let of_driver = ListOptions { field_selector: selector, ..ListOptions::default() };
            slices.delete_collection(&DeleteOptions::default(), &of_driver).await?;
            tracing::info!(driver, "withdrew the devices of an unregistered driver");
        }
        Ok(())
    }
}
