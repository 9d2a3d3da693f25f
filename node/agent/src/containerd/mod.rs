//! A containerd of a worker's own: its root, state, socket, CNI network and parent cgroup are apart from
//! those of other workers, so that several workers fit on one machine and the loss of one is real.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // a leaf: it sets up and tears down a runtime

mod image;
mod sweep;
pub mod without_cgroups;

use std::{
    fs, io,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::{Duration, Instant},
};

pub use image::BUSYBOX_IMAGE;
use keelstone_programs::bundle;
pub use sweep::{clean, end_containers, kill_abandoned_shim};

pub use crate::mounts::below as mounts_below;

/// The image of a pod's sandbox.
pub const SANDBOX_IMAGE: &str = "keelstone.local/pause:1";

/// Where operators say which server containerd asks for a registry, as for any containerd of the machine.
const REGISTRIES: &str = "/etc/containerd/certs.d";
const START_WAIT: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(50);
/// containerd's CRI side notes an imported image by this label.
const NOTED: &str = "io.cri-containerd.image=managed";

/// Why containers cannot run on this machine; `Ok` if nothing speaks against it.
pub fn usable() -> Result<(), String> {
    if !nix::unistd::geteuid().is_root() {
        return Err("not root".into());
    }
    installed()
}

/// Which program is missing for containers; `Ok` if none.
pub fn installed() -> Result<(), String> {
    for program in ["containerd", "runc", "ctr"] {
        let found = Command::new(program).arg("--version").stdout(Stdio::null()).stderr(Stdio::null()).status();
        if !found.is_ok_and(|s| s.success()) {
            return Err(format!("{program} is not installed"));
        }
    }
    if !cni_plugins().join("bridge").exists() {
        return Err("the CNI plugins are not installed".into());
    }
    if !image::busybox().exists() {
        return Err("busybox-static is not installed".into());
    }
    Ok(())
}

fn cni_plugins() -> PathBuf {
    bundle::find(bundle::CNI).unwrap_or("/usr/lib/cni".into())
}

/// A path as a TOML string, whose escapes include JSON's.
fn quoted(path: &Path) -> String {
    serde_json::Value::from(path.to_string_lossy()).to_string()
}

/// A name that is the same for the same cluster folder: FNV-1a. Interfaces and cgroups are named by it, so
/// that two clusters on one machine do not meet.
pub fn tag(dir: &Path) -> String {
    let bytes = dir.to_string_lossy().into_owned();
    let hash = bytes.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |h, b| (h ^ u64::from(b)).wrapping_mul(0x0100_0000_01b3));
    format!("{:06x}", hash & 0xff_ffff)
}

/// The bridge of a worker's pods (an interface's name has at most 15 letters).
pub fn bridge(dir: &Path, worker: &str) -> String {
    format!("ks{}{worker}", tag(dir)).chars().take(15).collect()
}

/// The names of images in what an import says: `unpacking NAME (sha256:...)...done`.
fn imported(said: &str) -> Vec<&str> {
    said.lines().filter_map(|line| line.strip_prefix("unpacking ")?.split_whitespace().next()).collect()
}

/// Whether containerd's CRI side knows an image of a list.
fn noted(listed: &str, name: &str) -> bool {
    listed.lines().any(|line| line.split_whitespace().next() == Some(name) && line.contains(NOTED))
}

/// The containerd of one worker.
pub struct Containerd {
    cluster_dir: PathBuf,
    dir: PathBuf,
    worker: String,
    pod_cidr: String,
    pod_cidr_ipv6: Option<String>,
    masquerade: bool,
    has_cgroups: bool,
}

impl Containerd {
    /// `cluster_dir` is an absolute path: it also tells this cluster from others on the machine.
    pub fn new(cluster_dir: &Path, worker: &str, pod_cidr: &str) -> Self {
        Self {
            cluster_dir: cluster_dir.to_owned(),
            dir: cluster_dir.join(worker).join("containerd"),
            worker: worker.to_owned(),
            pod_cidr: pod_cidr.to_owned(),
            pod_cidr_ipv6: None,
            masquerade: true,
            has_cgroups: true,
        }
    }

