//! Slow disks and links, and lagging followers. The store goes on with them, so they are named while writes still succeed.

use std::collections::BTreeMap;

use crate::{
    ClusterStatus, Installation, Master, Pace, Problem, Reason,
    constants::{LAG_ENTRIES_MAX, SYNC_MS_NOTABLE},
};

const IF_EXPECTED: &str =
    "If that is as fast as it gets, raise --election-timeout on all masters above three times this figure.";

pub(crate) fn problems(status: &ClusterStatus, installation: &Installation) -> Vec<Problem> {
    let links = slow_links(status);
    let of_master = |master: &Master| {
        [of_disk(master), of_links(&master.name, &links), of_lag(master, status, installation)].into_iter().flatten()
    };
    status.masters.iter().flat_map(of_master).collect()
}

/// What may explain another problem, as the end of its message; empty if nothing is known to be slow.
pub(crate) fn causes(status: &ClusterStatus) -> String {
    let sync_ms = |pace: &Pace| pace.slow_sync_ms.or(Some(pace.sync_ms).filter(|ms| *ms >= SYNC_MS_NOTABLE));
    let disk = paces(status).filter_map(|(name, pace)| Some((sync_ms(pace)?, name))).max();
    let link = slow_links(status).into_iter().max_by_key(|(_, ms)| *ms);
    let disk = disk.map(|(ms, name)| format!("; an fsync on {name} takes {ms} ms"));
    let link = link.map(|((a, b), ms)| format!("; a round trip between {a} and {b} takes {ms} ms"));
    disk.into_iter().chain(link).collect()
}

fn paces(status: &ClusterStatus) -> impl Iterator<Item = (&str, &Pace)> {
    status.masters.iter().filter_map(|master| Some((master.name.as_str(), &master.report.as_ref()?.pace)))
}

/// Round trips in milliseconds, by the two names in their order.
type Links<'a> = BTreeMap<(&'a str, &'a str), u64>;

/// The links between answering masters that either end finds slow.
fn slow_links(status: &ClusterStatus) -> Links<'_> {
    let answers = |name: &str| status.masters.iter().any(|master| master.name == name && master.answers());
    let mut links = Links::new();
    for (name, pace) in paces(status) {
        for (other, ms) in pace.slow_round_trips_ms.iter().filter(|(other, _)| answers(other)) {
            let known = links.entry((name.min(other.as_str()), name.max(other.as_str()))).or_default();
            *known = (*known).max(*ms);
        }
    }
    links
}

fn of_disk(master: &Master) -> Option<Problem> {
    let (name, ms) = (&master.name, master.report.as_ref()?.pace.slow_sync_ms?);
    Some(Problem {
        reason: Reason::SlowDisk,
        master: name.clone(),
        message: format!("the disk of {name} is slow: an fsync takes {ms} ms"),
        advice: format!(
            "`iostat -x 1` on {name} shows how busy it is. Stop its other users, or move the data directory to a faster \
             disk. {IF_EXPECTED}"
        ),
    })
}

/// A link is named at the end that has more slow links, so that one distant master is one problem; at both if they tie.
fn of_links(name: &str, links: &Links) -> Option<Problem> {
    let count = |name: &str| links.keys().filter(|(a, b)| *a == name || *b == name).count();
    let other_end = |(&(a, b), ms): (&(&str, &str), &u64)| {
        let other = [(a, b), (b, a)].into_iter().find(|(own, _)| *own == name)?.1;
        (count(name) >= count(other)).then(|| format!("{ms} ms to {other}"))
    };
    let round_trips: Vec<String> = links.iter().filter_map(other_end).collect();
    (!round_trips.is_empty()).then(|| Problem {
        reason: Reason::SlowLink,
        master: name.to_owned(),
        message: format!("the network of {name} is slow: a round trip takes {}", round_trips.join(", ")),
        advice: format!(
            "`ping` from {name} shows delay and loss: look for other traffic that fills the link. If it shows none, a \
             master is short of CPU. {IF_EXPECTED}"
        ),
    })
}

fn of_lag(master: &Master, status: &ClusterStatus, installation: &Installation) -> Option<Problem> {
    let name = &master.name;
    let lasting = paces(status).find_map(|(_, pace)| pace.lags.get(name).copied()).filter(|_| master.answers());
    let entries = Some(master.lag).filter(|lag| *lag > LAG_ENTRIES_MAX).or(lasting)?;
    Some(Problem {
        reason: Reason::MasterBehind,
        master: name.clone(),
        message: format!("{name} is {entries} entries behind"),
        advice: format!(
            "It catches up automatically. If the lag grows, check its disk and its link's bandwidth, and {}.",
            installation.log(name)
        ),
    })
}
