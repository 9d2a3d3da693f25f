//! The phase of a pod, from its containers' statuses. Pure.

use k8s_openapi::api::core::v1::{Container, ContainerStatus};

use super::view::{Next, View, is_sidecar};

/// Where a container stands in its pod's life.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stand {
    Unstarted,
    Running { started: bool },
    Ended { well: bool, repeated: bool },
}

fn stand(view: &View, container: &Container, statuses: &[ContainerStatus]) -> Stand {
    let status = statuses.iter().find(|s| s.name == container.name);
    let (state, last) = (status.and_then(|s| s.state.as_ref()), status.and_then(|s| s.last_state.as_ref()));
    if state.is_some_and(|s| s.running.is_some()) {
        return Stand::Running { started: status.is_some_and(|s| s.started == Some(true)) };
    }
    let end = [state, last].into_iter().flatten().find_map(|s| s.terminated.as_ref());
    match end {
        Some(end) => {
            let repeated = !matches!(view.next(container), Next::Done { .. });
            Stand::Ended { well: end.exit_code == 0, repeated }
        }
        None => Stand::Unstarted,
    }
}

/// `statuses` covers all containers. `Succeeded` or `Failed` is reported only once nothing runs any more.
pub(super) fn phase(view: &View, statuses: &[ContainerStatus]) -> &'static str {
    if let Some(phase) = view.ended_phase() {
        return phase;
    }
    let mains: Vec<Stand> = view.mains().iter().map(|c| stand(view, c, statuses)).collect();
    let well = mains.iter().all(|s| matches!(s, Stand::Ended { well: true, .. }));
    if view.is_quiet() {
        if view.memory.failed.is_some() || view.init_failed() {
            return "Failed";
        }
        if view.pod.metadata.deletion_timestamp.is_some() {
            return if well { "Succeeded" } else { "Failed" };
        }
    }
    let inits: Vec<(bool, Stand)> = view.inits().iter().map(|c| (is_sidecar(c), stand(view, c, statuses))).collect();
    let init_pending = inits.iter().any(|(sidecar, stand)| match (sidecar, stand) {
        (_, Stand::Ended { .. }) => false,
        (true, Stand::Running { started: true }) => false,
        // A sidecar may start anew beside main containers.
        (true, _) => !view.has_begun(),
        (false, _) => true,
    });
    let goes_on = |stand: &Stand| matches!(stand, Stand::Running { .. } | Stand::Ended { repeated: true, .. });
    let sidecar_runs = inits.iter().any(|(_, stand)| matches!(stand, Stand::Running { .. }));
    if init_pending || mains.contains(&Stand::Unstarted) {
        "Pending"
    } else if mains.iter().any(goes_on) || sidecar_runs {
        "Running"
    } else if well {
        "Succeeded"
    } else {
        "Failed"
    }
}
