//! Restores to a time while masters go down and come back.

use keelstone_backup::constants::LAG_MAX;
use proptest::prelude::*;

use super::*;

const MASTERS: [&str; 3] = ["m1", "m2", "m3"];
/// Longer than [`LAG_MAX`], so that each step of an outage is a gap.
const STEP: Duration = Duration::from_secs(24);

/// Runs one step for each entry of `steps`, which says what masters are up. Each step has a write in its middle, and a time
/// to restore shortly before its end.
async fn restore_each_step(steps: &[[bool; 3]]) {
    assert!(STEP / 2 > LAG_MAX);
    let site = Site::new();
    let mut masters = [None, None, None];
    let mut moments = Vec::new();
    // All have run before, and all run at the end, the last one longest.
    for up in [[true; 3]].iter().chain(steps).chain(&[[true; 3], [false, false, true]]) {
        for ((master, name), is_up) in masters.iter_mut().zip(MASTERS).zip(up) {
            match (master.take(), is_up) {
                (None, true) => *master = Some(site.start(OffsiteOptions { name: name.into(), ..site.options(name) })),
                (Some(running), false) => Master::stop(running).await,
                (unchanged, _) => *master = unchanged,
            }
        }
        sleep(STEP / 2).await;
        let revision = site.put("key", "value");
        sleep(STEP / 4).await;
        moments.push((site.remote.env.unix_time_ms(), revision, *up));
        sleep(STEP / 4).await;
    }
    for master in masters.into_iter().flatten() {
        master.stop().await;
    }
    for (unix_ms, revision, up) in moments {
        let target = Target::Time(unix_ms);
        match site.download(target).await {
            Ok(restored) => assert_eq!(restored, revision, "from the bucket, with {up:?}"),
            Err(said) => assert!(up == [false; 3] && said.contains("has a gap from"), "{up:?}: {said}"),
        }
        for (name, was_up) in MASTERS.into_iter().zip(up) {
            match archive::plan(&Folder::new(&site.env, site.path(name)), target).map_err(|error| error.to_string()) {
                Ok(plan) => assert_eq!(plan.revision, revision, "from {name}, with {up:?}"),
                Err(said) => assert!(!was_up && said.contains("times that can be restored: 2027-"), "{name}: {said}"),
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_copy_that_ends_last_is_not_taken_for_a_time_when_its_master_was_down() {
    restore_each_step(&[[true, true, false]]).await;
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(6))]

    #[test]
    fn a_time_restores_the_writes_before_it_or_is_refused(steps in prop::collection::vec(any::<[bool; 3]>(), 1..5)) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
        runtime.block_on(restore_each_step(&steps));
    }
}
