//! The manual and `--help` agree: every flag has a help text, and each flag of masters and agents has a row with its
//! default in docs/reference/processes.md.

use clap::{Arg, Command, CommandFactory};

const MANUAL: &str = include_str!("../../../docs/reference/processes.md");

/// The rows of the tables below this heading, without marks and spaces.
fn rows(heading: &str) -> Vec<String> {
    let below = MANUAL.split(&format!("\n## {heading}\n")).nth(1).unwrap_or_default();
    let section = below.split("\n#").next().unwrap_or_default();
    section.lines().filter(|line| line.starts_with('|')).map(|line| line.replace(['`', ' '], "")).collect()
}

fn flags(command: &Command) -> impl Iterator<Item = (&Arg, &str)> {
    command.get_arguments().filter_map(|flag| Some((flag, flag.get_long()?)))
}

#[test]
fn every_flag_has_a_help_text() {
    for command in crate::Arguments::command().get_subcommands() {
        for (flag, name) in flags(command) {
            assert!(flag.get_help().is_some(), "{} --{name}", command.get_name());
        }
    }
}

#[test]
fn the_manual_has_the_flags_of_masters_and_agents_with_their_defaults() {
    let mut wrong = Vec::new();
    for name in ["server", "agent"] {
        let rows = rows(&format!("`keelstone {name}`"));
        let program = crate::Arguments::command();
        let command = program.find_subcommand(name).expect("a command");
        for (flag, long) in flags(command) {
            let takes_value = flag.get_action().takes_values();
            let default = flag.get_default_values().first().filter(|_| takes_value).and_then(|value| value.to_str());
            // 0 stands for the machine's.
            let default = default.filter(|value| *value != "0").unwrap_or_default();
            let named = |row: &&String| row.split(['|', ',']).any(|word| word == format!("--{long}"));
            if !rows.iter().find(named).is_some_and(|row| row.contains(default)) {
                wrong.push(format!("{name} --{long} {default}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}
