//! Runs a program that takes part in a pull, with limits on its time and its output.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // a leaf: it starts processes

use std::{path::Path, time::Duration};

use keelstone_programs::bounded_output;
use tokio::process::Command;

use crate::constants::{PULL_PROGRAM_ERROR_BYTES_MAX, PULL_PROGRAM_OUTPUT_BYTES_MAX};

pub(crate) struct Program<'a> {
    pub path: &'a Path,
    pub arguments: &'a [&'a str],
    /// In addition to the agent's.
    pub variables: &'a [(&'a str, &'a str)],
    pub time_max: Duration,
}

impl Program<'_> {
    /// Returns the start of its standard output. The process ends with the future.
    ///
    /// # Errors
    /// How it has failed, with the start of its standard error.
    pub async fn run(&self, input: &[u8]) -> Result<Vec<u8>, String> {
        let mut command = Command::new(self.path);
        command.args(self.arguments).envs(self.variables.iter().copied());
        let run = bounded_output(&mut command, input, PULL_PROGRAM_OUTPUT_BYTES_MAX, PULL_PROGRAM_ERROR_BYTES_MAX);
        let why = match tokio::time::timeout(self.time_max, run).await {
            Ok(Ok(output)) if output.status.success() => return Ok(output.stdout),
            Ok(Ok(output)) => format!("{}: {}", output.status, String::from_utf8_lossy(&output.stderr).trim()),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("it has not ended within {:?}", self.time_max),
        };
        Err(format!("{}: {why}", self.path.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn shell(script: &str, time_max: Duration) -> Result<Vec<u8>, String> {
        Program { path: "sh".as_ref(), arguments: &["-c", script], variables: &[], time_max }.run(b"").await
    }

    #[tokio::test]
    async fn output_and_time_are_bounded() {
        let much = format!("head -c {} /dev/zero", PULL_PROGRAM_OUTPUT_BYTES_MAX * 2);
        let long = Duration::from_secs(600);
        assert_eq!(shell(&much, long).await.unwrap().len() as u64, PULL_PROGRAM_OUTPUT_BYTES_MAX);
        let said = shell(&format!("{much} >&2; exit 3"), long).await.unwrap_err();
        assert_eq!(said.strip_prefix("sh: exit status: 3: ").unwrap().len() as u64, PULL_PROGRAM_ERROR_BYTES_MAX);
        assert!(shell("exec sleep 600", Duration::from_millis(1)).await.unwrap_err().contains("has not ended"));
    }
}
