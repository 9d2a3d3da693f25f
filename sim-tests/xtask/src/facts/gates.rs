//! `gates`: lists the feature gates that Kubernetes enables by default, from the lifecycle table in its Go module
//! (`go mod download k8s.io/kubernetes@v1.37.3`). Tests check that the docs give a verdict for each.

use std::{collections::BTreeMap, fs, path::Path, process::ExitCode};

const USAGE: &str = "usage: keelstone-xtask gates <directory of k8s.io/kubernetes> <output file>";
const LIFECYCLES: &str = "test/compatibility_lifecycle/reference/versioned_feature_list.yaml";

/// Runs the chore with the arguments after its name.
pub fn run(arguments: &[String]) -> ExitCode {
    let [module, output] = arguments else {
        eprintln!("{USAGE}");
        return ExitCode::from(2);
    };
    let source = Path::new(module).join(LIFECYCLES);
    let read = fs::read_to_string(&source).map_err(|error| format!("{}: {error}", source.display()));
    match read.and_then(|text| fs::write(output, table(&text)).map_err(|error| format!("{output}: {error}"))) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::from(2)
        }
    }
}

/// One line for each gate that is on in its newest state, with its stage.
fn table(lifecycles: &str) -> String {
    let mut lines = String::from("# Made by `keelstone-xtask gates`; not edited by hand.\n");
    for gate in lifecycles.split("\n- name: ").skip(1) {
        let name = gate.lines().next().unwrap_or_default();
        let mut states = gate.rsplit("\n  - ").map(fields);
        // By default a server stays compatible with the previous release, so a state that rules that out does not apply.
        let state = states.find(|state| !state.contains_key("minCompatibilityVersion")).unwrap_or_default();
        if let (Some(&"true"), Some(stage)) = (state.get("default"), state.get("preRelease")) {
            lines.push_str(&format!("{name} {stage}\n"));
        }
    }
    lines
}

fn fields(state: &str) -> BTreeMap<&str, &str> {
    state.lines().filter_map(|line| line.trim().split_once(": ")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const GATES: &str = include_str!("../../../../apiserver/machinery/facts/feature-gates-1.37.txt");
    const PAGE: &str = include_str!("../../../../docs/reference/feature-gates.md");

    #[test]
    fn the_newest_state_that_applies_decides() {
        let state = |on: bool, stage: &str| format!("\n  - default: {on}\n    preRelease: {stage}");
        let gate = |name: &str, states: [String; 2]| format!("\n- name: {name}\n  versionedSpecs:{}", states.concat());
        let gates = [
            gate("On", [state(false, "Alpha"), state(true, "Beta")]),
            gate("Off", [state(true, "GA"), state(false, "Deprecated")]),
            gate("Later", [state(false, "Beta"), state(true, "Beta") + "\n    minCompatibilityVersion: \"1.37\""]),
        ];
        assert_eq!(table(&gates.concat()).lines().skip(1).collect::<Vec<_>>(), ["On Beta"]);
    }

    #[test]
    fn the_docs_give_one_verdict_for_each_gate() {
        let mut listed = Vec::new();
        for verdict in ["Missing", "Not applicable", "Served"] {
            let section = PAGE.split("\n## ").find(|section| section.starts_with(verdict)).expect(verdict);
            let rows: Vec<&str> = section.lines().filter(|line| line.starts_with('|')).skip(2).collect();
            for row in &rows {
                let [_, gate, stage, ref who @ .., note, _] = row.split('|').map(str::trim).collect::<Vec<_>>()[..]
                else {
                    panic!("not a gate, a stage and a note: {row}");
                };
                let is_noticed = matches!(who, ["tenant" | "client" | "operator"]);
                assert_eq!(is_noticed, verdict == "Missing", "only a missing gate says who notices it: {row}");
                assert!(verdict == "Served" || !note.is_empty(), "{gate} needs a reason");
                listed.push(format!("{gate} {stage}"));
            }
            let summary = format!("| [{verdict}](#{}) | {} |", verdict.to_lowercase().replace(' ', "-"), rows.len());
            assert!(PAGE.contains(&summary), "the summary lacks {summary}");
        }
        for gate in GATES.lines().skip(1) {
            let at = listed.iter().position(|row| row == gate);
            listed.swap_remove(at.unwrap_or_else(|| panic!("docs/reference/feature-gates.md has no row for {gate}")));
        }
        assert!(listed.is_empty(), "these are listed twice, or are not on by default: {listed:?}");
    }
}
