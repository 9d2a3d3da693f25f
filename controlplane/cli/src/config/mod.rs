//! `--config FILE`: a YAML file with a section for each of `server`, `agent` and `ingress`, whose keys are their long flags.
//!
//! The file's keys become flags at the place of `--config`, before the command line is parsed. A key replaces the flags of
//! its name before that place, and a flag behind it replaces the key; so also for lists. The flags of the
//! [`cluster`] come before a worker's file, and after everything on a master, because masters must not disagree.

pub mod cluster;
mod settings;
#[cfg(test)]
mod tests;
mod yaml;

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
};

use clap::{Args, CommandFactory};
use keelstone_lifecycle::{
    Role,
    config::{FILE_BYTES_MAX, Section},
};

use self::settings::{Setting, Settings};
use crate::failure::Failure;

/// The file that units name. It alone may be missing.
pub const DEFAULT_PATH: &str = "/etc/keelstone/config.yaml";
/// The commands that have a section.
const COMMANDS: [&str; 3] = ["server", "agent", "ingress"];

/// The flag, for the help text and the parser; [`Flags::expand`] has read the file by then.
#[derive(Args)]
pub struct ConfigArgument {
    /// A YAML file with flags for this command (docs/reference/configuration.md). Its values override the flags before
    /// --config; flags after --config override its values.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

/// A command's flags, with those of its configuration files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Flags {
    pub words: Vec<String>,
    /// The files' keys that count.
    settings: Vec<Setting>,
    /// What is wrong in the files, each with file, line and key. `words` has all the rest.
    pub mistakes: Vec<String>,
    /// The cluster's flags that were added.
    pub cluster: Section,
    /// The command line alone.
    given: Vec<String>,
    /// The last file, and its section `cluster`.
    file: Option<PathBuf>,
    own_section: Section,
}

impl Flags {
    /// Reads the files that `--config` names among the `words` behind `command`.
    pub fn expand(command: &str, words: &[String]) -> Self {
        Self::expand_with(command, words, Section::new())
    }

    fn expand_with(command: &str, words: &[String], cluster: Section) -> Self {
        let mut flags = Self { words: words.to_vec(), given: words.to_vec(), cluster, ..Self::default() };
        let wants_help = words.iter().any(|word| word == "--help" || word == "-h");
        if wants_help || (flags.cluster.is_empty() && !words.iter().any(|word| name(word) == Some("config"))) {
            return flags;
        }
        let Some(definition) = settings::commands().into_iter().find(|known| known.get_name() == command) else {
            return flags;
        };
        // The flags of the command line have no place.
        let mut all: Vec<Setting> = Vec::new();
        let put = |all: &mut Vec<Setting>, setting: Setting| {
            all.retain(|earlier| earlier.flag != setting.flag);
            all.push(setting);
        };
        let shared = flags.cluster.iter().filter(|(flag, _)| settings::find(&definition, flag).is_some());
        let mut shared: Vec<Setting> = shared
            .map(|(flag, words)| {
                let place = format!("{}.{flag}", cluster::SECTION);
                Setting { command: command.into(), flag: flag.clone(), words: words.clone(), place }
            })
            .collect();
        for given in words.chunk_by(|_, next| !next.starts_with("--")) {
            let flag = name(&given[0]).unwrap_or_default();
            let flag = settings::find(&definition, flag).map_or(flag, |(long, _)| long).to_owned();
            let file = given[0].split_once('=').map(|(_, file)| file).or(given.get(1).map(String::as_str));
            let file = file.filter(|_| flag == "config");
            all.retain(|earlier| earlier.flag != flag || earlier.place.is_empty());
            all.push(Setting { command: command.into(), flag, words: given.to_vec(), place: String::new() });
            let Some(file) = file.map(PathBuf::from) else { continue };
            if command == cluster::command_of(Role::Worker) {
                shared.drain(..).for_each(|setting| put(&mut all, setting));
            }
            let read = read(&file);
            (flags.own_section, flags.file) = (read.cluster(), Some(file));
            flags.mistakes.extend(read.mistakes);
            let own = read.all.into_iter().filter(|setting| setting.command == command);
            own.for_each(|setting| put(&mut all, setting));
        }
        shared.into_iter().for_each(|setting| put(&mut all, setting));
        flags.words = all.iter().flat_map(|setting| setting.words.clone()).collect();
        flags.settings = all.into_iter().filter(|setting| !setting.place.is_empty()).collect();
        flags
    }

