//! A pod that is stuck in its deletion, as on a lost node, must not keep its replacement out of the quota. Pure.

use std::{sync::Arc, time::Duration};

use k8s_openapi::{api::core::v1::Pod, jiff::Timestamp};

use crate::common::clock;

/// Shows the pods that are a grace period past their `deletionTimestamp` as ended, and says when the next one will be.
pub fn end_overdue(pods: &mut [Arc<Pod>], now: Timestamp) -> Option<Duration> {
    let mut next = None;
    for pod in pods {
        let Some(at) = &pod.metadata.deletion_timestamp else { continue };
        let due_s = at.0.as_second().saturating_add(pod.metadata.deletion_grace_period_seconds.unwrap_or(0));
        if now.as_second() < due_s {
            next = next.into_iter().chain([clock::seconds(due_s.saturating_sub(now.as_second()))]).min();
            continue;
        }
        let pod = Arc::make_mut(pod);
        pod.status.get_or_insert_default().phase = Some("Failed".into());
        // Charges are remembered by version.
        pod.metadata.resource_version.get_or_insert_default().push('+');
    }
    next
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_pod_whose_end_is_overdue_counts_as_ended() {
        let pod = json!({"metadata": {"deletionTimestamp": "1970-01-01T00:01:00Z", "deletionGracePeriodSeconds": 30}});
        let mut pods = [Arc::new(serde_json::from_value::<Pod>(pod).unwrap())];
        for (now_s, next_s) in [(80, Some(10)), (90, None)] {
            assert_eq!(end_overdue(&mut pods, Timestamp::from_second(now_s).unwrap()), next_s.map(Duration::from_secs));
            assert_eq!(crate::common::pods::is_finished(&pods[0]), next_s.is_none());
        }
    }
}
