//! `keelstone dashboard`.

use std::{io::Write, process::Stdio, sync::Arc};

use async_trait::async_trait;
use clap::Args;
use http::Response;
use keelstone_client::Body;
use keelstone_dashboard::{Cluster, Dashboard};
use keelstone_env::Env;
use keelstone_monitor::{Server, best_view};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::servers::Servers;
use crate::{commands::asked_to_stop, failure::Failure, kubeconfig::KubeconfigArguments, output};

#[derive(Args)]
pub struct DashboardArguments {
    #[command(flatten)]
    cluster: KubeconfigArguments,
    /// The port on 127.0.0.1; 0 picks a free port.
    #[arg(long, default_value_t = 0)]
    port: u16,
    /// Prints the URL without opening a browser.
    #[arg(long)]
    url: bool,
}

pub async fn run(arguments: DashboardArguments) -> Result<(), Failure> {
    // The page repeats its requests, and should leave a frozen master soon.
    let (servers, port) = (Servers::with_timeout_factor(&arguments.cluster, 1).await?, arguments.port);
    let context = Context { servers, flags: arguments.cluster.words()? };
    let dashboard = Dashboard::bind(&Env::os(), port, Arc::new(context)).await;
    let dashboard =
        dashboard.map_err(|error| Failure::Usage(format!("port {port}: {error}; choose another with --port")))?;
    output::print(format!("{}\n", dashboard.url()))?;
    eprintln!("Anyone on this machine with this URL can read the cluster with your permissions. Press Ctrl-C to stop.");
    let _page = if arguments.url {
        None
    } else {
        open(&dashboard.url()).inspect_err(|why| eprintln!("Cannot open a browser: {why}")).ok()
    };
    tokio::select! {
        never = dashboard.serve() => match never {},
        stopped = asked_to_stop() => stopped,
    }
}

/// Opens a private page that leads to the URL: other users of the machine could read the URL itself in the list of processes.
fn open(url: &str) -> std::io::Result<NamedTempFile> {
    let mut page = tempfile::Builder::new().prefix("keelstone-dashboard").suffix(".html").tempfile()?;
    write!(page, r#"<!doctype html><meta http-equiv="refresh" content="0; url={url}"><a href="{url}">Keelstone</a>"#)?;
    let browser = std::env::var("BROWSER").unwrap_or("xdg-open".into());
    let mut command = tokio::process::Command::new(&browser);
    command.arg(page.path()).stdin(Stdio::null()).stdout(Stdio::null());
    keelstone_env::private::with_usual_umask(|| command.spawn())
        .map_err(|error| std::io::Error::other(format!("{browser}: {error}")))?;
    Ok(page)
}

struct Context {
    servers: Servers,
    flags: Vec<String>,
}

#[async_trait]
impl Cluster for Context {
    async fn status(&self) -> Result<Value, String> {
        best_view(&self.servers.each).await.map(|(status, _)| json!(status))
    }

    async fn get(&self, path: &str, accept: &str) -> Result<Response<Body>, String> {
        self.servers.any.get(path, accept).await
    }

    fn namespace(&self) -> Option<&str> {
        self.servers.namespace()
    }

    fn flags(&self) -> &[String] {
        &self.flags
    }
}
