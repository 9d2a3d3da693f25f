//! Waiting until a cluster serves, and the instructions that are printed then.

use std::{
    ffi::OsStr,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use keelstone_env::{ClientTls, Env, TlsConnector};
use keelstone_lifecycle::pki::Pki;
use keelstone_programs::bundle;
use keelstone_status::shell_word;
use serde_json::Value;

use super::{cluster::Cluster, rootless::FORWARDER, spec::Timings};
use crate::Error;

const READY_WAIT: Duration = Duration::from_secs(120);
const PROBE_LIMIT: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(100);
/// Pods are refused until a controller has made this.
const DEFAULT_ACCOUNT: &str = "/api/v1/namespaces/default/serviceaccounts/default";

/// TLS with the administrator's certificate.
pub fn admin(env: &Env, pki: &Pki) -> Result<Arc<dyn TlsConnector>, Error> {
    let identity = Some((pki.read("admin.crt")?, pki.read("admin.key")?));
    let tls = ClientTls { ca: pki.read("ca.crt")?, identity, alpn: vec!["http/1.1".into()] };
    Ok(env.tls().client(&tls)?)
}

impl Cluster {
    /// Every master ready, every worker's node Ready, the balancer answering, and the namespace `default` taking pods.
    pub async fn wait_ready(&self) -> Result<(), Error> {
        let env = Env::os();
        let tls = admin(&env, &self.pki)?;
        let deadline = Instant::now() + READY_WAIT;
        loop {
            let missing = self.missing(&env, &*tls).await;
            if missing.is_empty() {
                return Ok(());
            }
            if let Some(dead) = self.dead() {
                let (log, last) = (self.processes.log(&dead), self.processes.last_line(&dead).unwrap_or_default());
                return Err(Error::Failed(format!("{dead} has exited; its log is {}\n{last}", log.display())));
            }
            if Instant::now() > deadline {
                let said = missing.join("; ");
                return Err(Error::Failed(format!(
                    "not ready after {READY_WAIT:?}: {said}; logs in {}",
                    self.path("logs")
                )));
            }
            tokio::time::sleep(POLL).await;
        }
    }

    fn dead(&self) -> Option<String> {
        let masters = self.spec.masters.iter().map(|m| m.name.clone());
        let workers = self.spec.workers.iter().map(|w| w.name.clone());
        let forwarder = self.spec.has_user_namespace.then(|| FORWARDER.to_owned());
        masters
            .chain(workers)
            .chain(["balancer".to_owned()])
            .chain(forwarder)
            .find(|name| self.processes.running(name).is_none())
    }

    async fn missing(&self, env: &Env, tls: &dyn TlsConnector) -> Vec<String> {
        let mut missing = Vec::new();
        for (master, address) in self.spec.masters.iter().zip(self.spec.api_addresses()) {
            match keelstone_probe::get(env, tls, &address, "/readyz", PROBE_LIMIT).await {
                Ok((200, _)) => {
                    if !matches!(
                        keelstone_probe::get(env, tls, &address, DEFAULT_ACCOUNT, PROBE_LIMIT).await,
                        Ok((200, _))
                    ) {
                        missing.push(format!("{} does not yet have the ServiceAccount default/default", master.name));
                    }
                }
                Ok((code, _)) => missing.push(format!("{} returned HTTP {code} for /readyz", master.name)),
                Err(error) => missing.push(format!("{}: {error}", master.name)),
            }
        }
        if !missing.is_empty() {
            return missing;
        }
        let nodes = keelstone_probe::get(env, tls, &self.spec.balancer_address(), "/api/v1/nodes", PROBE_LIMIT).await;
        let ready = match nodes {
            Ok((200, body)) => ready_nodes(&body),
            Ok((code, _)) => return vec![format!("listing nodes returned HTTP {code}")],
            Err(error) => return vec![format!("the balancer: {error}")],
        };
        let workers = self.spec.workers.iter().filter(|w| !ready.contains(&w.name));
        workers.map(|w| format!("node {} is not Ready", w.name)).collect()
    }

    pub fn say_what_next(&self, begun: Instant) {
        let timings = &self.spec.timings;
        println!(
            "\n{} masters and {} workers ({}) are ready after {:.1} s.",
            self.spec.masters.len(),
            self.spec.workers.len(),
            self.spec.runtime,
            begun.elapsed().as_secs_f64()
        );
        if *timings != Timings::DEFAULT {
            println!(
                "This cluster uses short timeouts: an unresponsive node is NotReady after {} s (Kubernetes: 50 s),\n\
                 and its pods are evicted {} s later (Kubernetes: 300 s).",
                timings.node_monitor_grace_period_s, timings.eviction_toleration_s
            );
        }
        if self.is_rootless() {
            println!("Without root, pods share this machine's network and your user, and Services do not work.");
        }
        if self.spec.has_user_namespace {
            println!(
                "Without root, resource limits are not enforced, and only `keelstone shell` reaches pods and Services."
            );
        }
        let path = std::env::var_os("PATH").unwrap_or_default();
        let provided = bundle::find(bundle::CLIENTS).unwrap_or(self.dir.join("bin"));
        println!("\n{}", how_to_get_kubectl(&path, &provided));
        let [kubeconfig, program, dir] =
            [&self.kubeconfig_path(), &self.program, &self.dir].map(|path| shell_word(&path.to_string_lossy()));
        println!(
            "  export KUBECONFIG={kubeconfig}\n  kubectl get nodes\n  {program} dashboard\n  {program} logs --dir {dir}"
        );
    }
}

/// The first lines of the instructions. `provided` may have a kubectl from the bundle or from `make up`.
fn how_to_get_kubectl(path: &OsStr, provided: &Path) -> String {
    let has_kubectl = |directory: &Path| directory.join("kubectl").is_file();
    if std::env::split_paths(path).any(|directory| has_kubectl(&directory)) {
        "To use the cluster, run:".into()
    } else if has_kubectl(provided) {
        format!("To use the cluster, run:\n  export PATH=\"$PATH:{}\"", provided.display())
    } else {
        "To use the cluster, install kubectl (https://kubernetes.io/docs/tasks/tools/) and run:".into()
    }
}

/// Names of the nodes whose Ready condition is True.
fn ready_nodes(list: &str) -> Vec<String> {
    let list: Value = serde_json::from_str(list).unwrap_or_default();
    let items = list["items"].as_array().cloned().unwrap_or_default();
    let ready = |node: &&Value| {
        let conditions = node["status"]["conditions"].as_array().cloned().unwrap_or_default();
        conditions.iter().any(|c| c["type"] == "Ready" && c["status"] == "True")
    };
    items.iter().filter(ready).filter_map(|n| Some(n["metadata"]["name"].as_str()?.to_owned())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_instructions_depend_on_where_kubectl_is() -> std::io::Result<()> {
        let (installed, provided) = (tempfile::tempdir()?, tempfile::tempdir()?);
        let instructions = || how_to_get_kubectl(installed.path().as_os_str(), provided.path());
        assert!(instructions().contains("install kubectl"));

        std::fs::write(provided.path().join("kubectl"), "")?;
        assert!(instructions().ends_with(&format!("export PATH=\"$PATH:{}\"", provided.path().display())));

        std::fs::write(installed.path().join("kubectl"), "")?;
        assert_eq!(instructions(), "To use the cluster, run:");
        Ok(())
    }
}
