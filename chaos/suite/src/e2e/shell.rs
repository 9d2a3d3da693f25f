//! Runs the snippet of a case, and compares what it says.

use std::{
    ffi::OsString,
    path::PathBuf,
    time::{Duration, Instant},
};

use tokio::process::Command;

use super::cases::Case;
use crate::kubectl::{Said, run};

const SHOWN_CHARS: usize = 1_200;

pub struct Shell {
    pub folder: PathBuf,
    /// Snippets have these, and expectations may name them.
    pub variables: Vec<(&'static str, String)>,
    /// Only snippets have these.
    pub environment: Vec<(&'static str, OsString)>,
    /// A snippet is killed after this time.
    pub limit: Duration,
    /// Between two tries of a case.
    pub pause: Duration,
}

impl Shell {
    fn fill(&self, text: &str) -> String {
        self.variables.iter().fold(text.to_owned(), |text, (name, value)| text.replace(&format!("${name}"), value))
    }

    pub async fn run(&self, script: &str) -> Said {
        let mut command = Command::new("bash");
        command.arg("-c").arg(script).current_dir(&self.folder);
        command.envs(self.environment.iter().cloned()).envs(self.variables.iter().cloned());
        run(command, None, self.limit).await
    }

    /// Runs a case until it holds or its time is over.
    pub async fn try_case(&self, case: &Case) -> Result<(), String> {
        let begun = Instant::now();
        loop {
            let said = self.run(&case.script).await;
            let complaints = self.complaints(case, &said);
            if complaints.is_empty() {
                return Ok(());
            }
            if begun.elapsed() >= case.within {
                let (title, script) = (&case.title, case.script.trim());
                let shorten = |text: &str| text.chars().take(SHOWN_CHARS).collect::<String>();
                let (out, err) = (shorten(&said.out), shorten(&said.err));
                return Err(format!(
                    "-- {title}\n   {script}\n   {}\n   stdout: {out}\n   stderr: {err}",
                    complaints.join("\n   ")
                ));
            }
            tokio::time::sleep(self.pause).await;
        }
    }

    fn complaints(&self, case: &Case, said: &Said) -> Vec<String> {
        let mut complaints = Vec::new();
        if said.code != case.exit {
            complaints.push(format!("exit code {}, not {}", said.code, case.exit));
        }
        complaints.extend(case.expectations.iter().filter_map(|expectation| {
            let stream = if expectation.of_stderr { &said.err } else { &said.out };
            expectation.complaint(stream, &self.fill(&expectation.text))
        }));
        complaints
    }
}
