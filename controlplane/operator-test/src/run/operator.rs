//! The operator's process, which is started again when it exits, as by a kubelet.

use std::{
    fs, io,
    net::{Ipv4Addr, TcpListener},
    os::unix::fs::FileExt,
    path::Path,
    process::Stdio,
    sync::Arc,
};

use http::Method;
use keelstone_machinery::percent;
use nix::{
    sys::signal::{killpg, Signal},
    unistd::Pid,
};
use serde_json::{json, Value};
use tokio::{process::Child, sync::mpsc};
use tokio_util::task::AbortOnDropHandle;

use super::{sandbox::SCRATCH, Run, Stop};
use crate::{
    constants::{LOG_BYTES_MAX, RESTART_PAUSE},
    recording::Lane,
    Violation,
};

const LOG: &str = "/run/operator.log";
const KUBECONFIG: &str = "/run/kubeconfig";
/// Where a pod has its token; `/var/run` is a link to `/run`.
const ACCOUNT: &str = "secrets/kubernetes.io/serviceaccount";
/// Where controller-runtime looks for the certificate of webhooks, below `TMPDIR`.
const SERVING_CERTS: &str = "tmp/k8s-webhook-server/serving-certs";

pub enum Command {
    Restart,
    /// Stops the process, and starts another copy.
    Pause,
    Resume,
    /// Kills the copies that have been paused.
    Retire,
}

/// One process of the operator with its children, and the proxy in its network.
struct Process {
    child: Child,
    group: Pid,
    _proxy: AbortOnDropHandle<()>,
}

impl Process {
    fn signal(&self, signal: Signal) {
        // The group may have ended by itself.
        let _ = killpg(self.group, signal);
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.signal(Signal::SIGKILL);
    }
}

impl Run {
    /// Returns only if the operator cannot run.
    pub(super) async fn supervise(self: &Arc<Self>, mut commands: mpsc::Receiver<Command>) -> Stop {
        let mut paused: Vec<Process> = Vec::new();
        loop {
            let mut process = match self.start_operator() {
                Ok(process) => process,
                Err(error) => {
                    let program = &self.job.spec.operator.command[0];
                    return Stop::Mistake(format!("the operator cannot start: {program}: {error}"));
                }
            };
            let pause = loop {
                tokio::select! {
                    biased;
                    command = commands.recv() => match command {
                        Some(Command::Restart) | None => {
                            drop(process);
                            break None;
                        }
                        Some(Command::Pause) => {
                            process.signal(Signal::SIGSTOP);
                            paused.push(process);
                            break None;
                        }
                        Some(Command::Resume) => paused.iter().for_each(|copy| copy.signal(Signal::SIGCONT)),
                        Some(Command::Retire) => paused.clear(),
                    },
                    status = process.child.wait() => {
                        let status = status.map_or_else(|error| error.to_string(), |status| status.to_string());
                        if self.job.baseline.is_none() {
                            return Stop::Violation(Violation::new("the operator exits", format!("{status}; {}", last_words())));
                        }
                        self.expect_new_operator();
                        self.journal().note(Lane::Fault, format!("the operator exits with {status} and is restarted"));
                        break Some(RESTART_PAUSE);
                    }
                }
            };
            self.release_leases().await;
            if let Some(pause) = pause {
                tokio::time::sleep(pause).await;
            }
        }
    }

    pub fn command(&self, command: Command) {
        if matches!(command, Command::Restart | Command::Pause) {
            self.expect_new_operator();
        }
        // The channel has room for all commands of the plan.
        let _ = self.commands.try_send(command);
    }

    fn expect_new_operator(&self) {
        let mut journal = self.journal();
        journal.is_connected = false;
        journal.watching.clear();
    }

    /// Stands for the time in which the leases of a dead or paused process run out.
    async fn release_leases(&self) {
        let (leases, patch) = (self.journal().leases.clone(), json!({"spec": {"holderIdentity": ""}}));
        for (namespace, name) in leases {
            let path = format!("/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases/{}", percent::encode(&name));
            // A lease that is gone needs no release.
            let _ =
                self.admin.call::<Value>(Method::PATCH, &path, Some(("application/merge-patch+json", &patch))).await;
        }
    }

    fn start_operator(self: &Arc<Self>) -> io::Result<Process> {
        self.expect_new_operator();
        let (spec, runtime) = (&self.job.spec, tokio::runtime::Handle::current());
        self.cluster.net.renew(|| {
            let _runtime = runtime.enter();
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
            listener.set_nonblocking(true)?;
            let port = listener.local_addr()?.port();
            self.write_credentials(port)?;
            let log = fs::File::options().create(true).append(true).open(LOG)?;
            let mut command = tokio::process::Command::new(&spec.operator.command[0]);
            command.args(&spec.operator.command[1..]).current_dir(&spec.folder).process_group(0);
            command.env("KUBECONFIG", KUBECONFIG).env("TMPDIR", Path::new(SCRATCH).join("tmp"));
            command.env("KUBERNETES_SERVICE_HOST", "127.0.0.1").env("KUBERNETES_SERVICE_PORT", port.to_string());
            let child =
                command.envs(&spec.operator.env).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?;
            let group = Pid::from_raw(child.id().and_then(|id| id.try_into().ok()).ok_or(io::ErrorKind::NotFound)?);
            let acceptor = self.env.tls().server(&self.cluster.tls)?;
            let proxy = self.env.spawn(self.clone().serve(tokio::net::TcpListener::from_std(listener)?, acceptor));
            Ok(Process { child, group, _proxy: AbortOnDropHandle::new(proxy) })
        })
    }

    /// The proxy decides who the operator is, and reads no token.
    fn write_credentials(&self, port: u16) -> io::Result<()> {
        let account = self.job.spec.operator.service_account.as_deref().and_then(|account| account.split_once('/'));
        let namespace = account.map_or("default", |(namespace, _)| namespace);
        let cluster = json!({"server": format!("https://127.0.0.1:{port}"), "certificate-authority": format!("{SCRATCH}/{ACCOUNT}/ca.crt")});
        let kubeconfig = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": "test"}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": namespace}}],
        });
        let files = [
            (ACCOUNT, "ca.crt", self.cluster.authority.as_str()),
            (ACCOUNT, "namespace", namespace),
            (ACCOUNT, "token", "test"),
            (SERVING_CERTS, "tls.crt", &self.cluster.tls.certificate),
            (SERVING_CERTS, "tls.key", &self.cluster.tls.key),
        ];
        for (folder, name, content) in files {
            fs::create_dir_all(Path::new(SCRATCH).join(folder))?;
            fs::write(Path::new(SCRATCH).join(folder).join(name), content)?;
        }
        fs::write(KUBECONFIG, kubeconfig.to_string())
    }
}

pub fn log() -> String {
    let tail = fs::File::open(LOG).and_then(|file| {
        let mut tail = vec![0; LOG_BYTES_MAX];
        let read = file.read_at(&mut tail, file.metadata()?.len().saturating_sub(LOG_BYTES_MAX as u64))?;
        Ok(String::from_utf8_lossy(&tail[..read]).into_owned())
    });
    tail.unwrap_or_default()
}

/// The last line of the operator's output outside a stack trace of Go, in which every second line is indented.
pub fn last_words() -> String {
    let log = log();
    let lines: Vec<_> = log.lines().filter(|line| !line.trim().is_empty()).chain([""]).collect();
    match lines.windows(2).rfind(|pair| !pair.iter().any(|line| line.starts_with('\t'))) {
        Some(pair) => format!("its last output: {}", pair[0]),
        None => "it printed nothing".into(),
    }
}
