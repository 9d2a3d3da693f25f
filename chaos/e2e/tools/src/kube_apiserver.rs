//! Starts the real kube-apiserver and etcd, for comparisons with Keelstone.
//!
//! There are three levels. [`Disposable`] needs only the two programs. [`Servers`] uses the caller's keys and keeps its
//! data. A caller that runs the programs on its own hosts uses only [`etcd_flags`] and [`server_flags`].
//!
//! kube-apiserver calls the webhooks and API servers that its objects name. Before you send it arbitrary objects, call
//! [`keelstone_chaos_bed::isolation::leave_network`].

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Child, Stdio},
    time::{Duration, Instant},
};

use keelstone_chaos_bed::{Failure, Outcome, found, interrupt::ends_with_us, shell};
use serde_json::json;
use tempfile::TempDir;
use tokio::{process::Command, time::sleep};

/// How long kube-apiserver may take to become ready.
const START_TIME_MAX: Duration = Duration::from_secs(120);
const EXIT_TIME_MAX: Duration = Duration::from_secs(70);
const READY_POLL: Duration = Duration::from_millis(200);
/// How many of a log's last lines an error quotes.
const LOG_LINES_MAX: usize = 20;
/// The server's certificate and key in `--cert-dir`.
const CERTIFICATE: &str = "apiserver.crt";
const KEY: &str = "apiserver.key";
const LOOPBACK: &str = "127.0.0.1";
/// kube-apiserver refuses an endpoint on loopback for the Service `kubernetes`.
const NO_ENDPOINTS: &str = "--endpoint-reconciler-type=none";

/// The flags of one etcd member, which `keelstone store` accepts too. `cluster` lists all members as `name=peer URL`.
pub fn etcd_flags(name: &str, data: &Path, client_url: &str, peer_url: &str, cluster: &[String]) -> Vec<String> {
    vec![
        format!("--name={name}"),
        file_flag("data-dir", data),
        format!("--listen-client-urls={client_url}"),
        format!("--advertise-client-urls={client_url}"),
        format!("--listen-peer-urls={peer_url}"),
        format!("--initial-advertise-peer-urls={peer_url}"),
        format!("--initial-cluster={}", cluster.join(",")),
    ]
}

/// The flags of a kube-apiserver that is known by `address`. `pki` has `sa.key` and `sa.pub`, for service accounts.
pub fn server_flags(address: &str, etcd_urls: &[String], pki: &Path) -> Vec<String> {
    vec![
        format!("--advertise-address={address}"),
        format!("--etcd-servers={}", etcd_urls.join(",")),
        "--allow-privileged".into(),
        "--authorization-mode=Node,RBAC".into(),
        "--service-cluster-ip-range=10.96.0.0/16".into(),
        "--service-account-issuer=https://kubernetes.default.svc.cluster.local".into(),
        file_flag("service-account-key-file", &pki.join("sa.pub")),
        file_flag("service-account-signing-key-file", &pki.join("sa.key")),
    ]
}

/// The flags with which kube-apiserver uses the CA and the certificate of Keelstone's `master` in `pki`.
pub fn certificate_flags(pki: &Path, master: &str) -> Vec<String> {
    vec![
        file_flag("client-ca-file", &pki.join("ca.crt")),
        file_flag("tls-cert-file", &pki.join(format!("{master}.crt"))),
        file_flag("tls-private-key-file", &pki.join(format!("{master}.key"))),
    ]
}

fn file_flag(flag: &str, file: &Path) -> String {
    format!("--{flag}={}", file.display())
}

/// kube-apiserver on one etcd, both on loopback. They are killed when this value is dropped, or when the thread that
/// started them exits.
pub struct Servers {
    /// Fields are dropped in order, so kube-apiserver does not outlive its etcd.
    server: Process,
    etcd: Process,
    port: u16,
}

impl Servers {
    /// Starts both on three free `ports` and returns at once. Their data and logs are in `directory`, which may be that
    /// of an earlier start. `pki` is as for [`server_flags`], and `flags` add to those or replace them.
    ///
    /// # Errors
    /// A program is missing, or `directory` is not writable.
    pub fn start(
        kube_apiserver: &Path,
        etcd: &Path,
        directory: &Path,
        pki: &Path,
        ports: [u16; 3],
        flags: &[String],
    ) -> Outcome<Self> {
        Self::launch(kube_apiserver, (etcd, &[]), directory, pki, ports, &[&[NO_ENDPOINTS.into()], flags].concat())
    }

