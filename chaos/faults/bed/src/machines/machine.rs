//! One machine of a lasting bed.

use std::{
    env,
    ffi::OsString,
    fs,
    net::Ipv4Addr,
    path::{Path, PathBuf},
    process::Command,
};

use super::{LastingBed, SUBCOMMAND, SYSTEM_PATH, cgroups::Cgroups, exec, first_process};
use crate::{Failure, Outcome, disk, isolation::UNSHARE, network};

/// The image is sparse: only what is written takes space.
const DISK_BYTES: u64 = 16 << 30;
/// A small journal, and no initialization of what is unused, keep `add` fast.
const DISK_OPTIONS: [&str; 4] = ["-J", "size=16", "-E", "lazy_itable_init,lazy_journal_init,nodiscard"];

pub struct Machine<'a> {
    pub bed: &'a LastingBed,
    pub name: &'a str,
    /// Tests read its files `pid` and `address`, and may change the address while the machine is off.
    pub directory: PathBuf,
}

impl<'a> Machine<'a> {
    pub fn add(bed: &'a LastingBed, name: &'a str, address: Ipv4Addr) -> Outcome<()> {
        let machine = Self { bed, name, directory: bed.machines().join(name) };
        if machine.directory.exists() {
            return Err(Failure::impossible(format!("the machine {name} already exists")));
        }
        fs::create_dir_all(machine.journal())?;
        fs::write(machine.directory.join("address"), format!("{address}\n"))?;
        machine.start()
    }

    pub fn find(bed: &'a LastingBed, name: &'a str) -> Outcome<Self> {
        let directory = bed.machines().join(name);
        match directory.is_dir() {
            true => Ok(Self { bed, name, directory }),
            false => Err(Failure::impossible(format!("there is no machine {name}; `bed add` creates one"))),
        }
    }

    pub fn disk(&self) -> PathBuf {
        self.directory.join("disk.img")
    }

    pub fn journal(&self) -> PathBuf {
        self.directory.join("journal")
    }

    pub fn start(&self) -> Outcome<()> {
        if first_process::find(&self.directory).is_some() {
            return Err(Failure::impossible(format!("{} is already running", self.name)));
        }
        let address = fs::read_to_string(self.directory.join("address"))?;
        let address = super::address(address.trim()).map_err(Failure::Impossible)?;
        if !self.disk().exists() {
            disk::format(&self.disk(), DISK_BYTES, &DISK_OPTIONS)?;
        }
        Cgroups::of(&self.bed.directory)?.create(self.name)?;
        // A machine that has failed to boot is still connected.
        self.disconnect()?;
        network::connect(self.name, self.name, address, None)?;
        let mut command = Command::new("nsenter");
        command.arg(format!("--net={}", network::namespace(self.name))).args(UNSHARE).args(["--uts", "--ipc", "--"]);
        command.arg(env::current_exe()?).args([SUBCOMMAND, "boot", self.name]).envs(self.bed.variables());
        first_process::start(&self.directory, &command).map(drop)
    }

    pub fn power_off(&self) -> Outcome<()> {
        // The cable goes first, because a machine without power closes no connections.
        self.disconnect()?;
        first_process::stop(&self.directory)?;
        Cgroups::of(&self.bed.directory)?.remove(Some(self.name));
        Ok(())
    }

    pub fn wipe(&self) -> Outcome<()> {
        self.power_off()?;
        if self.disk().exists() {
            fs::remove_file(self.disk())?;
        }
        self.start()
    }

    /// Replaces this process with `words` on the machine. Returns `Ok` only if the machine is off.
    pub fn exec(&self, words: &[OsString]) -> Outcome<()> {
        let Some(pid) = first_process::find(&self.directory) else { return Ok(()) };
        Cgroups::of(&self.bed.directory)?.enter(self.name)?;
        let mut command = Command::new("nsenter");
        command.args(["--target", &pid.to_string(), "--all", "--wd", "--"]).args(words);
        command.env_clear().env("PATH", SYSTEM_PATH).env("HOME", "/root");
        exec(command.env("TERM", env::var_os("TERM").unwrap_or_else(|| "dumb".into())))
    }

    fn disconnect(&self) -> Outcome<()> {
        match Path::new(&network::namespace(self.name)).exists() {
            true => network::disconnect(self.name, self.name),
            false => Ok(()),
        }
    }
}
