use std::sync::Arc;

use crate::{
    framework::{Judge, Plugin},
    pod_info::PodInfo,
    snapshot::Snapshot,
};

/// Kubernetes has no such plugin, and no profile turns it off.
pub const UNSUPPORTED: &str = "Unsupported";

/// Refuses pods that use a feature which this scheduler lacks, rather than placing them wrongly.
pub struct Unsupported;

impl Plugin for Unsupported {
    fn name(&self) -> &'static str {
        UNSUPPORTED
    }

    fn prepare(&self, pod: &Arc<PodInfo>, _: &Snapshot) -> Result<Option<Box<dyn Judge>>, String> {
        if pod.spec().scheduling_group.is_some() {
            return Err("scheduling groups are not supported by this scheduler".into());
        }
        Ok(None)
    }
}
