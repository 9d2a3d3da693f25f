//! The binary, run by tests.

#![allow(dead_code)] // not every test file needs all of it

#[path = "../../../../store/client/tests/common/ports.rs"]
mod ports;

use std::{
    process::{Child, Command, ExitStatus, Output, Stdio},
    time::Duration,
};

use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};

pub const KEELSTONE: &str = env!("CARGO_BIN_EXE_keelstone");
/// The longest time that a test waits.
pub const TIME_MAX: Duration = Duration::from_secs(60);

/// A process that ends with the test.
pub struct Running(Child);

impl Running {
    pub fn start(arguments: &[&str]) -> Self {
        Self::start_with(&[], arguments)
    }

    /// With variables.
    pub fn start_with(variables: &[(&str, &str)], arguments: &[&str]) -> Self {
        let mut command = keelstone(arguments);
        command.envs(variables.iter().copied());
        Self(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap())
    }

    /// A command that becomes the binary.
    pub fn spawn(command: &mut Command) -> Self {
        Self(command.spawn().unwrap())
    }

    pub fn signal(mut self, signal: Signal) -> ExitStatus {
        kill(Pid::from_raw(i32::try_from(self.0.id()).unwrap()), signal).unwrap();
        self.0.wait().unwrap()
    }

    pub fn has_ended(&mut self) -> bool {
        self.0.try_wait().unwrap().is_some()
    }

    /// How it ends by itself.
    pub fn wait(mut self) -> ExitStatus {
        let mut ended = None;
        eventually("the process ends", || {
            ended = self.0.try_wait().unwrap();
            ended.is_some()
        });
        ended.unwrap()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

pub fn eventually(what: &str, holds: impl FnMut() -> bool) {
    let held = keelstone_env::eventually_blocking(TIME_MAX, Duration::from_millis(50), holds);
    assert!(held, "this did not come true in time: {what}");
}

fn keelstone(arguments: &[&str]) -> Command {
    let mut command = Command::new(KEELSTONE);
    command.args(arguments).env("KEELSTONE_LOG", "off").stdin(Stdio::null());
    command
}

pub fn run(arguments: &[&str]) -> Output {
    keelstone(arguments).output().unwrap()
}

/// The output of a command that must succeed.
pub fn ok(arguments: &[&str]) -> String {
    let output = run(arguments);
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{arguments:?}: {text}{}", String::from_utf8_lossy(&output.stderr));
    text
}

/// The standard error of a command that must fail.
pub fn fails(arguments: &[&str]) -> String {
    let output = run(arguments);
    assert!(!output.status.success(), "{arguments:?} succeeds");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// The errors of a server that must refuse to run.
pub fn refuses(arguments: &[&str]) -> String {
    let log = tempfile::NamedTempFile::new().unwrap();
    let mut command = keelstone(arguments);
    command.env("KEELSTONE_LOG", "error").stdout(Stdio::null()).stderr(log.reopen().unwrap());
    let ended = Running::spawn(&mut command).wait();
    let said = std::fs::read_to_string(log.path()).unwrap();
    assert_eq!(ended.code(), Some(1), "{said}");
    said
}

/// An address that was free a moment ago.
pub fn free_address() -> String {
    format!("127.0.0.1:{}", ports::free_ports(1)[0])
}
