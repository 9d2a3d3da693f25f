//! The subcommands.

use clap::{Parser, Subcommand};

use crate::{cluster, commands, envtest, history, import, machines, preflight, reset, status, version};

/// A Kubernetes-compatible control plane with its own replicated store.
#[derive(Parser)]
#[command(name = "keelstone", version = version::TEXT.as_str())]
pub struct Arguments {
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Subcommand)]
pub enum Command {
    /// Starts a cluster on this machine.
    ///
    /// If the cluster already exists, restarts the processes that are not running. Waits until the cluster is ready.
    Up(keelstone_local::UpArguments),
    /// Stops the local cluster and keeps its data.
    Down(keelstone_local::ClusterArguments),
    /// Lists your local clusters.
    Clusters,
    /// Stops local clusters and deletes their data.
    ///
    /// This also removes the processes, containers and network of a cluster whose directory is gone.
    Delete(keelstone_local::DeleteArguments),
    /// Loads images into the local cluster's workers.
    Load(keelstone_local::LoadArguments),
    /// Shows the logs of the local cluster's processes.
    ///
    /// For the logs of pods, use `kubectl logs`.
    Logs(keelstone_local::LogsArguments),
    /// Runs a shell or a command in the local cluster's network.
    ///
    /// A cluster that runs containers without root has a network of its own, and its pods, Services and masters can be
    /// reached only this way. KUBECONFIG is set to the cluster's.
    Shell(keelstone_local::ShellArguments),
    /// Shows the health of a cluster.
    ///
    /// Lists the masters, leaders, nodes, certificates and backups, and suggests a fix for each problem.
    ///
    /// The exit code is 0 if the cluster is healthy, 3 if it is degraded, 4 if it cannot accept writes, and 1 if no
    /// master responds. When it lists the processes of a local cluster, the exit code is 0 whatever the health.
    Status(status::command::StatusArguments),
    /// Opens the web dashboard.
    ///
    /// The dashboard shows the control plane, the objects, their logs and their history. It has the permissions of your
    /// kubeconfig.
    Dashboard(status::dashboard::DashboardArguments),
    /// Shows past changes, or the cluster as it was.
    ///
    /// Lists the versions of an object with their diffs, also after its deletion, or the changes in a namespace, newest
    /// first. With --at, runs a client against a read-only view of the past. See docs/guides/undo.md.
    History(history::list::HistoryArguments),
    /// Puts objects or a namespace back as they were.
    ///
    /// Shows the plan as a diff, asks for confirmation, and writes through the API with your permissions.
    ///
    /// The exit code is 3 if something cannot be restored, such as a deleted volume's data, and 1 if a write fails.
    Undo(history::undo::UndoArguments),
    /// Collects diagnostics in an archive.
    ///
    /// The archive contains the status, metrics and flags of all masters, and this machine's logs and settings. Secrets
    /// are left out.
    SupportBundle(status::bundle::BundleArguments),
    /// Kills or pauses processes of the local cluster.
    ///
    /// Sends SIGKILL by default. Run `keelstone up` to restart the killed processes.
    Kill(keelstone_local::KillArguments),
    /// Injects network and disk faults into the local cluster.
    ///
    /// Partitions the cluster that `keelstone up` started, or slows down its network links or disks. See
    /// docs/guides/faults.md.
    Fault(keelstone_local::fault::FaultArguments),
    /// Checks the local cluster's linearizability under faults.
    ///
    /// Clients read and write ConfigMaps in the cluster that `keelstone up` started, and record their history. The command
    /// checks the history, exports it for Porcupine and Jepsen, and writes a report. See docs/guides/consistency.md.
    ///
    /// The exit code is 0 if the history is linearizable, 1 if it is not, and 2 without a verdict.
    Experiment(keelstone_experiment::ExperimentArguments),
    /// Sets up controller-runtime's envtest to use Keelstone.
    ///
    /// Creates links named etcd and kube-apiserver in a directory, and prints its path. Set KUBEBUILDER_ASSETS to that
    /// path.
    Envtest(envtest::EnvtestArguments),
    /// Tests an operator under injected faults.
    ///
    /// Runs the operator on temporary clusters, and searches for faults that make it misbehave.
    ///
    /// The exit code is 1 if a problem is found, and 2 if the test cannot run.
    Test(commands::test::TestArguments),
    /// Creates a cluster with this machine as its first master.
    ///
    /// A master is a control plane machine. Prints the `keelstone join` commands for the other machines.
    Init(cluster::init::InitArguments),
    /// Joins this machine to a cluster as a worker or master.
    Join(cluster::join::JoinArguments),
    /// Creates a join token and prints the join command.
    ///
    /// Run this command on a master.
    Token(cluster::token::TokenArguments),
    /// Removes a master or worker from the cluster.
    ///
    /// Also revokes the machine's certificates. Run this command on a master.
    Remove(cluster::remove::RemoveArguments),
    /// Lists or rotates certificates.
    ///
    /// Without a subcommand, lists this machine's certificates and their expiration dates.
    Certs(cluster::certs::CertsArguments),
    /// Restores a cluster from a backup.
    ///
    /// This machine becomes the only master of the restored cluster.
    Restore(cluster::restore::RestoreArguments),
    /// Lets kubelet nodes join with `kubeadm join`.
    Kubeadm(cluster::kubeadm::KubeadmArguments),
    /// Generates keys and install scripts for all machines.
    ///
    /// Prepares a cluster offline, with one directory for each machine. Run the command again to add, replace or remove
    /// machines.
    Machines(machines::MachinesArguments),
    /// Migrates a kubeadm cluster to Keelstone.
    ///
    /// Reads the cluster's etcd snapshot and CAs, and generates the keys and install scripts of the new masters.
    Import(import::ImportArguments),
    /// Checks whether this machine can run a master or worker.
    ///
    /// Reports missing requirements and conflicts.
    Preflight(preflight::PreflightArguments),
    /// Uninstalls the master and worker from this machine.
    ///
    /// Also deletes their pods, network rules, keys and data.
    Reset(reset::ResetArguments),
    /// Runs a master (a control plane machine).
    ///
    /// One process runs a store member, the API server, the scheduler and the controllers.
    // A unit's own flags come first, the administrator's after them.
    #[command(args_override_self = true)]
    Server(Box<commands::server::ServerArguments>),
    /// Runs the store, a replacement for etcd, or its tools.
    ///
    /// With flags, runs a store member as a drop-in replacement for etcd. `keelstone store help` lists the tools for
    /// snapshots, backups and members.
    #[command(disable_help_flag = true)]
    Store(commands::store::StoreArguments),
    /// Runs a standalone API server.
    ///
    /// The API server keeps its data in `keelstone store` or in etcd.
    Apiserver(Box<commands::apiserver::ApiserverArguments>),
    /// Runs a standalone scheduler.
    Scheduler(commands::leading::SchedulerArguments),
    /// Runs a standalone controller manager.
    ControllerManager(commands::leading::ControllersArguments),
    /// Runs the node agent, Keelstone's kubelet.
    #[command(args_override_self = true)]
    Agent(Box<commands::agent::AgentArguments>),
    /// Runs simulated nodes for scale tests.
    ///
    /// These hollow nodes do not run containers.
    Hollow(commands::hollow::HollowArguments),
    /// Runs a node's service proxy, Keelstone's kube-proxy.
    Proxy(Box<commands::proxy::ProxyArguments>),
    /// Runs a node's cluster DNS server.
    Dns(Box<commands::dns::DnsArguments>),
    /// Runs a node's Ingress controller.
    #[command(args_override_self = true)]
    Ingress(commands::ingress::IngressArguments),
    /// Runs the load balancer of a local cluster.
    ///
    /// The balancer forwards TCP connections to the API servers. `keelstone up` starts it.
    Balancer(commands::balancer::BalancerArguments),
    /// Prints version information.
    ///
    /// Shows the Keelstone version, the git commit and the Kubernetes API version.
    Version,
    /// Prints a shell completion script.
    ///
    /// For bash, save it as ~/.local/share/bash-completion/completions/keelstone.
    Completion {
        /// The shell to generate the script for.
        shell: clap_complete::Shell,
    },
    /// Writes a manual page for each command.
    Man {
        /// The directory for the pages, such as /usr/local/share/man/man1.
        dir: std::path::PathBuf,
    },
    /// Runs one fault plan; started by `keelstone test`.
    #[command(hide = true)]
    TestRun,
    /// Delays the packets that are sent to a device; started by `keelstone fault`.
    #[command(hide = true)]
    DelayPackets { device: String, delay_ms: u64 },
    /// Forwards the API's port into the network of a cluster without root; started by `keelstone up`.
    #[command(hide = true)]
    Forward(keelstone_local::ClusterArguments),
    /// Terminates the pods of this node; run by systemd at shutdown.
    #[command(hide = true)]
    StopPods,
    /// Supervises one container of the `process` runtime; started by the agent.
    #[command(hide = true)]
    ContainerShim { dir: std::path::PathBuf },
}

/// Advice for the commands of similar tools, for which the most similar word would be the wrong suggestion.
pub fn hint(word: &str) -> Option<String> {
    let advice = match word {
        "start" | "create" => "`keelstone up` starts a local cluster, and `keelstone init` one of several machines",
        "stop" => "`keelstone down` stops a local cluster",
        "list" | "get" => "`keelstone clusters` lists your local clusters",
        _ => return None,
    };
    Some(format!("there is no command `{word}`; {advice}"))
}
