//! `keelstone status`.

use std::{
    io::{IsTerminal, Write},
    path::{Path, PathBuf},
    time::Duration,
};

use clap::{Args, ValueEnum};
use keelstone_local as up;
use keelstone_monitor::{Server, ask};
use keelstone_status::{ClusterStatus, Health};
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::servers::Servers;
use crate::{failure::Failure, kubeconfig::KubeconfigArguments, output};

const WATCH_INTERVAL: Duration = Duration::from_secs(1);
const FIRST_SERVER_TIME_MAX: Duration = Duration::from_secs(1);
const CLEAR_SCREEN: &str = "\x1b[H\x1b[J";

#[derive(Args)]
pub struct StatusArguments {
    #[command(flatten)]
    cluster: KubeconfigArguments,
    /// The output format [default: text].
    #[arg(short, long)]
    output: Option<Output>,
    /// Refreshes the status every second, until Ctrl-C. With `-o json`, prints one line for each refresh.
    #[arg(short, long)]
    watch: bool,
    /// Lists the processes of the local cluster in this directory, and prints its health to standard error. Without any
    /// flag, this is done for ./run if it contains a cluster.
    #[arg(long, conflicts_with_all = ["kubeconfig", "context", "output", "watch"])]
    dir: Option<PathBuf>,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Output {
    Text,
    Json,
}

/// Returns the exit code.
pub async fn run(arguments: StatusArguments) -> Result<u8, Failure> {
    let StatusArguments { cluster, output, watch, dir } = arguments;
    let has_flags = cluster.kubeconfig.is_some() || cluster.context.is_some() || output.is_some() || watch;
    let default_dir = || Some(PathBuf::from(up::DEFAULT_DIR)).filter(|dir| !has_flags && up::has_cluster(dir));
    if let Some(dir) = dir.or_else(default_dir) {
        return of_local_cluster(&dir).await.map(|()| 0);
    }
    let (servers, is_json) = (Servers::connect(&cluster).await?, output == Some(Output::Json));
    if watch {
        return follow(&servers, is_json).await;
    }
    let status = ask_once(&servers).await.map_err(Failure::Failed)?;
    let text = if is_json { serde_json::to_string_pretty(&status)? + "\n" } else { status.to_string() };
    output::print(text)?;
    Ok(status.health.exit_code())
}

/// Standard output and the exit code are those that scripts know from earlier releases.
async fn of_local_cluster(dir: &Path) -> Result<(), Failure> {
    up::status(dir)?;
    let cluster = KubeconfigArguments { kubeconfig: Some(dir.join("kubeconfig")), context: None };
    if let Ok(servers) = Servers::connect(&cluster).await {
        eprint!("\n{}", ask_once(&servers).await.map_or_else(|why| why + "\n", |status| status.to_string()));
    }
    Ok(())
}

/// Also warns if the cluster is healthy, but the one server that kubectl uses cannot be reached.
async fn ask_once(servers: &Servers) -> Result<ClusterStatus, String> {
    let status = ask(&servers.each).await?;
    if let Some(first) = servers.each.first().filter(|_| status.health == Health::Healthy)
        && let Ok(Err(why)) = timeout(FIRST_SERVER_TIME_MAX, first.get("/livez", "*/*")).await
    {
        eprintln!(
            "keelstone: kubectl cannot reach its server {} ({why}). Start that load balancer, with `keelstone up` \
                 in a local cluster, or choose a master from `kubectl config get-contexts`.",
            first.address()
        );
    }
    Ok(status)
}

async fn follow(servers: &Servers, is_json: bool) -> Result<u8, Failure> {
    let begin = if std::io::stdout().is_terminal() { CLEAR_SCREEN } else { "\n" };
    loop {
        let text = match (ask(&servers.each).await, is_json) {
            (Ok(status), true) => format!("{}\n", json!(status)),
            (Err(error), true) => format!("{}\n", json!({"error": error})),
            (Ok(status), false) => format!("{begin}{status}"),
            (Err(error), false) => format!("{begin}{error}\n"),
        };
        // The reader has gone, as `head` does.
        if std::io::stdout().write_all(text.as_bytes()).is_err() {
            return Ok(0);
        }
        sleep(WATCH_INTERVAL).await;
    }
}
