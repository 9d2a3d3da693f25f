//! Pure: checks the keys and values of a configuration file against the command line's definition, and makes flags of them.

use std::{any::TypeId, path::Path};

use clap::{Arg, ArgAction, Command, CommandFactory, error::ErrorKind};
use keelstone_lifecycle::config::Section;

use super::{
    COMMANDS, cluster, one_line,
    yaml::{self, Entry, Value},
};
use crate::arguments::Arguments;

/// Flags whose value is a list of pairs, each with the sign between a pair's two sides.
pub(super) const PAIRS: [(&str, char); 9] = [
    ("dns-hosts", '='),
    ("dns-rewrites", '='),
    ("dns-stub-domains", '='),
    ("eviction-hard", '<'),
    ("initial-cluster", '='),
    ("node-labels", '='),
    ("register-with-taints", '='),
    ("registry-mirrors", '='),
    ("system-reserved", '='),
];
/// Flags that do not repeat, but take a list with commas.
pub(super) const JOINED: [&str; 3] = ["eviction-hard", "initial-cluster", "service-cluster-ip-range"];
/// The similarity from which a name is suggested, as for mistyped flags.
const SIMILARITY_MIN: f64 = 0.7;

/// One key of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    pub command: String,
    /// The long flag, also where the key is an alias of it.
    pub flag: String,
    /// Empty for a switch that is off, and for an empty list.
    pub words: Vec<String>,
    /// File, line and key.
    pub place: String,
}

/// What a file says. A mistake hides no other key.
#[derive(Debug, Default)]
pub struct Settings {
    pub all: Vec<Setting>,
    pub mistakes: Vec<String>,
}

impl Settings {
    pub fn parse(file: &Path, bytes: &[u8]) -> Self {
        let mut settings = Self::default();
        if let Err(why) = settings.read_sections(file, bytes) {
            settings.mistakes.push(format!("{}: {why}", file.display()));
        }
        settings
    }

    pub fn cluster(&self) -> Section {
        let shared = self.all.iter().filter(|setting| setting.command == cluster::SECTION);
        shared.map(|setting| (setting.flag.clone(), setting.words.clone())).collect()
    }

    fn read_sections(&mut self, file: &Path, bytes: &[u8]) -> Result<(), String> {
        let document = yaml::load(&keelstone_env::text::of_file(file, bytes).map_err(|error| error.to_string())?)?;
        let found = yaml::sections(&document).ok_or("expected sections, such as `server:`, with keys below them")?;
        let commands = commands();
        for section in &found {
            let place = format!("{}:{}: {}", file.display(), section.line, section.key);
            match (sections().any(|name| name == section.key), section.entries()) {
                (false, _) => self.mistakes.push(format!("{place}: {}", unknown_section(section.key, &commands))),
                (_, None) => self.mistakes.push(format!("{place}: expected lines `key: value` below it")),
                (true, Some(entries)) => {
                    if section.is_repeated {
                        self.mistakes.push(format!("{place}: duplicate section: merge the two"));
                    }
                    for entry in &entries {
                        let place = format!("{}:{}: {}.{}", file.display(), entry.line, section.key, entry.key);
                        if let Err(why) = self.read_key(section.key, entry, &place, &commands) {
                            self.mistakes.push(format!("{place}: {why}"));
                        }
                    }
                }
            }
        }
        Ok(())
    }

    fn read_key(&mut self, section: &str, entry: &Entry<'_>, place: &str, all: &[Command]) -> Result<(), String> {
        let unknown = || unknown_key(entry.key, section, all);
        let command = definition(section, entry.key, all).ok_or_else(unknown)?;
        let (flag, argument) = find(command, entry.key).ok_or_else(unknown)?;
        if self.all.iter().any(|earlier| earlier.command == section && earlier.flag == flag) {
            return Err("duplicate key: remove one".into());
        }
        let words = words(flag, argument, entry.value()?)?;
        check(command, &words)?;
        self.all.push(Setting { command: section.into(), flag: flag.into(), words, place: place.into() });
        Ok(())
    }
}

fn sections() -> impl Iterator<Item = &'static str> {
    COMMANDS.into_iter().chain([cluster::SECTION])
}

/// The command that checks the values of a key, if the section has that key.
fn definition<'a>(section: &str, key: &str, commands: &'a [Command]) -> Option<&'a Command> {
    match section {
        cluster::SECTION => cluster::definition(key, commands),
        _ => commands.iter().find(|command| command.get_name() == section && find(command, key).is_some()),
    }
}

/// The definitions of the commands that have a section.
pub(super) fn commands() -> Vec<Command> {
    let program = Arguments::command();
    let mut commands: Vec<Command> =
        COMMANDS.iter().filter_map(|name| program.find_subcommand(name)).cloned().collect();
    commands.iter_mut().for_each(Command::build);
    commands
}

