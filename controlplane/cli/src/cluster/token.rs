use std::time::Duration;

use clap::Args;
use keelstone_lifecycle::{
    Role,
    master::MasterKeys,
    operations::{default_ttl, join_line, revoke_tokens},
};

use super::master_keys;
use crate::{commands::duration, failure::Failure};

#[derive(Args)]
pub struct TokenArguments {
    /// Creates a token for masters instead of workers.
    #[arg(long)]
    master: bool,
    /// The time until the token expires [default: 24h for workers, 2h for masters].
    #[arg(long, value_parser = duration)]
    ttl: Option<Duration>,
    /// Revokes all join tokens instead of creating one.
    #[arg(long, conflicts_with_all = ["master", "ttl"])]
    revoke_all: bool,
}

pub async fn run(arguments: TokenArguments) -> Result<(), Failure> {
    let keys = master_keys()?;
    if arguments.revoke_all {
        revoke_tokens(&keys).await?;
        println!("all join tokens are revoked");
        return Ok(());
    }
    let role = if arguments.master { Role::Master } else { Role::Worker };
    println!("{}", join_line(&keys, role, arguments.ttl.unwrap_or(default_ttl(role))).await?);
    Ok(())
}

/// Prints a line for each role.
pub(super) async fn print_join_lines(keys: &MasterKeys) -> Result<(), Failure> {
    for (role, ttl) in [Role::Master, Role::Worker].map(|role| (role, default_ttl(role))) {
        let line = join_line(keys, role, ttl).await?;
        println!("\nTo add a {role}, run this on it within {} hours:\n\n  {line}", ttl.as_secs() / 3_600);
    }
    Ok(())
}
