//! `keelstone status`.

use std::{
    io::{IsTerminal, Write},
    path::{Path, PathBuf},
    time::Duration,
};

use clap::{Args, ValueEnum};
use keelstone_local as up;
use keelstone_status::{ClusterStatus, Health};
use serde_json::{json, Value};
use tokio::time::{sleep, Instant};

use super::servers::Servers;
use crate::{failure::Failure, kubeconfig::KubeconfigArguments};

/// The status must come within two seconds; the nodes are left out if they take longer.
const TIME_MAX: Duration = Duration::from_millis(1_800);
const WATCH_INTERVAL: Duration = Duration::from_secs(1);
/// From the cache, which needs no quorum; and only the columns of `kubectl get`.
pub(super) const NODES: &str = "/api/v1/nodes?resourceVersion=0&includeObject=None";
pub(super) const TABLE: &str = "application/json;as=Table;v=v1;g=meta.k8s.io";
const CLEAR_SCREEN: &str = "\x1b[H\x1b[J";

#[derive(Args)]
pub struct StatusArguments {
    #[command(flatten)]
    cluster: KubeconfigArguments,
    /// The format [default: text].
    #[arg(short, long)]
    output: Option<Output>,
    /// Shows the status anew every second, until Ctrl-C; with `-o json`, as one line each.
    #[arg(short, long)]
    watch: bool,
    /// Lists the processes of the cluster that `up` has started in this directory instead, and whether they are running.
    /// Without any flag, those in ./run are listed if it has a cluster, and its status goes to standard error.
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
    if let Some(dir) = dir {
        return Ok(up::status(&dir).map(|()| 0)?);
    }
    let has_flags = cluster.kubeconfig.is_some() || cluster.context.is_some() || output.is_some() || watch;
    if !has_flags && up::has_cluster(Path::new(up::DEFAULT_DIR)) {
        return of_default_dir().await.map(|()| 0);
    }
    let (servers, is_json) = (Servers::connect(&cluster).await?, output == Some(Output::Json));
    if watch {
        return follow(&servers, is_json).await;
    }
    let status = ask(&servers).await.map_err(Failure::Failed)?;
    let text = if is_json { serde_json::to_string_pretty(&status)? + "\n" } else { status.to_string() };
    std::io::stdout().write_all(text.as_bytes())?;
    Ok(match status.health {
        Health::Healthy => 0,
        Health::Degraded => 3,
        Health::Unavailable => 4,
    })
}

/// Standard output and the exit code are those that scripts know from earlier releases.
async fn of_default_dir() -> Result<(), Failure> {
    let dir = Path::new(up::DEFAULT_DIR);
    up::status(dir)?;
    let cluster = KubeconfigArguments { kubeconfig: Some(dir.join("kubeconfig")), context: None };
    if let Ok(servers) = Servers::connect(&cluster).await {
        eprint!("\n{}", ask(&servers).await.map_or_else(|why| why + "\n", |status| status.to_string()));
    }
    Ok(())
}

async fn follow(servers: &Servers, is_json: bool) -> Result<u8, Failure> {
    let begin = if std::io::stdout().is_terminal() { CLEAR_SCREEN } else { "\n" };
    loop {
        let text = match (ask(servers).await, is_json) {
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

pub(super) async fn ask(servers: &Servers) -> Result<ClusterStatus, String> {
    let deadline = Instant::now() + TIME_MAX;
    let (mut status, server) = servers.status().await?;
    let nodes = servers.read(server, NODES, TABLE, deadline).await.ok();
    if let Some(table) = nodes.and_then(|body| serde_json::from_slice::<Value>(&body).ok()) {
        let rows = table["rows"].as_array().into_iter().flatten().map(|row| &row["cells"]);
        status.add_nodes(rows.filter_map(|cells| Some((cells[0].as_str()?, cells[1].as_str()?.starts_with("Ready")))));
    }
    Ok(status)
}
