//! Where an upgrade stands. The masters are asked each time: one that has gone back to 0.2.0 would not say so in the record.

use std::time::Duration;

use futures::future::join_all;
use keelstone_env::{Env, bug::LifecycleBug};
use keelstone_machinery::meta::rfc3339_from_unix;

use crate::{
    Error,
    config::{FINALIZE_UPGRADE, RELEASE},
    layout::CONFIG_DIR,
    pki::Authority,
    plan::Machine,
    protocol::{Call, Running, call},
    record::{Record, config::Releases},
};

pub(super) async fn ask(env: &Env, record: &Record) -> Releases {
    let (masters, ca) = (&record.settings.plan.masters, &record.keys.bundle(Authority::Api));
    let ask = |host: String| async move { call::<Running>(env, &host, Some(ca), &Call::Release).await };
    let answers = join_all(masters.iter().map(|master| ask(master.address.to_string()))).await;
    judge(masters, &answers)
}

fn judge(masters: &[Machine], answers: &[Result<Running, Error>]) -> Releases {
    let (mut others, mut silent, mut now) = (Vec::new(), Vec::new(), i64::MAX);
    for (master, answer) in masters.iter().zip(answers) {
        match answer {
            Ok(running) if running.release == RELEASE => now = now.min(running.now_unix_s),
            Err(Error::Unavailable(_)) => silent.push(master.name.clone()),
            _ if LifecycleBug::MiscountedMaster.is_planted() => {}
            // 0.2.0 does not understand the question.
            _ => others.push(master.name.clone()),
        }
    }
    match (others.is_empty(), silent.is_empty()) {
        (false, _) => Releases::Mixed(others),
        (true, false) => Releases::Silent(silent),
        (true, true) => Releases::Same { now },
    }
}

/// The state of an upgrade that is not finalized, and the next step.
pub(super) fn notice(record: &Record, releases: &Releases, window: Duration) -> Option<String> {
    let next = match releases {
        _ if record.config().is_finalized() => return None,
        Releases::Mixed(names) => format!("Upgrade {} next", names.join(", ")),
        Releases::Silent(names) => format!("It cannot be finalized until {} answers", names.join(", ")),
        Releases::Same { .. } => format!(
            "Upgrade the workers, and finalize it with `cluster: {{{FINALIZE_UPGRADE}: {RELEASE}}}` in \
             {CONFIG_DIR}/config.yaml on a master, or wait until {}",
            rfc3339_from_unix(record.finalizes_unix_s(window)?)
        ),
    };
    Some(format!("the upgrade to {RELEASE} is not finalized, so any machine can still go back. {next}."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_older_master_counts_before_a_silent_one_and_the_slowest_clock_tells_the_time() {
        let masters = ["m1=10.0.0.1", "m2=10.0.0.2"].map(|text| Machine::parse(text).unwrap());
        let runs = |release: &str, now_unix_s| Ok(Running { release: release.into(), now_unix_s });
        let (old, silent) = (|| Err(Error::Refused(String::new())), || Err(Error::Unavailable(String::new())));
        let second = || vec!["m2".to_owned()];
        assert_eq!(judge(&masters, &[runs(RELEASE, 900), runs(RELEASE, 5)]), Releases::Same { now: 5 });
        assert_eq!(judge(&masters, &[runs(RELEASE, 5), silent()]), Releases::Silent(second()));
        assert_eq!(judge(&masters, &[silent(), old()]), Releases::Mixed(second()));
        assert_eq!(judge(&masters, &[runs(RELEASE, 5), runs("99.0", 5)]), Releases::Mixed(second()));
    }
}
