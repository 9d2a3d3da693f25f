//! What is generated from the definition of the command line: the list of commands, shell completion, manual pages and
//! docs/reference/cli.md.

mod overview;
#[cfg(test)]
mod reference;

use std::{fs, path::Path};

use clap::{Command, CommandFactory};
use clap_complete::Shell;
use keelstone_env::private;

pub use self::overview::program;
use crate::{arguments::Arguments, commands::store, failure::Failure, output};

pub fn completion(shell: Shell) -> Result<(), Failure> {
    // The generator would panic at a closed pipe.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command_line(), "keelstone", &mut script);
    Ok(output::print(script)?)
}

pub fn write_pages(dir: &Path) -> Result<(), Failure> {
    // The title of a page has room for one line.
    let program = command_line().version(env!("CARGO_PKG_VERSION"));
    let write = || fs::create_dir_all(dir).and_then(|()| clap_mangen::generate_to(program, dir));
    // Every user reads the pages that root installs.
    private::with_usual_umask(write)
        .map_err(|error| Failure::Failed(format!("cannot write manual pages to {}: {error}", dir.display())))
}

/// The whole command line, with the tools and flags of `store`, which parses its arguments itself.
fn command_line() -> Command {
    Arguments::command().mut_subcommands(|command| match command.get_name() {
        "store" => store::describe()
            .about(command.get_about().cloned().unwrap_or_default())
            .long_about(command.get_long_about().cloned().unwrap_or_default())
            .display_order(command.get_display_order()),
        _ => command,
    })
}
