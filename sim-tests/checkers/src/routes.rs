//! A Service or a name leads only to an address that one of its own pods has had, and once the faults have ended, to none that such
//! a pod gave up longer ago than a bound. Nor does a Service lead to a dead worker for longer than a bound.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use crate::{Violation, objects::Change};

pub const INVARIANT: &str = "services and names lead to their pods";
pub const DEAD_WORKER: &str = "a dead worker loses its traffic";
pub const LAST_ENDPOINTS: &str = "a service keeps its last endpoints";

/// A node's packet filter or DNS led to an address.
#[derive(Clone, Debug)]
pub struct Route {
    pub at: Duration,
    pub host: String,
    /// The beginning of `namespace/name` of the pods that were meant.
    pub pods: String,
    pub address: String,
    /// For how long there had been no fault.
    pub calm: Duration,
}

/// # Errors
/// The first route to a wrong address. Routes after the end of `changes` are not judged.
pub fn check(
    routes: &[Route],
    changes: &[Change],
    time_of: impl Fn(i64) -> Duration,
    bound: Duration,
) -> Result<(), Violation> {
    // By address and pod: when it was given up, if it was.
    let mut held: BTreeMap<(&str, &str), Option<Duration>> = BTreeMap::new();
    let mut changes = changes.iter().peekable();
    for Route { at, host, pods, address, calm } in routes {
        while let Some(change) = changes.next_if(|change| time_of(change.revision) <= *at) {
            if change.resource == "pods" {
                let before = held.iter_mut().filter(|((_, pod), until)| *pod == change.name && until.is_none());
                before.for_each(|(_, until)| *until = Some(time_of(change.revision)));
                let now = change.object.as_ref().and_then(|pod| pod["status"]["podIP"].as_str());
                held.extend(now.map(|address| ((address, change.name.as_str()), None)));
            }
        }
        let own = held.iter().filter(|((held, pod), _)| held == address && pod.starts_with(pods));
        let wrong = match own.map(|(_, until)| *at - until.unwrap_or(*at)).min() {
            _ if changes.peek().is_none() => break,
            None => "which no such pod has had".to_owned(),
            Some(gone) if gone.min(*calm) > bound => format!("which has been gone for {gone:?}"),
            Some(_) => continue,
        };
        return Err(Violation::new(INVARIANT, format!("at {at:?} {host} leads from {pods} to {address}, {wrong}")));
    }
    Ok(())
}

/// The pod of `pods` at `address` was on a worker that was `dead` for that time, without any other fault.
///
/// # Errors
/// The first route to it after the bound.
pub fn check_dead(
    routes: &[Route],
    pods: &str,
    address: &str,
    dead: Range<Duration>,
    bound: Duration,
) -> Result<(), Violation> {
    let late = dead.start + bound..dead.end;
    let found = routes.iter().find(|route| route.pods == pods && route.address == address && late.contains(&route.at));
    let Some(Route { at, host, .. }) = found else { return Ok(()) };
    let story = format!("at {at:?} {host} leads from {pods} to {address}, whose worker died at {:?}", dead.start);
    Err(Violation::new(DEAD_WORKER, story))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_route_to_a_dead_worker_is_wrong_from_the_bound_until_it_is_back() {
        let s = Duration::from_secs;
        for (address, at, holds) in [("1", 15, true), ("1", 17, false), ("2", 17, true), ("1", 31, true)] {
            let route = Route { at: s(at), host: "w".into(), pods: "a".into(), address: address.into(), calm: s(at) };
            assert_eq!(check_dead(&[route], "a", "1", s(10)..s(30), s(6)).is_ok(), holds, "{address} at {at}");
        }
    }

    #[test]
    fn a_foreign_address_is_always_wrong_and_an_old_one_after_the_bound() {
        let changes = [(1, "a", Some("1")), (2, "b", Some("2")), (10, "a", None), (99, "b", None)].map(
            |(revision, name, address)| {
                let object = address.map(|address| json!({"status": {"podIP": address}}));
                Change { revision, resource: "pods".into(), name: name.into(), object }
            },
        );
        let s = Duration::from_secs;
        for (address, at, calm, holds) in
            [("1", 15, 15, true), ("1", 16, 16, false), ("1", 50, 5, true), ("2", 3, 0, false)]
        {
            let route = Route { at: s(at), host: "w".into(), pods: "a".into(), address: address.into(), calm: s(calm) };
            assert_eq!(
                check(&[route], &changes, |revision| s(revision as u64), s(5)).is_ok(),
                holds,
                "{address} at {at}"
            );
        }
    }
}
