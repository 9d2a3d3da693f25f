//! The subcommands.

use clap::{Parser, Subcommand};

use crate::{cluster, commands, envtest, import, machines, preflight, reset, status, version};

/// A Kubernetes-compatible control plane with a store of its own.
#[derive(Parser)]
#[command(name = "keelstone", version = version::TEXT.as_str())]
pub struct Arguments {
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Subcommand)]
pub enum Command {
    /// Starts a cluster on this machine, or restarts its missing processes, and waits until it is ready.
    Up(keelstone_local::UpArguments),
    /// Stops the cluster that `up` started; its data stays.
    Down(keelstone_local::ClusterArguments),
    /// Shows the masters, leaders, nodes, certificates and backups of a cluster, and what to do about each problem. The
    /// exit code is 0 if it is healthy, 3 if it is degraded, 4 if it accepts no writes, and 1 if no master answers.
    Status(status::command::StatusArguments),
    /// Opens a web page with the control plane, the objects, their logs and their history, with your kubeconfig's rights.
    Dashboard(status::dashboard::DashboardArguments),
    /// Collects the status, metrics and flags of all masters and this machine's logs and settings in an archive, without secrets.
    SupportBundle(status::bundle::BundleArguments),
    /// Kills processes of the cluster with SIGKILL (`m1`, `w2`, `w2-containerd`); `up` restarts them.
    Kill(keelstone_local::KillArguments),
    /// Partitions the cluster that `up` started, slows its links or disks, and heals it (docs/guides/faults.md).
    Fault(keelstone_local::fault::FaultArguments),
    /// Fills a directory for KUBEBUILDER_ASSETS, so that Go tests with controller-runtime's envtest run on Keelstone, and prints it.
    Envtest(envtest::EnvtestArguments),
    /// Searches for faults under which an operator goes wrong, on throwaway clusters. The exit code is 1 after a finding, and
    /// 2 if the test cannot run.
    Test(commands::test::TestArguments),
    /// Makes this machine the first master of a new cluster, and prints the commands by which others join.
    Init(cluster::init::InitArguments),
    /// Makes this machine a worker or a master of a cluster.
    Join(cluster::join::JoinArguments),
    /// Prints a `keelstone join` command with a new token; run it on a master.
    Token(cluster::token::TokenArguments),
    /// Takes a master or a worker out of the cluster and revokes its certificates; run it on a master.
    Remove(cluster::remove::RemoveArguments),
    /// Lists this machine's certificates, or rotates those of the cluster.
    Certs(cluster::certs::CertsArguments),
    /// Makes this machine the only master of a cluster that is restored from its backup.
    Restore(cluster::restore::RestoreArguments),
    /// Lets machines with Kubernetes' own kubelet join by `kubeadm join`.
    Kubeadm(cluster::kubeadm::KubeadmArguments),
    /// Generates keys and an install script for each machine of a multi-machine cluster, or changes its machines.
    Machines(machines::MachinesArguments),
    /// Turns the etcd snapshot and the authorities of a kubeadm cluster into the keys and install scripts of its new masters.
    Import(import::ImportArguments),
    /// Checks whether this machine can run a master or a worker, and names what is missing or in the way.
    Preflight(preflight::PreflightArguments),
    /// Uninstalls the master and the worker of this machine, with their pods, network rules, keys and data.
    Reset(reset::ResetArguments),
    /// Runs a master: store member, API server, scheduler and controllers.
    // A unit's own flags come first, the administrator's after them.
    #[command(args_override_self = true)]
    Server(Box<commands::server::ServerArguments>),
    /// Runs a store member as a drop-in replacement for etcd. `store help` lists the tools for snapshots, backups and
    /// members.
    #[command(disable_help_flag = true)]
    Store(commands::store::StoreArguments),
    /// Runs a standalone API server on `keelstone store` or on etcd.
    Apiserver(Box<commands::apiserver::ApiserverArguments>),
    /// Runs a standalone scheduler.
    Scheduler(commands::leading::SchedulerArguments),
    /// Runs a standalone controller manager.
    ControllerManager(commands::leading::ControllersArguments),
    /// Runs the node agent, Keelstone's kubelet.
    #[command(args_override_self = true)]
    Agent(Box<commands::agent::AgentArguments>),
    /// Runs hollow nodes, which only simulate their containers, for scale tests.
    Hollow(commands::hollow::HollowArguments),
    /// Runs a node's service proxy, Keelstone's kube-proxy.
    Proxy(Box<commands::proxy::ProxyArguments>),
    /// Runs a node's cluster DNS server.
    Dns(Box<commands::dns::DnsArguments>),
    /// Runs a node's Ingress controller.
    #[command(args_override_self = true)]
    Ingress(commands::ingress::IngressArguments),
    /// Runs the TCP load balancer in front of the API servers of a one-machine cluster.
    Balancer(commands::balancer::BalancerArguments),
    /// Prints the versions of Keelstone and of its Kubernetes API, and the git commit.
    Version,
    /// Prints a shell completion script, for example for ~/.local/share/bash-completion/completions/keelstone.
    Completion {
        /// The shell.
        shell: clap_complete::Shell,
    },
    /// Writes a manual page for each command.
    Man {
        /// The directory for the pages, such as /usr/local/share/man/man1.
        dir: std::path::PathBuf,
    },
    /// Carries out one plan; started by `keelstone test`.
    #[command(hide = true)]
    TestRun,
    /// Delays the packets that are sent to a device; started by `keelstone fault`.
    #[command(hide = true)]
    DelayPackets { device: String, delay_ms: u64 },
    /// Ends the pods of this node; run by systemd at a shutdown.
    #[command(hide = true)]
    StopPods,
    /// Supervises one container of the `process` runtime; started by the agent.
    #[command(hide = true)]
    ContainerShim { dir: std::path::PathBuf },
}
