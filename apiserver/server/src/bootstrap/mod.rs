//! The objects that every cluster has from its first start on. Every master looks after them, so all steps may be
//! repeated and may meet another master doing the same.

mod caller;
mod defaults;
mod endpoints;
mod grants;
mod identity;
mod node_services;
mod objects;
mod storage;
mod token_uses;

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use keelstone_access::User;
use keelstone_machinery::status::ApiResult;
use keelstone_storage::Unreadable;
use serde_json::Value;
use tokio::sync::watch;

pub use caller::ApiCaller;

use crate::{
    allocate,
    constants::{BOOTSTRAP_RETRY, IDENTITY_INTERVAL, REPAIR_INTERVAL},
    local::LocalService,
    state::State,
};

/// The path of the config maps in kube-system.
pub const SYSTEM_MAPS: &str = "/api/v1/namespaces/kube-system/configmaps";

/// Creates what must exist, then keeps it so until `stop` says true.
pub async fn run(state: Arc<State>, mut stop: watch::Receiver<bool>) {
    let caller = ApiCaller::new(LocalService::new(state.clone(), User::api_server()));
    let work = async {
        first_start(&state, &caller).await;
        tokio::join!(
            repair_loop(&state, &caller),
            identity_loop(&state, &caller),
            token_uses::record_forever(&state, &caller)
        );
    };
    tokio::select! {
        biased;
        _ = stop.wait_for(|stopping| *stopping) => {}
        () = work => {}
    }
}

async fn ensure(state: &State, caller: &ApiCaller) -> ApiResult<()> {
    objects::ensure(caller, &state.config).await?;
    token_uses::announce(state, caller).await
}

async fn first_start(state: &State, caller: &ApiCaller) {
    loop {
        match ensure(state, caller).await {
            Ok(()) => break,
            // Waiting does not help. The repair loop tries again, when an administrator may have deleted the object.
            Err(error) if Unreadable::is_cause_of(&error) => {
                tracing::warn!(%error, "some bootstrap objects cannot be checked");
                break;
            }
            Err(error) => tracing::info!(%error, "failed to write the bootstrap objects; will retry"),
        }
        tokio::time::sleep(BOOTSTRAP_RETRY).await;
    }
    state.bootstrapped.store(true, Ordering::Release);
    tracing::info!(name = %state.config.name, "the bootstrap objects are in place");
}

async fn repair_loop(state: &State, caller: &ApiCaller) {
    loop {
        if let Err(error) = repair(state, caller).await {
            tracing::info!(%error, "the repair of Service IP and port allocations was postponed");
        }
        tokio::time::sleep(REPAIR_INTERVAL).await;
        if let Err(error) = ensure(state, caller).await {
            tracing::info!(%error, "failed to check the bootstrap objects; will retry");
        }
    }
}

async fn repair(state: &State, caller: &ApiCaller) -> ApiResult<()> {
    let now = state.env.unix_time_s();
    let list = caller.read("/api/v1/services").await?.unwrap_or(Value::Null);
    let services: Vec<&Value> = list["items"].as_array().into_iter().flatten().collect();
    let unreadable = state.registry.get("", "v1", "services").map(|store| store.unreadable("", usize::MAX));
    allocate::repair(&state.pools, &services, &unreadable.unwrap_or_default(), now).await
}

async fn identity_loop(state: &State, caller: &ApiCaller) {
    let mut masters = identity::Masters::new(state);
    let mut publisher = endpoints::Publisher::new(state.env.now());
    let (mut no_old_proxy_for, mut pause) = (Duration::ZERO, Duration::ZERO);
    loop {
        let is_leaving = state.drain.has_begun();
        if is_leaving {
            masters.withdraw_address();
        }
        if let Err(error) = masters.renew(caller).await {
            tracing::info!(%error, "this server's identity lease was not renewed");
        }
        match masters.live(caller).await {
            Ok(live) => {
                state.write_keys.send_replace(masters.write_keys().to_vec());
                if let Err(error) = publisher.keep(caller, live, state.env.now()).await {
                    tracing::info!(%error, "the endpoints of the Service kubernetes were not written");
                }
                if masters.all_authorize_nodes()
                    && let Err(error) = grants::take_back_from_nodes(&*state.lister, caller).await
                {
                    tracing::info!(%error, "failed to revoke the nodes' legacy permissions; will retry");
                }
                if masters.all_serve_network_view()
                    && let Err(error) = grants::take_back_whole_pods(&*state.lister, caller).await
                {
                    tracing::info!(
                        %error,
                        "failed to revoke the workers' legacy permission to read pods; will retry"
                    );
                }
                if masters.all_authorize_ingress()
                    && let Err(error) =
                        grants::take_back_from_ingress(&*state.lister, caller, pause, &mut no_old_proxy_for).await
                {
                    tracing::info!(%error, "failed to revoke the ingress proxies' legacy permissions; will retry");
                }
            }
            Err(error) => tracing::info!(%error, "identity leases cannot be read"),
        }
        pause = state.env.aligned(IDENTITY_INTERVAL, IDENTITY_INTERVAL);
        tokio::select! {
            biased;
            () = state.drain.begun(), if !is_leaving => {}
            () = tokio::time::sleep(pause) => {}
        }
    }
}
