//! (18) While all masters are away, running pods run on: the very same processes. One that crashes is started again.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::Violation;

/// The processes of each pod, as the machine shows them at a moment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sample {
    pub at_us: u64,
    pub pods: BTreeMap<String, BTreeSet<String>>,
}

/// A time without masters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Away {
    pub start_us: u64,
    pub end_us: u64,
    /// Pods that may have been told to end before.
    pub leaving: BTreeSet<String>,
}

/// A process that ended by itself while the masters were away. Each pod has at most one crash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Crash {
    pub at_us: u64,
    pub pod: String,
    pub process: String,
    /// From then on another process has to run in its place.
    pub replaced_by_us: u64,
}

/// # Errors
/// A process that ran before and not during the time.
pub fn check(samples: &[Sample], away: &Away) -> Result<(), Violation> {
    check_with_crashes(samples, away, &[])
}

/// # Errors
/// A process that ended without a crash, one that crashed and was not replaced in time, or was replaced twice.
pub fn check_with_crashes(samples: &[Sample], away: &Away, crashes: &[Crash]) -> Result<(), Violation> {
    let Some(before) = samples.iter().filter(|s| s.at_us < away.start_us).max_by_key(|s| s.at_us) else {
        return Ok(());
    };
    let (during, none) = (samples.iter().filter(|s| (away.start_us..=away.end_us).contains(&s.at_us)), BTreeSet::new());
    for sample in during {
        let (at, since) = (sample.at_us, away.start_us);
        for (pod, processes) in before.pods.iter().filter(|(pod, _)| !away.leaving.contains(*pod)) {
            let now = sample.pods.get(pod).unwrap_or(&none);
            let crash = crashes.iter().find(|crash| crash.pod == *pod && crash.at_us <= at);
            if let Some(gone) = processes.difference(now).find(|gone| crash.is_none_or(|c| c.process != **gone)) {
                let story = format!("process {gone} of {pod} was gone at {at} us, without masters since {since} us");
                return Err(Violation::new("running pods untouched (18)", story));
            }
            if let Some(crash) = crash.filter(|crash| crash.replaced_by_us <= at && now.len() != processes.len()) {
                let Crash { process, at_us, .. } = crash;
                let story = format!(
                    "process {process} of {pod} crashed at {at_us} us, without masters since {since} us; \
                     at {at} us the pod runs {now:?}"
                );
                return Err(Violation::new("crashed containers restart (18)", story));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(at_us: u64, processes: &[(&str, &str)]) -> Sample {
        let mut sample = Sample { at_us, ..Sample::default() };
        for (pod, process) in processes {
            sample.pods.entry((*pod).into()).or_default().insert((*process).into());
        }
        sample
    }

    #[test]
    fn a_process_that_ended_or_was_replaced_meanwhile_is_told() {
        let away = Away { start_us: 10, end_us: 20, leaving: BTreeSet::from(["c".to_owned()]) };
        let before = sample(5, &[("a", "1"), ("b", "2"), ("c", "3")]);
        let long_ago = sample(1, &[("gone", "9")]);
        let judge = |during: Sample| check(&[long_ago.clone(), before.clone(), during], &away);
        assert_eq!(judge(sample(15, &[("a", "1"), ("b", "2")])), Ok(()));
        assert!(judge(sample(15, &[("a", "1")])).is_err());
        assert!(judge(sample(15, &[("a", "1"), ("b", "4")])).is_err());
        assert_eq!(judge(sample(21, &[])), Ok(()), "the masters were back");
    }

    #[test]
    fn a_process_that_crashed_is_replaced_once_and_in_time() {
        let away = Away { start_us: 10, end_us: 20, leaving: BTreeSet::new() };
        let crash = [Crash { at_us: 12, pod: "a".into(), process: "1".into(), replaced_by_us: 15 }];
        let before = sample(5, &[("a", "1"), ("a", "2")]);
        let holds = |during: Sample| check_with_crashes(&[before.clone(), during], &away, &crash).is_ok();
        assert!(holds(sample(14, &[("a", "2")])) && holds(sample(15, &[("a", "2"), ("a", "3")])));
        assert!(!holds(sample(11, &[("a", "2")])), "it ended before its crash");
        assert!(!holds(sample(15, &[("a", "2")])), "it stays down");
        assert!(!holds(sample(15, &[("a", "2"), ("a", "3"), ("a", "4")])), "it runs twice");
        assert!(!holds(sample(15, &[("a", "3"), ("a", "4")])), "its neighbour was replaced too");
    }
}
