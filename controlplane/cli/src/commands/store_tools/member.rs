use std::path::PathBuf;

use clap::{Args, Subcommand};
use keelstone_env::Env;
use keelstone_store_server::{AddedMember, MemberAdmin, has_log};

use super::client::ClientFlags;
use crate::{commands::store::log_dir, failure::Failure};

#[derive(Args)]
pub struct MemberArguments {
    #[command(flatten)]
    client: ClientFlags,
    #[command(subcommand)]
    command: MemberCommand,
}

/// A member is named by its id in hexadecimal or by its name.
#[derive(Subcommand)]
enum MemberCommand {
    /// Lists the members: id, name, role, peer URLs, client URLs.
    List,
    /// Adds a member and prints the flags to start it with; it votes once it has caught up.
    Add {
        /// The member's name.
        name: String,
        /// The member's peer URL.
        peer_url: String,
        /// Keeps the member a learner until `promote`.
        #[arg(long)]
        learner: bool,
    },
    /// Admits a member that is about to start with an empty data directory: a new member, or the replacement of a
    /// member with the same name.
    Join {
        /// The member's name.
        name: String,
        /// The member's peer URL.
        peer_url: String,
        /// The member's data directory. If it contains a log, the member has already joined and nothing is done.
        #[arg(long)]
        data_dir: Option<PathBuf>,
    },
    /// Removes a member permanently.
    Remove {
        /// The member's name or hexadecimal id.
        member: String,
    },
    /// Changes a member's peer URL.
    Update {
        /// The member's name or hexadecimal id.
        member: String,
        /// The new peer URL.
        peer_url: String,
    },
    /// Promotes a learner that has caught up to a voting member.
    Promote {
        /// The member's name or hexadecimal id.
        member: String,
    },
    /// Removes a dead member and adds its replacement, which starts with an empty data directory.
    Replace {
        /// The member's name or hexadecimal id.
        member: String,
        /// The replacement's peer URL [default: the dead member's].
        #[arg(long)]
        peer_url: Option<String>,
    },
}

pub async fn run(arguments: MemberArguments) -> Result<(), Failure> {
    let env = Env::os();
    let reached = arguments.client.connection(&env).await?;
    let admin = MemberAdmin::new(&env, &reached.endpoints, reached.tls.as_ref(), reached.token.as_deref())?;
    match arguments.command {
        MemberCommand::List => {
            for member in admin.list().await? {
                let role = if member.is_learner { "learner" } else { "voter" };
                let (name, peers) = (super::named(&member.name), member.peer_ur_ls.join(" "));
                println!("{:x}\t{name}\t{role}\t{peers}\t{}", member.id, member.client_ur_ls.join(" "));
            }
        }
        MemberCommand::Add { name, peer_url, learner } => say(&name, &admin.add(&name, &peer_url, learner).await?),
        MemberCommand::Join { name, data_dir: Some(dir), .. } if has_log(&env, &log_dir(&env, &dir))? => {
            println!("{name} already has data in {}", dir.display());
        }
        MemberCommand::Join { name, peer_url, .. } => {
            admin.join(&name, &peer_url).await?;
            println!("{name} may start");
        }
        MemberCommand::Remove { member } => {
            let id = admin.find(&member).await?.id;
            admin.remove(id).await?;
            println!("removed {id:x}");
        }
        MemberCommand::Update { member, peer_url } => {
            let id = admin.find(&member).await?.id;
            admin.update(id, &peer_url).await?;
            println!("updated {id:x}");
        }
        MemberCommand::Promote { member } => {
            let id = admin.find(&member).await?.id;
            admin.promote(id).await?;
            println!("promoted {id:x}");
        }
        MemberCommand::Replace { member, peer_url } => {
            let name = admin.find(&member).await?.name;
            say(&name, &admin.replace(&member, peer_url.as_deref()).await?);
        }
    }
    Ok(())
}

fn say(name: &str, added: &AddedMember) {
    println!("added {:x}; start it with an empty data directory and", added.id);
    println!("--name {name} --initial-cluster {} --initial-cluster-state existing", added.initial_cluster);
}
