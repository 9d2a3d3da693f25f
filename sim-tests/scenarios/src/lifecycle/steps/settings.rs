//! The cluster's settings are changed in the files of masters, and machines restart for them.

use std::path::{Path, PathBuf};

use keelstone_checkers::Violation;
use keelstone_env::Random;
use keelstone_lifecycle::{
    Role,
    config::{ClusterConfig, FINALIZE_UPGRADE, INGRESS, KEYS, Section},
    layout::CONFIG_DIR,
    master::{ConfigReader, MasterKeys},
    pki::subjects::ingress_file,
};
use serde_json::Value;

use crate::{
    constants::LIVENESS_TIME_MAX,
    lifecycle::{
        COMMANDS, SETTINGS,
        machine::Machine,
        operator::{Checked, Operator},
    },
};

const RANGE: &str = "load-balancer-range";
/// The value that no flag takes.
const BAD: &str = "bad";
/// A step edits few keys again and again, so that the masters' files come to contradict each other.
const KEYS_DRAWN: usize = 3;
const ROUNDS: usize = 3;
/// More than the record takes.
const LONG_VALUE_BYTES: usize = 64 << 10;

/// The simulation has no command line, so a master's file is its section as JSON.
pub struct JsonReader;

impl ConfigReader for JsonReader {
    fn parse(&self, file: &[u8]) -> Result<Section, String> {
        if file.is_empty() {
            return Ok(Section::new());
        }
        serde_json::from_slice(file).map_err(|error| error.to_string())
    }

    fn check(&self, config: &ClusterConfig) -> Result<(), String> {
        let bad = config.flags.iter().find(|(key, own)| **own == words(key, BAD));
        bad.map_or(Ok(()), |(key, _)| Err(format!("cluster.{key}: invalid value")))
    }
}

pub fn config_file() -> PathBuf {
    Path::new(CONFIG_DIR).join("config.yaml")
}

pub fn own_section(machine: &Machine) -> Section {
    JsonReader.parse(&machine.env().disk().read(&config_file()).unwrap_or_default()).unwrap_or_default()
}

pub fn words(key: &str, value: impl std::fmt::Display) -> Vec<String> {
    vec![format!("--{key}={value}")]
}

fn differs(story: String) -> Violation {
    Violation::new(SETTINGS, story)
}

/// What a master's copy of the record says.
pub fn config_of(master: &Machine) -> Checked<ClusterConfig> {
    MasterKeys::installed(&master.env()).map(|keys| keys.record.config()).map_err(|error| differs(error.to_string()))
}

fn json_among_keys(machine: &Machine, role: Role, file: &str) -> Value {
    serde_json::from_str(&machine.pki(role).read(file).unwrap_or_default()).unwrap_or_default()
}

impl Operator {
    pub(super) async fn settings_now(&self) -> Checked<ClusterConfig> {
        self.eventually(LIVENESS_TIME_MAX, async || config_of(&self.fleet.with(Role::Master)[0])).await
    }

    /// Sets and removes keys on any masters, and then makes a mistake.
    pub(super) async fn change_settings(&mut self) -> Checked {
        self.begin_faults().await;
        let masters = self.fleet.with(Role::Master);
        if self.memory.may_go_back {
            return self.set_too_early(&self.pick(&masters)).await;
        }
        let mut keys: Vec<&str> = (0..KEYS_DRAWN).map(|_| self.pick(KEYS).0).collect();
        // Only these two have an effect on the record itself.
        keys.push(self.pick(&[INGRESS, RANGE]));
        keys.sort_unstable();
        keys.dedup();
        let mut expected = self.settings_now().await?.flags;
        for _ in 0..ROUNDS {
            // The order of two masters' edits of one key is open until the first is in the record.
            self.await_submission().await?;
            for key in &keys {
                self.edit_key(&self.pick(&masters), key, &mut expected).await?;
            }
        }
        self.memory.settings = Some(expected);
        self.await_settings().await?;
        let (master, any) = (self.pick(&masters), self.pick(KEYS).0);
        let (key, value) = self.pick(&[
            (any, BAD.to_owned()),
            (RANGE, format!("{}/32", master.address())),
            ("dns-hosts", "a".repeat(LONG_VALUE_BYTES)),
            (FINALIZE_UPGRADE, "99.0".to_owned()),
        ]);
        self.expect_refusal(&master, key, &value, &format!("cluster.{key}: ")).await
    }

    async fn edit_key(&mut self, master: &Machine, key: &str, expected: &mut Section) -> Checked {
        let (mut file, number) = (self.read_file(master).await?, self.random.below(1_000));
        let new = match key {
            _ if file.contains_key(key) && self.random.chance(50) => None,
            // `false` or an empty list.
            _ if self.random.chance(20) => Some(Vec::new()),
            INGRESS => Some(vec![format!("--{INGRESS}")]),
            RANGE => Some(words(key, format_args!("10.0.1.{}/32", number % 256))),
            _ => Some(words(key, number)),
        };
        if file.get(key) == new.as_ref() {
            return Ok(());
        }
        self.site.shared.saw(if new.is_some() { "settings_set" } else { "settings_removed" });
        let in_effect = new.clone().or_else(|| self.memory.default_settings.get(key).cloned());
        for (section, words) in [(&mut file, new), (expected, in_effect)] {
            section.remove(key);
            section.extend(words.map(|words| (key.to_owned(), words)));
        }
        self.write_file(master, &file).await
    }

