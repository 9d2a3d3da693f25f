//! Machines of one network, made of namespaces: each has its own addresses and its own changes to the files of this machine.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    sync::atomic::{AtomicUsize, Ordering},
};

use nix::unistd::Pid;
use tempfile::TempDir;

use crate::common::{KEELSTONE, Running, eventually};

/// Gives a machine its own files and installs it as a user would.
const BOOT: &str = include_str!("boot");

pub struct Site {
    dir: TempDir,
    /// Begins the names of its namespaces.
    tag: String,
}

fn run(program: &str, arguments: &str) -> Result<(), String> {
    let output = Command::new(program).args(arguments.split_whitespace()).output().map_err(|e| e.to_string())?;
    match output.status.success() {
        true => Ok(()),
        false => Err(format!("{program} {arguments}: {}", String::from_utf8_lossy(&output.stderr))),
    }
}

impl Site {
    /// `None`, and the reason is printed, where there is no root or no `nft`.
    pub fn new() -> Option<Self> {
        static SITES: AtomicUsize = AtomicUsize::new(0);
        let tag = format!("ksm{}n{}", std::process::id(), SITES.fetch_add(1, Ordering::Relaxed));
        let site = Self { dir: TempDir::new().unwrap(), tag };
        if let Err(why) = run("nft", "list tables").and_then(|()| run("ip", &format!("netns add {}", site.tag))) {
            keelstone_skip::test(format!("it needs root, ip and nft: {why}"));
            return None;
        }
        site.ip("link set lo up");
        site.ip("link add switch type bridge");
        site.ip("addr add 10.0.0.1/24 dev switch");
        site.ip("addr add fd00::1/64 dev switch nodad");
        site.ip("link set switch up");
        Some(site)
    }

    /// On the machine that all others are joined by.
    pub fn ip(&self, arguments: &str) {
        run("ip", &format!("-n {} {arguments}", self.tag)).unwrap();
    }

    pub fn cluster(&self) -> PathBuf {
        self.dir.path().join("cluster")
    }

    /// What a machine has written to its /etc, /var and /usr/local.
    pub fn disk(&self, machine: &str) -> PathBuf {
        self.dir.path().join("machines").join(machine)
    }

    /// A program on a machine that is not of the cluster.
    pub fn outside(&self, program: &str) -> Command {
        inside(&self.tag, program)
    }

    /// A program on a machine.
    pub fn on(&self, machine: &str, program: &str) -> Command {
        inside(&format!("{}-{machine}", self.tag), program)
    }

    /// The process of a machine that has this name.
    pub fn process(&self, machine: &str, name: &str) -> Pid {
        let listed = Command::new("ip").args(["netns", "pids", &format!("{}-{machine}", self.tag)]).output().unwrap();
        let has_name =
            |pid: &&str| fs::read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|comm| comm.trim() == name);
        Pid::from_raw(str::from_utf8(&listed.stdout).unwrap().lines().find(has_name).unwrap().parse().unwrap())
    }

    /// Restarts a unit of a machine that is installed.
    pub fn restart(&self, machine: &str, unit: &str) {
        let log = fs::File::options().append(true).open(self.dir.path().join(format!("{machine}.log"))).unwrap();
        let mut command = self.installed(machine, "systemctl");
        command.args(["restart", unit]).stdout(log.try_clone().unwrap()).stderr(log);
        assert!(command.status().unwrap().success());
    }

    /// A program in /usr/local/bin of a machine, with that machine's files. Waits until the machine is installed.
    pub fn installed(&self, machine: &str, program: &str) -> Command {
        eventually("the machine is installed", || self.disk(machine).join("var/tmp/installed").exists());
        let mut command = Command::new("nsenter");
        command.args(["--mount", "--net", "--pid", "--target", &self.process(machine, "sleep").to_string()]);
        command.arg(format!("/usr/local/bin/{program}"));
        command
    }

    /// Makes a machine, copies its folder and the binary to it, and installs.
    pub fn install(&self, name: &str, address: &str) -> Running {
        let (machine, port) = (format!("{}-{name}", self.tag), format!("port-{name}"));
        run("ip", &format!("netns add {machine}")).unwrap();
        self.ip(&format!("link add {port} type veth peer name eth0 netns {machine}"));
        self.ip(&format!("link set {port} master switch up"));
        for arguments in ["link set lo up", &format!("addr add {address}/24 dev eth0"), "link set eth0 up"] {
            run("ip", &format!("-n {machine} {arguments}")).unwrap();
        }
        let last = address.rsplit('.').next().unwrap();
        run("ip", &format!("-n {machine} addr add fd00::{last}/64 dev eth0 nodad")).unwrap();
        run("ip", &format!("-n {machine} route add default via 10.0.0.1")).unwrap();
        let (own, folder) = (self.disk(name), self.cluster().join(name));
        fs::create_dir_all(&own).unwrap();
        let program = folder.join("keelstone");
        fs::hard_link(KEELSTONE, &program).or_else(|_| fs::copy(KEELSTONE, &program).map(drop)).unwrap();
        let log = fs::File::create(self.dir.path().join(format!("{name}.log"))).unwrap();
        let mut command = self.on(name, "unshare");
        // All of its processes end with the first.
        command.args(["--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-c", BOOT]);
        command.env("OWN", &own).env("FOLDER", &folder);
        // The whole cluster shares a disk that may be nearly full, and needs no images.
        let more = if is_worker(&folder) { "--runtime process --eviction-hard=" } else { "" };
        Running::spawn(command.env("MORE", more).stdout(log.try_clone().unwrap()).stderr(log))
    }
}

fn is_worker(folder: &Path) -> bool {
    folder.join("node.kubeconfig").exists()
}

fn inside(namespace: &str, program: &str) -> Command {
    let mut command = Command::new("ip");
    command.args(["netns", "exec", namespace, program]);
    command
}

impl Drop for Site {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for log in fs::read_dir(self.dir.path()).into_iter().flatten().flatten() {
                let text = fs::read_to_string(log.path()).unwrap_or_default();
                let last: Vec<&str> = text.lines().rev().take(15).collect();
                println!("{}:\n{}", log.path().display(), last.into_iter().rev().collect::<Vec<_>>().join("\n"));
            }
        }
        let names = fs::read_dir("/run/netns").into_iter().flatten().flatten();
        for name in names.map(|entry| entry.file_name().to_string_lossy().into_owned()) {
            if name == self.tag || name.starts_with(&format!("{}-", self.tag)) {
                let _ = run("ip", &format!("netns del {name}"));
            }
        }
    }
}
