//! The grouped list of commands in `keelstone --help`. clap itself has only one list.

use clap::{Command, CommandFactory};

use crate::arguments::Arguments;

/// The headings, each with its commands. A command that is in no group still has its help, its manual page and its
/// section in the reference.
pub const GROUPS: [(&str, &[&str]); 7] = [
    ("Local cluster", &["up", "down", "clusters", "delete", "load", "logs", "shell"]),
    (
        "Real cluster",
        &["init", "join", "token", "remove", "certs", "restore", "preflight", "reset", "machines", "import", "kubeadm"],
    ),
    ("Observe", &["status", "dashboard", "support-bundle"]),
    ("Go back", &["history", "undo"]),
    ("Test", &["kill", "fault", "experiment", "test", "envtest"]),
    (
        "Components",
        &["server", "agent", "store", "apiserver", "scheduler", "controller-manager", "proxy", "dns", "ingress"],
    ),
    ("Other", &["version", "completion"]),
];

/// The command line, with the grouped list as its help.
pub fn program() -> Command {
    let program = Arguments::command();
    let (header, literal) = (*program.get_styles().get_header(), *program.get_styles().get_literal());
    let width = GROUPS.iter().flat_map(|(_, names)| *names).map(|name| name.len()).max().unwrap_or_default();
    let mut template = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS {
        template += &format!("\n{header}{heading}:{header:#}\n");
        for command in names.iter().filter_map(|name| program.find_subcommand(name)) {
            let (name, summary) = (command.get_name(), command.get_about().cloned().unwrap_or_default());
            template += &format!("  {literal}{name:width$}{literal:#}  {summary}\n");
        }
    }
    template += &format!("\n{header}Options:{header:#}\n");
    template += "{options}\n\nRun `keelstone help COMMAND` for the details and flags of a command.";
    program.help_template(template)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    const UNLISTED: [&str; 3] = ["balancer", "hollow", "man"];
    const COLUMNS_MAX: usize = 80;
    const FLAGS_OF_A_HEADING_MAX: usize = 16;

    #[test]
    fn each_command_is_in_exactly_one_group_or_unlisted() {
        let program = program();
        let mut visible: Vec<&str> =
            program.get_subcommands().filter(|command| !command.is_hide_set()).map(Command::get_name).collect();
        let mut placed: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| *names).copied().chain(UNLISTED).collect();
        visible.sort_unstable();
        placed.sort_unstable();
        assert_eq!(visible, placed);
    }

    #[test]
    fn the_help_has_one_short_line_for_each_listed_command() {
        let help = program().render_long_help().to_string();
        assert!(help.lines().all(|line| line.len() <= COLUMNS_MAX), "{help}");
        let lines_of = |name: &str| help.lines().filter(|line| line.starts_with(&format!("  {name} "))).count();
        for (heading, names) in GROUPS {
            assert!(help.contains(&format!("\n{heading}:\n  {} ", names[0])), "{help}");
            assert!(names.iter().all(|name| lines_of(name) == 1), "{help}");
        }
        assert_eq!(UNLISTED.map(lines_of), [0; 3], "{help}");
    }

    #[test]
    fn long_lists_of_flags_have_headings() {
        let program = crate::manual::command_line();
        // The flags of `store` itself are grouped as etcd groups them.
        for (path, command) in crate::manual::reference::commands(&program, "keelstone") {
            let mut counts = BTreeMap::<_, usize>::new();
            command.get_arguments().for_each(|flag| *counts.entry(flag.get_help_heading()).or_default() += 1);
            let is_short = counts.values().all(|count| *count <= FLAGS_OF_A_HEADING_MAX);
            assert!(is_short || path == "keelstone store", "{path}: {counts:?}");
        }
    }
}
