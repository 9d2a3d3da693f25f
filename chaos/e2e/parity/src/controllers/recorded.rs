//! A program in a file, with the state in which Kubernetes ended it.

use std::{fmt, io};

use keelstone_client::ClientResult;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{
    cluster::Cluster,
    program::Program,
    rest::{rest, wait_out},
    run::Run,
};
use crate::alike::{self, Difference};

#[derive(Serialize, Deserialize)]
pub struct Recorded {
    pub(super) program: Program,
    #[serde(default)]
    pub(super) state: Value,
}

/// As YAML. The detour through JSON writes the steps as maps, not with YAML's tags.
impl fmt::Display for Recorded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = serde_json::to_value(self).map_err(|_| fmt::Error)?;
        f.write_str(&serde_yaml_ng::to_string(&value).map_err(|_| fmt::Error)?)
    }
}

impl Recorded {
    /// # Errors
    /// If the text is no such file.
    pub fn parse(text: &str) -> io::Result<Self> {
        Ok(serde_json::from_value(serde_yaml_ng::from_str(text).map_err(io::Error::other)?)?)
    }

    /// Runs the program in the new `namespace`, and returns how its last state differs from the recorded one.
    ///
    /// # Errors
    /// If a request fails.
    pub async fn replay(&self, cluster: &Cluster, namespace: &str) -> ClientResult<Vec<Difference>> {
        let mut runs = self.play(Run::begin(cluster, &self.program, namespace).await?).await?;
        Ok(rest(&mut runs, |[run]| alike::between(&run.state().to_value(), &self.state)).await)
    }

    /// Runs the program in the new `namespace`, and takes its last state as the right one.
    ///
    /// # Errors
    /// If a request fails.
    pub async fn record(&mut self, cluster: &Cluster, namespace: &str) -> ClientResult<()> {
        let mut runs = self.play(Run::begin(cluster, &self.program, namespace).await?.with_pokes()).await?;
        wait_out(&mut runs).await;
        self.state = runs[0].state().to_value();
        Ok(())
    }

    async fn play<'a>(&self, run: Run<'a>) -> ClientResult<[Run<'a>; 1]> {
        let mut runs = [run];
        for index in 0..self.program.steps.len() {
            rest(&mut runs, |_| Vec::new()).await;
            runs[0].take(index).await?;
        }
        Ok(runs)
    }
}
