//! The status as text for a terminal.

use std::fmt::{self, Display, Formatter};

use crate::{Backup, ClusterStatus, Master, Report};

impl Display for ClusterStatus {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        let (_, answering) = self.rank();
        let spare = match self.spare_failures {
            ..0 => String::new(),
            0 => ", none may fail".to_owned(),
            count => format!(", {count} may fail"),
        };
        let (health, all, observer) = (self.health, self.masters.len(), &self.observer);
        let mut lines = vec![format!("{health:?}: {answering} of {all} masters answer{spare} (as {observer} sees it)")];
        lines.push(String::new());
        let head = ["MASTER", "ROLE", "VERSION", "TERM", "LAG", "STORE", "DISK FREE", "ALARMS"].map(str::to_owned);
        lines.extend(table(&[head].into_iter().chain(self.masters.iter().map(row)).collect::<Vec<_>>()));
        lines.push(String::new());
        lines.extend(table(&self.facts().map(|(name, fact)| [name.to_owned(), fact])));
        for problem in &self.problems {
            lines.extend([String::new(), format!("! {}", problem.message), format!("  {}", problem.advice)]);
        }
        let reports = self.masters.iter().filter_map(|master| master.report.as_ref());
        for notice in reports.flat_map(|report| &report.notices).collect::<std::collections::BTreeSet<_>>() {
            lines.extend([String::new(), format!("* {notice}")]);
        }
        // Errors of other machines are among the texts.
        lines.iter().try_for_each(|line| writeln!(out, "{}", line.replace(char::is_control, " ")))
    }
}

impl ClusterStatus {
    fn facts(&self) -> [(&str, String); 5] {
        let reports = || self.masters.iter().filter_map(|master| Some((&master.name, master.report.as_ref()?)));
        // A master of an older release does not say what it leads.
        let has_older = self.masters.iter().any(|master| master.answers() && master.report.is_none());
        let nobody = if has_older && self.store_leader.is_some() { "unknown" } else { "none" };
        let [store, scheduler, controllers] = [&self.store_leader, &self.scheduler_leader, &self.controllers_leader]
            .map(|leader| leader.as_deref().unwrap_or(nobody));
        let stale = if self.spare_failures < 0 { " (stale: as last stored)" } else { "" };
        let nodes = self.nodes.as_ref().map(|nodes| format!("{} of {} ready{stale}", nodes.ready, nodes.count));
        let certificates = reports().filter_map(|(name, report)| Some((name, report.certificate.as_ref()?)));
        let certificate = certificates.min_by_key(|(_, certificate)| certificate.left_seconds);
        let certificate =
            certificate.map(|(name, first)| format!("{} of {name} {}", first.file, ends(first.left_seconds)));
        let newest = |of: fn(&Report) -> &Option<Backup>| {
            let backups = || reports().filter_map(|(name, report)| Some((name, of(report).as_ref()?)));
            match backups().filter_map(|(name, backup)| Some((backup.age_seconds?, name))).min() {
                Some((age_s, name)) => format!("{} old, of {name}", period(age_s)),
                None if backups().next().is_some() => "none yet".to_owned(),
                None => "not configured".to_owned(),
            }
        };
        [
            ("leaders", format!("store {store}, scheduler {scheduler}, controllers {controllers}")),
            ("nodes", nodes.unwrap_or("unknown".into())),
            ("certificate", certificate.unwrap_or("unknown".into())),
            ("backup", newest(|report| &report.backup)),
            ("in a bucket", newest(|report| &report.upload)),
        ]
    }
}

fn row(master: &Master) -> [String; 8] {
    let report = master.report.as_ref();
    let number = |number: u64| master.answers().then(|| number.to_string());
    [
        Some(master.name.clone()),
        Some(format!("{:?}", master.role).to_lowercase()),
        report.map(|report| report.version.clone()).or(master.answers().then(|| "older".into())),
        number(master.term),
        number(master.lag),
        report.map(|report| bytes(report.store_bytes)),
        report.and_then(|report| report.disk_free_bytes).map(bytes),
        Some(master.alarms.join(",")).filter(|alarms| !alarms.is_empty()),
    ]
    .map(|cell| cell.unwrap_or("-".into()))
}

/// The lines of a table whose columns are as wide as their cells.
pub fn table<const N: usize>(rows: &[[String; N]]) -> Vec<String> {
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
    let line = |row: &[String; N]| {
        let cells: Vec<String> = row.iter().enumerate().map(|(at, cell)| format!("{cell:0$}", width(at))).collect();
        cells.join("  ").trim_end().to_owned()
    };
    rows.iter().map(line).collect()
}

pub(crate) fn bytes(count: u64) -> String {
    match count {
        ..0x4000_0000 => format!("{} MiB", count.div_ceil(1 << 20)),
        _ => format!("{:.1} GiB", count as f64 / f64::from(1 << 30)),
    }
}

/// Rounded down, as an age or the time that is left.
pub(crate) fn period(seconds: u64) -> String {
    let (unit_s, name) = unit(seconds);
    format!("{} {name}", seconds / unit_s)
}

/// Rounded to the nearest, for a measurement that may be a little short.
pub(crate) fn rounded_period(ms: u64) -> String {
    period(ms.saturating_add(unit(ms / 1_000).0 * 500) / 1_000)
}

fn unit(seconds: u64) -> (u64, &'static str) {
    match seconds {
        ..120 => (1, "s"),
        120..7_200 => (60, "min"),
        7_200..172_800 => (3_600, "h"),
        _ => (86_400, "days"),
    }
}

pub(crate) fn ends(left_s: i64) -> String {
    let period = period(left_s.unsigned_abs());
    if left_s < 0 { format!("expired {period} ago") } else { format!("expires in {period}") }
}
