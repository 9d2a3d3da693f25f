//! systemd's word on a shutdown, and its leave to hold one up (an inhibitor lock), by its own tools.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // runs them

use std::{any::Any, io, process::Stdio};

use async_trait::async_trait;
use tokio::{
    io::{AsyncBufReadExt, BufReader, Lines},
    process::{Child, ChildStdout, Command},
    sync::Mutex,
};

use super::Power;

const SIGNAL: &str = "type='signal',interface='org.freedesktop.login1.Manager',member='PrepareForShutdown',path='/org/freedesktop/login1'";

#[derive(Debug, Default)]
pub struct Logind {
    /// The process that prints logind's signals, a line for each.
    signals: Mutex<Option<(Child, Lines<BufReader<ChildStdout>>)>>,
}

fn tool(program: &str) -> Command {
    let mut command = Command::new(program);
    command.stdin(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true);
    command
}

#[async_trait]
impl Power for Logind {
    async fn hold(&self) -> io::Result<Box<dyn Any + Send>> {
        let mut lock = tool("systemd-inhibit");
        lock.args(["--what=shutdown", "--mode=delay", "--who=keelstone agent", "--why=pods are given time to end"]);
        // It says when it has the lock, and gives it back at the end of its input.
        lock.args(["sh", "-c", "echo held; cat"]).stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(false);
        let mut holder = lock.spawn()?;
        let refused = || io::Error::other("systemd-inhibit does not get the lock");
        let (input, output) = holder.stdin.take().zip(holder.stdout.take()).ok_or_else(refused)?;
        BufReader::new(output).lines().next_line().await?.ok_or_else(refused)?;
        Ok(Box::new(input))
    }

    async fn changed(&self) -> io::Result<bool> {
        let mut signals = self.signals.lock().await;
        loop {
            if signals.is_none() {
                let mut monitor = tool("busctl");
                monitor.args(["--system", "--json=short", "--match", SIGNAL, "monitor"]).stdout(Stdio::piped());
                let mut monitor = monitor.spawn()?;
                let lines = monitor.stdout.take().map(|output| BufReader::new(output).lines());
                *signals = lines.map(|lines| (monitor, lines));
            }
            let line = match signals.as_mut() {
                Some((_, lines)) => lines.next_line().await?,
                None => None,
            };
            let Some(line) = line else {
                *signals = None;
                return Err(io::Error::other("busctl has exited"));
            };
            if let Some(goes_down) = signal(&line) {
                return Ok(goes_down);
            }
        }
    }
}

/// The value of the shutdown signal, if a line of `busctl monitor --json=short` has one.
fn signal(line: &str) -> Option<bool> {
    let message: serde_json::Value = serde_json::from_str(line).ok()?;
    (message["member"] == "PrepareForShutdown").then(|| message["payload"]["data"][0].as_bool())?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signals_are_read_as_busctl_prints_them() {
        let line = |member: &str, data: &str| {
            format!(
                r#"{{"type":"signal","endian":"l","flags":1,"version":1,"cookie":2,"sender":":1.1","path":"/org/freedesktop/login1","interface":"org.freedesktop.login1.Manager","member":"{member}","payload":{{"type":"b","data":[{data}]}}}}"#
            )
        };
        assert_eq!(signal(&line("PrepareForShutdown", "true")), Some(true));
        assert_eq!(signal(&line("PrepareForShutdown", "false")), Some(false));
        assert_eq!(signal(&line("PrepareForSleep", "true")), None);
        assert_eq!(signal("Monitoring bus message stream."), None);
    }
}