    /// Saves a file with a good edit and this one. The status must say why, and nothing may change, even at a restart.
    pub(super) async fn expect_refusal(&mut self, master: &Machine, key: &str, value: &str, why: &str) -> Checked {
        let before = self.read_file(master).await?;
        let edits = [("controllers", "refused"), (key, value)].map(|(key, value)| (key.to_owned(), words(key, value)));
        self.write_file(master, &before.clone().into_iter().chain(edits).collect()).await?;
        if self.random.chance(30) {
            self.restart(master).await;
        }
        self.await_notice(master, why).await?;
        self.eventually(LIVENESS_TIME_MAX, async || self.check_settings()).await?;
        self.site.shared.saw("settings_refused");
        self.write_file(master, &before).await
    }

    pub(super) async fn await_notice(&self, master: &Machine, text: &str) -> Checked {
        let look = async || match self.notices_of(master).await.map_err(differs)? {
            notices if notices.contains(text) => Ok(()),
            notices => Err(differs(format!("{} should say {text:?}, and says {notices:?}", master.name()))),
        };
        self.eventually(LIVENESS_TIME_MAX, look).await
    }

    /// What `keelstone status` prints for this master below the problems.
    pub(super) async fn notices_of(&self, master: &Machine) -> Result<String, String> {
        let status = self.status(std::slice::from_ref(master)).await?;
        let own = status.masters.into_iter().find(|one| one.name == master.name()).and_then(|own| own.report);
        Ok(own.ok_or("it has no report")?.notices.join("\n"))
    }

    /// Unlike a process, the editor notices a read that fails.
    pub(super) async fn read_file(&self, master: &Machine) -> Checked<Section> {
        let read = async || match master.env().disk().read(&config_file()) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound && master.is_up() => Ok(Section::new()),
            read => read.map_err(|error| error.to_string()).and_then(|bytes| JsonReader.parse(&bytes)).map_err(editor),
        };
        self.eventually(LIVENESS_TIME_MAX, read).await
    }

    pub(super) async fn write_file(&self, master: &Machine, file: &Section) -> Checked {
        let text = serde_json::to_vec(file).unwrap_or_default();
        let write = async || match master.is_up() {
            true => master.env().disk().write_atomically(&config_file(), &text).map_err(editor),
            false => Err(editor("the machine has no power")),
        };
        self.eventually(LIVENESS_TIME_MAX, write).await
    }

    /// Waits until the record has taken every master's file.
    async fn await_submission(&self) -> Checked {
        for master in self.fleet.with(Role::Master) {
            let file = serde_json::json!(self.read_file(&master).await?);
            let look = async || match json_among_keys(&master, Role::Master, "config.submitted.json") {
                submitted if submitted == file => Ok(()),
                submitted => Err(differs(format!("{} has submitted {submitted}, not {file}", master.name()))),
            };
            self.eventually(LIVENESS_TIME_MAX, look).await?;
        }
        Ok(())
    }

    pub async fn await_settings(&self) -> Checked {
        if self.memory.settings.is_some() {
            self.await_submission().await?;
        }
        self.eventually(LIVENESS_TIME_MAX, async || self.check_settings()).await
    }

    /// Every machine runs with the settings of every master's record, which are those of the last edits that were accepted.
    fn check_settings(&self) -> Checked {
        for master in self.fleet.with(Role::Master) {
            let (config, master) = (config_of(&master)?, master.name());
            if let Some(expected) = self.memory.settings.as_ref().filter(|expected| **expected != config.flags) {
                return Err(differs(format!("{master} has {:?}, not {expected:?}", config.flags)));
            }
            let has_ingress = config.flags.get(INGRESS).is_some_and(|words| !words.is_empty());
            for (machine, role) in self.fleet.all() {
                let (name, running) = (machine.name(), machine.state().flags.clone());
                if running != config.flags_of(role) || machine.process().is_none() {
                    return Err(differs(format!("{name} runs with {running:?}, and {master} has {config:?}")));
                }
                let follows_ingress = || {
                    json_among_keys(&machine, role, "cluster.json")["settings"]["plan"]["ingress"] == has_ingress
                        && machine.pki(role).has(&format!("{}.pem", ingress_file(name))) == has_ingress
                };
                if role == Role::Worker && !follows_ingress() {
                    return Err(differs(format!(
                        "the Ingress setting or certificate of {name} is not as in {config:?}"
                    )));
                }
            }
        }
        Ok(())
    }
}

fn editor(why: impl std::fmt::Display) -> Violation {
    Violation::new(COMMANDS, format!("the editor: {why}"))
}
