//! A cluster for one run: three masters, three workers with containers, and the images that the tests name.

use std::{
    path::{Path, PathBuf},
    process::Stdio,
};

use keelstone_chaos_bed::{Failure, Outcome, shell};
use tokio::process::Command;

use crate::registry::Registry;

/// Where `keelstone up` has the sockets of its workers' containerds.
const SOCKETS: &str = "/run/keelstone";

/// An address that all nodes reach.
const OUTSIDE: &str = "192.0.2.1";
/// A way out that leads nowhere. Without any, the kernel refuses a Service's address before it is translated.
const WAY_OUT: [&str; 4] = [
    "ip link add outside type bridge",
    "ip link set outside up",
    "ip address add 192.0.2.1/24 dev outside",
    "ip route add default via 192.0.2.2",
];

pub struct Cluster {
    keelstone: PathBuf,
    dir: PathBuf,
}

impl Cluster {
    /// Only plans it. The process must have a mount and a network namespace of its own.
    pub fn new(keelstone: &Path, work: &Path) -> Outcome<Self> {
        std::fs::create_dir_all(SOCKETS)?;
        // Nothing of another cluster is seen there, and nothing of this one stays.
        shell(&["mount", "-t", "tmpfs", "sockets", SOCKETS])?;
        for command in WAY_OUT {
            shell(&command.split(' ').collect::<Vec<_>>())?;
        }
        Ok(Self { keelstone: keelstone.to_owned(), dir: work.join("cluster") })
    }

    pub fn kubeconfig(&self) -> PathBuf {
        self.dir.join("kubeconfig")
    }

    /// Starts it with Kubernetes' own periods, which the tests' patience is made for. Without images its workers only
    /// pretend to run containers.
    pub async fn start(&self, images: Option<&Path>) -> Outcome<()> {
        let runtime = if images.is_some() { "cri" } else { "hollow" };
        if let Some(images) = images {
            Registry::open(images, self.dir.with_file_name("registry")).await?.serve(OUTSIDE).await?;
        }
        self.command(
            "up",
            &["--masters", "3", "--workers", "3", "--port", "0", "--runtime", runtime, "--default-timings"],
        )
        .await?;
        let Some(images) = images else { return Ok(()) };
        let workers = std::fs::read_dir(SOCKETS)?.collect::<Result<Vec<_>, _>>()?;
        let imports = workers.iter().map(|worker| {
            let mut import = Command::new("ctr");
            import.arg("-a").arg(worker.path().join("containerd.sock"));
            // Each image is unpacked by its first container.
            import.args(["-n", "k8s.io", "images", "import", "--no-unpack"]).arg(images).stdout(Stdio::null());
            async move { succeed(&mut import).await }
        });
        futures::future::try_join_all(imports).await.map(drop)
    }

    /// Ends it, also one that was started in part.
    pub async fn stop(&self) {
        if let Err(failure) = self.command("down", &[]).await {
            eprintln!("{}", failure.text());
        }
    }

    async fn command(&self, name: &str, flags: &[&str]) -> Outcome<()> {
        succeed(Command::new(&self.keelstone).arg(name).arg("--dir").arg(&self.dir).args(flags)).await
    }
}

pub async fn succeed(command: &mut Command) -> Outcome<()> {
    let status = command.stdin(Stdio::null()).kill_on_drop(true).status().await;
    match status {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(Failure::impossible(format!("{:?}: {status}", command.as_std()))),
        Err(error) => Err(Failure::impossible(format!("{:?}: {error}", command.as_std()))),
    }
}
