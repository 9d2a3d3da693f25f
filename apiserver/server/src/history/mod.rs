//! The past of the cluster, read from this master's backup (docs/decisions/0033-history-reads-the-backup.md).

mod archive;
mod changes;
mod reach;
mod rights;
mod route;
mod view;

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError},
};

use http::Response;
use keelstone_access::Attributes;
use keelstone_history::Moment;
use keelstone_machinery::status::{ApiResult, ApiStatus};
use serde::Serialize;
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::{Instant, sleep_until, timeout},
};

use self::view::View;
pub use self::{
    archive::{Archive, KeyFilter, StoredChanges},
    rights::{permission, role},
    route::Route,
};
use crate::{
    body::Body,
    constants::{HISTORY_IDLE_TIME, HISTORY_REQUESTS_MAX, HISTORY_VIEWS_MAX, HISTORY_WAIT_MAX, RETRY_AFTER_S},
    context::Context,
    respond,
    state::State,
};

pub struct History {
    pub archive: OnceLock<Arc<dyn Archive>>,
    turns: Semaphore,
    recent: Mutex<Recent>,
}

#[derive(Default)]
struct Recent {
    /// The last one was used last.
    views: VecDeque<Arc<View>>,
    /// `None` while no task waits to drop the views.
    used: Option<Instant>,
}

/// A request that may read the past now.
pub struct Turn<'a> {
    archive: Arc<dyn Archive>,
    /// The oldest revision that its user may read.
    allowed_from: i64,
    _permit: SemaphorePermit<'a>,
}

impl Default for History {
    fn default() -> Self {
        Self { archive: OnceLock::new(), turns: Semaphore::new(HISTORY_REQUESTS_MAX), recent: Mutex::default() }
    }
}

impl History {
    fn recent(&self) -> MutexGuard<'_, Recent> {
        self.recent.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn view(&self, state: &State, archive: &dyn Archive, revision: i64) -> ApiResult<Arc<View>> {
        let at = moment(archive, revision).await?;
        let views = &mut self.recent().views;
        let known = views.iter().position(|view| view.at.revision == revision).and_then(|at| views.remove(at));
        let view = known.unwrap_or_else(|| Arc::new(View::new(state, archive, at)));
        views.push_back(view.clone());
        views.drain(..views.len().saturating_sub(HISTORY_VIEWS_MAX));
        Ok(view)
    }
}

/// Clients ask what they may do before they read, and such a review stores nothing.
fn is_self_review(context: &Context) -> bool {
    let info = &context.info;
    matches!(
        (info.group.as_str(), info.resource.as_str()),
        ("authorization.k8s.io", "selfsubjectaccessreviews" | "selfsubjectrulesreviews")
            | ("authentication.k8s.io", "selfsubjectreviews")
    )
}

/// Checks the user's rights and waits for a turn. That comes before priority and fairness, so that reads of the past which
/// wait for each other hold no seats that writes need. `None`: the request is answered from the present.
///
/// # Errors
/// 403; 405 for anything but a read of stored objects; 429; 501 without a backup.
pub async fn admit<'a>(state: &'a Arc<State>, context: &Context, asked: &Attributes) -> ApiResult<Option<Turn<'a>>> {
    if is_self_review(context) {
        return Ok(None);
    }
    let info = &context.info;
    if !info.is_read() || !["", "status", "scale"].contains(&info.subresource.as_str()) {
        let text = "the past is read-only, and has only objects: no logs, metrics or connections to pods";
        return Err(ApiStatus::new(405, "MethodNotAllowed", text));
    }
    let allowed_from = rights::oldest_revision(state, asked).await?;
    let archive = state.history.archive.get().cloned().ok_or_else(|| {
        ApiStatus::new(501, "NotImplemented", "this API server has no history: start its master with --backup-dir")
    })?;
    let permit = timeout(HISTORY_WAIT_MAX, state.history.turns.acquire()).await.ok().and_then(Result::ok);
    let busy = || ApiStatus::too_many_requests("Too many reads of the history, please try again later.", RETRY_AFTER_S);
    let permit = permit.ok_or_else(busy)?;
    if state.history.recent().used.replace(state.env.now()).is_none() {
        state.env.spawn(drop_views_when_idle(state.clone()));
    }
    Ok(Some(Turn { archive, allowed_from, _permit: permit }))
}

/// Answers a request that [`admit`] has let in.
///
/// # Errors
/// 410 for a moment that the backup lacks, and those of the same read in the present.
pub async fn answer(state: &Arc<State>, context: Context, turn: Turn<'_>) -> ApiResult<Response<Body>> {
    let (archive, allowed_from, path) = (&*turn.archive, turn.allowed_from, context.info.path.clone());
    match Route::of(&path).ok_or_else(ApiStatus::no_such_path)? {
        Route::Reach => json(state, reach::answer(state, &context, archive, allowed_from).await?).await,
        Route::Changes => json(state, changes::answer(state, &context, archive, allowed_from).await?).await,
        Route::View { revision, .. } if revision < allowed_from => {
            Err(rights::before_creation(&context.info.namespace))
        }
        Route::View { revision, path } => {
            state.history.view(state, archive, revision).await?.answer(state, context, path).await
        }
    }
}

async fn json(state: &State, message: impl Serialize + Send + 'static) -> ApiResult<Response<Body>> {
    let bytes = state.env.offload_background(move || serde_json::to_vec(&message)).await;
    let bytes = bytes.map_err(|error| ApiStatus::internal(error.to_string()))?;
    Ok(respond::bytes(http::StatusCode::OK, respond::JSON, bytes.into()))
}

/// A revision that a client has named. It may be newer than the backup.
async fn moment(archive: &dyn Archive, revision: i64) -> ApiResult<Moment> {
    let (_, newest) = archive.reach(revision).await?;
    if revision > newest {
        return Err(ApiStatus::expired(format!("this master's history ends at revision {newest}")));
    }
    archive.moment(revision).await
}

async fn drop_views_when_idle(state: Arc<State>) {
    let mut stop = state.stop.subscribe();
    loop {
        let due = {
            let recent = &mut *state.history.recent();
            match recent.used.map(|used| used + HISTORY_IDLE_TIME).filter(|due| *due > state.env.now()) {
                Some(due) => due,
                None => break *recent = Recent::default(),
            }
        };
        tokio::select! {
            biased;
            _ = stop.wait_for(|stopped| *stopped) => return,
            () = sleep_until(due) => {}
        }
    }
}
