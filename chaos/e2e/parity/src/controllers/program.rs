//! The steps of a program. Where a step picks an object, it counts in the order of the [state](super::state), which is the
//! same in both clusters. A step that finds nothing to pick does nothing.

use serde::{Deserialize, Serialize};
use serde_json::Value;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Program {
    /// The number of nodes. Each has the label `program`, with the program's namespace as its value.
    pub(super) nodes: usize,
    /// Pods fail in the future, so a Job's backoff never expires. Otherwise it has always expired.
    pub(super) backs_off: bool,
    /// It is created before the first step.
    pub(super) workload: Value,
    pub(super) steps: Vec<Step>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) enum Step {
    /// A merge patch of the workload, or of its status if the patch has one.
    Patch(Value),
    /// Deletes the workload.
    Delete(Dependents),
    /// Creates the workload again.
    Recreate,
    Create(Value),
    /// Creates an object whose controller is the workload, as `kubectl create job --from` does.
    CreateOwned(Value),
    /// Deletes an object of this kind.
    Remove {
        kind: String,
        pick: usize,
    },
    /// A merge patch of an object of this kind. A `uid` in a `claimRef` becomes the workload's.
    Change {
        kind: String,
        pick: usize,
        patch: Value,
    },
    /// Gives a Secret another owner.
    Own {
        owner: usize,
        dependent: usize,
        blocks: bool,
    },
    Node {
        pick: usize,
        patch: Value,
    },
    /// All pods that have not started become ready.
    Start,
    /// All terminating pods stop and are removed.
    Stop,
    Pod {
        pick: usize,
        event: PodEvent,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum Dependents {
    Background,
    Foreground,
    Orphan,
}

/// What happens to one pod that has not finished.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum PodEvent {
    /// Its node reports this.
    Is(Report),
    /// It is deleted, and stays terminating until a [`Step::Stop`].
    Deleted,
    /// It is evicted through the API, which a PodDisruptionBudget may refuse.
    Drained,
    /// It is deleted without a grace period.
    Vanishes,
    /// It loses the label that its controller selects.
    Relabeled,
    /// Somebody creates a copy without an owner.
    Copied,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Report {
    Ready,
    /// Ready, but not yet for `minReadySeconds`.
    Warming,
    Unready,
    /// Its container was restarted once more.
    Restarted,
    /// Ready, with the condition `DisruptionTarget` of a deletion that did not follow.
    Spared,
    Exited(i32),
    /// Failed, with the condition `DisruptionTarget`.
    Evicted,
}
