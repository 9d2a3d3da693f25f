//! Servers as real processes of their own.

use std::{
    fs::File,
    net::TcpListener,
    path::Path,
    process::{Child, Command, Stdio},
};

use crate::{io, Outcome};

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

/// Ports that were free a moment ago.
pub fn free_ports(count: usize) -> Outcome<Vec<u16>> {
    let listeners: Vec<TcpListener> =
        io("free ports", (0..count).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<Result<_, _>>())?;
    io("free ports", listeners.iter().map(|l| l.local_addr().map(|a| a.port())).collect())
}
