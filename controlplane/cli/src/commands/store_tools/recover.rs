use std::{path::PathBuf, sync::Arc};

use clap::Args;
use keelstone_env::Env;
use keelstone_store_server::{Recovery, plan_recovery, recover};

use crate::{
    commands::store::{log_dir, open_engine},
    failure::Failure,
};

#[derive(Args)]
pub struct RecoverArguments {
    /// The data directory of the surviving member whose last log entry has the highest term, and then the highest
    /// index.
    #[arg(long)]
    data_dir: PathBuf,
    /// Performs the recovery. Without this flag the command is a dry run that reports which writes may be lost.
    #[arg(long)]
    yes: bool,
}

pub async fn run(arguments: RecoverArguments) -> Result<(), Failure> {
    let (env, data_dir) = (Env::os(), arguments.data_dir);
    let log_dir = log_dir(&env, &data_dir);
    if !env.disk().exists(&log_dir.join("wal")) {
        return Err(Failure::Usage(format!("{} contains no member data", data_dir.display())));
    }
    let in_use = |(Failure::Usage(error) | Failure::Failed(error))| {
        let dir = data_dir.display();
        Failure::Failed(format!("cannot open {dir}; is it in use by a running member? {error}"))
    };
    let engine = open_engine(&data_dir).map_err(in_use)?;
    let found = match arguments.yes {
        true => recover(&env, &log_dir, Arc::clone(&engine)).await?,
        false => plan_recovery(&env, &log_dir, Arc::clone(&engine)).await?,
    };
    say(&found);
    match arguments.yes {
        true => println!("done: start this member as before, and add the others with empty data directories"),
        false => println!("nothing was changed; pass --yes to recover"),
    }
    Ok(())
}

fn say(found: &Recovery) {
    println!("member {:x} of cluster {:x}", found.member_id, found.cluster_id);
    let Recovery { last_index, last_term, committed_index, .. } = found;
    println!("last entry {last_index}, known to be committed up to {committed_index}");
    println!(
        "the last entry is of term {last_term}; a member with a higher term has newer data, even at a lower index"
    );
    for (id, name) in &found.left_behind {
        println!("left behind: {id:x} {}", super::named(name));
    }
    println!(
        "LOST: whatever the cluster acknowledged after entry {last_index} or after term {last_term}. Clients may have seen it."
    );
    if found.committed_index < found.last_index {
        let first = found.committed_index + 1;
        println!("Entries {first} to {} may never have been acknowledged; they are kept.", found.last_index);
    }
}
