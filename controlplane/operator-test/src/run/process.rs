//! Starts one copy of the operator as in a pod: with a network, files and variables of its own.

use std::{
    fs, io,
    net::Ipv4Addr,
    path::{Path, PathBuf},
    process::Stdio,
    sync::Arc,
};

use keelstone_agent::runtime::ContainerSpec;
use nix::{
    sys::signal::{Signal, killpg},
    unistd::Pid,
};
use serde_json::json;
use tokio::{
    net::TcpListener,
    process::{Child, Command},
};
use tokio_util::task::AbortOnDropHandle;

use super::{
    Run,
    cluster::API_NAMES,
    operator::append_to_log,
    outside::forward,
    root::View,
    sandbox::{POD, SCRATCH},
    volumes,
};
use crate::spec::Operator;

/// The proxy decides who the operator is, and reads no token.
pub const TOKEN: &str = "test";
const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// Where controller-runtime looks for the certificate of webhooks if `TMPDIR` is `/run/tmp`.
const SERVING_CERTS: &str = "/run/tmp/k8s-webhook-server/serving-certs";
const HTTPS_PORT: u16 = 443;
/// For an operator that listens on [`HTTPS_PORT`] itself.
const OTHER_API_PORT: u16 = 6443;

/// One process of the operator with its children, and the servers in its network.
pub struct Process {
    pub child: Child,
    group: Pid,
    _servers: Vec<AbortOnDropHandle<()>>,
}

impl Process {
    pub fn signal(&self, signal: Signal) {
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
    pub fn start_process(self: &Arc<Self>, container: Option<&ContainerSpec>) -> io::Result<Process> {
        let (operator, runtime) = (&self.job.spec.operator, tokio::runtime::Handle::current());
        let words = command_line(operator, container);
        let (program, arguments) =
            words.split_first().ok_or_else(|| io::Error::other("the image has no entry point"))?;
        let mut command = Command::new(program);
        self.set_variables(&mut command, container);
        append_to_log(command.args(arguments).stdin(Stdio::null()).process_group(0))?;
        let (acceptor, view) = (self.env.tls().server(&self.cluster.tls)?, self.view(container));
        self.cluster.net.renew(|| {
            let _runtime = runtime.enter();
            let mut servers = vec![self.env.spawn(self.clone().serve(listen(self.api_port())?, acceptor))];
            for port in &operator.outside.ports {
                servers.push(self.env.spawn(forward(listen(*port)?, *port)));
            }
            let _servers = servers.into_iter().map(AbortOnDropHandle::new).collect();
            view.enter()?;
            let child = command.spawn().map_err(|error| io::Error::other(format!("{program}: {error}")))?;
            let group = Pid::from_raw(child.id().and_then(|id| id.try_into().ok()).ok_or(io::ErrorKind::NotFound)?);
            Ok(Process { child, group, _servers })
        })
    }

    fn api_port(&self) -> u16 {
        let operator = &self.job.spec.operator;
        let is_taken = operator.shipped.as_ref().is_some_and(|shipped| shipped.listens_on(HTTPS_PORT));
        match is_taken || operator.webhook_port == Some(HTTPS_PORT) {
            true => OTHER_API_PORT,
            false => HTTPS_PORT,
        }
    }

    /// A later source takes precedence.
    fn set_variables(&self, command: &mut Command, container: Option<&ContainerSpec>) {
        let operator = &self.job.spec.operator;
        without_proxies(command).env("KUBECONFIG", Path::new(POD).join("kubeconfig"));
        if let Some(image) = &operator.image {
            let variables = image.words("Env");
            command.env_clear().env("HOME", "/").envs(variables.iter().filter_map(|pair| pair.split_once('=')));
        }
        match container {
            Some(container) => command.env_remove("TMPDIR").envs(container.env.iter().cloned()),
            None => command.env("TMPDIR", Path::new(SCRATCH).join("tmp")),
        };
        command.env("KUBERNETES_SERVICE_HOST", "127.0.0.1").env("KUBERNETES_SERVICE_PORT", self.api_port().to_string());
        command.envs(&operator.env);
    }

    fn view<'a>(&'a self, container: Option<&'a ContainerSpec>) -> View<'a> {
        let operator = &self.job.spec.operator;
        let provided = |path: &str, name: &str| (PathBuf::from(path), Some(Path::new(POD).join(name)));
        let mut mounts = vec![provided(ACCOUNT, "account"), provided("/etc/hosts", "hosts")];
        match &operator.shipped {
            Some(shipped) => mounts.extend(volumes::mounts(shipped)),
            None => mounts.push(provided(SERVING_CERTS, "serving-certs")),
        }
        // A mount must not hide one below it.
        mounts.sort_by(|one, other| one.0.cmp(&other.0));
        let Some((image, container)) = operator.image.as_ref().zip(container) else {
            return View { base: Path::new("/"), working_dir: &self.job.spec.folder, mounts };
        };
        let working_dir = [&container.working_dir, image.working_dir()].into_iter().find(|path| !path.is_empty());
        View { base: &image.root, working_dir: Path::new(working_dir.unwrap_or("/")), mounts }
    }

    pub fn write_credentials(&self) -> io::Result<()> {
        let account = self.job.spec.operator.service_account.as_deref().and_then(|account| account.split_once('/'));
        let namespace = account.map_or("default", |(namespace, _)| namespace);
        let server = format!("https://127.0.0.1:{}", self.api_port());
        let kubeconfig = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": {"server": server, "certificate-authority": format!("{ACCOUNT}/ca.crt")}}],
            "users": [{"name": "test", "user": {"token": TOKEN}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": namespace}}],
        });
        let known = fs::read_to_string("/etc/hosts").unwrap_or_default();
        let (kubeconfig, hosts) =
            (kubeconfig.to_string(), format!("127.0.0.1 localhost {}\n{known}", API_NAMES.join(" ")));
        let files = [
            ("account/ca.crt", self.cluster.ca.certificate.as_str()),
            ("account/namespace", namespace),
            ("account/token", TOKEN),
            ("serving-certs/tls.crt", &self.cluster.tls.certificate),
            ("serving-certs/tls.key", &self.cluster.tls.key),
            ("kubeconfig", &kubeconfig),
            ("hosts", &hosts),
        ];
        for (name, content) in files {
            let path = Path::new(POD).join(name);
            fs::create_dir_all(path.parent().unwrap_or(&path))?;
            fs::write(&path, content)?;
        }
        Ok(())
    }
}

/// As a container runtime joins the pod's words with the image's. The user's command stands for the image's program.
fn command_line(operator: &Operator, container: Option<&ContainerSpec>) -> Vec<String> {
    let (command, arguments) = container.map_or((&[][..], &[][..]), |given| (&given.command[..], &given.args[..]));
    match &operator.image {
        None => [&operator.command[..], command.get(1..).unwrap_or_default(), arguments].concat(),
        Some(_) if !command.is_empty() => [command, arguments].concat(),
        Some(image) if arguments.is_empty() => [image.words("Entrypoint"), image.words("Cmd")].concat(),
        Some(image) => [&image.words("Entrypoint")[..], arguments].concat(),
    }
}

/// The user's HTTP proxy is out of reach.
pub fn without_proxies(command: &mut Command) -> &mut Command {
    let names = ["HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY"];
    names.into_iter().fold(command, |command, name| command.env_remove(name).env_remove(name.to_lowercase()))
}

fn listen(port: u16) -> io::Result<TcpListener> {
    let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
    listener.set_nonblocking(true)?;
    TcpListener::from_std(listener)
}
