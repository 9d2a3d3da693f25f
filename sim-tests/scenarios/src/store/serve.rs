use std::{sync::Arc, time::Duration};

use keelstone_store_server::StoreServer;
use keelstone_world::Host;

use crate::{
    member::{self, Members},
    plan::Plan,
    simulation::Shared,
};

/// Passwords are no secrets here.
const BCRYPT_COST: u32 = 4;

/// The software of a member's host. A process that ends by itself is told to the supervisor.
pub async fn serve(
    host: Host,
    names: Vec<String>,
    plan: Arc<Plan>,
    members: Members,
    shared: Shared,
) -> turmoil::Result {
    let (timing, tick) = (host.clone(), plan.knobs.tick());
    tokio::spawn(async move { timing.keep_time(tick).await });
    let ended = live(&host, &names, &plan, &members, &shared).await;
    let error = ended.err().map_or_else(|| "it ended by itself".to_owned(), |error| error.to_string());
    shared.exited(&host.name, &error);
    std::future::pending().await
}

async fn live(host: &Host, names: &[String], plan: &Plan, members: &Members, shared: &Shared) -> turmoil::Result {
    let env = host.env();
    let mut config = member::config(&host.name, names, &plan.knobs);
    members.configure(&mut config);
    config.history_retention = (plan.knobs.retention_ms > 0).then(|| Duration::from_millis(plan.knobs.retention_ms));
    config.bcrypt_cost = BCRYPT_COST;
    if plan.knobs.quota_kib > 0 {
        config.quota_bytes = plan.knobs.quota_kib << 10;
    }
    let (state, engine) = member::open_state(&env, &config, &plan.knobs).await?;
    let store = StoreServer::start(env, config, engine).await?;
    state.discard_damaged().await;
    members.follow(&host.name, &store, shared).await
}
