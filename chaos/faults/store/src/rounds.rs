//! Decides how often a run plays its schedule.

use std::sync::Arc;

use keelstone_chaos_bed::Outcome;

use crate::{constants::ROUNDS_MAX, record::Recorder, workloads::Workload};

/// Runs `round` once, and again while a workload has too few acknowledged operations for a verdict.
///
/// The number of operations in a fixed time depends on the machine's speed. The faults repeat too, because operations
/// on a healthy cluster would prove little.
pub async fn until_conclusive(
    workloads: &[Arc<dyn Workload>],
    recorder: &Recorder,
    mut round: impl AsyncFnMut() -> Outcome<()>,
) -> Outcome<()> {
    round().await?;
    for number in 2..=ROUNDS_MAX {
        let shortfall = |workload: &Arc<dyn Workload>| {
            let (name, needed) = (workload.name(), workload.acknowledged_min());
            let count = recorder.acknowledged(name);
            (count < needed).then(|| format!("{name} has {count} of the {needed} acknowledged operations it needs"))
        };
        let Some(reason) = workloads.iter().find_map(shortfall) else { break };
        recorder.note(&format!("{reason}; repeating the faults (round {number} of at most {ROUNDS_MAX})"));
        round().await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use keelstone_chaos_bed::Failure;

    use super::*;
    use crate::{
        constants::ACKNOWLEDGED_MIN,
        record::{Class, Line},
        workloads,
    };

    fn line(source: &str, class: Class) -> Line {
        let (source, host, kind, what) = (source.into(), String::new(), String::new(), serde_json::Value::Null);
        Line { source, client: 0, host, start_us: 0, end_us: 0, kind, class, writes: false, what }
    }

    /// The rounds of a run in which the slower of two workloads has `per_round` acknowledged operations in each.
    async fn rounds(per_round: usize, outcome: fn() -> Outcome<()>) -> (usize, Outcome<()>) {
        let file = tempfile::NamedTempFile::new().unwrap();
        let recorder = Recorder::create(file.path()).unwrap();
        let workloads = workloads::named(workloads::all(), &["register".into(), "bank".into()]).unwrap();
        let mut played = 0;
        let result = until_conclusive(&workloads, &recorder, async || {
            played += 1;
            let added = [
                ("register", Class::Ok, ACKNOWLEDGED_MIN),
                ("bank", Class::Failed, ACKNOWLEDGED_MIN),
                ("bank", Class::Ok, per_round),
            ];
            for (source, class, count) in added {
                (0..count).for_each(|_| recorder.add(line(source, class)));
            }
            outcome()
        })
        .await;
        (played, result)
    }

    #[tokio::test]
    async fn a_run_has_as_many_rounds_as_its_slowest_workload_needs_up_to_the_limit() {
        for per_round in 0..=ACKNOWLEDGED_MIN + 1 {
            let needed = ACKNOWLEDGED_MIN.div_ceil(per_round.max(1));
            let (played, result) = rounds(per_round, || Ok(())).await;
            assert_eq!((played, result.is_ok()), (needed.min(ROUNDS_MAX), true), "{per_round} in each round");
        }
    }

    #[tokio::test]
    async fn a_failed_round_is_not_repeated() {
        let (played, result) = rounds(0, || Err(Failure::broken("a member does not return"))).await;
        assert_eq!((played, result.is_err()), (1, true));
    }
}
