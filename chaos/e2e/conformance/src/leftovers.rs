//! Removes the cluster-scoped objects that an interrupted test has left. Many have fixed names, so every retry of that
//! test would fail.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    process::Stdio,
};

use keelstone_chaos_bed::{Failure, Outcome};
use tokio::process::Command;

pub struct Leftovers {
    kubectl: PathBuf,
    kubeconfig: PathBuf,
    /// The cluster-scoped resources, separated by commas.
    resources: String,
    original: BTreeSet<String>,
}

impl Leftovers {
    /// Records the objects that exist before any test has run.
    pub async fn new(programs: &Path, kubeconfig: PathBuf) -> Outcome<Self> {
        let kubectl = programs.join("kubectl");
        let mut this = Self { kubectl, kubeconfig, resources: String::new(), original: BTreeSet::new() };
        let resources = this.lines(["api-resources", "--namespaced=false", "--verbs=list,delete", "-o=name"]).await?;
        this.resources = Vec::from_iter(resources).join(",");
        this.original = this.objects().await?;
        Ok(this)
    }

    pub async fn remove(&self) -> Outcome<()> {
        let objects = self.objects().await?;
        let left: Vec<&str> = objects.difference(&self.original).map(String::as_str).collect();
        if !left.is_empty() {
            println!("removing {}", left.join(", "));
            self.lines(["delete", "--ignore-not-found", "--wait=false"].into_iter().chain(left)).await?;
        }
        Ok(())
    }

    async fn objects(&self) -> Outcome<BTreeSet<String>> {
        self.lines(["get", &self.resources, "-o=name"]).await
    }

    async fn lines(&self, arguments: impl IntoIterator<Item = &str>) -> Outcome<BTreeSet<String>> {
        let mut kubectl = Command::new(&self.kubectl);
        kubectl.arg("--kubeconfig").arg(&self.kubeconfig).args(arguments).stdin(Stdio::null()).kill_on_drop(true);
        let output = kubectl.output().await?;
        if !output.status.success() {
            return Err(Failure::impossible(format!("kubectl: {}", String::from_utf8_lossy(&output.stderr).trim())));
        }
        Ok(String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned).collect())
    }
}
