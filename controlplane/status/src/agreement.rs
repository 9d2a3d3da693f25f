//! What all masters must agree on: their cluster, their settings and their clocks.

use std::collections::BTreeSet;

use crate::{ClusterStatus, Master, Problem, Reason, Report, constants::CLOCK_OFFSET_MS_MAX, text::rounded_period};

const ENCRYPTION: &str = "encryption-provider-config";

pub(crate) fn problems(status: &ClusterStatus) -> Vec<Problem> {
    let foreign = status.masters.iter().find_map(|master| {
        let (name, id) = (&master.name, master.other_cluster.as_ref()?);
        Some(two_clusters(&status.observer, &format!("the master at the address of {name} (cluster {id})")))
    });
    foreign.into_iter().chain(of_settings(&status.masters)).chain(of_clocks(&status.masters)).collect()
}

/// Finds two clusters among the views of several servers.
pub(crate) fn of_views(views: &[ClusterStatus]) -> Option<Problem> {
    let mut pairs = views.iter().flat_map(|a| views.iter().map(move |b| (a, b)));
    let (a, b) = pairs.find(|(a, b)| are_of_two_clusters(a, b))?;
    let describe = |view: &ClusterStatus| match own_report(view) {
        Some(report) => format!("{} at {}", view.observer, report.address),
        None => view.observer.clone(),
    };
    Some(two_clusters(&describe(a), &describe(b)))
}

fn own_report(view: &ClusterStatus) -> Option<&Report> {
    view.masters.iter().find(|master| master.name == view.observer)?.report.as_ref()
}

fn are_of_two_clusters(a: &ClusterStatus, b: &ClusterStatus) -> bool {
    match ([a, b].map(|view| own_report(view)?.cluster_id.as_ref()), &a.store_leader, &b.store_leader) {
        ([Some(one), Some(other)], _, _) => one != other,
        // Release 0.2.0 reports no id.
        (_, Some(_), Some(leader)) => a.masters.iter().all(|master| master.name != *leader),
        _ => false,
    }
}

fn two_clusters(one: &str, other: &str) -> Problem {
    Problem {
        reason: Reason::TwoClusters,
        master: String::new(),
        message: format!("two clusters answer: {one} and {other} do not share a store"),
        advice: "Keep one of them; after a restore, the restored one. On each master of the other, run `systemctl \
                 disable --now keelstone-server`, and keep its data directory: it has the writes that only that cluster \
                 accepted."
            .into(),
    }
}

/// The items that differ from the most others, each with one of those. That is the minority, or all sides of a tie.
fn outliers<T>(all: &[T], differ: impl Fn(&T, &T) -> bool) -> Vec<(&T, &T)> {
    let count = |one: &T| all.iter().filter(|other| differ(one, other)).count();
    let most = all.iter().map(count).max().unwrap_or(0);
    let worst = all.iter().filter(|one| count(one) == most);
    worst
        .filter_map(|one| Some((one, all.iter().filter(|other| differ(one, other)).min_by_key(|other| count(other))?)))
        .collect()
}

fn of_settings(masters: &[Master]) -> Vec<Problem> {
    let reports: Vec<(&String, &Report)> =
        masters.iter().filter_map(|master| Some((&master.name, master.report.as_ref()?))).collect();
    // Each has the master, the flag and a text.
    let mut differences: Vec<(&String, &str, String)> = Vec::new();
    for flag in reports.iter().flat_map(|(_, report)| report.settings.keys()).collect::<BTreeSet<_>>() {
        // A master of another release may not report this flag.
        let values: Vec<_> =
            reports.iter().filter_map(|(name, report)| Some((*name, report.settings.get(flag)?))).collect();
        for ((name, own), (other, value)) in outliers(&values, |a, b| a.1 != b.1) {
            differences.push((*name, flag.as_str(), format!("--{flag} is {own:?}, but {value:?} on {other}")));
        }
    }
    // The steps of a rotation differ too, but there each master accepts the tokens of all others.
    let refuses = |a: &Report, b: &Report| {
        !a.token_keys.is_empty() && b.token_keys.first().is_some_and(|signing| !a.token_keys.contains(signing))
    };
    for ((name, _), (other, _)) in outliers(&reports, |a, b| refuses(a.1, b.1) || refuses(b.1, a.1)) {
        differences.push((
            *name,
            "",
            format!("the service account keys (sa.key, sa.pub) do not match those of {other}"),
        ));
    }
    let advice = match reports.windows(2).any(|pair| pair[0].1.cluster_flags != pair[1].1.cluster_flags) {
        true => {
            "The masters are restarting one at a time with changed cluster settings: wait. If this lasts, the notes \
             of `keelstone status` name the master that holds them up."
        }
        false => "Configure all masters alike, and restart those that you change, one at a time.",
    };
    let of_master = |(name, _): &(&String, &Report)| {
        let own: Vec<_> = differences.iter().filter(|(of, _, _)| of == name).collect();
        let texts: Vec<&str> = own.iter().map(|(_, _, text)| text.as_str()).collect();
        let keys = match own.iter().any(|(_, flag, _)| *flag == ENCRYPTION) {
            true => {
                " Give every master the encryption keys of all masters: an object is lost if no copy of its key \
                 remains."
            }
            false => "",
        };
        (!own.is_empty()).then(|| Problem {
            reason: Reason::SettingsDiffer,
            master: (*name).clone(),
            message: format!("on {name}, {}", texts.join("; ")),
            advice: format!("{advice}{keys}"),
        })
    };
    reports.iter().filter_map(of_master).collect()
}

fn of_clocks(masters: &[Master]) -> Vec<Problem> {
    let clocks: Vec<_> = masters.iter().filter_map(|master| Some((&master.name, master.clock_offset_ms?))).collect();
    let problem = |(&(name, own_ms), &(other, other_ms)): (&(&String, i64), &(&String, i64))| {
        let direction = if own_ms > other_ms { "ahead of" } else { "behind" };
        let offset = rounded_period(own_ms.abs_diff(other_ms));
        Problem {
            reason: Reason::ClocksDiffer,
            master: name.clone(),
            message: format!("the clock of {name} is {offset} {direction} that of {other}"),
            advice: "Tokens, certificates and restores to a time depend on it. Check `date -u` on both, and run \
                     `timedatectl set-ntp true` on the one that is wrong."
                .into(),
        }
    };
    outliers(&clocks, |a, b| a.1.abs_diff(b.1) > CLOCK_OFFSET_MS_MAX).into_iter().map(problem).collect()
}