    /// For a worker whose pods are reached by routes: others see their own addresses, not the worker's.
    #[must_use]
    pub fn routed(self) -> Self {
        Self { masquerade: false, ..self }
    }

    /// The worker's pods get an address of this IPv6 range, too.
    #[must_use]
    pub fn with_ipv6(self, pod_cidr_ipv6: Option<String>) -> Self {
        Self { pod_cidr_ipv6, ..self }
    }

    /// Without cgroups, which an ordinary user cannot create, containers have no limits. This program must then
    /// also serve as [`without_cgroups::RUNC`].
    #[must_use]
    pub fn with_cgroups(self, has_cgroups: bool) -> Self {
        Self { has_cgroups, ..self }
    }

    /// Sockets have short paths (108 bytes), so it lies outside the cluster's folder.
    pub fn socket(&self) -> PathBuf {
        self.run_dir().join("containerd.sock")
    }

    fn run_dir(&self) -> PathBuf {
        PathBuf::from(format!("/run/keelstone/{}-{}", tag(&self.cluster_dir), self.worker))
    }

    /// The name of the CNI network; its rules in the host's packet filter carry it.
    fn network(&self) -> String {
        format!("keelstone-{}-{}", tag(&self.cluster_dir), self.worker)
    }

    pub fn cgroup_parent(&self) -> String {
        format!("/keelstone-{}/{}", tag(&self.cluster_dir), self.worker)
    }

    /// Writes the configuration and the images that need no registry; returns the arguments of `containerd`.
    ///
    /// # Errors
    /// If a folder or file cannot be written.
    pub fn prepare(&self) -> io::Result<Vec<String>> {
        image::write_all(&self.cluster_dir)?;
        let cni = self.dir.join("cni");
        fs::create_dir_all(&cni)?;
        fs::create_dir_all(self.run_dir())?;
        let bridge = bridge(&self.cluster_dir, &self.worker);
        let families = [&self.pod_cidr].into_iter().chain(&self.pod_cidr_ipv6).zip(["0.0.0.0/0", "::/0"]);
        let (ranges, routes): (Vec<_>, Vec<_>) =
            families.map(|(own, all)| (serde_json::json!([{"subnet": own}]), serde_json::json!({"dst": all}))).unzip();
        let network = serde_json::json!({
            "cniVersion": "0.4.0",
            "name": self.network(),
            "plugins": [
                {"type": "bridge", "bridge": bridge, "isGateway": true, "ipMasq": self.masquerade, "hairpinMode": true,
                 "ipam": {"type": "host-local", "dataDir": self.dir.join("ipam"),
                          "ranges": ranges, "routes": routes}},
                {"type": "portmap", "capabilities": {"portMappings": true}},
            ],
        });
        // containerd watches the folder: it must not read half a file.
        let part = self.dir.join("network.part");
        fs::write(&part, serde_json::to_string_pretty(&network)?)?;
        fs::rename(part, cni.join("10-keelstone.conflist"))?;
        let config = self.dir.join("config.toml");
        fs::write(&config, self.config(&cni, &self.prepare_runc()?))?;
        Ok(vec!["--config".into(), config.display().to_string(), "--log-level".into(), "warn".into()])
    }

    fn prepare_runc(&self) -> io::Result<PathBuf> {
        if self.has_cgroups {
            return Ok("runc".into());
        }
        // In one step, because containerd may be running.
        let (part, link) = (self.dir.join("runc.part"), self.dir.join(without_cgroups::RUNC));
        let _ = fs::remove_file(&part);
        std::os::unix::fs::symlink(std::env::current_exe()?, &part)?;
        fs::rename(part, &link).map(|()| link)
    }

