//! Writes into a Secret the day on which its token was used.

use keelstone_access::authn::token_use::{Day, LAST_USED, TRACKING, is_recorded};
use keelstone_machinery::{meta, status::ApiResult};
use serde_json::json;

use super::{ApiCaller, SYSTEM_MAPS, objects::create};
use crate::{constants::BOOTSTRAP_RETRY, state::State};

/// Says since when uses are recorded, unless that is said already: nothing is known of a token's use before that day.
pub async fn announce(state: &State, caller: &ApiCaller) -> ApiResult<()> {
    if caller.read(&format!("{SYSTEM_MAPS}/{TRACKING}")).await?.is_some() {
        return Ok(());
    }
    let since = Day::of(state.env.unix_time_s()).to_string();
    let map =
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": TRACKING}, "data": {"since": since}});
    create(caller, SYSTEM_MAPS, &map).await
}

/// A use that cannot be recorded is dropped: the token's next use is noted again.
pub async fn record_forever(state: &State, caller: &ApiCaller) {
    loop {
        for (namespace, name) in state.authenticator.uses().take().await {
            let path = format!("/api/v1/namespaces/{namespace}/secrets/{name}");
            if let Err(error) = record(caller, &path, Day::of(state.env.unix_time_s())).await {
                tracing::info!(namespace, name, %error, "the use of a Secret's token was not recorded");
                tokio::time::sleep(BOOTSTRAP_RETRY).await;
            }
        }
    }
}

async fn record(caller: &ApiCaller, path: &str, today: Day) -> ApiResult<()> {
    let Some(mut secret) = caller.read(path).await?.filter(|secret| !is_recorded(secret, today)) else { return Ok(()) };
    meta::set_label(&mut secret, LAST_USED, Some(&today.to_string()));
    caller.update(path, &secret).await.map(drop)
}
