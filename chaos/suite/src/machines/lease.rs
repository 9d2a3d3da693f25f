//! The Leases of the scheduler and the controllers.

use std::time::Duration;

use serde_json::Value;

use super::RECOVERY_MAX;
use crate::{
    constants::REQUEST_MAX,
    failure::Outcome,
    http_client::{Connection, Endpoint},
    report::eventually,
};

pub const SCHEDULER: &str = "kube-scheduler";
pub const CONTROLLERS: &str = "kube-controller-manager";
pub const LEASES: [&str; 2] = [SCHEDULER, CONTROLLERS];
const DAY_S: f64 = 86_400.0;

/// The path that lists one Lease.
pub fn path(lease: &str) -> String {
    format!("/apis/coordination.k8s.io/v1/namespaces/kube-system/leases?fieldSelector=metadata.name%3D{lease}")
}

/// The host of a Lease's holder, whose identity is `<host>_<uuid>`; empty if nobody holds the Lease.
pub fn host_of(lease: &Value) -> &str {
    lease["spec"]["holderIdentity"].as_str().and_then(|identity| identity.split('_').next()).unwrap_or_default()
}

/// Waits until a host for which `is_wanted` holds has the Lease; returns that host.
pub async fn holder(endpoint: &Endpoint, lease: &str, is_wanted: impl Fn(&str) -> bool) -> Outcome<String> {
    let what = format!("the Lease {lease} is held");
    let held = eventually(&what, RECOVERY_MAX, || async {
        let list = Connection::new(endpoint).get(&path(lease), REQUEST_MAX).await.success()?;
        let host = host_of(&list["items"][0]);
        (!host.is_empty() && is_wanted(host)).then(|| host.to_owned()).ok_or(format!("its holder is {host:?}"))
    });
    Ok(held.await?.0)
}

/// The time from the last renewal in `old` to the acquisition in `new`, by the holders' own time stamps.
pub fn waited(old: &Value, new: &Value) -> Option<Duration> {
    let second_of_day = |stamp: &Value| {
        let time = stamp.as_str()?.split_once('T')?.1.strip_suffix('Z')?;
        time.split(':').try_fold(0.0, |sum, part| Some(sum * 60.0 + part.parse::<f64>().ok()?))
    };
    let waited_s = second_of_day(&new["spec"]["acquireTime"])? - second_of_day(&old["spec"]["renewTime"])?;
    // Across midnight the difference is short by a day. A renewal may also be stamped just after the acquisition.
    Duration::try_from_secs_f64(if waited_s < -DAY_S / 2.0 { waited_s + DAY_S } else { waited_s.max(0.0) }).ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_wait_is_measured_across_midnight_and_is_never_negative() {
        let between = |renewed: &str, acquired: &str| {
            waited(&json!({"spec": {"renewTime": renewed}}), &json!({"spec": {"acquireTime": acquired}}))
        };
        assert_eq!(
            between("2026-01-01T23:59:55.500000Z", "2026-01-02T00:00:10.500000Z"),
            Some(Duration::from_secs(15))
        );
        assert_eq!(between("2026-01-01T10:00:00.500000Z", "2026-01-01T10:00:00.250000Z"), Some(Duration::ZERO));
        assert_eq!(between("", "2026-01-01T10:00:00.250000Z"), None);
    }
}
