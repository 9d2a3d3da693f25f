//! Servers as real processes of their own.

use std::{
    fs::File,
    path::Path,
    process::{Child, Command, Stdio},
};

use crate::{Failure, Outcome, io};

/// A process that ends with this value.
pub struct Process(Child);

impl Process {
    /// Starts it with its output in `log`.
    pub fn start(mut command: Command, log: &Path) -> Outcome<Self> {
        let file = io(log.display().to_string(), File::options().create(true).append(true).open(log))?;
        let errors = io(log.display().to_string(), file.try_clone())?;
        command.stdin(Stdio::null()).stdout(file).stderr(errors);
        Ok(Self(io(format!("starting {command:?}"), command.spawn())?))
    }

    pub fn pid(&self) -> u32 {
        self.0.id()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Free ports that no outgoing connection takes before their server starts.
pub fn free_ports(count: usize) -> Outcome<Vec<u16>> {
    let ports = crate::ports::free_ports(count);
    (ports.len() == count).then_some(ports).ok_or_else(|| Failure::Failed("too few ports of loopback are free".into()))
}
