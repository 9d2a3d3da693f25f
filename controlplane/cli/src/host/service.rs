//! The command of `keelstone` that a unit of systemd runs, and the values of its flags, with those of its `--config`.

use std::collections::BTreeMap;

use clap::{CommandFactory, Parser};

use crate::{
    arguments::Arguments,
    config::{self, Flags},
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Service {
    /// `server`, `agent` or `ingress`.
    pub command: String,
    pub flags: Flags,
    /// The variables that the unit's command line uses, with their values.
    pub variables: BTreeMap<String, String>,
}

impl Service {
    pub fn new(command: &str, flags: &str) -> Self {
        Self { command: command.to_owned(), flags: Flags::expand(command, &words(flags)), variables: BTreeMap::new() }
    }

    /// Reads `ExecStart` of a unit file. `read` gives the text of an `EnvironmentFile`, if there is one.
    pub fn of_unit(unit: &str, read: impl Fn(&str) -> Option<String>) -> Result<Self, String> {
        let (mut known, mut line) = (BTreeMap::new(), String::new());
        let settings = assignments(unit);
        // An empty value drops the earlier ones.
        let all = |key: &'static str| {
            let start =
                settings.iter().rposition(|(name, value)| name == key && value.is_empty()).map_or(0, |at| at + 1);
            settings[start..].iter().filter(move |(name, _)| name == key).map(|(_, value)| value)
        };
        for assignment in all("Environment").flat_map(|value| words(value)) {
            known.extend(assignments(&assignment));
        }
        for file in all("EnvironmentFile").filter_map(|file| read(file.trim_start_matches('-'))) {
            known.extend(assignments(&file).into_iter().map(|(name, value)| (name, unquoted(&value).to_owned())));
        }
        all("ExecStart").for_each(|value| line.clone_from(value));
        let (mut expanded, mut variables) = (Vec::new(), BTreeMap::new());
        for word in words(&line) {
            let Some(name) = word.strip_prefix('$') else {
                expanded.push(word);
                continue;
            };
            let value = known.get(name).cloned().unwrap_or_default();
            expanded.extend(words(&value));
            variables.insert(name.to_owned(), value);
        }
        match expanded.as_slice() {
            [program, command, flags @ ..] if program.ends_with("keelstone") => {
                Ok(Self { command: command.clone(), flags: Flags::expand(command, flags), variables })
            }
            _ => Err("its ExecStart is not a keelstone command".into()),
        }
    }

    pub fn has_flags(&self) -> bool {
        !self.flags.words.is_empty()
    }

    pub fn has(&self, flag: &str) -> bool {
        self.flags.words.iter().any(|word| word.strip_prefix("--") == Some(flag))
    }

    /// Every value of a flag, or else its default. It does not matter whether the other flags are right: a machine with
    /// a mistyped one must be checked and reset too.
    pub fn values(&self, flag: &str) -> Vec<String> {
        let value = |(at, word): (usize, &String)| match word.strip_prefix("--")?.strip_prefix(flag)? {
            "" => self.flags.words.get(at + 1).cloned(),
            rest => rest.strip_prefix('=').map(str::to_owned),
        };
        let given: Vec<String> = self.flags.words.iter().enumerate().filter_map(value).collect();
        if !given.is_empty() {
            return given;
        }
        let program = Arguments::command();
        let flags = program.find_subcommand(&self.command).into_iter().flat_map(clap::Command::get_arguments);
        let defaults = flags.filter(|known| known.get_long() == Some(flag)).flat_map(clap::Arg::get_default_values);
        defaults.map(|default| default.to_string_lossy().into_owned()).collect()
    }

    /// The value of a flag that counts; empty if it has none.
    pub fn value(&self, flag: &str) -> String {
        self.values(flag).pop().unwrap_or_default()
    }

    /// The items of a flag that repeats or takes a list with commas.
    pub fn items(&self, flag: &str) -> Vec<String> {
        self.values(flag).iter().flat_map(|list| list.split(',')).map(str::to_owned).collect()
    }

    /// Why the command would refuse its flags, in one line.
    pub fn refusal(&self) -> Option<String> {
        if !self.flags.mistakes.is_empty() {
            return Some(self.flags.mistakes.join("; "));
        }
        let line = ["keelstone", &self.command].into_iter().chain(self.flags.words.iter().map(String::as_str));
        Some(self.flags.explain(&config::one_line(&Arguments::try_parse_from(line).err()?)))
    }
}

