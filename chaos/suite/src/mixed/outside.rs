//! Kubernetes' own kube-scheduler and kube-controller-manager take the Leases from the masters, and lose them again.

use std::{
    path::{Path, PathBuf},
    time::Instant,
};

use nix::sys::signal::Signal;

use super::{Kind, Mixed, TIMINGS, traffic::delete_one_replica};
use crate::{
    failure::{Failure, Outcome},
    http_client::Connection,
    machines::{
        BALANCER, Fault, Process,
        kubernetes::candidate,
        workload::{PROBE, all_replicas_bound},
    },
};

/// The host name in the outside programs' identities.
pub const HOST: &str = "outside";
/// A master takes a free Lease at once, and an outside program polls: it wins only if the masters' writes are late.
const PLAN: &str = "rules:
- users: ['system:kube-scheduler', 'system:kube-controller-manager']
  resources: [leases.coordination.k8s.io]
  verbs: [update]
  effect: delay
  ms: [300, 300]
";
const OUTSIDE_RETRY_PERIOD: &str = "100ms";

impl Mixed {
    pub async fn beside_outside_programs(&mut self, programs: &[PathBuf], work: &Path) -> Outcome<()> {
        self.report.chapter("An outside kube-scheduler and kube-controller-manager");
        let plan = work.join("perturbation.yaml");
        std::fs::write(&plan, PLAN)?;
        self.machines.layout.master_flags.push(format!("--perturbation={}", plan.display()));
        for master in self.machines.masters.clone() {
            self.machines.stop(&master).await?;
            self.machines.start_host(&master).await?;
        }
        for (fault, signal) in [(Fault::Kill, Signal::SIGKILL), (Fault::Freeze, Signal::SIGSTOP)] {
            let mut processes =
                programs.iter().map(|program| self.start_outside(program)).collect::<Outcome<Vec<_>>>()?;
            self.hand_leases_to(Kind::Outside).await?;
            self.replica_is_replaced().await?;
            self.report.does(format!("the outside programs have taken both Leases, and are {}", fault.participle()));
            let (observers, lost) = (self.observers(HOST).await?, Instant::now());
            processes.iter_mut().try_for_each(|process| process.signal(signal))?;
            self.check_takeovers(HOST, lost, observers).await?;
            // Frozen ones are not thawed: client-go lets a deposed holder write until its next renewal fails.
            for process in processes {
                process.kill().await?;
            }
        }
        let master = self.hand_leases_to(Kind::New).await?;
        self.lose_master(Fault::Kill, &master).await
    }

    /// Shows that both holders act: a deleted replica is replaced and bound.
    async fn replica_is_replaced(&self) -> Outcome<()> {
        let api = &self.machines.balancer;
        all_replicas_bound(api).await?;
        delete_one_replica(&mut Connection::new(api), PROBE).await.map_err(Failure::Broken)?;
        all_replicas_bound(api).await
    }

    fn start_outside(&self, program: &Path) -> Outcome<Process> {
        let mut command = candidate(program.to_owned(), &format!("https://{BALANCER}"), &self.machines.pki)?;
        command.arguments.extend([
            format!("--leader-elect-lease-duration={}s", TIMINGS.leader_lease_s),
            format!("--leader-elect-renew-deadline={}s", TIMINGS.leader_renew_s),
            format!("--leader-elect-retry-period={OUTSIDE_RETRY_PERIOD}"),
        ]);
        Process::start(None, &command, HOST, &self.machines.logs)
    }
}
