//! The cluster's settings are changed in the files of masters, and machines restart for them.

use std::path::{Path, PathBuf};

use keelstone_checkers::{converged, Violation};
use keelstone_lifecycle::{
    config::{ClusterConfig, Section},
    layout::CONFIG_DIR,
    master::{ConfigReader, MasterKeys},
    Role,
};

use crate::{
    constants::LIVENESS_TIME_MAX,
    lifecycle::{
        machine::Machine,
        operator::{Checked, Operator},
        COMMANDS,
    },
};

/// Masters follow the first, workers the second, and all machines the third.
const KEYS: [&str; 3] = ["history-retention", "dns-hosts", "tls-min-version"];

/// The simulation has no command line, so a master's file is its section as JSON.
pub struct JsonReader;

impl ConfigReader for JsonReader {
    fn parse(&self, file: &[u8]) -> Result<Section, String> {
        if file.is_empty() {
            return Ok(Section::new());
        }
        serde_json::from_slice(file).map_err(|error| error.to_string())
    }

    fn check(&self, _: &ClusterConfig) -> Result<(), String> {
        Ok(())
    }
}

pub fn config_file() -> PathBuf {
    Path::new(CONFIG_DIR).join("config.yaml")
}

pub fn own_section(machine: &Machine) -> Section {
    JsonReader.parse(&machine.env().disk().read(&config_file()).unwrap_or_default()).unwrap_or_default()
}

impl Operator {
    /// Edits each key on some master, without waiting in between.
    pub(super) async fn change_settings(&mut self) -> Checked {
        let (masters, number, mut expected) = (self.fleet.with(Role::Master), self.memory.next(), Section::new());
        let keys: Vec<&str> = KEYS.into_iter().filter(|_| self.random.chance(70)).collect();
        for key in keys {
            let (master, words) = (self.pick(&masters), vec![format!("--{key}={number}")]);
            let edit = async || {
                let mut section = own_section(&master);
                section.insert(key.to_owned(), words.clone());
                let text = serde_json::to_vec(&section).unwrap_or_default();
                let written = master.env().disk().write_atomically(&config_file(), &text);
                written.map_err(|error| Violation::new(COMMANDS, format!("the editor: {error}")))
            };
            self.end_faults_if_down(&master).await;
            self.eventually(LIVENESS_TIME_MAX, edit).await?;
            expected.insert(key.to_owned(), words);
        }
        self.memory.settings = expected;
        Ok(())
    }

    /// Nobody edits a file on a machine without power.
    async fn end_faults_if_down(&mut self, machine: &Machine) {
        if !machine.is_up() {
            self.end_faults().await;
        }
    }

    /// Every machine runs with the settings of every master's record, which has the last edits.
    pub fn check_settings(&self) -> Checked {
        let differs = |story: String| Violation::new(converged::INVARIANT, story);
        for master in self.fleet.with(Role::Master) {
            let keys = MasterKeys::installed(&master.env()).map_err(|error| differs(error.to_string()))?;
            let config = keys.record.config();
            if self.memory.settings.iter().any(|(key, words)| config.flags.get(key) != Some(words)) {
                return Err(differs(format!("{} has {config:?} after {:?}", master.name(), self.memory.settings)));
            }
            for (machine, role) in self.fleet.all() {
                let running = machine.state().flags.clone();
                if running != config.flags_of(role) || machine.process().is_none() {
                    let (name, master) = (machine.name(), master.name());
                    return Err(differs(format!("{name} runs with {running:?}, and {master} has {config:?}")));
                }
            }
        }
        Ok(())
    }
}
