//! The figures of one scenario on one system, in a file with a line of JSON for each round.

use std::{
    collections::BTreeMap,
    fs::File,
    io::Write,
    path::{Path, PathBuf},
};

use serde_json::{Value, json};

use crate::failure::Outcome;

/// Times are in milliseconds; other figures are counts.
#[derive(Default)]
pub struct Figures {
    /// By the figure's name: its value in each round that had it.
    pub values: BTreeMap<String, Vec<f64>>,
    /// Why the scenario ended early.
    pub failure: Option<String>,
}

impl Figures {
    pub fn of(&self, figure: &str) -> &[f64] {
        self.values.get(figure).map_or(&[], Vec::as_slice)
    }
}

pub struct Record(PathBuf);

impl Record {
    pub fn at(folder: &Path) -> Self {
        Self(folder.join("rounds.jsonl"))
    }

    pub fn add(&self, figures: &[(&str, f64)]) -> Outcome<()> {
        self.append(&figures.iter().copied().collect())
    }

    pub fn fail(&self, why: &str) -> Outcome<()> {
        self.append(&json!({"failure": why}))
    }

    fn append(&self, line: &Value) -> Outcome<()> {
        Ok(writeln!(File::options().create(true).append(true).open(&self.0)?, "{line}")?)
    }

    /// `None` if nothing was recorded.
    pub fn read(&self) -> Option<Figures> {
        let mut figures = Figures::default();
        let text = std::fs::read_to_string(&self.0).ok()?;
        let lines = text.lines().filter_map(|line| serde_json::from_str::<BTreeMap<String, Value>>(line).ok());
        for (name, value) in lines.flatten() {
            match value.as_f64() {
                Some(number) => figures.values.entry(name).or_default().push(number),
                None => figures.failure = value.as_str().map(str::to_owned),
            }
        }
        Some(figures)
    }
}
