//! The section `cluster`: flags that a master takes into the cluster's record, from where all machines get them.

use std::{
    path::{Path, PathBuf},
    sync::LazyLock,
};

use clap::{Arg, ArgAction, Args, Command};
use keelstone_env::Env;
use keelstone_lifecycle::{
    Role,
    config::{ClusterConfig, FINALIZE_UPGRADE, INGRESS, KEYS, Section, minor_release},
    master::{ConfigReader, MasterKeys},
    worker,
};

use super::{Flags, one_line, settings::Settings};
use crate::{
    commands::{
        agent::{self, AgentArguments},
        server,
    },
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

pub(super) fn command_of(role: Role) -> &'static str {
    match role {
        Role::Master => "server",
        Role::Worker => "agent",
    }
}

pub(super) fn keys() -> impl Iterator<Item = &'static str> {
    KEYS.iter().map(|(key, _)| *key).chain([FINALIZE_UPGRADE])
}

/// Checks the values of the keys that are no flags.
static OWN_KEYS: LazyLock<Command> = LazyLock::new(|| {
    let release = |text: &str| minor_release(text).map(|_| text.to_owned()).ok_or("expected a release such as 0.3");
    let finalize = Arg::new(FINALIZE_UPGRADE).long(FINALIZE_UPGRADE).value_parser(release);
    let mut own = Command::new(SECTION).args([Arg::new(INGRESS).long(INGRESS).action(ArgAction::SetTrue), finalize]);
    own.build();
    own
});

/// The command whose definition checks the values of this key; `None` if the section has no such key.
pub(super) fn definition<'a>(key: &str, commands: &'a [Command]) -> Option<&'a Command> {
    if [INGRESS, FINALIZE_UPGRADE].contains(&key) {
        return Some(&OWN_KEYS);
    }
    let (_, roles) = KEYS.iter().find(|(known, _)| *known == key)?;
    commands.iter().find(|command| command.get_name() == command_of(roles[0]))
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

    /// Whether this worker could start with its own files and these flags of the cluster.
    pub fn check_agent(&self, config: &ClusterConfig) -> Result<(), String> {
        check(Role::Worker, &self.given, config, agent::check)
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
        // The files that workers' flags name are not on this machine.
        check(Role::Worker, &SOME_AGENT.map(str::to_owned), config, |agent: &AgentArguments| agent.services.check())?;
        check(Role::Master, &self.given, config, server::check)
    }
}

/// Reads the command line `given` with the cluster's flags, as a start would.
fn check<A: Args>(
    role: Role,
    given: &[String],
    config: &ClusterConfig,
    rules: fn(&A) -> Result<(), Failure>,
) -> Result<(), String> {
    let flags = Flags::expand_with(command_of(role), given, config.flags_of(role));
    if !flags.mistakes.is_empty() {
        return Err(flags.mistakes.join("; "));
    }
    let matches =
        A::augment_args(Command::new(command_of(role)).no_binary_name(true)).try_get_matches_from(&flags.words);
    let arguments = matches.and_then(|matches| A::from_arg_matches(&matches));
    let checked = arguments.map_err(|error| Failure::Usage(one_line(&error))).and_then(|arguments| rules(&arguments));
    checked.map_err(|(Failure::Usage(why) | Failure::Failed(why))| flags.explain(&why))
}

#[cfg(test)]
mod tests;
