//! THE binary: every part of a Keelstone cluster is a subcommand of it.
//!
//! A wrong flag, or a file that cannot be read, is one clear line and exit code 2; anything else that fails
//! is exit code 1.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // the outermost leaf

mod balancer;
mod cluster;
mod commands;
mod config;
mod envtest;
mod etcd;
mod host;
mod import;
mod kubeconfig;
mod machines;
mod manual;
mod pki;
mod preflight;
mod private;
mod probe;
mod reset;
mod skew;
mod status;
mod up;
mod version;
mod virtual_ip;

use std::future::Future;

use clap::{Parser, Subcommand};

/// A Kubernetes-compatible control plane with a store of its own.
#[derive(Parser)]
#[command(name = "keelstone", version = version::TEXT.as_str())]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Starts a cluster on this machine, or restarts its missing processes, and waits until it is ready.
    Up(up::UpArguments),
    /// Stops the cluster that `up` started; its data stays.
    Down(up::ClusterArguments),
    /// Shows the masters, leaders, nodes, certificates and backups of a cluster, and what to do about each problem. The
    /// exit code is 0 if it is healthy, 3 if it is degraded, 4 if it accepts no writes, and 1 if no master answers.
    Status(status::command::StatusArguments),
    /// Opens a web page with the control plane, the objects, their logs and their history, with your kubeconfig's rights.
    Dashboard(status::dashboard::DashboardArguments),
    /// Collects the status, metrics and flags of all masters and this machine's logs and settings in an archive, without secrets.
    SupportBundle(status::bundle::BundleArguments),
    /// Kills processes of the cluster with SIGKILL (`m1`, `w2`, `w2-containerd`); `up` restarts them.
    Kill(up::KillArguments),
    /// Partitions the cluster that `up` started, slows its links or disks, and heals it (docs/guides/faults.md).
    Fault(up::fault::FaultArguments),
    /// Fills a directory for KUBEBUILDER_ASSETS, so that Go tests with controller-runtime's envtest run on Keelstone, and prints it.
    Envtest(envtest::EnvtestArguments),
    /// Searches for faults under which an operator goes wrong, on throwaway clusters. The exit code is 1 after a finding, and
    /// 2 if the test cannot run.
    Test(commands::test::TestArguments),
    /// Makes this machine the first master of a new cluster, and prints the commands by which others join.
    Init(cluster::commands::init::InitArguments),
    /// Makes this machine a worker or a master of a cluster.
    Join(cluster::commands::join::JoinArguments),
    /// Prints a `keelstone join` command with a new token; run it on a master.
    Token(cluster::commands::token::TokenArguments),
    /// Takes a master or a worker out of the cluster and revokes its certificates; run it on a master.
    Remove(cluster::commands::remove::RemoveArguments),
    /// Lists this machine's certificates, or rotates those of the cluster.
    Certs(cluster::commands::certs::CertsArguments),
    /// Makes this machine the only master of a cluster that is restored from its backup.
    Restore(cluster::commands::restore::RestoreArguments),
    /// Lets machines with Kubernetes' own kubelet join by `kubeadm join`.
    Kubeadm(cluster::commands::kubeadm::KubeadmArguments),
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

/// Why a command ended, in one line.
pub enum Failure {
    /// The command line asks for something impossible: exit code 2.
    Usage(String),
    /// The command was tried and failed: exit code 1.
    Failed(String),
}

impl<E: std::error::Error> From<E> for Failure {
    fn from(error: E) -> Self {
        let mut text = error.to_string();
        let mut source = error.source();
        while let Some(cause) = source {
            // Most errors name their cause themselves.
            let said = cause.to_string();
            if !text.contains(&said) {
                text = format!("{text}: {said}");
            }
            source = cause.source();
        }
        Self::Failed(text)
    }
}

fn main() {
    let code = dispatch();
    // Nobody is left to tell of a failure.
    let _ = std::io::Write::flush(&mut std::io::stdout());
    // Threads may still be inside RocksDB. An ordinary exit would destroy its static mutexes under them, and end by SIGABRT.
    // SAFETY: `_exit` takes a number and does not return.
    #[allow(unsafe_code)]
    unsafe {
        nix::libc::_exit(code.into())
    }
}

