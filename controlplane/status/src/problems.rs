//! What is wrong with a cluster, and the next command.

use serde::{Deserialize, Serialize};

use crate::{
    Backup, ClusterStatus, Health, Installation, Master, Report,
    commands::shell_word,
    constants::{
        BACKUP_AGE_S_MAX, CERTIFICATE_LEFT_PERCENT_MIN, CERTIFICATE_LEFT_S_MIN, DISK_FREE_BYTES_MIN, QUOTA_PERCENT_MAX,
        UPLOAD_AGE_S_MAX, WRITE_WAIT_MS_MAX, WRITE_WAIT_SLACKS,
    },
    slow,
    text::{bytes, ends, period},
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
    TwoClusters,
    QuorumLost,
    NoLeader,
    /// Only a leader of release 0.2.0 has it.
    NetworkTooSlow,
    StoreFull,
    WritesFailing,
    StateDiffers,
    MasterLost,
    MasterCannotWrite,
    MasterNotReady,
    SettingsDiffer,
    ClocksDiffer,
    SlowDisk,
    SlowLink,
    MasterBehind,
    StoreNearlyFull,
    DiskNearlyFull,
    BackupFailing,
    UploadFailing,
    CertificateEnding,
    PodRangesOverlap,
    NodesNotRecorded,
    NodesUnderPressure,
    NodesNotReady,
    /// A problem that only a newer release knows.
    #[serde(other)]
    Other,
}

