//! THE binary: every part of a Keelstone cluster is a subcommand of it.
//!
//! A wrong flag, or a file that cannot be read, is one clear line and exit code 2; anything else that fails
//! is exit code 1.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // the outermost leaf

// The standard library's macros panic at a closed pipe, as with `| head`, and would interrupt the command's work.
#[macro_use(eprint, eprintln, print, println)]
extern crate anstream;

mod arguments;
mod cluster;
mod commands;
mod config;
mod envtest;
mod etcd;
mod failure;
mod history;
mod host;
mod import;
mod kubeconfig;
mod log;
mod machines;
mod manual;
mod output;
mod preflight;
mod reset;
mod runtime;
mod skew;
mod status;
mod version;

use clap::{FromArgMatches, Parser};
use keelstone_agent::containerd::without_cgroups;
use tracing_subscriber::util::SubscriberInitExt;

use crate::{
    arguments::{Arguments, Command},
    failure::Failure,
    runtime::{run, serve},
};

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
    keelstone_env::private::begin();
    // SAFETY: no other thread has started yet.
    #[allow(unsafe_code)]
    unsafe {
        keelstone_programs::bundle::extend_path();
    }
    let mut arguments = std::env::args_os().map(|argument| argument.to_string_lossy().into_owned());
    let program = arguments.next().unwrap_or_default();
    // Links of these names stand in for other programs in unit files, scripts and test beds.
    match program.rsplit('/').next() {
        Some("etcd") => return etcd::run(&arguments.collect::<Vec<_>>()),
        Some(without_cgroups::RUNC) => {
            let Err(error) = without_cgroups::runc(&arguments.collect::<Vec<_>>());
            eprintln!("{program}: {error}");
            return 1;
        }
        Some(envtest::APISERVER) => {
            log::to_stderr().init();
            return exit_code(serve(envtest::run_apiserver()), &config::Flags::default());
        }
        _ => {}
    }
    let (command, flags) =
        match tracing::subscriber::with_default(log::to_stderr(), || parse(&arguments.collect::<Vec<_>>())) {
            Ok(parsed) => parsed,
            Err(mistakes) => {
                mistakes.iter().for_each(|mistake| eprintln!("keelstone: {mistake}"));
                return 2;
            }
        };
    if let Command::Store(store) = &command
        && !store.names_a_tool()
    {
        return etcd::run(&store.arguments);
    }
    if let Command::ContainerShim { dir } = &command {
        // Before any thread is started: the shim makes namespaces.
        return u8::try_from(keelstone_agent::runtime::process::shim_main(dir)).unwrap_or(1);
    }
    log::to_stderr().init();
    let ended = match command {
        Command::Up(arguments) => keelstone_local::up(arguments).map_err(Failure::from),
        Command::Down(arguments) => keelstone_local::down(&arguments).map_err(Failure::from),
        Command::Clusters => keelstone_local::list().map_err(Failure::from),
        Command::Delete(arguments) => keelstone_local::delete(&arguments).map_err(Failure::from),
        Command::Load(arguments) => keelstone_local::load(&arguments).map_err(Failure::from),
        Command::Logs(arguments) => keelstone_local::logs(&arguments).map_err(Failure::from),
        Command::Status(arguments) => return own_code(run(status::command::run(arguments)), &flags),
        Command::History(arguments) => return own_code(run(history::list::run(arguments)), &flags),
        Command::Undo(arguments) => return own_code(run(history::undo::run(arguments)), &flags),
        Command::Dashboard(arguments) => run(status::dashboard::run(arguments)),
        Command::SupportBundle(arguments) => run(status::bundle::run(arguments)),
        Command::Kill(arguments) => keelstone_local::kill(&arguments).map_err(Failure::from),
        Command::Fault(arguments) => keelstone_local::fault::run(arguments).map_err(Failure::from),
        Command::Shell(arguments) => keelstone_local::shell(&arguments).map_err(Failure::from),
        Command::Forward(arguments) => keelstone_local::forward(&arguments).map_err(Failure::from),
        Command::Experiment(arguments) => {
            let entered = keelstone_local::enter(&arguments.dir).map_err(|error| Failure::Usage(error.to_string()));
            return own_code(entered.and_then(|()| run(commands::experiment::run(arguments))), &flags);
        }
        Command::DelayPackets { device, delay_ms } => {
            run(keelstone_local::fault::delay_packets(&device, delay_ms, commands::asked_to_stop()))
        }
        Command::Envtest(arguments) => envtest::run(&arguments),
        Command::Test(arguments) => run(commands::test::run(arguments)),
        Command::TestRun => run(commands::test::run_one()),
        Command::Init(arguments) => run(cluster::init::run(arguments)),
        Command::Join(arguments) => run(cluster::join::run(arguments)),
        Command::Token(arguments) => run(cluster::token::run(arguments)),
        Command::Remove(arguments) => run(cluster::remove::run(arguments)),
        Command::Certs(arguments) => run(cluster::certs::run(arguments)),
        Command::Restore(arguments) => run(cluster::restore::run(arguments)),
        Command::Kubeadm(arguments) => serve(cluster::kubeadm::run(arguments)),
        Command::Machines(arguments) => machines::run(arguments),
        Command::Import(arguments) => run(import::run(arguments)),
        Command::Preflight(arguments) => run(preflight::run(arguments)),
        Command::Reset(arguments) => run(reset::run(arguments)),
        Command::StopPods => host::pods::run(),
        Command::Server(arguments) => serve(commands::server::run(*arguments, &flags)),
        Command::Store(arguments) => run(commands::store::run_tool(arguments)),
        Command::Apiserver(arguments) => serve(commands::apiserver::run(*arguments, flags.values("apiserver"))),
        Command::Scheduler(arguments) => serve(commands::leading::scheduler(arguments)),
        Command::ControllerManager(arguments) => serve(commands::leading::controllers(arguments)),
        Command::Agent(arguments) => serve(commands::agent::run(*arguments, &flags)),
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

/// For a command that chooses its exit code unless it fails.
fn own_code(ended: Result<u8, Failure>, flags: &config::Flags) -> u8 {
    ended.unwrap_or_else(|failure| exit_code(Err(failure), flags))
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
    if let Some(hint) = words.first().and_then(|word| arguments::hint(word)) {
        return Err(vec![hint]);
    }
    let flags = words.split_first().map(|(command, rest)| config::Flags::expand(command, rest)).unwrap_or_default();
    if !flags.mistakes.is_empty() {
        return Err(flags.mistakes);
    }
    let flags = config::cluster::complete(words.first().map_or("", String::as_str), flags);
    if words.len() < 2 || flags.words == words[1..] {
        let parsed = Arguments::from_arg_matches(&manual::program().get_matches());
        return Ok((parsed.unwrap_or_else(|error| error.exit()).command, flags));
    }
    match Arguments::try_parse_from(["keelstone", &words[0]].into_iter().chain(flags.words.iter().map(String::as_str)))
    {
        Ok(arguments) => Ok((arguments.command, flags)),
        Err(error) => Err(vec![flags.explain(&config::one_line(&error))]),
    }
}