    /// The values of all flags of `command` by their long names, with their defaults. Lists are joined by commas.
    pub fn values(&self, command: &str) -> BTreeMap<String, String> {
        let Some(definition) = crate::arguments::Arguments::command().find_subcommand(command).cloned() else {
            return BTreeMap::new();
        };
        let matches = definition.clone().no_binary_name(true).try_get_matches_from(&self.words).unwrap_or_default();
        let value = |id: &str| {
            let values = matches.try_get_raw(id).ok().flatten().into_iter().flatten();
            values.map(|value| value.to_string_lossy()).collect::<Vec<_>>().join(",")
        };
        let flags = definition.get_arguments();
        flags.filter_map(|flag| Some((flag.get_long()?.to_owned(), value(flag.get_id().as_str())))).collect()
    }

    /// Whether a file has the last word on this flag.
    pub fn is_from_file(&self, flag: &str) -> bool {
        self.settings.iter().any(|setting| setting.flag == flag)
    }

    /// Adds to the refusal of a command the places in the files of the flags and values that it names.
    pub fn explain(&self, refusal: &str) -> String {
        let said: Vec<&str> =
            refusal.split([' ', '\'', '"', '`']).map(|word| word.trim_end_matches([':', ',', ';'])).collect();
        let is_named = |setting: &&Setting| {
            let mut values =
                setting.words.iter().filter_map(|word| word.split_once('=')).flat_map(|(_, all)| all.split(','));
            said.iter().any(|word| name(word) == Some(&setting.flag))
                || values.any(|value| !value.is_empty() && said.contains(&value))
        };
        let places: Vec<&str> = self.settings.iter().filter(is_named).map(|setting| setting.place.as_str()).collect();
        match places.is_empty() {
            true => refusal.to_owned(),
            false => format!("{refusal} (see {})", places.join(", ")),
        }
    }
}

/// The keys of one section of a file as flags, each `--flag=value` or `--switch`.
///
/// # Errors
/// For any mistake in the file.
pub fn section(file: &Path, command: &str) -> Result<Vec<String>, Failure> {
    let Settings { all, mistakes } = read(file);
    match mistakes.is_empty() {
        true => {
            Ok(all.into_iter().filter(|setting| setting.command == command).flat_map(|setting| setting.words).collect())
        }
        false => Err(Failure::Usage(mistakes.join("\n"))),
    }
}

/// An error of the parser of flags, without its usage.
pub fn one_line(error: &clap::Error) -> String {
    let said = error.to_string();
    let lines = said.lines().take_while(|line| !line.starts_with("Usage:") && !line.starts_with("For more"));
    let words: Vec<&str> = lines.flat_map(str::split_whitespace).collect();
    words.join(" ").trim_start_matches("error: ").replace(" tip:", ";")
}

/// The name in `--name` or `--name=value`.
fn name(word: &str) -> Option<&str> {
    word.strip_prefix("--")?.split('=').next()
}

fn read(file: &Path) -> Settings {
    let mut bytes = Vec::new();
    let why = match File::open(file).and_then(|file| file.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)) {
        Ok(length) if length <= FILE_BYTES_MAX => return Settings::parse(file, &bytes),
        Ok(_) => format!("it is larger than {FILE_BYTES_MAX} bytes"),
        Err(error) if error.kind() == io::ErrorKind::NotFound && file == Path::new(DEFAULT_PATH) => {
            return Settings::default();
        }
        Err(error) => error.to_string(),
    };
    Settings { mistakes: vec![format!("{}: {why}", file.display())], ..Settings::default() }
}