impl Reason {
    pub(crate) fn health(self) -> Health {
        match self {
            Self::QuorumLost | Self::NoLeader | Self::NetworkTooSlow | Self::StoreFull | Self::WritesFailing => {
                Health::Unavailable
            }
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
    problems.extend(slow::problems(status, installation));
    // In an outage, the cause of failed writes and of masters that are not ready is already named.
    let is_available =
        |problems: &[Problem]| problems.iter().all(|problem| problem.reason.health() != Health::Unavailable);
    if is_available(&problems) {
        let is_slow = problems.iter().any(|problem| matches!(problem.reason, Reason::SlowDisk | Reason::SlowLink));
        problems.extend(of_writes(status, is_slow, installation));
    }
    if is_available(&problems) {
        problems.extend(status.masters.iter().filter_map(|master| of_readiness(master, installation)));
    }
    problems
}

fn of_writes(status: &ClusterStatus, is_slow: bool, installation: &Installation) -> Vec<Problem> {
    // A learner accepts no writes.
    let voters = status.masters.iter().filter(|master| master.votes);
    let reports = voters.filter_map(|master| Some((master, master.report.as_ref()?)));
    let tests: Vec<(&Master, &Report)> = reports.filter(|(_, report)| report.write_test.is_some()).collect();
    let causes = slow::causes(status);
    let failure = |report: &Report| {
        let test = report.write_test.as_ref()?;
        // Only a named cause excuses a write, so that a cluster whose writes wait is never healthy.
        let excused_ms = if is_slow { report.pace.slack_ms.saturating_mul(WRITE_WAIT_SLACKS) } else { 0 };
        let is_late = test.waiting_ms.saturating_sub(excused_ms) > WRITE_WAIT_MS_MAX;
        test.error.clone().or_else(|| is_late.then(|| format!("no answer after {} ms", test.waiting_ms)))
    };
    let advice = |name: &str| {
        format!("Free up space on any master whose disk is full (`df -h`). If none is, {}.", installation.log(name))
    };
    // Slow writes alone are no outage.
    let first_error =
        tests.iter().find_map(|(master, report)| Some((&master.name, report.write_test.as_ref()?.error.as_ref()?)));
    if let Some((name, error)) = first_error.filter(|_| tests.iter().all(|(_, report)| failure(report).is_some())) {
        let message = format!("no master can write; at {name}: {error}{causes}");
        return vec![Problem { reason: Reason::WritesFailing, master: String::new(), message, advice: advice(name) }];
    }
    let of_master = |(master, report): &(&Master, &Report)| {
        let (name, why) = (&master.name, failure(report)?);
        let message = format!("{name} cannot write: {why}{causes}");
        Some(Problem { reason: Reason::MasterCannotWrite, master: name.clone(), message, advice: advice(name) })
    };
    tests.iter().filter_map(of_master).collect()
}

fn of_readiness(master: &Master, installation: &Installation) -> Option<Problem> {
    let (name, why) = (&master.name, master.report.as_ref()?.not_ready.as_ref()?);
    let advice = match why.contains("decrypt") {
        true => format!("Add the missing key to the --encryption-provider-config of {name}, and restart it."),
        false => format!("That is normal while it starts or stops. If it lasts, {}.", installation.log(name)),
    };
    let message = format!("the API server of {name} is not ready: {why}");
    Some(Problem { reason: Reason::MasterNotReady, master: name.clone(), message, advice })
}

fn of_quorum(status: &ClusterStatus, installation: &Installation) -> Option<Problem> {
    let (reason, message, advice) = if status.spare_failures < 0 {
        let for_good = match installation {
            Installation::Init => "`keelstone restore` recreates the cluster from a backup",
            _ => "`keelstone store recover` recreates the cluster from a surviving master",
        };
        (
            Reason::QuorumLost,
            format!("{} cannot reach a quorum: nothing can be changed, and pods keep running", status.observer),
            format!(
                "Bring back {} of the masters that do not answer. If they run, check the network: they may have a \
                 quorum of their own. Only if they are permanently lost, {for_good}.",
                -status.spare_failures
            ),
        )
    } else if status.store_leader.is_none() {
        let causes = slow::causes(status);
        let time = if causes.is_empty() { "about a second" } else { "several fsyncs and round trips" };
        let advice = format!("An election takes {time}. If it lasts, {}.", installation.log(&status.observer));
        (Reason::NoLeader, format!("the store has no leader{causes}"), advice)
    } else {
        return None;
    };
    Some(Problem { reason, master: String::new(), message, advice })
}

type Add<'a> = &'a mut dyn FnMut(Reason, String, String);

fn of_member(master: &Master, spare_failures: i64, installation: &Installation, add: Add) {
    let name = &master.name;
    // Until its first start, a member is known by its peer address. As a learner it is joining.
    let is_unstarted = name.contains(':');
    // To start or to replace a master that runs in another cluster would not help.
    if !master.answers() && master.other_cluster.is_none() && (master.votes || !is_unstarted) {
        let outlook = match spare_failures {
            0 if master.votes => "; one more failure stops the cluster",
            _ => "",
        };
        // These are the words of rustls, for a certificate that this side and that the other side refuses.
        let tls_error = master.error.as_ref().filter(|error| error.contains("certificate") || error.contains("alert"));
        // Without a quorum no member can be removed, and the observer may be the one that is wrong.
        let advice = match (tls_error, spare_failures < 0) {
            (None, _) if is_unstarted => {
                "It was added, but has never started. Start the master at that address.".into()
            }
            (None, false) => installation.start(name) + &installation.replace(name),
            (None, true) => installation.start(name),
            (Some(_), false) => installation.certify(name),
            (Some(_), true) => format!(
                "It runs, but the two masters have different CAs or clocks. Run `keelstone status` on {name}: the side \
                 with a quorum names the master to fix."
            ),
        };
        let cause = tls_error.map(|error| format!(" ({error})")).unwrap_or_default();
        add(Reason::MasterLost, format!("{name} does not answer{cause}{outlook}"), advice);
    }
    if master.alarms.iter().any(|alarm| alarm == "NOSPACE") {
        let advice = "Delete objects with `kubectl delete`; the alarm clears automatically after the next compaction.";
        add(
            Reason::StoreFull,
            format!("the store of {name} is at its quota: only deletions are accepted"),
            advice.into(),
        );
    }
    if master.alarms.iter().any(|alarm| alarm == "CORRUPT") {
        let advice = format!(
            "It copies the state from another master automatically. Check its disk, and {}.",
            installation.log(name)
        );
        add(Reason::StateDiffers, format!("the state of {name} differs from the others'"), advice);
    }
}

fn of_report(name: &str, report: &Report, installation: &Installation, add: Add) {
    if report.too_distant {
        let advice = "Upgrade the masters: later releases adapt to the network. Until then, raise --election-timeout on \
                      all of them above three times what `ping` between them shows.";
        let message = format!("the other masters respond too slowly to the leader {name}: nothing can be changed");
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
        let advice =
            format!("Free up space on {name}; `df -h` there shows the disk. A master cannot write to a full disk.");
        add(Reason::DiskNearlyFull, format!("the disk of {name} has {} free", bytes(free)), advice);
    }
    for (reason, what, backup, age_s_max) in [
        (Reason::BackupFailing, "backup", &report.backup, BACKUP_AGE_S_MAX),
        (Reason::UploadFailing, "backup in the bucket", &report.upload, UPLOAD_AGE_S_MAX),
    ] {
        if let Some(fault) = backup.as_ref().and_then(|backup| fault_of(backup, report.uptime_seconds, age_s_max)) {
            let advice = format!("It is retried automatically. Fix the cause, and {}.", installation.log(name));
            add(reason, format!("the {what} of {name} {fault}"), advice);
        }
    }
    let Some(certificate) = &report.certificate else { return };
    let left_s_min = (certificate.lifetime_seconds / 100 * CERTIFICATE_LEFT_PERCENT_MIN).min(CERTIFICATE_LEFT_S_MIN);
    if certificate.left_seconds < left_s_min {
        let advice = match installation {
            Installation::Init => {
                "It should have been renewed. On a master, `keelstone certs rotate` replaces all certificates."
            }
            _ => {
                "Replace the file; the master reads it without a restart. `keelstone certs --dir` lists the \
                 certificates in a directory."
            }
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

pub(crate) fn of_faults(faults: &[String], installation: &Installation) -> Option<Problem> {
    let Installation::Up(dir) = installation else { return None };
    (!faults.is_empty()).then(|| Problem {
        reason: Reason::FaultInjected,
        master: String::new(),
        message: format!("injected manually: {}", faults.join("; ")),
        advice: format!(
            "`keelstone fault heal --dir {}` removes these faults and the problems that they cause.",
            shell_word(dir)
        ),
    })
}
