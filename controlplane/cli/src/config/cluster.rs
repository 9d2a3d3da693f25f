//! The section `cluster`: flags that a master takes into the cluster's record, from where all machines get them.

use std::path::{Path, PathBuf};

use clap::{Arg, ArgAction, Command, Parser};
use keelstone_env::Env;
use keelstone_lifecycle::{
    config::{minor_release, ClusterConfig, Section, FINALIZE_UPGRADE, INGRESS, KEYS},
    master::{ConfigReader, MasterKeys},
    worker, Role,
};

use super::{one_line, settings::Settings, Flags};
use crate::{
    arguments::{self, Arguments},
    commands::server,
    failure::Failure,
};

pub(super) const SECTION: &str = "cluster";
/// The keys that people look for here, and why they cannot be here.
const FIXED: [(&str, &str); 4] = [
    ("cluster-cidr", "pods keep their addresses"),
    ("cluster-cidr-ipv6", "pods keep their addresses"),
    ("service-cluster-ip-range", "Services keep their addresses"),
    ("virtual-ip", "it is in every kubeconfig"),
];
/// Stands for the command line of a worker's unit.
const SOME_AGENT: [&str; 5] = ["--name=w", "--address=192.0.2.1", "--kubeconfig=k", "--root-dir=r", "--pod-routes"];

fn command_of(role: Role) -> &'static str {
    match role {
        Role::Master => "server",
        Role::Worker => "agent",
    }
}

pub(super) fn keys() -> impl Iterator<Item = &'static str> {
    KEYS.iter().map(|(key, _)| *key).chain([FINALIZE_UPGRADE])
}

/// The command whose definition checks the values of this key; `None` if the section has no such key.
pub(super) fn definition(key: &str, commands: &[Command]) -> Option<Command> {
    if [INGRESS, FINALIZE_UPGRADE].contains(&key) {
        let release = |text: &str| minor_release(text).map(|_| text.to_owned()).ok_or("expected a release such as 0.3");
        let finalize = Arg::new(FINALIZE_UPGRADE).long(FINALIZE_UPGRADE).value_parser(release);
        let mut own =
            Command::new(SECTION).args([Arg::new(INGRESS).long(INGRESS).action(ArgAction::SetTrue), finalize]);
        own.build();
        return Some(own);
    }
    let (_, roles) = KEYS.iter().find(|(known, _)| *known == key)?;
    commands.iter().find(|command| command.get_name() == command_of(roles[0])).cloned()
}

pub(super) fn why_fixed(key: &str) -> Option<String> {
    let (_, why) = FIXED.iter().find(|(fixed, _)| *fixed == key)?;
    Some(format!("cannot be changed, because {why}: remove the key; a new cluster takes `keelstone init --{key}`"))
}

/// The flags of a machine of a record, with those of its cluster. The command itself reports keys that cannot be read.
pub fn complete(command: &str, local: Flags) -> Flags {
    let (env, path) = (Env::os(), |flag| local.values(command).remove(flag).filter(|path| !path.is_empty()));
    let cluster = match command {
        "server" => path("pki-dir")
            .and_then(|dir| MasterKeys::open(&env, Path::new(&dir)).ok().flatten())
            .map(|keys| keys.flags_at_start(&local.own_section, &Reader::of(&local))),
        "agent" => path("kubeconfig")
            .and_then(|file| worker::config(&env, Path::new(&file)).ok())
            .map(|config| config.flags_of(Role::Worker)),
        _ => None,
    };
    match cluster.filter(|cluster| !cluster.is_empty()) {
        Some(cluster) => Flags::expand_with(command, &local.given, cluster),
        None => local,
    }
}

/// Reads and checks the configuration for a running process.
pub struct Reader {
    given: Vec<String>,
    pub file: Option<PathBuf>,
}

impl Reader {
    pub fn of(flags: &Flags) -> Self {
        Self { given: flags.given.clone(), file: flags.file.clone() }
    }

    /// Whether this worker's own files and these flags of the cluster make a valid command line.
    pub fn check_agent(&self, config: &ClusterConfig) -> Result<(), String> {
        check(Role::Worker, &self.given, config)
    }
}

impl ConfigReader for Reader {
    fn parse(&self, file: &[u8]) -> Result<Section, String> {
        let settings = Settings::parse(self.file.as_deref().unwrap_or(Path::new("")), file);
        if settings.mistakes.is_empty() {
            return Ok(settings.cluster());
        }
        Err(settings.mistakes.join("; "))
    }

    fn check(&self, config: &ClusterConfig) -> Result<(), String> {
        check(Role::Worker, &SOME_AGENT.map(str::to_owned), config)?;
        check(Role::Master, &self.given, config)
    }
}

/// Reads the command line `given` with the cluster's flags, as a start would.
fn check(role: Role, given: &[String], config: &ClusterConfig) -> Result<(), String> {
    let flags = Flags::expand_with(command_of(role), given, config.flags_of(role));
    if !flags.mistakes.is_empty() {
        return Err(flags.mistakes.join("; "));
    }
    let words = ["keelstone", command_of(role)].into_iter().chain(flags.words.iter().map(String::as_str));
    let checked = match Arguments::try_parse_from(words).map(|arguments| arguments.command) {
        Ok(arguments::Command::Server(arguments)) => server::check(&arguments),
        Ok(arguments::Command::Agent(arguments)) => arguments.services.check(),
        Ok(_) => Ok(()),
        Err(error) => Err(Failure::Usage(one_line(&error))),
    };
    checked.map_err(|(Failure::Usage(why) | Failure::Failed(why))| flags.explain(&why))
}

#[cfg(test)]
mod tests {
    use super::{super::settings, *};

    #[test]
    fn each_key_is_a_flag_of_the_roles_that_follow_it() {
        let commands = settings::commands();
        for (key, roles) in KEYS.iter().filter(|(key, _)| *key != INGRESS) {
            for role in *roles {
                let command = commands.iter().find(|command| command.get_name() == command_of(*role)).unwrap();
                assert!(settings::find(command, key).is_some(), "`{}` has no --{key}", command_of(*role));
            }
        }
    }

    #[test]
    fn the_reference_lists_each_key() {
        let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/configuration.md");
        let page = std::fs::read_to_string(page).unwrap();
        for key in keys().chain(FIXED.map(|(key, _)| key)) {
            assert!(page.contains(&format!("`{key}`")), "{key}");
        }
    }
}
