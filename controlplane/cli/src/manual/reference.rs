//! Renders docs/reference/cli.md, and checks that the committed page is current.

use std::fs;

use clap::{Arg, Command};

use super::overview::GROUPS;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/cli.md");
const REGENERATE: &str = "UPDATE=1 cargo test --workspace --bin keelstone reference";

/// The commands below `parent` that are not internal, depth first, each with its full name.
pub(super) fn commands<'a>(parent: &'a Command, path: &str) -> Vec<(String, &'a Command)> {
    let with_children = |command: &'a Command| {
        let path = format!("{path} {}", command.get_name());
        let children = commands(command, &path);
        [(path, command)].into_iter().chain(children)
    };
    parent.get_subcommands().filter(|command| !command.is_hide_set()).flat_map(with_children).collect()
}

fn page(program: &Command) -> String {
    let mut page = format!(
        "# Commands and flags\n\n<!-- Generated from the program: {REGENERATE} -->\n\n\
         `keelstone COMMAND --help` prints the same texts. The exit code is 2 for a usage error, and 1 for any other \
         failure.\n"
    );
    let row = |command: &Command| format!("| [`{0}`](#keelstone-{0}) | {1} |\n", command.get_name(), about(command));
    for (heading, names) in GROUPS {
        page += &format!("\n**{heading}**\n\n| command | description |\n|---|---|\n");
        page.extend(names.iter().filter_map(|name| program.find_subcommand(name)).map(row));
    }
    let is_unlisted = |command: &&Command| {
        !command.is_hide_set() && GROUPS.iter().all(|(_, names)| !names.contains(&command.get_name()))
    };
    page += "\n**Not listed by `keelstone --help`**\n\n| command | description |\n|---|---|\n";
    page.extend(program.get_subcommands().filter(is_unlisted).map(row));
    commands(program, "keelstone").iter().for_each(|(path, command)| page += &section(path, command));
    page
}

fn section(path: &str, command: &Command) -> String {
    let level = "#".repeat(path.split(' ').count().min(3));
    let text = command.get_long_about().map_or_else(|| about(command), sentence);
    let mut section = format!("\n{level} `{path}`\n\n{text}\n");
    if let Some(more) = command.get_after_help() {
        section += &format!("\n{}\n", sentence(&more));
    }
    let mut arguments: Vec<&Arg> = command.get_arguments().collect();
    // As in `--help`: the flags without a heading, then each heading in the order of its first flag.
    arguments.sort_by_key(|argument| {
        let heading = argument.get_help_heading()?;
        command.get_arguments().position(|other| other.get_help_heading() == Some(heading))
    });
    for group in arguments.chunk_by(|a, b| a.get_help_heading() == b.get_help_heading()) {
        section.extend(group[0].get_help_heading().map(|heading| format!("\n**{heading}**\n")));
        section += "\n| argument | default | description |\n|---|---|---|\n";
        section.extend(group.iter().map(|argument| row(argument)));
    }
    section
}

fn row(argument: &Arg) -> String {
    let takes_value = argument.get_action().takes_values();
    let flags = argument.get_long_and_visible_aliases().into_iter().flatten().map(|long| format!("--{long}"));
    let mut names: Vec<String> =
        argument.get_short().map(|short| format!("-{short}")).into_iter().chain(flags).collect();
    if argument.is_positional() {
        names.push(argument.get_id().as_str().to_uppercase());
    }
    let mut help = argument.get_help().map(ToString::to_string).unwrap_or_default();
    let defaults = argument.get_default_values().iter().map(|value| value.to_string_lossy().into_owned());
    let mut default = if takes_value { code(defaults) } else { "off".to_owned() };
    // A default that is not a constant ends the help text.
    if let Some((text, described)) = help.clone().split_once(" [default: ") {
        (help, default) = (text.to_owned(), escape(described.trim_end_matches(['.', ']'])));
    } else if argument.is_required_set() {
        default = "required".to_owned();
    }
    let mut description = sentence(&help);
    let values = code(argument.get_possible_values().iter().map(|value| value.get_name().to_owned()));
    if takes_value && !values.is_empty() {
        description += &format!(" One of {values}.");
    }
    description.extend(argument.get_env().map(|name| format!(" Variable: `{}`.", name.to_string_lossy())));
    format!("| {} | {default} | {description} |\n", code(names.into_iter()))
}

fn about(command: &Command) -> String {
    command.get_about().map(sentence).unwrap_or_default()
}

/// clap drops the last full stop of a doc comment.
fn sentence(text: &impl ToString) -> String {
    let text = escape(&text.to_string());
    text.clone() + if text.ends_with('.') { "" } else { "." }
}

fn escape(text: &str) -> String {
    text.replace('|', "\\|").replace('*', "\\*").replace('<', "&lt;")
}

fn code(words: impl Iterator<Item = String>) -> String {
    words.filter(|word| !word.is_empty()).map(|word| format!("`{word}`")).collect::<Vec<_>>().join(", ")
}

#[test]
fn the_page_is_current() {
    let page = page(&super::command_line());
    if std::env::var_os("UPDATE").is_some() {
        fs::write(PAGE, &page).unwrap();
    }
    let is_current = fs::read_to_string(PAGE).is_ok_and(|committed| committed == page);
    assert!(is_current, "docs/reference/cli.md is stale. Regenerate it:\n    {REGENERATE}");
}

#[test]
fn every_command_and_argument_has_a_help_text() {
    let program = super::command_line();
    program.clone().debug_assert();
    for (path, command) in commands(&program, "keelstone") {
        assert!(command.get_about().is_some(), "{path}");
        for argument in command.get_arguments() {
            assert!(argument.get_help().is_some(), "{path}: {}", argument.get_id());
        }
    }
}