/// The flags that a file may set, by their long names.
fn keys(command: &Command) -> impl Iterator<Item = (&str, &Arg)> {
    let named = command.get_arguments().filter_map(|argument| Some((argument.get_long()?, argument)));
    named.filter(|(flag, _)| !["config", "help"].contains(flag))
}

/// The flag of this name or alias.
pub(super) fn find<'a>(command: &'a Command, name: &str) -> Option<(&'a str, &'a Arg)> {
    keys(command)
        .find(|(flag, argument)| *flag == name || argument.get_all_aliases().is_some_and(|all| all.contains(&name)))
}

fn words(flag: &str, argument: &Arg, value: Value) -> Result<Vec<String>, String> {
    let repeats = matches!(argument.get_action(), ArgAction::Append);
    let values = match value {
        Value::Text(text) if argument.get_value_parser().type_id() == TypeId::of::<bool>() => {
            let is_on = match text.to_lowercase().as_str() {
                "true" | "yes" | "on" => true,
                "false" | "no" | "off" => false,
                _ => return Err(format!("expected true or false, not '{text}'")),
            };
            if !argument.get_num_args().is_some_and(|count| count.takes_values()) {
                return Ok(is_on.then(|| format!("--{flag}")).into_iter().collect());
            }
            vec![is_on.to_string()]
        }
        Value::Text(text) => vec![text],
        Value::List(items) if repeats => items,
        Value::List(items) if JOINED.contains(&flag) => vec![items.join(",")],
        Value::List(_) => return Err("expected one value, not a list".into()),
        Value::Map(pairs) => {
            let (_, sign) = PAIRS.iter().find(|(name, _)| *name == flag).ok_or("expected a value, not a map")?;
            if let Some((key, _)) = pairs.iter().find(|(key, value)| key.contains(',') || value.contains(',')) {
                return Err(format!("{key} contains a comma, which would start another entry"));
            }
            let pairs: Vec<String> = pairs.iter().map(|(key, value)| format!("{key}{sign}{value}")).collect();
            return words(flag, argument, Value::List(pairs));
        }
    };
    Ok(values.iter().map(|value| format!("--{flag}={value}")).collect())
}

/// Has the command read one flag. What the flag needs beside it may be on the command line.
fn check(command: &Command, words: &[String]) -> Result<(), String> {
    match command.clone().no_binary_name(true).try_get_matches_from(words) {
        Err(error) if error.kind() != ErrorKind::MissingRequiredArgument => Err(one_line(&error)),
        _ => Ok(()),
    }
}

fn unknown_section(name: &str, commands: &[Command]) -> String {
    match (sections_with(name, commands), nearest(name, sections())) {
        (Some(sections), _) => format!("this is a key: indent it below {sections}"),
        (None, Some(near)) => format!("no such section; did you mean {near}?"),
        (None, None) => format!("no such section; the sections are {}", Vec::from_iter(sections()).join(", ")),
    }
}

fn unknown_key(name: &str, section: &str, commands: &[Command]) -> String {
    let (near, list) = match commands.iter().find(|command| command.get_name() == section) {
        Some(command) => (nearest(name, keys(command).map(|(flag, _)| flag)), format!("`keelstone {section} --help`")),
        None => match cluster::why_fixed(name) {
            Some(why) => return why,
            None => (nearest(name, cluster::keys()), "docs/reference/configuration.md".to_owned()),
        },
    };
    match (sections_with(name, commands), near) {
        _ if sections().any(|known| known == name) => "this is a section: do not indent it".into(),
        (Some(sections), _) => format!("no such key in this section; it belongs below {sections}"),
        (None, Some(near)) => format!("no such key; did you mean {near}?"),
        (None, None) => format!("no such key; {list} lists the flags"),
    }
}

fn sections_with(key: &str, commands: &[Command]) -> Option<String> {
    let with = sections().filter(|section| definition(section, key, commands).is_some());
    Some(with.map(|section| format!("`{section}:`")).collect::<Vec<_>>().join(" or ")).filter(|all| !all.is_empty())
}

/// The most similar name, whatever the case and the signs between the words.
fn nearest<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let letters = |name: &str| name.to_lowercase().replace(|sign: char| !sign.is_alphanumeric(), "");
    let rated = known.map(|known| (strsim::jaro(&letters(name), &letters(known)), known));
    rated
        .filter(|(similarity, _)| *similarity > SIMILARITY_MIN)
        .max_by(|a, b| a.0.total_cmp(&b.0))
        .map(|(_, known)| known)
}
