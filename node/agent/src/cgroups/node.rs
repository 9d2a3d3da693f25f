//! The cgroup of all pods, which keeps them from what is reserved for the machine's own programs.

use std::{io, sync::Arc, time::Duration};

use super::{Driver, LEAST, Limits, Qos, cpu_shares, set_limits};
use crate::{agent::Shared, config::AgentConfig, constants::PODS_CGROUP_RETRY_S, runtime::RuntimeError};

/// The limits of all pods together. The thresholds of eviction are not taken off: they are the room in which the agent
/// evicts before the kernel kills.
fn limits(config: &AgentConfig) -> Limits {
    let (mut cpu_millis, mut memory_bytes) = (config.capacity.cpu_millis, config.capacity.memory_bytes);
    for reserved in &config.settings.reserved {
        cpu_millis = cpu_millis.saturating_sub(reserved.cpu_millis);
        memory_bytes = memory_bytes.saturating_sub(reserved.memory_bytes);
    }
    let memory_bytes = i64::try_from(memory_bytes).unwrap_or(i64::MAX);
    Limits { cpu_shares: cpu_shares(cpu_millis.into()), cpu_quota_us: 0, memory_bytes }
}

/// Has the runtime limit all pods together, however long it takes.
pub async fn enforce_allocatable(shared: Arc<Shared>) {
    let (limits, mut told) = (limits(&shared.config), false);
    while let Err(error) = shared.runtime.limit_pods(&limits).await {
        // A runtime that is down is told by the node's status.
        if !told && !matches!(error, RuntimeError::Unavailable(_)) {
            tracing::warn!(%error, "pods can use up the memory and CPU that are reserved for the system");
            told = true;
        }
        tokio::time::sleep(Duration::from_secs(PODS_CGROUP_RETRY_S)).await;
    }
}

/// Sets the cgroup of all pods below `parent`, and that of the class BestEffort in it. Blocks.
pub fn set_pods(driver: Driver, parent: &str, limits: &Limits) -> io::Result<()> {
    set_limits(driver, &driver.of_class(parent, Qos::Guaranteed), limits)?;
    set_limits(driver, &driver.of_class(parent, Qos::BestEffort), &LEAST)
}
