//! The command `bed`, for tests that are scripts: a bed that outlives the program, and whose hosts are whole machines.
//! Each has its own disk, processes, cgroups and host name.

mod boot;
mod cgroups;
mod first_process;
mod lasting_bed;
mod machine;

use std::{
    ffi::OsString,
    fs,
    net::Ipv4Addr,
    os::unix::process::CommandExt,
    path::PathBuf,
    process::{Command, ExitCode},
};

use clap::{Args, Subcommand};
use lasting_bed::LastingBed;
use machine::Machine;

use crate::{Failure, Outcome, isolation};

/// The subcommand under which a program must offer [`Arguments`]: it calls itself to boot a machine.
pub const SUBCOMMAND: &str = "bed";
/// The bridge's own address. The machines are in the same /24.
const ADMINISTRATOR: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 1);
const SYSTEM_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// A machine's port on the bridge has its name, and the kernel limits the names of interfaces.
const NAME_BYTES_MAX: usize = 15;
/// The exit code for a machine that is off, as ssh's for one that is unreachable.
const IS_OFF: u8 = 255;

/// Manage test machines that are made of namespaces, on a network without outside access (needs root)
///
/// The bed's state is in the directory $BED, by default run/bed. All machines have $BED/shared at /mnt.
#[derive(Args)]
pub struct Arguments {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Subcommand)]
enum Verb {
    /// Create the network 10.0.0.0/24, with the administrator's machine at 10.0.0.1
    Up {
        /// As for `program`
        program: Option<PathBuf>,
    },
    /// Give all machines this program as /usr/local/bin/keelstone; running processes keep theirs
    Program { program: PathBuf },
    /// Create an empty machine and start it
    Add {
        #[command(flatten)]
        machine: Name,
        #[arg(value_parser = address)]
        address: Ipv4Addr,
    },
    /// Run a command on a machine
    On {
        #[command(flatten)]
        machine: Name,
        #[command(flatten)]
        command: Words,
    },
    /// Run a command on the administrator's machine, whose ssh and scp reach the others
    Run(Words),
    /// Print the output of a machine's units
    Journal(Name),
    /// Cut a machine's power
    Off(Name),
    /// Start a machine again, with its enabled units
    Start(Name),
    /// Restart a machine with an empty disk
    Wipe(Name),
    /// Stop everything, and keep only the logs
    Down,
    /// Run a command without a bed, with only loopback; all that it starts ends with it
    Isolate(Words),
    #[command(hide = true)]
    Boot {
        #[command(flatten)]
        machine: Name,
        /// Every first process gets its directory as the last argument.
        directory: PathBuf,
    },
}

#[derive(Args)]
struct Name {
    #[arg(value_parser = name)]
    name: String,
}

#[derive(Args)]
struct Words {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, default_value = "bash")]
    command: Vec<OsString>,
}

/// Runs one verb. Most of them replace this process, so it must have no other threads.
///
/// # Errors
/// [`Failure::Impossible`]: not root, the bed or the machine is in the wrong state, or the kernel refuses.
pub fn run(arguments: &Arguments) -> Outcome<ExitCode> {
    isolation::require_root()?;
    let bed = LastingBed::from_environment()?;
    match &arguments.verb {
        Verb::Up { program } => bed.up(program.as_deref())?,
        Verb::Program { program } => bed.install(program)?,
        Verb::Add { machine, address } => Machine::add(bed.enter()?, &machine.name, *address)?,
        Verb::On { machine: Name { name }, command: Words { command } } => {
            Machine::find(bed.enter()?, name)?.exec(command)?;
            eprintln!("bed: {name} is off");
            return Ok(ExitCode::from(IS_OFF));
        }
        Verb::Run(Words { command }) => bed.enter()?.exec(&command[0], &command[1..])?,
        Verb::Journal(Name { name }) => print_journal(&Machine::find(&bed, name)?)?,
        Verb::Off(Name { name }) => Machine::find(bed.enter()?, name)?.power_off()?,
        Verb::Start(Name { name }) => Machine::find(bed.enter()?, name)?.start()?,
        Verb::Wipe(Name { name }) => Machine::find(bed.enter()?, name)?.wipe()?,
        Verb::Down => bed.down()?,
        Verb::Isolate(Words { command }) => exec(isolation::command(&command[0]).args(&command[1..]))?,
        Verb::Boot { machine: Name { name }, directory } => {
            boot::boot(&Machine { bed: &bed, name, directory: directory.clone() })?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn print_journal(machine: &Machine) -> Outcome<()> {
    let mut units: Vec<PathBuf> = fs::read_dir(machine.journal())?.flatten().map(|unit| unit.path()).collect();
    units.sort();
    match units.is_empty() {
        true => Ok(()),
        false => exec(Command::new("tail").arg("--lines=+1").args(units)),
    }
}

/// Replaces this process, and so returns only an error.
fn exec(command: &mut Command) -> Outcome<()> {
    let error = command.exec();
    Err(Failure::impossible(format!("{}: {error}", command.get_program().to_string_lossy())))
}

fn name(text: &str) -> Result<String, String> {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    if text.starts_with(|c: char| c.is_ascii_lowercase())
        && text.chars().all(is_allowed)
        && text.len() <= NAME_BYTES_MAX
    {
        return Ok(text.to_owned());
    }
    Err(format!("use at most {NAME_BYTES_MAX} lowercase letters, digits and hyphens, with a letter first"))
}

fn address(text: &str) -> Result<Ipv4Addr, String> {
    let address = text.parse::<Ipv4Addr>().ok().filter(|address| address.octets()[..3] == ADMINISTRATOR.octets()[..3]);
    address.ok_or_else(|| format!("{text} is not an address of the bed, such as 10.0.0.11"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_addresses_stay_within_the_bed() {
        assert!(name("m1").is_ok() && name("east-1").is_ok() && address("10.0.0.11").is_ok());
        for wrong in ["", "..", "a/b", "1m", "a b", "sixteen-letters1"] {
            assert!(name(wrong).is_err(), "{wrong}");
        }
        assert!(address("10.0.1.11").is_err() && address("10.0.0.256").is_err());
    }
}
