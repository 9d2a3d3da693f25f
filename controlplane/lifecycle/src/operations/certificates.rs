use std::time::Duration;

use k8s_openapi::api::core::v1::Node;
use keelstone_client::{ListOptions, Object};
use tokio::time::{Instant, sleep};

use super::wait::PROGRESS_PERIOD;
use crate::{Error, FOLLOW_TIME, Host, kubeadm::objects, master::MasterKeys, record::Record, refuse};

/// Within this time after its certificates have changed, an agent gives all its pods new tokens.
const TOKEN_RENEWAL_TIME: Duration = Duration::from_secs(25);
const POLL_PERIOD: Duration = Duration::from_millis(200);

/// Replaces the CAs, the token key, and the certificates and secrets of all machines. `timeout` is for each step.
pub async fn rotate(host: &dyn Host, revoke_tokens: bool, timeout: Duration) -> Result<(), Error> {
    let (env, keys) = (host.env(), MasterKeys::installed(host.env())?);
    let is_imported = keys.record.settings.plan.imported.is_some();
    if is_imported && keys.record.rotation().is_none() {
        check_no_nodes(&keys).await?;
    }
    change_keys(host, |record| record.begin_rotation(env.random(), env.unix_time_s()), timeout).await?;
    if is_imported {
        let keys = MasterKeys::installed(env)?;
        objects::replace_cluster_info(&keys.api()?, &keys.record).await?;
    }
    if revoke_tokens {
        host.say("pods are getting new tokens");
        sleep(TOKEN_RENEWAL_TIME).await;
        let revoke = |record: &mut Record| {
            record.keys.drop_old_token_keys(i64::MAX);
            Ok(())
        };
        change_keys(host, revoke, timeout).await?;
    }
    Ok(())
}

/// The nodes of an imported cluster are kubelets that the record does not list.
async fn check_no_nodes(keys: &MasterKeys) -> Result<(), Error> {
    match &keys.api()?.resource::<Node>().list_all(&ListOptions::default()).await?.items[..] {
        [] => Ok(()),
        [first, ..] => refuse(format!(
            "a kubelet cannot follow a rotation, and must join again after it: first drain and `kubectl delete` all nodes, such \
             as {}",
            first.name()
        )),
    }
}

/// Waits until all machines have taken every step that follows from the change.
async fn change_keys(
    host: &dyn Host,
    change: impl FnMut(&mut Record) -> Result<(), Error>,
    timeout: Duration,
) -> Result<(), Error> {
    let keys = MasterKeys::installed(host.env())?;
    let mut record = keys.store()?.update(change).await?.record;
    let (mut step, mut since, mut next_progress) = (0, Instant::now(), Instant::now());
    while record.rotation().is_some() || !record.lagging().is_empty() {
        if step != record.keys.step {
            host.say(&format!("all machines {}", record.rotation().unwrap_or("drop the old keys")));
            (step, since, next_progress) = (record.keys.step, Instant::now(), Instant::now() + PROGRESS_PERIOD);
        }
        let lagging = record.lagging().join(", ");
        if since.elapsed() > timeout {
            return refuse(format!(
                "the rotation waits for {lagging}; it continues when they are running, or when you `keelstone remove` \
                 them"
            ));
        }
        if Instant::now() > next_progress {
            host.say(&format!("waiting for {lagging}"));
            next_progress += PROGRESS_PERIOD;
        }
        sleep(POLL_PERIOD).await;
        // The master's copy, because this command's certificate for the store becomes invalid with the old CA.
        record = std::cmp::max_by_key(record, keys.seal.read(&keys.pki)?, |record| record.serial);
    }
    Ok(())
}

/// Adds names or addresses to the API's certificate, and removes added ones. Returns those that all masters have.
pub async fn change_names(keys: &MasterKeys, added: &[String], removed: &[String]) -> Result<Vec<String>, Error> {
    let record = keys.store()?.update(|record| record.change_names(added, removed)).await?.record;
    if record.settings.added_names != keys.record.settings.added_names {
        sleep(FOLLOW_TIME).await;
    }
    Ok(record.settings.api_names())
}
