//! The systems that a benchmark measures in turn.

use std::path::{Path, PathBuf};

use clap::Args;

use super::{
    Layout,
    kubernetes::{Kubernetes, program},
};
use crate::failure::Outcome;

#[derive(Args)]
pub struct Peers {
    /// Also measures this other build of `keelstone`.
    #[arg(long)]
    baseline: Option<PathBuf>,
    /// Also measures Kubernetes: the folder with kube-apiserver, kube-scheduler and kube-controller-manager.
    #[arg(long, requires = "etcd")]
    kubernetes: Option<PathBuf>,
    #[arg(long, requires = "kubernetes")]
    etcd: Option<PathBuf>,
}

impl Peers {
    /// The name and the default layout of each system, ours first.
    pub fn systems(&self, keelstone: &Path) -> Outcome<Vec<(&'static str, Layout)>> {
        let mut systems = vec![("Keelstone", Layout::new(program(keelstone)?))];
        if let Some(baseline) = &self.baseline {
            systems.push(("baseline", Layout::new(program(baseline)?)));
        }
        if let Some((programs, etcd)) = self.kubernetes.as_ref().zip(self.etcd.as_ref()) {
            let kubernetes = Some(Kubernetes::new(programs, etcd)?);
            systems.push(("Kubernetes", Layout { kubernetes, ..Layout::new(program(keelstone)?) }));
        }
        Ok(systems)
    }
}
