//! The binary on a few seeds, each in processes of its own: green as it is, and red with each planted defect.
#![allow(clippy::disallowed_methods, reason = "one seed per process")]

use std::{
    path::PathBuf,
    process::{Command, Output},
};

/// Whole seeds take long: what one decides is tried for a few simulated seconds, beside faults. `make sim` runs them whole.
const SHORT_STORE: &str = "scenario store\noperations 60\nload_ms 3000\nworkloads registers watches\nknob cut_after 0";
const SHORT_STACK: &str =
    "scenario stack\noperations 40\nload_ms 1500\nworkloads configs web\nknob restore 0\nknob node_loss 0";
const SHORT_OPERATOR: &str =
    "seed 1\nscenario operator\noperations 10\nload_ms 500\nknob members 3\nknob lone_founder 0";

/// A case in a file of its own.
struct Case {
    path: PathBuf,
}

impl Case {
    fn new(name: &str, lines: &str) -> Self {
        let path = std::env::temp_dir().join(format!("keelstone-sim-{name}-{}.txt", std::process::id()));
        std::fs::write(&path, lines).expect("a temporary file can be written");
        Self { path }
    }

    fn name(&self) -> &str {
        self.path.to_str().expect("a plain name")
    }

    fn run(&self) -> Output {
        simulate(&["--case", self.name()])
    }
}

impl Drop for Case {
    fn drop(&mut self) {
        // It may be gone already.
        let _ = std::fs::remove_file(&self.path);
    }
}

fn simulate(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_keelstone-sim")).args(arguments).output().expect("the binary starts")
}