    fn config(&self, cni: &Path, runc: &Path) -> String {
        format!(
            r#"version = 2
root = {root}
state = {state}
disabled_plugins = [
  "io.containerd.internal.v1.opt",
  "io.containerd.snapshotter.v1.aufs",
  "io.containerd.snapshotter.v1.btrfs",
  "io.containerd.snapshotter.v1.devmapper",
  "io.containerd.snapshotter.v1.zfs",
]
[grpc]
  address = {socket}
# containerd 2 turns it on, with one socket for the whole machine: of two that start at once, one would exit.
[plugins."io.containerd.nri.v1.nri"]
  disable = true
[plugins."io.containerd.grpc.v1.cri"]
  # Without it, a machine that withholds CAP_SYS_RESOURCE cannot start sandboxes.
  restrict_oom_score_adj = true
  disable_apparmor = true
  disable_cgroup = {lacks_cgroups}
  sandbox_image = "{SANDBOX_IMAGE}"
  stream_server_address = "127.0.0.1"
  stream_server_port = "0"
  # Else they stay behind when the worker is lost.
  netns_mounts_under_state_dir = true
  [plugins."io.containerd.grpc.v1.cri".cni]
    bin_dir = {plugins}
    conf_dir = {cni}
  [plugins."io.containerd.grpc.v1.cri".registry]
    config_path = "{REGISTRIES}"
  [plugins."io.containerd.grpc.v1.cri".containerd]
    snapshotter = "overlayfs"
    [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
      runtime_type = "io.containerd.runc.v2"
      [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc.options]
        SystemdCgroup = false
        BinaryName = {runc}
"#,
            root = quoted(&self.dir.join("root")),
            state = quoted(&self.run_dir().join("state")),
            socket = quoted(&self.socket()),
            cni = quoted(cni),
            plugins = quoted(&cni_plugins()),
            runc = quoted(runc),
            lacks_cgroups = !self.has_cgroups,
        )
    }

    /// Runs the runtime's own tool; returns what it printed.
    fn ctr(&self, arguments: &[&str]) -> io::Result<String> {
        let output =
            Command::new("ctr").arg("-a").arg(self.socket()).args(["-n", "k8s.io"]).args(arguments).output()?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }
        Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim().to_owned()))
    }

    /// Waits until it answers, and imports what it lacks of the archives in the cluster's folder `images`.
    ///
    /// # Errors
    /// If it does not answer in time, or an image cannot be imported.
    pub fn ready(&self) -> io::Result<()> {
        let said = |error: io::Error| io::Error::other(format!("containerd of {}: {error}", self.worker));
        self.until(|| self.ctr(&["version"]).map(drop)).map_err(said)?;
        let archives = image::archives(&self.cluster_dir)?;
        let listed = self.ctr(&["images", "ls"]).map_err(said)?;
        for archive in archives {
            self.import(&archive, &listed).map_err(said)?;
        }
        Ok(())
    }

    /// Imports an archive, unless all that it held the last time is still there.
    fn import(&self, archive: &Path, listed: &str) -> io::Result<()> {
        let about = fs::metadata(archive)?;
        let version = format!("{} {:?}", about.len(), about.modified()?);
        // Beside the images, so that both are lost together.
        let notes = self.dir.join("root/keelstone-imported");
        let note = notes.join(archive.file_name().unwrap_or_default());
        let known = fs::read_to_string(&note).unwrap_or_default();
        let mut lines = known.lines();
        if lines.next() == Some(&version) && lines.all(|name| noted(listed, name)) {
            return Ok(());
        }
        // Without this flag, which ctr 1.6 lacks, ctr 2 does not print the images' full names.
        let local = self.ctr(&["images", "import", "--help"])?.contains("--local").then_some("--local");
        let said = self.ctr(&[&["images", "import"], local.as_slice(), &[&archive.to_string_lossy()]].concat())?;
        let names = imported(&said);
        for name in &names {
            self.until(|| match noted(&self.ctr(&["images", "ls"])?, name) {
                true => Ok(()),
                false => Err(io::Error::other(format!("image {name} was imported but is not listed"))),
            })?;
        }
        fs::create_dir_all(notes)?;
        fs::write(note, [&[version.as_str()][..], &names].concat().join("\n"))
    }

    fn until(&self, done: impl Fn() -> io::Result<()>) -> io::Result<()> {
        let deadline = Instant::now() + START_WAIT;
        loop {
            match done() {
                Err(error) if Instant::now() > deadline => return Err(error),
                Err(_) => std::thread::sleep(POLL),
                Ok(()) => return Ok(()),
            }
        }
    }
}
