//! What is wrong with a cluster, and the next command.

use serde::{Deserialize, Serialize};

use crate::{
    constants::{
        BACKUP_AGE_S_MAX, CERTIFICATE_LEFT_PERCENT_MIN, CERTIFICATE_LEFT_S_MIN, DISK_FREE_BYTES_MIN, LAG_ENTRIES_MAX,
        QUOTA_PERCENT_MAX, UPLOAD_AGE_S_MAX,
    },
    text::{bytes, ends, period},
    Backup, ClusterStatus, Health, Installation, Master, Nodes, Report,
};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    pub reason: Reason,
    /// The master that has the problem; empty if it is the cluster's.
    pub master: String,
    pub message: String,
    /// What to do. Commands stand between backticks.
    pub advice: String,
}

/// The kinds of problems, the worst first. Their names are the reasons of events.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Reason {
    /// Before all others, because it is their likely cause.
    FaultInjected,
    QuorumLost,
    NoLeader,
    NetworkTooSlow,
    StoreFull,
    StateDiffers,
    MasterLost,
    MasterBehind,
    StoreNearlyFull,
    DiskNearlyFull,
    BackupFailing,
    UploadFailing,
    CertificateEnding,
    NodesNotReady,
    /// A problem that only a newer release knows.
    #[serde(other)]
    Other,
}

impl Reason {
    pub(crate) fn health(self) -> Health {
        match self {
            Self::QuorumLost | Self::NoLeader | Self::NetworkTooSlow | Self::StoreFull => Health::Unavailable,
            _ => Health::Degraded,
        }
    }
}

pub(crate) fn of_masters(status: &ClusterStatus, installation: &Installation) -> Vec<Problem> {
    let mut problems = Vec::from_iter(of_quorum(status, installation));
    for master in &status.masters {
        let mut add = |reason, message: String, advice: String| {
            problems.push(Problem { reason, master: master.name.clone(), message, advice });
        };
        of_member(master, status.spare_failures, installation, &mut add);
        if let Some(report) = &master.report {
            of_report(&master.name, report, installation, &mut add);
        }
    }
    problems.sort_by_key(|problem| problem.reason);
    problems
}

fn of_quorum(status: &ClusterStatus, installation: &Installation) -> Option<Problem> {
    let (reason, message, advice) = if status.spare_failures < 0 {
        let for_good = match installation {
            Installation::Init => "`keelstone restore` starts the cluster anew from a backup",
            _ => "`keelstone store recover` starts the cluster anew from one that is left",
        };
        (
            Reason::QuorumLost,
            format!("{} reaches no quorum: nothing can be changed, and pods keep running", status.observer),
            format!(
                "Bring back {} of the masters that do not answer. If they run, check the network: they may have a \
                 quorum of their own. Only if they are lost for good, {for_good}.",
                -status.spare_failures
            ),
        )
    } else if status.store_leader.is_none() {
        let advice = format!("An election takes about a second. If it lasts, {}.", installation.log(&status.observer));
        (Reason::NoLeader, "the store has no leader".to_owned(), advice)
    } else {
        return None;
    };
    Some(Problem { reason, master: String::new(), message, advice })
}

type Add<'a> = &'a mut dyn FnMut(Reason, String, String);

fn of_member(master: &Master, spare_failures: i64, installation: &Installation, add: Add) {
    let name = &master.name;
    if !master.answers() {
        let outlook = match spare_failures {
            0 if master.votes => "; one more failure stops the cluster",
            _ => "",
        };
        // Without a quorum no member can be removed.
        let advice =
            installation.start(name) + &if spare_failures < 0 { String::new() } else { installation.replace(name) };
        add(Reason::MasterLost, format!("{name} does not answer{outlook}"), advice);
    }
    if master.lag > LAG_ENTRIES_MAX {
        let advice = format!(
            "It catches up by itself. If the lag grows, check its disk and network, and {}.",
            installation.log(name)
        );
        add(Reason::MasterBehind, format!("{name} is {} entries behind", master.lag), advice);
    }
    if master.alarms.iter().any(|alarm| alarm == "NOSPACE") {
        let advice = "Delete objects with `kubectl delete`; the alarm ends by itself after the next compaction.";
        add(
            Reason::StoreFull,
            format!("the store of {name} is at its quota: only deletions are accepted"),
            advice.into(),
        );
    }
    if master.alarms.iter().any(|alarm| alarm == "CORRUPT") {
        let advice =
            format!("It takes the state of another master by itself. Check its disk, and {}.", installation.log(name));
        add(Reason::StateDiffers, format!("the state of {name} differs from the others'"), advice);
    }
}

