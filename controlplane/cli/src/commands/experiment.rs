//! `keelstone experiment`.

use keelstone_env::Env;
use keelstone_experiment::ExperimentArguments;
use tokio::signal::unix::{SignalKind, signal};

use super::asked_to_stop;
use crate::failure::Failure;

/// Returns the exit code of the verdict. An error has code 2, because 1 stands for a history that is not linearizable.
pub async fn run(arguments: ExperimentArguments) -> Result<u8, Failure> {
    // A closed terminal must not leave a master paused either.
    let mut hangup = signal(SignalKind::hangup())?;
    let stop = async {
        tokio::select! {
            biased;
            _ = asked_to_stop() => {}
            _ = hangup.recv() => {}
        }
    };
    keelstone_experiment::run(&Env::os(), &arguments, stop).await.map_err(Failure::Usage)
}