fn text(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

/// Every case that ever failed, and holds now. Their first line says what was broken.
#[test]
fn no_case_fails_again() {
    let folder = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("cases");
    let mut cases: Vec<_> =
        std::fs::read_dir(folder).expect("the cases are there").flatten().map(|e| e.path()).collect();
    cases.retain(|path| path.extension().is_some_and(|extension| extension == "txt"));
    cases.sort();
    for case in cases {
        let output = simulate(&["--case", case.to_str().expect("a plain name")]);
        assert!(output.status.success(), "{}: {}", case.display(), text(&output));
    }
}

#[test]
fn a_pod_and_a_minute_at_rest_cost_what_their_budgets_say() {
    let output = simulate(&["--case", concat!(env!("CARGO_MANIFEST_DIR"), "/speed/cost.txt")]);
    assert!(output.status.success(), "{}", text(&output));
}

/// The case that `--shrink` writes fails in the same way, and is small.
#[test]
fn a_failing_seed_is_shrunk_to_a_case_that_fails() {
    let case = Case::new("shrunk", &format!("{SHORT_STORE}\nseed 1\nplant skipped-watch"));
    let small = case.path.with_extension("small.txt");
    let file = small.to_str().expect("a plain name");
    let shrunk = simulate(&["--case", case.name(), "--shrink", file, "--shrink-trials", "8"]);
    assert!(text(&shrunk).contains("violation: watch (5)"), "{}", text(&shrunk));
    let again = simulate(&["--case", file]);
    assert!(text(&again).contains("violation: watch (5)"), "{}", text(&again));
    let written = std::fs::read_to_string(&small).expect("the case was written");
    std::fs::remove_file(&small).expect("the case can be removed");
    assert!(written.starts_with("# Broke: watch (5)"), "{written}");
}

/// Two runs hold, and have one hash over all that happened.
fn holds_and_repeats(name: &str, lines: &str) {
    let case = Case::new(name, lines);
    let hashes = [(); 2].map(|()| {
        let output = case.run();
        assert!(output.status.success(), "{}", text(&output));
        let said = text(&output);
        assert!(said.contains("model_steps="), "{said}");
        let hash = said.split("hash=").nth(1).and_then(|rest| rest.split_whitespace().next());
        hash.expect("a run prints its hash").to_owned()
    });
    assert_eq!(hashes[0], hashes[1], "{lines}");
}

#[test]
fn the_store_keeps_its_invariants_and_a_seed_decides_its_run() {
    for seed in 1..=2 {
        let lines = format!("seed {seed}\nscenario store\noperations 100\nload_ms 3500");
        holds_and_repeats(&format!("store-{seed}"), &lines);
    }
}

#[test]
fn whole_masters_and_workers_keep_their_invariants_and_a_seed_decides_their_run() {
    holds_and_repeats("stack", &format!("{SHORT_STACK}\nseed 2"));
}

/// An act's amount decides whether it comes at the worst moment, and so does every change of the store's timing. The search
/// begins with an amount that is known to do it.
#[test]
fn the_operator_finds_members_that_mistake_their_identity() {
    const DIVERGED: &[&str] = &["set (1, 2)", "equal state (4)", "one leader a term"];
    const AMOUNTS_MAX: usize = 30;
    for (plant, act, first_amount, invariants) in [
        ("empty-log-votes", "empty_folder", 24, DIVERGED),
        ("old-folder-votes", "old_folder", 12, DIVERGED),
        ("founds-again", "empty_folder", 4, &["one cluster"]),
    ] {
        let case = |amount| format!("{SHORT_OPERATOR}\nknob as_masters 0\nfault 1500 +500 {act} ={amount}");
        let found = (first_amount..).take(AMOUNTS_MAX).map(case).find(|lines| {
            let said = text(&Case::new(plant, &format!("{lines}\nplant {plant}")).run());
            invariants.iter().any(|invariant| said.contains(&format!("violation: {invariant}")))
        });
        holds_and_repeats(plant, &found.unwrap_or_else(|| panic!("no amount finds {plant}")));
    }
}

/// Power may go at a moment at which nothing was lost, so one of some seeds is enough.
#[test]
fn a_planted_lost_write_is_caught() {
    // A member that finds out by itself refuses to start; else a client's history tells.
    let told = ["durability", "linearizability", "append lists", "set", "bank", "a process ended"];
    let mut all = Vec::new();
    let caught = (1..=3).any(|seed| {
        let lines = "scenario store\nplant lost-write\noperations 60\nload_ms 10500\nknob cut_after 0";
        let lines = format!("seed {seed}\n{lines}");
        let said = text(&Case::new(&format!("lost-write-{seed}"), &lines).run());
        let is_told = told.iter().any(|invariant| said.contains(&format!("violation: {invariant}")));
        let is_caught = is_told && said.contains("run it again: cargo run -p keelstone-sim -- --case");
        all.push(said);
        is_caught
    });
    assert!(caught, "{all:#?}");
}

#[test]
fn a_planted_skipped_watch_event_is_caught() {
    for (name, short) in [("skipped-store", SHORT_STORE), ("skipped-stack", SHORT_STACK)] {
        let output = Case::new(name, &format!("{short}\nseed 1\nplant skipped-watch")).run();
        let said = text(&output);
        assert_eq!(output.status.code(), Some(1), "{said}");
        assert!(said.contains("violation: watch (5)"), "{said}");
    }
}

/// The model needs no harm to a client, only a step that its rules forbid.
#[test]
fn the_model_refuses_the_traces_of_planted_bugs() {
    let [store, other_store] = [1, 2].map(|seed| format!("{SHORT_STORE}\nseed {seed}"));
    let operator = format!("{SHORT_OPERATOR}\nknob as_masters 0\nfault 1500 +500 old_folder =14");
    let one_link = "seed 3\nscenario store\noperations 10\nload_ms 500\nworkloads registers\nfaults none";
    let one_link = format!("{one_link}\nknob cut_after 1\nknob quota_kib 0");
    for (plant, lines, demand) in [
        ("tikv-6340", &store, "a leader has confirmed this index"),
        ("raft-dev-2015", &other_store, "a quorum has granted the vote"),
        ("lone-witness", &one_link, "a quorum must find the leader's port closed"),
        ("old-folder-votes", &operator, "a member that has lost part of its log or its vote asks the others"),
    ] {
        let output = Case::new(&format!("model-{plant}"), &format!("{lines}\nplant {plant}")).run();
        let said = text(&output);
        assert!(!output.status.success() && said.contains(&format!("the model demands that {demand}")), "{said}");
    }
}

#[test]
fn a_planted_invented_container_is_caught() {
    let said = text(&Case::new("invented", &format!("{SHORT_STACK}\nseed 2\nplant invented-container")).run());
    assert!(said.contains("violation: what ran (20)"), "{said}");
}

#[test]
fn a_quorum_serves_beside_ailing_members() {
    for seed in 1..=4 {
        let lines = "scenario store\noperations 10\nload_ms 500\nworkloads registers\nfaults none";
        let lines = format!("seed {seed}\n{lines}\nknob cut_after 1\nknob quota_kib 0");
        let output = Case::new(&format!("ailing-{seed}"), &lines).run();
        let said = text(&output);
        assert!(output.status.success() && said.contains("quorum_served_beside_ailing=1"), "{said}");
        assert!(said.contains("one_link_failed=1"), "{said}");
    }
}

#[test]
fn wrong_arguments_are_refused_with_code_2() {
    for wrong in [&["--seeds", "5..1"][..], &["--seed", "x"], &["--scenario", "store"], &["--case", "nowhere"]] {
        assert_eq!(simulate(wrong).status.code(), Some(2));
    }
}
