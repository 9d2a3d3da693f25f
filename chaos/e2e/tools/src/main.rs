//! The command line. A command that this program runs passes its exit code on; the program's own errors exit with 2.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // a leaf: it starts processes

use std::{
    ffi::OsString,
    os::unix::process::ExitStatusExt,
    path::{Path, PathBuf},
    process::{ExitCode, ExitStatus},
};

use clap::{Args, Parser, Subcommand};
use keelstone_chaos_bed::{Failure, Outcome, interrupt::until_interrupted, isolation, machines};
use keelstone_e2e::{guide::Page, kube_apiserver::Disposable};

/// Every port is free in the new network. These leave the usual ones to the command.
const PORTS: [u16; 3] = [32443, 32379, 32380];

/// Tools for Keelstone's end-to-end tests
#[derive(Parser)]
#[command(name = "keelstone-e2e", version)]
struct Arguments {
    #[command(subcommand)]
    tool: Tool,
}

#[derive(Subcommand)]
enum Tool {
    #[command(name = machines::SUBCOMMAND)]
    Bed(machines::Arguments),
    /// Run the `sh` blocks under headings of a page, in one shell for each heading
    Follow(Follow),
    /// Print the code blocks of a page as JSON
    Blocks { page: PathBuf },
    /// Run a command with a new kube-apiserver and etcd, in a network with only loopback
    ///
    /// The command gets the address in KUBE_APISERVER, and an administrator's token in KUBE_APISERVER_TOKEN.
    WithKubeApiserver(WithKubeApiserver),
}

#[derive(Args)]
struct Follow {
    page: PathBuf,
    #[arg(required_unless_present = "left")]
    headings: Vec<String>,
    /// Print the headings whose commands have not run in this directory
    #[arg(long, conflicts_with = "headings")]
    left: bool,
}

#[derive(Args)]
struct WithKubeApiserver {
    #[arg(long, value_name = "PROGRAM")]
    kube_apiserver: PathBuf,
    #[arg(long, value_name = "PROGRAM")]
    etcd: PathBuf,
    /// Another flag for kube-apiserver, as in --flag=--v=4; may be repeated
    #[arg(long = "flag", value_name = "FLAG")]
    flags: Vec<String>,
    #[arg(required = true, trailing_var_arg = true)]
    command: Vec<OsString>,
}

fn main() -> ExitCode {
    let outcome = match Arguments::parse().tool {
        Tool::Bed(arguments) => machines::run(&arguments),
        Tool::Follow(arguments) => follow(&arguments),
        Tool::Blocks { page } => print_blocks(&page),
        Tool::WithKubeApiserver(arguments) => with_kube_apiserver(&arguments),
    };
    outcome.unwrap_or_else(|failure| {
        eprintln!("keelstone-e2e: {}", failure.text());
        ExitCode::from(failure.exit_code())
    })
}

fn follow(arguments: &Follow) -> Outcome<ExitCode> {
    let (page, here) = (Page::read(&arguments.page)?, Path::new("."));
    if arguments.left {
        page.left(here).iter().for_each(|heading| println!("{heading}"));
    }
    for heading in &arguments.headings {
        let status = page.follow(heading, here)?;
        if !status.success() {
            return Ok(exit_code(status));
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn print_blocks(page: &Path) -> Outcome<ExitCode> {
    println!("{}", serde_json::to_string(&Page::read(page)?.blocks).map_err(std::io::Error::from)?);
    Ok(ExitCode::SUCCESS)
}

fn with_kube_apiserver(arguments: &WithKubeApiserver) -> Outcome<ExitCode> {
    isolation::leave_network()?;
    let run = async {
        let server = Disposable::start(&arguments.kube_apiserver, &arguments.etcd, PORTS, &arguments.flags).await?;
        let program = Path::new(&arguments.command[0]);
        let mut command = tokio::process::Command::new(program);
        command.args(&arguments.command[1..]).kill_on_drop(true);
        command.env("KUBE_APISERVER", server.address()).env("KUBE_APISERVER_TOKEN", server.token());
        command.status().await.map_err(|error| Failure::impossible(format!("{}: {error}", program.display())))
    };
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(until_interrupted(run)).map(exit_code)
}

/// The code that a shell reports for a command.
fn exit_code(status: ExitStatus) -> ExitCode {
    let code = status.code().or(status.signal().map(|signal| 128 + signal));
    code.and_then(|code| u8::try_from(code).ok()).map_or(ExitCode::FAILURE, ExitCode::from)
}
