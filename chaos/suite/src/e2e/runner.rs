//! Runs the table with one version.

use std::{os::unix::fs::symlink, path::Path, time::Duration};

use super::{cases::Case, shell::Shell};
use crate::{cluster::Cluster, constants::POLL, failure::Outcome, kubectl::Program};

const CASE_MAX: Duration = Duration::from_secs(90);

pub struct VersionResult {
    pub version: String,
    pub passed: usize,
    pub failures: Vec<String>,
}

pub async fn run_version(cluster: &Cluster, program: &Program, table: &[Case]) -> Outcome<VersionResult> {
    let folder = tempfile::tempdir()?;
    let shell = shell(cluster, program, folder.path())?;
    let minor: u32 = program.version.rsplit('.').next().and_then(|m| m.parse().ok()).unwrap_or(u32::MAX);
    let mut result = VersionResult { version: program.version.clone(), passed: 0, failures: Vec::new() };
    for case in table.iter().filter(|case| case.from_minor <= minor) {
        match shell.try_case(case).await {
            Ok(()) => result.passed += 1,
            Err(story) => result.failures.push(story),
        }
    }
    shell.run("kubectl delete namespace $NS --wait=false").await;
    Ok(result)
}

/// Gives the snippets of one version their kubectl, a namespace and a home in `folder`.
fn shell(cluster: &Cluster, program: &Program, folder: &Path) -> Outcome<Shell> {
    let namespace = format!("e2e-{}", program.version.replace('.', "-"));
    std::fs::create_dir(folder.join("bin"))?;
    symlink(&program.path, folder.join("bin/kubectl"))?;
    let kubeconfig = cluster.kubeconfig()?;
    std::fs::write(folder.join("kubeconfig"), kubeconfig.variant(&namespace, false))?;
    std::fs::write(folder.join("anonymous"), kubeconfig.variant(&namespace, true))?;
    let variables = vec![
        ("NS", namespace),
        ("WORKER", cluster.workers.first().cloned().unwrap_or_default()),
        ("KEELSTONE", cluster.keelstone.display().to_string()),
        ("RUNTIME", cluster.runtime.clone()),
    ];
    let environment = vec![
        ("PATH", format!("{}:/usr/sbin:/usr/bin:/sbin:/bin", folder.join("bin").display()).into()),
        ("HOME", folder.into()),
        ("KUBECONFIG", folder.join("kubeconfig").into()),
        ("ANONYMOUS", folder.join("anonymous").into()),
        ("DIR", cluster.dir.clone().into()),
    ];
    Ok(Shell { folder: folder.to_owned(), variables, environment, limit: CASE_MAX, pause: POLL })
}
