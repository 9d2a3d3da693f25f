use std::time::Duration;

use clap::Args;
use keelstone_env::Env;

use crate::{
    cluster::{master::MasterKeys, new_secret},
    commands::duration,
    host::Role,
    Failure,
};

const WORKER_TTL: Duration = Duration::from_secs(24 * 3_600);
/// A master's token gives all keys of the cluster.
const MASTER_TTL: Duration = Duration::from_secs(2 * 3_600);

#[derive(Args)]
pub struct TokenArguments {
    /// A token for masters, not for workers.
    #[arg(long)]
    master: bool,
    /// How long machines can join with the token [default: 24h for workers, 2h for masters].
    #[arg(long, value_parser = duration)]
    ttl: Option<Duration>,
    /// Ends all tokens, and makes none.
    #[arg(long, conflicts_with_all = ["master", "ttl"])]
    revoke_all: bool,
}

pub async fn run(arguments: TokenArguments) -> Result<(), Failure> {
    let keys = MasterKeys::installed()?;
    if arguments.revoke_all {
        let revoke = |record: &mut crate::cluster::record::Record| {
            record.drop_tokens();
            Ok(())
        };
        keys.store()?.update(revoke).await?;
        println!("no token is valid any more");
        return Ok(());
    }
    println!("{}", join_line(&keys, if arguments.master { Role::Master } else { Role::Worker }, arguments.ttl).await?);
    Ok(())
}

/// Makes a token, and returns the command that joins with it.
async fn join_line(keys: &MasterKeys, role: Role, ttl: Option<Duration>) -> Result<String, Failure> {
    let (flag, default_ttl) = match role {
        Role::Master => (" --master", MASTER_TTL),
        Role::Worker => ("", WORKER_TTL),
    };
    let (token, ttl_s) = (new_secret(), i64::try_from(ttl.unwrap_or(default_ttl).as_secs()).unwrap_or(i64::MAX));
    let expires = Env::os().unix_time_s().saturating_add(ttl_s);
    let record = keys.store()?.update(|record| record.add_token(&token, role, expires)).await?.record;
    let host = record.settings.virtual_ip.unwrap_or(keys.machine.address);
    Ok(format!("keelstone join {host}{flag} --token {token} --ca-hash {}", record.keys.ca_hash()))
}

/// Prints a line for each role.
pub(super) async fn print_join_lines(keys: &MasterKeys) -> Result<(), Failure> {
    for (role, ttl) in [(Role::Master, MASTER_TTL), (Role::Worker, WORKER_TTL)] {
        let line = join_line(keys, role, None).await?;
        println!("\nOn each further {role}, within {} hours:\n\n  {line}", ttl.as_secs() / 3_600);
    }
    Ok(())
}