/// Runs the command, and returns its exit code.
fn dispatch() -> u8 {
    private::begin();
    let mut arguments = std::env::args_os().map(|argument| argument.to_string_lossy().into_owned());
    let program = arguments.next().unwrap_or_default();
    // Links of these names stand in for other programs in unit files, scripts and test beds.
    match program.rsplit('/').next() {
        Some("etcd") => return etcd::run(&arguments.collect::<Vec<_>>()),
        Some(envtest::APISERVER) => {
            begin_log();
            return exit_code(serve(envtest::run_apiserver()), &config::Flags::default());
        }
        _ => {}
    }
    let (command, flags) = match parse(&arguments.collect::<Vec<_>>()) {
        Ok(parsed) => parsed,
        Err(mistakes) => {
            mistakes.iter().for_each(|mistake| eprintln!("keelstone: {mistake}"));
            return 2;
        }
    };
    if let Command::Store(store) = &command {
        if !store.names_a_tool() {
            return etcd::run(&store.arguments);
        }
    }
    if let Command::ContainerShim { dir } = &command {
        // Before any thread is started: the shim makes namespaces.
        return u8::try_from(keelstone_agent::runtime::process::shim_main(dir)).unwrap_or(1);
    }
    begin_log();
    let ended = match command {
        Command::Up(arguments) => run(up::up(arguments)),
        Command::Down(arguments) => up::down(&arguments),
        Command::Status(arguments) => match run(status::command::run(arguments)) {
            Ok(code) => return code,
            Err(failure) => Err(failure),
        },
        Command::Dashboard(arguments) => run(status::dashboard::run(arguments)),
        Command::SupportBundle(arguments) => run(status::bundle::run(arguments)),
        Command::Kill(arguments) => up::kill(&arguments),
        Command::Fault(arguments) => up::fault::run(arguments),
        Command::DelayPackets { device, delay_ms } => run(up::fault::delay_packets(&device, delay_ms)),
        Command::Envtest(arguments) => envtest::run(&arguments),
        Command::Test(arguments) => run(commands::test::run(arguments)),
        Command::TestRun => run(commands::test::run_one()),
        Command::Init(arguments) => run(cluster::commands::init::run(arguments)),
        Command::Join(arguments) => run(cluster::commands::join::run(arguments)),
        Command::Token(arguments) => run(cluster::commands::token::run(arguments)),
        Command::Remove(arguments) => run(cluster::commands::remove::run(arguments)),
        Command::Certs(arguments) => run(cluster::commands::certs::run(arguments)),
        Command::Restore(arguments) => run(cluster::commands::restore::run(arguments)),
        Command::Kubeadm(arguments) => serve(cluster::commands::kubeadm::run(arguments)),
        Command::Machines(arguments) => machines::run(arguments),
        Command::Import(arguments) => run(import::run(arguments)),
        Command::Preflight(arguments) => run(preflight::run(arguments)),
        Command::Reset(arguments) => run(reset::run(arguments)),
        Command::StopPods => host::pods::run(),
        Command::Server(arguments) => serve(commands::server::run(*arguments, flags.values("server"))),
        Command::Store(arguments) => run(commands::store::run_tool(arguments)),
        Command::Apiserver(arguments) => serve(commands::apiserver::run(*arguments, flags.values("apiserver"))),
        Command::Scheduler(arguments) => serve(commands::leading::scheduler(arguments)),
        Command::ControllerManager(arguments) => serve(commands::leading::controllers(arguments)),
        Command::Agent(arguments) => serve(commands::agent::run(*arguments)),
        Command::Hollow(arguments) => serve(commands::hollow::run(arguments)),
        Command::Proxy(arguments) => serve(commands::proxy::run(*arguments)),
        Command::Dns(arguments) => serve(commands::dns::run(*arguments)),
        Command::Ingress(arguments) => serve(commands::ingress::run(arguments)),
        Command::Balancer(arguments) => serve(commands::balancer::run(arguments)),
        Command::Version => version::print(),
        Command::Completion { shell } => manual::completion(shell),
        Command::Man { dir } => manual::write_pages(&dir),
        Command::ContainerShim { .. } => Ok(()),
    };
    exit_code(ended, &flags)
}

fn begin_log() {
    let filter = tracing_subscriber::EnvFilter::try_from_env("KEELSTONE_LOG")
        .unwrap_or_else(|_| tracing_subscriber::EnvFilter::new("info,openraft=off"));
    tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr).with_ansi(false).init();
}

/// Prints a failure.
fn exit_code(ended: Result<(), Failure>, flags: &config::Flags) -> u8 {
    match ended {
        Ok(()) => 0,
        Err(Failure::Usage(text)) => {
            eprintln!("keelstone: {}", flags.explain(&text));
            2
        }
        Err(Failure::Failed(text)) => {
            eprintln!("keelstone: {text}");
            1
        }
    }
}

/// Reads the command line behind the program's name, with the files of `--config`.
fn parse(words: &[String]) -> Result<(Command, config::Flags), Vec<String>> {
    let flags = words.split_first().map(|(command, rest)| config::Flags::expand(command, rest)).unwrap_or_default();
    if !flags.mistakes.is_empty() {
        return Err(flags.mistakes);
    }
    if words.len() < 2 || flags.words == words[1..] {
        return Ok((Arguments::parse().command, flags));
    }
    match Arguments::try_parse_from(["keelstone", &words[0]].into_iter().chain(flags.words.iter().map(String::as_str)))
    {
        Ok(arguments) => Ok((arguments.command, flags)),
        Err(error) => Err(vec![flags.explain(&config::one_line(&error))]),
    }
}

/// Runs a command that serves for a long time: unused memory goes back to the system.
fn serve(command: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    keelstone_allocator::purge_in_background();
    run(command)
}

fn runtime() -> tokio::runtime::Builder {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.enable_all().max_blocking_threads(64);
    builder
}

fn run<T>(command: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let runtime = runtime().build()?;
    let ended = runtime.block_on(command);
    // The process ends next. A shutdown would wait for threads that wait for containers, or cancel the blocking work of
    // tasks that still run, which then panic.
    std::mem::forget(runtime);
    ended
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cause_is_told_once() {
        let cause = keelstone_store_server::StoreError::Config("the log is corrupt".into());
        let failure = Failure::from(keelstone_master::MasterError::Store(cause));
        assert!(matches!(failure, Failure::Failed(text) if text == "the store: the log is corrupt"));
    }
}
