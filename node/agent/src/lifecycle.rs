//! Lifecycle hooks: postStart after a container has started, preStop before it is asked to end. A hook's
//! output may be a secret, and any user who may read the pod's namespace reads its events: they only say that
//! the hook failed, and its exit code.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use k8s_openapi::api::core::v1::{Container, LifecycleHandler, Pod};
use keelstone_client::{EventType, Object};
use tokio::{
    sync::watch,
    task::AbortHandle,
    time::{Instant, timeout_at},
};

use crate::{agent::Shared, constants::GRACE_S_MAX, probes::http, worker::reference};

/// The TLS error that a client gets from a server that speaks plain HTTP.
const NOT_TLS: &str = "InvalidContentType";

/// Runs the postStart hook, however long it takes; false if it failed, which is reported as an event.
pub async fn post_start(shared: &Shared, pod: &Pod, container: &Container, id: &str) -> bool {
    let Some(hook) = container.lifecycle.as_ref().and_then(|l| l.post_start.as_ref()) else { return true };
    let ran = run(shared, pod, container, hook, id, Duration::from_secs(GRACE_S_MAX)).await;
    if let Err(said) = &ran {
        tell(shared, pod, container, "FailedPostStartHook", &format!("PostStartHook failed{said}"));
    }
    ran.is_ok()
}

/// The preStop hooks that were begun, by container id. Each runs once, however often the stop of its container is begun
/// anew, and as long as it may: the time for it can shrink while it runs.
#[derive(Default)]
pub struct PreStops(Mutex<BTreeMap<String, Begun>>);

struct Begun {
    /// The channel's sender is dropped when the hook ends.
    ended: watch::Receiver<()>,
    task: AbortHandle,
}

impl PreStops {
    fn begun(&self) -> MutexGuard<'_, BTreeMap<String, Begun>> {
        self.0.lock().expect("no panic under this lock")
    }

    /// Begins the hook of a container, if it has one and there is time.
    pub fn begin(&self, shared: &Arc<Shared>, pod: &Arc<Pod>, container: &Container, id: &str, until: Instant) {
        let limit = until.saturating_duration_since(shared.env.now());
        let Some(hook) = container.lifecycle.as_ref().and_then(|l| l.pre_stop.clone()) else { return };
        let mut begun = self.begun();
        if limit.is_zero() || begun.contains_key(id) {
            return;
        }
        let (running, ended) = watch::channel(());
        let task = {
            let (shared, pod, container, id) = (shared.clone(), pod.clone(), container.clone(), id.to_owned());
            shared.tasks.clone().spawn(async move {
                if let Err(said) = run(&shared, &pod, &container, &hook, &id, limit).await {
                    tell(&shared, &pod, &container, "FailedPreStopHook", &format!("PreStopHook failed{said}"));
                }
                drop(running);
            })
        };
        begun.insert(id.to_owned(), Begun { ended, task: task.abort_handle() });
    }

    /// Waits until the hook of a container is over. Then, or at `until`, it runs no more.
    pub async fn ended(&self, id: &str, until: Instant) {
        let begun = self.begun().get(id).map(|hook| (hook.ended.clone(), hook.task.clone()));
        let Some((mut ended, task)) = begun else { return };
        if timeout_at(until, ended.changed()).await.is_err() {
            task.abort();
        }
    }

    /// The container is gone.
    pub fn forget(&self, id: &str) {
        self.begun().remove(id);
    }
}

fn tell(shared: &Shared, pod: &Pod, container: &Container, reason: &str, said: &str) {
    shared.events.event(&reference(pod, &container.name), EventType::Warning, reason, said.to_owned());
}

/// # Errors
/// The detail of the failure that everybody may know: `: exit code 3`, or nothing.
async fn run(
    shared: &Shared,
    pod: &Pod,
    container: &Container,
    hook: &LifecycleHandler,
    id: &str,
    limit: Duration,
) -> Result<(), String> {
    if let Some(exec) = &hook.exec {
        let command = exec.command.clone().unwrap_or_default();
        return match shared.runtime.exec(id, &command, limit).await {
            Ok(output) if output.exit_code == 0 => Ok(()),
            Ok(output) => Err(format!(": exit code {}", output.exit_code)),
            Err(_) => Err(String::new()),
        };
    }
    if let Some(sleep) = &hook.sleep {
        let pause = Duration::from_secs(u64::try_from(sleep.seconds).unwrap_or(0));
        tokio::time::sleep(pause.min(limit)).await;
        return Ok(());
    }
    if let Some(action) = &hook.http_get {
        if !shared.runtime.has_network() {
            return Ok(());
        }
        let address = shared.sandboxes_of(pod.uid()).into_iter().find(|s| s.ready).map(|s| s.ip);
        let address = address.filter(|ip| !ip.is_empty()).unwrap_or_else(|| shared.config.address.clone());
        let mut answer = http::get(&shared.env, container, action, &address, "lifecycle", limit).await;
        if matches!(&answer, Err(http::Error::Failed(said)) if said.contains(NOT_TLS)) {
            // Older clusters have asked so whatever the scheme was, and some hooks count on it.
            let plain = k8s_openapi::api::core::v1::HTTPGetAction { scheme: None, ..action.clone() };
            answer = http::get(&shared.env, container, &plain, &address, "lifecycle", limit).await;
        }
        // Any answer will do.
        return answer.map(drop).map_err(|_| String::new());
    }
    // The API takes `tcpSocket`, which no node has ever run.
    Err(String::new())
}
