//! The task by which a member that has started asks the others whether it may take part, and stand for election: as a
//! founder ([`founding`]), after a restore or a recovery ([`restored`]), or on a log that may lack entries ([`stale_log`]).

mod founding;
mod restored;
mod stale_log;

use std::{
    future::Future,
    sync::{Arc, atomic::Ordering},
};

pub(crate) use stale_log::leave_reused_term;

use crate::{RaftError, constants::FORMATION_INTERVAL, core::Core, members::succession::check_successors};

pub(crate) async fn run(core: Arc<Core>) {
    match check(&core).await {
        Ok(()) => core.open_candidacy(),
        Err(RaftError::Stopped) => {}
        Err(error) => core.fail(&error.to_string()),
    }
}

async fn check(core: &Core) -> Result<(), RaftError> {
    let is_founder = core.config.bootstrap && !core.takes_part.load(Ordering::Acquire) && core.is_fresh();
    if is_founder && !core.owner().catching_up {
        if founding::may_found(core).await? {
            return core.initialize().await;
        }
        core.update_owner(|owner| owner.catching_up = true).await?;
    }
    restored::check_old_cluster(core).await?;
    if core.owner().catching_up {
        stale_log::check_lone_copy(core).await?;
        stale_log::catch_up(core).await?;
    }
    core.take_part()?;
    // Members that a recovery has left behind may be a quorum among themselves.
    check_successors(core, &core.describe_others().await).await
}

/// Repeats `ask` until it has an answer, and logs once for whom this member waits.
async fn poll<T, F>(waits_for: &str, ask: impl Fn() -> F) -> Result<T, RaftError>
where
    F: Future<Output = Result<Option<T>, RaftError>>,
{
    let mut is_logged = false;
    loop {
        if let Some(answer) = ask().await? {
            return Ok(answer);
        }
        if !std::mem::replace(&mut is_logged, true) {
            tracing::info!("this member waits for {waits_for}");
        }
        tokio::time::sleep(FORMATION_INTERVAL).await;
    }
}
