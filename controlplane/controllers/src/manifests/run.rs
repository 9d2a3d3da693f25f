//! Follows the directory, applies it when it changes and at intervals, and reports what fails.

use std::{convert::Infallible, path::Path, time::Duration};

use keelstone_client::{Client, EventRecorder, EventType, ObjectRef};
use keelstone_env::Backoff;
use tokio::time::sleep;

use super::{
    apply,
    directory::{self, Files},
    plan::{self, Failures},
};
use crate::constants::{MANIFESTS_APPLY_S, MANIFESTS_POLL_S};

/// Also the source of its events.
const FIELD_MANAGER: &str = "keelstone-manifests";

/// Runs until it is dropped. `client` may write anything, but only while the master `host` leads the controllers.
pub async fn keep_applied(client: &Client, directory: &Path, host: &str) -> Infallible {
    let (client, env) = (client.named(FIELD_MANAGER), client.env());
    let events = EventRecorder::new(&client, FIELD_MANAGER, host);
    let mut retries = Backoff::from_secs(MANIFESTS_POLL_S, MANIFESTS_APPLY_S);
    let (mut settled, mut before, mut failed) = (Files::new(), Files::new(), Failures::default());
    let mut due = env.now();
    loop {
        let (disk, path) = (env.disk().clone(), directory.to_owned());
        let now = env.offload(move || directory::read(&*disk, &path)).await;
        let latest = plan::settle(&settled, &before, &now);
        if latest != settled {
            failed.0.retain(|file, _| latest.get(file) == settled.get(file));
            retries.reset();
            due = env.now();
        }
        (settled, before) = (latest, now);
        if env.now() >= due {
            let failures = apply::all(&client, settled.clone()).await;
            // A first failure is often brief, as when a new kind is not served yet.
            for (file, all) in failures.0.iter().filter(|(file, _)| failed.0.contains_key(*file)) {
                report(&events, file, all);
            }
            let pause = if failures.0.is_empty() { Duration::from_secs(MANIFESTS_APPLY_S) } else { retries.advance() };
            (failed, due) = (failures, env.now() + pause);
        }
        sleep(Duration::from_secs(MANIFESTS_POLL_S)).await;
    }
}

fn report(events: &EventRecorder, file: &Path, failures: &[String]) {
    let why = match failures {
        [] => return,
        [only] => only.clone(),
        [first, rest @ ..] => format!("{first} (and {} more)", rest.len()),
    };
    tracing::warn!(file = %file.display(), why, "a manifest cannot be applied");
    let lease = ObjectRef {
        api_version: "coordination.k8s.io/v1".into(),
        kind: "Lease".into(),
        namespace: "kube-system".into(),
        name: "kube-controller-manager".into(),
        // Each file gets its own series of events, and its own rate limit.
        field_path: file.file_name().unwrap_or_default().to_string_lossy().into_owned(),
        ..ObjectRef::default()
    };
    events.event(&lease, EventType::Warning, "ManifestFailed", format!("{}: {why}", file.display()));
}
