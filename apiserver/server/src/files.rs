//! Configuration files that are read again when they change.

use std::{path::Path, sync::Arc};

use keelstone_env::Env;
use tokio::{sync::watch, time::sleep};

use crate::{constants::CONFIGURATION_POLL_INTERVAL, state::State};

/// The text of a file.
///
/// # Errors
/// Why it cannot be read, with its name.
pub fn text(env: &Env, file: &Path) -> Result<String, String> {
    keelstone_env::text::read(&**env.disk(), file).map_err(|error| format!("{}: {error}", file.display()))
}

/// Reads `what` again and again, and has `take` take it when it has changed, until the server stops. What has an error
/// changes nothing.
pub async fn follow<T: Clone + PartialEq + Send + 'static>(
    state: Arc<State>,
    mut stop: watch::Receiver<bool>,
    what: &'static str,
    read: fn(&State) -> Result<T, String>,
    take: fn(&State, T) -> Result<(), String>,
) {
    let following = async {
        let mut seen = read(&state);
        loop {
            sleep(CONFIGURATION_POLL_INTERVAL).await;
            let of = state.clone();
            let now = state.env.offload(move || read(&of)).await;
            if now == seen {
                continue;
            }
            match now.clone().and_then(|found| take(&state, found)) {
                Ok(()) => tracing::info!("the configuration of {what} has changed"),
                Err(why) => tracing::error!(%why, "keeping the previous configuration of {what}"),
            }
            seen = now;
        }
    };
    tokio::select! {
        biased;
        // A sender that is gone means that the server is gone too.
        _ = stop.wait_for(|stopped| *stopped) => {}
        () = following => {}
    }
}
