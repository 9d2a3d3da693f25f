//! A system outside the cluster that the operator manages: its server, and the user's check of its state.

use std::{collections::BTreeMap, io, net::Ipv4Addr, path::Path, process::Stdio};

use serde_json::{Value, json};
use tokio::{
    io::{AsyncWriteExt, copy_bidirectional},
    net::{TcpListener, TcpStream},
    process::{Child, Command},
    time::sleep,
};

use super::{
    Run, Stop, connections,
    operator::{append_to_log, last_words},
    process::without_proxies,
    root::View,
    sandbox::on_own_thread,
};
use crate::{
    Violation,
    constants::{CONNECTIONS_MAX, SLOW_POLL_INTERVAL},
    fields::shorten,
    recording::{objects, plural},
};

impl Run {
    /// Returns once the server listens. No fault affects it.
    pub async fn start_outside(&self) -> Result<Option<Child>, String> {
        let outside = &self.job.spec.operator.outside;
        if outside.command.is_empty() {
            return Ok(None);
        }
        let server = self.spawn(&outside.command, |command| append_to_log(command.stdin(Stdio::null())));
        let server = server.map_err(|error| format!("outside.command cannot start: {error}"))?;
        for port in &outside.ports {
            if !self.poll(|_| std::net::TcpStream::connect((Ipv4Addr::LOCALHOST, *port)).is_ok()).await {
                return Err(format!("outside.command does not listen on 127.0.0.1:{port}; {}", last_words()));
            }
        }
        Ok(Some(server))
    }

    /// Repeats the check until it passes, because the cluster does not show when the operator has finished outside.
    pub(super) async fn check_outside(&self, step: usize, plurals: &[String]) -> Result<(), Stop> {
        let check = &self.job.spec.operator.outside.check;
        if check.is_empty() || self.gate.borrow().is_closed() {
            return Ok(());
        }
        let (timeout, begun) = (self.job.spec.timeout, self.journal().clock.now());
        loop {
            let checked = tokio::select! {
                biased;
                checked = self.run_check(check, plurals) => checked,
                _ = self.poll(|_| false) => Ok(Some(format!("it does not end within {timeout:?}"))),
            };
            let why = checked.map_err(|error| Stop::Mistake(format!("outside.check cannot run: {error}")))?;
            let Some(why) = why else { return Ok(()) };
            if self.journal().clock.now() - begun > timeout {
                return Err(Stop::Violation(Violation::new(
                    "outside.check fails",
                    format!("after step {step}: {why}"),
                )));
            }
            sleep(SLOW_POLL_INTERVAL).await;
        }
    }

    /// Returns why it fails, if it does. Its input has the objects, as a condition has them.
    async fn run_check(&self, check: &[String], plurals: &[String]) -> io::Result<Option<String>> {
        let mut lists: BTreeMap<&str, Vec<Value>> = plurals.iter().map(|name| (name.as_str(), Vec::new())).collect();
        for (key, object) in objects(&self.journal().recording.changes) {
            lists.get_mut(plural(key)).into_iter().for_each(|list| list.push(object.clone()));
        }
        let mut child = self.spawn(check, |command| {
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
            Ok(())
        })?;
        let mut input = child.stdin.take().ok_or(io::ErrorKind::BrokenPipe)?;
        // A check need not read its input.
        let feed = async move { drop(input.write_all(json!(lists).to_string().as_bytes()).await) };
        let output = tokio::join!(biased; feed, child.wait_with_output()).1?;
        let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        let last = printed.lines().rfind(|line| !line.trim().is_empty());
        Ok((!output.status.success()).then(|| last.map_or_else(|| output.status.to_string(), shorten)))
    }

    /// With files of its own, since plans run at the same time.
    fn spawn(&self, words: &[String], connect: impl FnOnce(&mut Command) -> io::Result<()>) -> io::Result<Child> {
        let (mut command, runtime) = (Command::new(&words[0]), tokio::runtime::Handle::current());
        connect(without_proxies(command.args(&words[1..]).kill_on_drop(true)))?;
        let spawned = on_own_thread(|| {
            let _runtime = runtime.enter();
            View { base: Path::new("/"), working_dir: &self.job.spec.folder, mounts: Vec::new() }.enter()?;
            command.spawn()
        });
        spawned.map_err(|error| io::Error::other(format!("{}: {error}", words[0])))
    }
}

/// Passes the connections from the operator's network on to the same port of the server.
pub async fn forward(listener: TcpListener, port: u16) {
    let each = |mut operator| async move {
        copy_bidirectional(&mut operator, &mut TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?).await
    };
    connections::serve(listener, CONNECTIONS_MAX, each).await;
}
