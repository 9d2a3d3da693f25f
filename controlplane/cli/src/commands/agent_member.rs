//! What an agent does as a member of a cluster that has a record: it follows the cluster's configuration.

use std::{path::Path, time::Duration};

use keelstone_lifecycle::{
    Role,
    config::{ClusterConfig, INGRESS},
    worker::Member,
};

use crate::{
    cluster::Systemd,
    config::{Flags, cluster::Reader},
    skew,
};

/// How often the worker's own file is read again while a mistake in it delays the restart.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// How long an agent that cannot start waits for corrected settings. Without the wait it would exit before it gets them.
pub const CORRECTION_TIME: Duration = Duration::from_secs(5);

/// Returns when the agent should exit, so that it is started again with other flags.
pub async fn settings_change(member: &Member, flags: &Flags) {
    loop {
        let config = member.wait_for_config(|config| config.flags_of(Role::Worker) != flags.cluster).await;
        let reader = Reader::of(flags);
        match keelstone_env::Env::os().offload(move || reader.check_agent(&config)).await {
            Ok(()) => {
                // The next start cannot tell that the key has been removed.
                follow_ingress(member, flags).await;
                return tracing::info!("the cluster's settings have changed: this agent restarts");
            }
            Err(why) => tracing::warn!(why, "this agent cannot restart with the cluster's settings"),
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// The work of an agent that serves. It never returns.
pub async fn serve(member: &Member, flags: &Flags, root_dir: &Path, port: u16) {
    member.open_tunnels(port);
    follow_ingress(member, flags).await;
    let is_finalized = async { member.wait_for_config(ClusterConfig::is_finalized).await.is_finalized() };
    skew::note_start_when_finalized(root_dir.into(), is_finalized).await;
    std::future::pending().await
}

/// An agent that has started without the key `ingress` leaves the unit as it was installed.
async fn follow_ingress(member: &Member, flags: &Flags) {
    if !flags.cluster.contains_key(INGRESS) {
        return;
    }
    let (settings, who) = (member.settings(), member.identity());
    let env = keelstone_env::Env::os();
    if let Err(error) = env.offload(move || Systemd::default().follow_ingress(&settings, &who)).await {
        tracing::warn!(%error, "cannot apply the setting `ingress`: run `keelstone join` on this worker again");
    }
}