    fn launch(
        kube_apiserver: &Path,
        (etcd, store_flags): (&Path, &[String]),
        directory: &Path,
        pki: &Path,
        ports: [u16; 3],
        flags: &[String],
    ) -> Outcome<Self> {
        fs::create_dir_all(directory)?;
        let [port, etcd_ports @ ..] = ports;
        let [client_url, peer_url] = etcd_ports.map(|port| format!("http://{LOOPBACK}:{port}"));
        let mut store = etcd_flags("m1", &directory.join("etcd"), &client_url, &peer_url, &[format!("m1={peer_url}")]);
        store.push("--log-level=error".into());
        store.extend_from_slice(store_flags);
        let mut server = server_flags(LOOPBACK, &[client_url], pki);
        server.extend([format!("--bind-address={LOOPBACK}"), format!("--secure-port={port}")]);
        let name = |flag: &String| flag.split('=').next().map(str::to_owned);
        server.retain(|own| flags.iter().all(|flag| name(flag) != name(own)));
        server.extend_from_slice(flags);
        Ok(Self {
            etcd: Process::start(etcd, &store, directory.join("etcd.log"))?,
            server: Process::start(kube_apiserver, &server, directory.join("kube-apiserver.log"))?,
            port,
        })
    }

    /// kube-apiserver's host and port.
    pub fn address(&self) -> (&'static str, u16) {
        (LOOPBACK, self.port)
    }

    pub fn pids(&self) -> [u32; 2] {
        [self.server.child.id(), self.etcd.child.id()]
    }
}

/// Empty [`Servers`] in a temporary directory. kube-apiserver has a self-signed certificate and kubeadm's admission
/// plugins, and accepts an administrator's token.
pub struct Disposable {
    controllers: Option<Process>,
    servers: Servers,
    token: String,
    directory: TempDir,
}

impl Disposable {
    /// Starts both programs as [`Servers::start`] does, and waits until kube-apiserver is ready.
    ///
    /// # Errors
    /// A program is missing, exits or does not become ready. The error quotes its log.
    pub async fn start(kube_apiserver: &Path, etcd: &Path, ports: [u16; 3], flags: &[String]) -> Outcome<Self> {
        let own = [NO_ENDPOINTS.into(), "--enable-admission-plugins=NodeRestriction".into()];
        Self::launch(tempfile::tempdir()?, kube_apiserver, etcd, ports, &[&own, flags].concat()).await
    }

    /// The same with Keelstone's API server, which takes kube-apiserver's flags under that name, as for envtest.
    ///
    /// # Errors
    /// As [`Disposable::start`].
    pub async fn start_keelstone(keelstone: &Path, etcd: &Path, ports: [u16; 3], flags: &[String]) -> Outcome<Self> {
        let directory = tempfile::tempdir()?;
        let link = directory.path().join("kube-apiserver");
        std::os::unix::fs::symlink(std::path::absolute(keelstone)?, &link)?;
        let [certificate, key] = [CERTIFICATE, KEY].map(|name| directory.path().join(name));
        let [certificate, key] = [certificate, key].map(|file| file.display().to_string());
        let request = "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 \
            -subj /CN=keelstone/O=system:masters -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE";
        shell(&request.split(' ').chain(["-keyout", &key, "-out", &certificate]).collect::<Vec<_>>())?;
        // Keelstone's controller manager needs a client certificate, and uses the server's own.
        Self::launch(directory, &link, etcd, ports, &[&[format!("--client-ca-file={certificate}")], flags].concat())
            .await
    }

    async fn launch(
        directory: TempDir,
        server: &Path,
        etcd: &Path,
        ports: [u16; 3],
        flags: &[String],
    ) -> Outcome<Self> {
        let path = directory.path();
        let [private, public] = ["sa.key", "sa.pub"].map(|name| path.join(name).display().to_string());
        shell(&["openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", &private])?;
        shell(&["openssl", "ec", "-in", &private, "-pubout", "-out", &public])?;
        let token = shell(&["openssl", "rand", "-hex", "16"])?.trim().to_owned();
        fs::write(path.join("tokens"), format!("{token},kubernetes-admin,1,system:masters\n"))?;
        let own = [file_flag("cert-dir", path), file_flag("token-auth-file", &path.join("tokens"))];
        // The data is discarded, and on a busy disk a sync can take longer than a server waits for its write.
        let servers =
            Servers::launch(server, (etcd, &["--unsafe-no-fsync".into()]), path, path, ports, &[&own, flags].concat())?;
        let mut disposable = Self { controllers: None, servers, token, directory };
        disposable.wait_for("/readyz").await?;
        Ok(disposable)
    }

