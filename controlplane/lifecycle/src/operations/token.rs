use std::time::Duration;

use super::JoinRequest;
use crate::{Error, Role, master::MasterKeys, new_secret, record::Record};

/// How long machines can join with a token. A master's token gives all keys of the cluster.
pub fn default_ttl(role: Role) -> Duration {
    Duration::from_secs(3_600 * if role == Role::Master { 2 } else { 24 })
}

/// Makes a token, and returns the command that joins with it.
pub async fn join_line(keys: &MasterKeys, role: Role, ttl: Duration) -> Result<JoinRequest, Error> {
    let env = keys.pki.env();
    let token = new_secret(env.random());
    let expires = env.unix_time_s().saturating_add(i64::try_from(ttl.as_secs()).unwrap_or(i64::MAX));
    let record = keys.store()?.update(|record| record.add_token(&token, role, expires)).await?.record;
    let host = record.settings.virtual_ip.unwrap_or(keys.machine.address);
    Ok(JoinRequest::new(&host.to_string(), role, &token, &record.keys.ca_hash()))
}

pub async fn revoke_tokens(keys: &MasterKeys) -> Result<(), Error> {
    let revoke = |record: &mut Record| {
        record.drop_tokens();
        Ok(())
    };
    keys.store()?.update(revoke).await.map(drop)
}
