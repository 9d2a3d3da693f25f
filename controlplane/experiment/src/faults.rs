//! Injects the chosen faults in turn. Each waits until all masters serve again, however slow the machine is.

use std::sync::Arc;

use http::Method;
use keelstone_env::Env;
use keelstone_local::fault::{FaultKind, RunningCluster};
use rand::{SeedableRng, rngs::SmallRng, seq::IndexedRandom};
use tokio::time::sleep;

use crate::{
    api::Master,
    arguments::ExperimentArguments,
    constants::{POLL_INTERVAL, QUIET_TIME, RECOVERY_TIME_MAX},
    record::Record,
};

pub struct Faults<'a> {
    pub env: &'a Env,
    pub cluster: &'a Arc<RunningCluster>,
    pub masters: &'a [Master],
    pub arguments: &'a ExperimentArguments,
}

impl Faults<'_> {
    /// Returns when the experiment's time is up or it has been ended. No fault is active then.
    pub async fn run(&self, record: &Record) -> Result<(), String> {
        let ExperimentArguments { faults, duration, targets, seed, .. } = self.arguments;
        if faults.is_empty() {
            record.unless_over(sleep(*duration)).await;
        }
        let mut random = SmallRng::seed_from_u64(*seed);
        for (turn, kind) in faults.iter().cycle().enumerate() {
            let quiet = async {
                self.wait_until_served().await?;
                sleep(QUIET_TIME).await;
                Ok::<_, String>(())
            };
            let is_over = record.unless_over(quiet).await.transpose()?.is_none();
            if is_over || (turn >= faults.len() && record.elapsed() >= *duration) {
                break;
            }
            let chosen = self.masters.choose_multiple(&mut random, usize::from(*targets));
            let mut names: Vec<String> = chosen.map(|master| master.name.clone()).collect();
            names.sort();
            self.inject_and_heal(*kind, names, record).await?;
        }
        Ok(())
    }

    async fn inject_and_heal(&self, kind: FaultKind, masters: Vec<String>, record: &Record) -> Result<(), String> {
        let (cluster, delay_ms, start_us) = (self.cluster.clone(), self.arguments.delay, record.now_us());
        let injected = self.env.offload(move || cluster.inject(kind, &masters, delay_ms)).await;
        let fault = injected.map_err(|error| format!("cannot inject the fault {kind}: {error}"))?;
        let description = fault.description().to_owned();
        record.progress(&description);
        record.unless_over(sleep(self.arguments.fault_duration)).await;
        let cluster = self.cluster.clone();
        let healed = self.env.offload(move || cluster.heal(fault)).await;
        record.fault(&kind.to_string(), &description, start_us);
        healed.map_err(|error| {
            format!("cannot heal the fault {kind}: {error}; run `keelstone fault heal`, then `keelstone up`")
        })?;
        record.progress("healed");
        Ok(())
    }

    async fn wait_until_served(&self) -> Result<(), String> {
        let deadline = self.env.now() + RECOVERY_TIME_MAX;
        for master in self.masters {
            while let Err(error) = check_served(master).await {
                if self.env.now() >= deadline {
                    return Err(error);
                }
                sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }
}

/// Makes a read that needs a quorum.
pub async fn check_served(master: &Master) -> Result<(), String> {
    let answer = master.connection(None).send(Method::GET, "/api/v1/namespaces/default", None).await.success();
    answer.map(drop).map_err(|why| format!("{} does not serve reads ({why}); see `keelstone status`", master.name))
}