    /// kube-apiserver's address as `host:port`.
    pub fn address(&self) -> String {
        let (host, port) = self.servers.address();
        format!("{host}:{port}")
    }

    pub fn token(&self) -> &str {
        &self.token
    }

    /// The server's certificate, which a client can use as its CA.
    ///
    /// # Errors
    /// If its file cannot be read.
    pub fn certificate(&self) -> Outcome<String> {
        Ok(fs::read_to_string(self.directory.path().join(CERTIFICATE))?)
    }

    /// Starts a controller manager with the administrator's kubeconfig, and waits until it works.
    ///
    /// # Errors
    /// As [`Disposable::start`].
    pub async fn start_controllers(&mut self, program: &Path, arguments: &[&str]) -> Outcome<()> {
        let [kubeconfig, certificate, key, log] =
            ["kubeconfig", CERTIFICATE, KEY, "controllers.log"].map(|name| self.directory.path().join(name));
        let cluster = json!({"server": format!("https://{}", self.address()), "certificate-authority": certificate});
        let config = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "admin",
            "clusters": [{"name": "local", "cluster": cluster}],
            "users": [{"name": "admin", "user": {"token": self.token, "client-certificate": certificate, "client-key": key}}],
            "contexts": [{"name": "admin", "context": {"cluster": "local", "user": "admin"}}],
        });
        fs::write(&kubeconfig, config.to_string())?;
        let arguments = arguments.iter().map(|argument| (*argument).to_owned());
        let flags: Vec<String> = arguments.chain([file_flag("kubeconfig", &kubeconfig)]).collect();
        self.controllers = Some(Process::start(program, &flags, log)?);
        self.wait_for("/api/v1/namespaces/default/serviceaccounts/default").await
    }

    /// Waits until a request for `path` succeeds, which depends on the process that was started last.
    async fn wait_for(&mut self, path: &str) -> Outcome<()> {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--fail", "--insecure", "--noproxy", "*", "--max-time", "5"]);
        curl.args(["--oauth2-bearer", &self.token, &format!("https://{}{path}", self.address())]).kill_on_drop(true);
        let started = Instant::now();
        while !curl.output().await.map_err(|error| Failure::impossible(format!("curl: {error}")))?.status.success() {
            for process in [&mut self.servers.etcd, &mut self.servers.server].into_iter().chain(&mut self.controllers) {
                if let Some(status) = process.child.try_wait()? {
                    return Err(process.failure(&format!("ended with {status}")));
                }
            }
            if started.elapsed() > START_TIME_MAX {
                let last = self.controllers.as_ref().unwrap_or(&self.servers.server);
                return Err(last.failure(&format!("is not ready after {START_TIME_MAX:?}")));
            }
            sleep(READY_POLL).await;
        }
        Ok(())
    }
}

struct Process {
    program: PathBuf,
    child: Child,
    log: PathBuf,
}

impl Process {
    fn start(program: &Path, flags: &[String], log: PathBuf) -> Outcome<Self> {
        if !program.is_file() && found(&program.to_string_lossy()).is_none() {
            return Err(Failure::impossible(format!("{} is not a file", program.display())));
        }
        let output = File::options().create(true).append(true).open(&log)?;
        let mut command = ends_with_us(program);
        command.args(flags).stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output);
        Ok(Self { program: program.into(), child: command.spawn()?, log })
    }

    fn failure(&self, what: &str) -> Failure {
        let log = fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        let last = lines[lines.len().saturating_sub(LOG_LINES_MAX)..].join("\n");
        Failure::impossible(format!("{} {what}; its log ends with:\n{last}", self.program.display()))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        stop(&mut self.child);
    }
}

/// Kills one of Kubernetes' programs. If `GOCOVERDIR` is set, the program first gets time to exit and write its coverage.
pub fn stop(child: &mut Child) {
    if std::env::var_os("GOCOVERDIR").is_some() && shell(&["kill", &child.id().to_string()]).is_ok() {
        let begun = Instant::now();
        while matches!(child.try_wait(), Ok(None)) && begun.elapsed() < EXIT_TIME_MAX {
            std::thread::sleep(READY_POLL);
        }
    }
    // It may have exited already.
    let _ = child.kill();
    let _ = child.wait();
}