fn of_report(name: &str, report: &Report, installation: &Installation, add: Add) {
    if report.too_distant {
        let advice = "A nearer master takes over, if there is one. `ping` between masters must show less than a third \
                      of --election-timeout: 200 ms by default.";
        let message = format!("the others answer the leader {name} too late: nothing can be changed");
        add(Reason::NetworkTooSlow, message, advice.into());
    }
    let (used, quota) = (report.store_bytes, report.quota_bytes);
    if quota > 0 && used >= quota / 100 * QUOTA_PERCENT_MAX {
        let advice =
            "Delete objects that are no longer needed, such as finished Jobs: `kubectl get jobs --all-namespaces`.";
        add(
            Reason::StoreNearlyFull,
            format!("the store of {name} holds {} of {}", bytes(used), bytes(quota)),
            advice.into(),
        );
    }
    if let Some(free) = report.disk_free_bytes.filter(|free| *free < used.max(DISK_FREE_BYTES_MIN)) {
        let advice = format!("Make room on {name}; `df -h` there shows the disk. A master ends when its disk is full.");
        add(Reason::DiskNearlyFull, format!("the disk of {name} has {} free", bytes(free)), advice);
    }
    for (reason, what, backup, age_s_max) in [
        (Reason::BackupFailing, "backup", &report.backup, BACKUP_AGE_S_MAX),
        (Reason::UploadFailing, "backup in the bucket", &report.upload, UPLOAD_AGE_S_MAX),
    ] {
        if let Some(fault) = backup.as_ref().and_then(|backup| fault_of(backup, report.uptime_seconds, age_s_max)) {
            let advice = format!("It is tried again by itself. Mend the cause, and {}.", installation.log(name));
            add(reason, format!("the {what} of {name} {fault}"), advice);
        }
    }
    let Some(certificate) = &report.certificate else { return };
    let left_s_min = (certificate.lifetime_seconds / 100 * CERTIFICATE_LEFT_PERCENT_MIN).min(CERTIFICATE_LEFT_S_MIN);
    if certificate.left_seconds < left_s_min {
        let advice = match installation {
            Installation::Init => "It should have been renewed. On a master, `keelstone certs rotate` replaces all certificates.",
            _ => "Replace the file; the master reads it without a restart. `keelstone certs --dir` lists a folder's certificates.",
        };
        let message = format!("{} of {name} {}", certificate.file, ends(certificate.left_seconds));
        add(Reason::CertificateEnding, message, advice.into());
    }
}

fn fault_of(backup: &Backup, uptime_s: u64, age_s_max: u64) -> Option<String> {
    // A master that was down needs time to catch up.
    let age_s = backup.age_seconds.unwrap_or(uptime_s);
    match &backup.error {
        Some(error) => Some(format!("fails: {error}")),
        None => (age_s.min(uptime_s) > age_s_max).then(|| format!("has not been complete for {}", period(age_s))),
    }
}

pub(crate) fn of_nodes(nodes: &Nodes) -> Option<Problem> {
    let (first, count) = (nodes.not_ready.first()?, nodes.count - nodes.ready);
    let more = if count > nodes.not_ready.len() { ", ..." } else { "" };
    Some(Problem {
        reason: Reason::NodesNotReady,
        master: String::new(),
        message: format!("{count} of {} nodes not ready: {}{more}", nodes.count, nodes.not_ready.join(", ")),
        advice: format!("`kubectl describe node {first}` shows why."),
    })
}

pub(crate) fn of_faults(faults: &[String], installation: &Installation) -> Option<Problem> {
    let Installation::Up(dir) = installation else { return None };
    (!faults.is_empty()).then(|| Problem {
        reason: Reason::FaultInjected,
        master: String::new(),
        message: format!("injected by hand: {}", faults.join("; ")),
        advice: format!("`keelstone fault heal --dir {}` ends that, and the problems that it causes.", shell_word(dir)),
    })
}

impl Installation {
    fn start(&self, name: &str) -> String {
        match self {
            Self::Up(dir) => format!("`keelstone up --dir {}` starts it.", shell_word(dir)),
            Self::Init | Self::Other => format!("On {name}, run `systemctl start keelstone-server`."),
        }
    }

    fn replace(&self, name: &str) -> String {
        let name = shell_word(name);
        match self {
            Self::Up(_) => String::new(),
            Self::Init => format!(
                " If it is lost for good: on another master `keelstone remove {name}`, then let a new one join."
            ),
            Self::Other => format!(" If it is lost for good: `keelstone store member replace {name}`."),
        }
    }

    fn log(&self, name: &str) -> String {
        match self {
            Self::Up(dir) => format!("read `tail {}`", shell_word(&format!("{dir}/logs/{name}.log"))),
            Self::Init | Self::Other => format!("read `journalctl -u keelstone-server` on {name}"),
        }
    }
}

/// People paste these commands into a shell.
fn shell_word(text: &str) -> String {
    match text.chars().all(|c| c.is_ascii_alphanumeric() || "/._-:".contains(c)) {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}
