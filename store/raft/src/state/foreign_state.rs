//! Another member's state, taken in place of this one's.

use std::sync::Arc;

use keelstone_env::Env;
use keelstone_mvcc::{Mvcc, MvccError};
use tonic::Streaming;

use crate::{
    RaftConfig, RaftError, peer,
    state::{
        repair::DAMAGED,
        snapshot::{SnapshotHandle, Spooled},
        state_machine::applied_out,
    },
    transport::{client::Client, service},
    types::SnapshotMeta,
};

/// The state of another member as of `meta`, which that member has begun to send.
pub(crate) struct ForeignState {
    parts: Streaming<peer::SnapshotRequest>,
    meta: SnapshotMeta,
}

impl ForeignState {
    /// Asks for a state in which everything up to entry `index` is applied.
    pub(crate) async fn ask(client: &mut Client, index: u64) -> Result<Self, RaftError> {
        let mut parts = client.fetch_state(peer::FetchStateRequest { index }).await.map_err(unknown)?.into_inner();
        let (_, meta) = service::receive_head(&mut parts).await.map_err(unknown)?;
        match meta.last_log_id.is_some_and(|log_id| log_id.index() >= index) {
            true => Ok(Self { parts, meta }),
            false => Err(RaftError::Unknown("the state is too old".into())),
        }
    }

    /// Whether it has member `id` among the members.
    pub(crate) fn lists(&self, id: u64) -> bool {
        self.meta.last_membership.membership().get_node(&id).is_some()
    }

    /// Receives it and replaces the state with it, durably; returns the index of the last entry that it covers.
    ///
    /// # Errors
    /// `Fatal` if the damage is such that nothing can be put in its place.
    pub(crate) async fn take(mut self, env: &Env, config: &RaftConfig, mvcc: &Arc<Mvcc>) -> Result<u64, RaftError> {
        let spooled = service::receive(env, config.incoming_dir(), &mut self.parts).await.map_err(unknown)?;
        install(env, mvcc, self.meta, spooled).await
    }
}

pub(crate) fn unknown(status: tonic::Status) -> RaftError {
    RaftError::Unknown(status.message().to_owned())
}

async fn install(env: &Env, mvcc: &Arc<Mvcc>, meta: SnapshotMeta, spooled: Spooled) -> Result<u64, RaftError> {
    let Some(log_id) = meta.last_log_id else { return Err(RaftError::Unknown("the state is empty".into())) };
    let applied = applied_out(&log_id, &meta.last_membership);
    let mvcc = Arc::clone(mvcc);
    let installed = env.offload(move || SnapshotHandle::Spooled(spooled).install(&mvcc, applied)).await;
    installed.map_err(|error| {
        let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<MvccError>());
        match cause.is_some_and(MvccError::is_damage) {
            true => RaftError::Fatal(format!("{error}: {DAMAGED}")),
            false => RaftError::Unknown(error.to_string()),
        }
    })?;
    Ok(log_id.index())
}