/// The lines `name=value` of a unit or of a file of variables; a backslash continues a line.
fn assignments(text: &str) -> Vec<(String, String)> {
    let lines: Vec<&str> = text.lines().filter(|line| !line.trim_start().starts_with(['#', ';'])).collect();
    let joined = lines.join("\n").replace("\\\n", " ");
    let mut found: Vec<(String, String)> = Vec::new();
    for line in joined.lines() {
        match found.last_mut() {
            // A value in quotes may have several lines.
            Some((_, value)) if value.starts_with(['"', '\'']) && value.matches(&value[..1]).count() == 1 => {
                *value = format!("{value} {}", line.trim());
            }
            _ => found.extend(line.split_once('=').map(|(name, value)| (name.trim().into(), value.trim().into()))),
        }
    }
    found
}

fn unquoted(value: &str) -> &str {
    ['"', '\''].iter().find_map(|quote| value.strip_prefix(*quote)?.strip_suffix(*quote)).unwrap_or(value)
}

/// Splits at white space outside quotes.
fn words(line: &str) -> Vec<String> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    for letter in line.chars() {
        match (quote, letter) {
            (None, '"' | '\'') => (quote, word) = (Some(letter), word.or(Some(String::new()))),
            (None, _) if letter.is_whitespace() => words.extend(word.take()),
            (Some(open), _) if letter == open => quote = None,
            _ => word.get_or_insert_default().push(letter),
        }
    }
    words.extend(word);
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    fn agent(flags_file: &str) -> Service {
        let unit = "[Service]\nEnvironment=FLAGS=\nEnvironmentFile=-/flags\n# ExecStart=no\n\
                    ExecStart=/usr/local/bin/keelstone agent \\\n  --name w1 --address 10.0.0.2 \\\n  \
                    --kubeconfig /k --root-dir /r --pod-routes \\\n  $FLAGS\n";
        Service::of_unit(unit, |file| (file == "/flags").then(|| flags_file.to_owned())).unwrap()
    }

    #[test]
    fn the_administrators_flags_replace_those_of_the_unit_and_the_defaults() {
        for file in [
            "FLAGS=\"--root-dir '/a b' --port=1\"",
            "# mine\nFLAGS=--root-dir \"/a b\" \\\n  --port 1\n",
            "FLAGS=\"--root-dir '/a b'\n  --port 1\"\nOTHER=--port 2",
        ] {
            let agent = agent(file);
            assert_eq!([agent.value("root-dir"), agent.value("port")], ["/a b", "1"], "{file}");
            assert_eq!(agent.refusal(), None);
        }
        let agent = agent("");
        assert_eq!([agent.value("root-dir"), agent.value("port"), agent.value("static-pods")], ["/r", "10250", ""]);
        assert!(agent.has("pod-routes") && !agent.has("pod"));
    }

    #[test]
    fn a_mistyped_flag_is_named_and_hides_no_other() {
        let agent = agent("FLAGS=\"--max-pod 5 --runtime-socket /s\"");
        let refusal = agent.refusal().unwrap();
        assert!(
            refusal.starts_with("unexpected argument '--max-pod'") && refusal.ends_with("'--max-pods'"),
            "{refusal}"
        );
        assert_eq!([agent.value("runtime-socket"), agent.value("runtime")], ["/s", "cri"]);
    }

    #[test]
    fn the_values_of_a_configuration_file_count_beside_its_mistakes() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "agent:\n  root-dir: /a b\n  pod-routes: false\n  prot: 1").unwrap();
        let agent = agent(&format!("FLAGS=--config {}", file.path().display()));
        assert_eq!((agent.value("root-dir").as_str(), agent.has("pod-routes")), ("/a b", false));
        assert!(agent.refusal().unwrap().ends_with(":4: agent.prot: no such key; did you mean port?"));
    }

    #[test]
    fn a_unit_of_another_program_is_refused() {
        assert!(Service::of_unit("ExecStart=/usr/bin/kubelet --v 2", |_| None).is_err());
    }
}
