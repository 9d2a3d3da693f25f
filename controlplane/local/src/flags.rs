//! The command lines of a cluster's parts.

use keelstone_agent::containerd;
use keelstone_lifecycle::pki::subjects::{ingress_file, services_file};

use super::{
    cluster::{Cluster, containerd_of},
    fault::MASTER_FLAG,
    ipv6,
    spec::{MasterSpec, WorkerSpec},
};

pub const PERTURBATION_FLAG: &str = "--perturbation";

impl Cluster {
    pub fn path(&self, name: &str) -> String {
        self.dir.join(name).display().to_string()
    }

    pub fn master_flags(&self, master: &MasterSpec) -> Vec<String> {
        let (host, timings) = (master.address, &self.spec.timings);
        let mut all = flags(&[
            ("", "server".into()),
            ("--name", master.name.clone()),
            ("--data-dir", self.path(&master.name)),
            ("--pki-dir", self.path("pki")),
            (MASTER_FLAG, self.dir.display().to_string()),
            ("--listen", format!("{host}:{}", master.api_port)),
            ("--listen-store-client", format!("{host}:{}", master.store_client_port)),
            ("--initial-cluster", self.spec.initial_cluster()),
            ("--masters", self.spec.api_addresses().join(",")),
            ("--node-monitor-grace-period-s", timings.node_monitor_grace_period_s.to_string()),
            ("--node-monitor-period-s", timings.node_monitor_period_s.to_string()),
            ("--default-toleration-s", timings.eviction_toleration_s.to_string()),
            ("--leader-elect-lease-s", timings.leader_lease_s.to_string()),
            ("--leader-elect-renew-deadline-s", timings.leader_renew_deadline_s.to_string()),
            ("--leader-elect-retry-s", timings.leader_retry_s.to_string()),
        ]);
        if let Some(network) = &self.spec.network {
            all.extend(flags(&[("--load-balancer-range", network.load_balancers())]));
            if network.dual_stack {
                all.extend(flags(&[("--service-cluster-ip-range", ipv6::SERVICE_RANGES.into())]));
            }
        }
        if self.spec.keeps_history {
            // Two daily full backups: one to two days.
            let dir = self.path(&format!("{}/backup", master.name));
            all.extend(flags(&[("--backup-dir", dir), ("--backup-keep", "2".into())]));
        }
        if let Some(plan) = &self.perturbation {
            all.extend(flags(&[(PERTURBATION_FLAG, plan.display().to_string())]));
        }
        all
    }

    pub fn balancer_flags(&self) -> Vec<String> {
        flags(&[
            ("", "balancer".into()),
            ("--listen", self.spec.balancer_address()),
            ("--masters", self.spec.api_addresses().join(",")),
            ("--ca-file", self.path("pki/ca.crt")),
        ])
    }

    pub fn agent_flags(&self, worker: &WorkerSpec) -> Vec<String> {
        let period = self.spec.timings.node_status_period_s;
        let mut all = flags(&[
            ("", "agent".into()),
            ("--name", worker.name.clone()),
            ("--address", worker.address.to_string()),
            ("--port", worker.agent_port.to_string()),
            ("--kubeconfig", self.path(&format!("pki/{}.kubeconfig", worker.name))),
            ("--root-dir", self.path(&worker.name)),
            ("--kubelet-dir", self.path(&format!("{}/kubelet", worker.name))),
            ("--runtime", self.spec.runtime.clone()),
            ("--pod-cidr", worker.pod_cidr.clone()),
            ("--bridge", containerd::bridge(&self.dir, &worker.name)),
            ("--node-status-period-s", period.to_string()),
            ("--node-lease-renew-s", period.to_string()),
            ("--node-lease-duration-s", (period * 4).to_string()),
        ]);
        // All workers share one disk and one memory: evictions by one would not help, and hit all. Images that came from
        // files are in no registry, so none is removed either.
        all.extend(["--eviction-hard=".to_owned(), "--image-gc-high-threshold=100".to_owned()]);
        all.extend(self.has_cached_pod_lists.then(|| "--unsafe-cached-pod-list".to_owned()));
        // On loopback addresses all workers share the machine's packet filter.
        all.extend(match &self.spec.network {
            Some(network) => flags(&[
                ("--cluster-cidr", network.cluster_cidr.clone()),
                ("--services-kubeconfig", self.path(&format!("pki/{}.kubeconfig", services_file(&worker.name)))),
            ]),
            None => flags(&[("--service-proxy", "none".into()), ("--dns", "none".into())]),
        });
        if let Some(network) = self.spec.network.as_ref().filter(|network| network.dual_stack) {
            all.extend(flags(&[
                ("--address-ipv6", ipv6::address(worker.address)),
                ("--pod-cidr-ipv6", ipv6::pod_cidr(worker)),
                ("--cluster-cidr", ipv6::cluster_cidr(network.gateway)),
                ("--service-cidr", ipv6::SERVICE_RANGES.into()),
            ]));
        }
        if self.spec.runtime == "cri" {
            let containerd = containerd_of(&self.dir, &self.spec, worker);
            all.extend(flags(&[
                ("--runtime-socket", containerd.socket().display().to_string()),
                ("--cgroup-parent", containerd.cgroup_parent()),
            ]));
            all.extend(self.spec.pod_max_pids.iter().flat_map(|limit| flags(&[("--pod-max-pids", limit.clone())])));
        }
        all
    }
}

impl Cluster {
    pub fn ingress_flags(&self, worker: &WorkerSpec) -> Vec<String> {
        flags(&[
            ("", "ingress".into()),
            ("--name", worker.name.clone()),
            ("--address", worker.address.to_string()),
            ("--kubeconfig", self.path(&format!("pki/{}.kubeconfig", ingress_file(&worker.name)))),
        ])
    }
}

/// Pairs of flag and value as a command line; a pair without a flag is a bare word.
fn flags(pairs: &[(&str, String)]) -> Vec<String> {
    let words = pairs.iter().flat_map(|(flag, value)| [(*flag).to_owned(), value.clone()]);
    words.filter(|word| !word.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use keelstone_env::Env;
    use keelstone_lifecycle::pki::Pki;

    use super::*;
    use crate::{process::Processes, spec::ClusterSpec};

    fn pid_limit(spec: ClusterSpec) -> Option<String> {
        let temporary = tempfile::tempdir().unwrap();
        let dir = temporary.path().to_owned();
        let (pki, processes) = (Pki::at(&Env::os(), &dir), Processes::new(&dir).unwrap());
        let cluster = Cluster {
            dir,
            spec,
            pki,
            processes,
            program: "keelstone".into(),
            perturbation: None,
            has_cached_pod_lists: false,
        };
        cluster.agent_flags(&cluster.spec.workers[0]).into_iter().skip_while(|word| word != "--pod-max-pids").nth(1)
    }

    #[test]
    fn only_a_new_cluster_limits_the_processes_of_its_pods() {
        let old: ClusterSpec = serde_json::from_str(include_str!("cluster_version_1.json")).unwrap();
        assert_eq!(pid_limit(ClusterSpec { runtime: "cri".into(), ..old }), None);
        let saved = serde_json::to_string(&ClusterSpec::example(1, 1, None)).unwrap();
        assert_eq!(pid_limit(serde_json::from_str(&saved).unwrap()).as_deref(), Some("4096"));
    }
}
