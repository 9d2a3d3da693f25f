//! A container's first process, seen through /proc. That costs far less than an `exec`, and needs nothing of the node.

use std::{
    fs::{self, File},
    io::{self, Write},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use keelstone_chaos_bed::shell;
use serde_json::{Map, Value, json};

use super::cluster::CGROUPS;

/// The programs mount all volumes below this directory.
const VOLUMES: &str = "/v";
const RESOLVER: &str = "/etc/resolv.conf";
const NODE_FILES: [&str; 4] = ["/etc/hosts", "/etc/hostname", RESOLVER, "/dev/termination-log"];
/// The depth of the deepest file that a program can have, with room to spare.
const DEPTH_MAX: usize = 8;
/// Only the size of a larger file is compared.
const CONTENT_BYTES_MAX: u64 = 4096;
const STATUS_FIELDS: [&str; 7] = ["Uid", "Gid", "Groups", "CapBnd", "CapEff", "NoNewPrivs", "Seccomp"];
/// The files of cgroup v1 and v2. Those that the machine has are compared.
const CGROUP_FILES: [&str; 7] =
    ["cpu.shares", "cpu.cfs_quota_us", "memory.limit_in_bytes", "cpu.weight", "cpu.max", "memory.max", "pids.max"];

pub(super) struct Process {
    pid: String,
}

impl Process {
    pub fn of(pid_file: &Path) -> io::Result<Self> {
        Ok(Self { pid: fs::read_to_string(pid_file)? })
    }

    pub fn signal(&self, name: &str) -> io::Result<()> {
        let sent = shell(&["busybox", "kill", "-s", name, &self.pid]);
        sent.map(drop).map_err(|failure| io::Error::other(failure.text().to_owned()))
    }

    pub fn remove_file(&self, path: &str) -> io::Result<()> {
        fs::remove_file(self.path(&format!("root{path}")))
    }

    pub fn append(&self, path: &str, text: &str) -> io::Result<()> {
        File::options().create(true).append(true).open(self.path(path))?.write_all(text.as_bytes())
    }

    /// All that the node decides about the process.
    pub fn view(&self) -> io::Result<Value> {
        let mut files = Map::new();
        for path in NODE_FILES.into_iter().chain([VOLUMES]) {
            self.add_files(path, DEPTH_MAX, &mut files)?;
        }
        let mut identity = pairs(&self.read("status")?, '\n', ':');
        identity.retain(|name, _| STATUS_FIELDS.contains(&name.as_str()));
        Ok(json!({
            "identity": identity,
            "oomScoreAdj": self.read("oom_score_adj")?.trim(),
            "directory": fs::read_link(self.path("cwd"))?,
            "arguments": self.read("cmdline")?.split('\0').collect::<Vec<_>>(),
            "seesNodeProcesses": fs::read_link(self.path("ns/pid"))? == fs::read_link("/proc/self/ns/pid")?,
            "environment": pairs(&self.read("environ")?, '\0', '='),
            "cgroups": cgroups(&self.read("cgroup")?),
            "mounts": mounts(&self.read("mounts")?),
            "files": files,
        }))
    }

    fn add_files(&self, path: &str, depth_max: usize, files: &mut Map<String, Value>) -> io::Result<()> {
        let outside = self.path(&format!("root{path}"));
        let about = match fs::symlink_metadata(&outside) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            about => about?,
        };
        let mut file =
            json!({"mode": format!("{:o}", about.mode()), "owner": format!("{}:{}", about.uid(), about.gid())});
        if about.is_symlink() {
            file["target"] = json!(fs::read_link(&outside)?);
        } else if about.is_file() && about.len() > CONTENT_BYTES_MAX {
            file["size"] = about.len().into();
        } else if about.is_file() {
            let content = String::from_utf8_lossy(&fs::read(&outside)?).into_owned();
            file["content"] = if path == RESOLVER { with_sorted_options(&content) } else { content }.into();
        } else if about.is_dir() && depth_max > 0 {
            for entry in fs::read_dir(&outside)? {
                self.add_files(&format!("{path}/{}", entry?.file_name().to_string_lossy()), depth_max - 1, files)?;
            }
        }
        files.insert(path.to_owned(), file);
        Ok(())
    }

    fn path(&self, name: &str) -> PathBuf {
        format!("/proc/{}/{name}", self.pid).into()
    }

    fn read(&self, name: &str) -> io::Result<String> {
        Ok(String::from_utf8_lossy(&fs::read(self.path(name))?).into_owned())
    }
}

/// A kubelet writes the options in random order.
fn with_sorted_options(resolver: &str) -> String {
    let Some((start, options)) = resolver.split_once("options ") else { return resolver.to_owned() };
    let mut options: Vec<&str> = options.split_whitespace().collect();
    options.sort_unstable();
    format!("{start}options {}\n", options.join(" "))
}

fn pairs(text: &str, between: char, within: char) -> Map<String, Value> {
    let pairs = text.split(between).filter_map(|pair| pair.split_once(within));
    pairs.map(|(name, value)| (name.to_owned(), value.into())).collect()
}

/// The values of the container's cgroup and of the pod's, and the pod's place below `kubepods`.
fn cgroups(membership: &str) -> Value {
    let mut values = json!({});
    for (hierarchy, path) in membership.lines().filter_map(|line| line.split_once(':')?.1.split_once(":/")) {
        let container = Path::new(CGROUPS).join(hierarchy).join(path);
        let Some(pod) = container.parent() else { continue };
        for (level, directory) in [("container", container.as_path()), ("pod", pod)] {
            for name in CGROUP_FILES {
                let Ok(value) = fs::read_to_string(directory.join(name)) else { continue };
                values[level][name] = value.trim().into();
                values["place"] = json!(pod.to_string_lossy().split_once("/kubepods/").map(|(_, place)| place));
            }
        }
    }
    values
}

/// Whether each mount is writable, and for an emptyDir also its file system and size.
fn mounts(table: &str) -> Map<String, Value> {
    let mount = |line: &str| {
        let [_, path, file_system, options, ..] = line.split(' ').collect::<Vec<_>>()[..] else { return None };
        let mut mount = json!({"access": options.split(',').next()});
        if path.strip_prefix("/v/empty").is_some_and(|rest| !rest.contains('/')) {
            mount["type"] = file_system.into();
            mount["size"] = json!(options.split(',').find_map(|option| option.strip_prefix("size=")));
        }
        Some((path.to_owned(), mount))
    };
    table.lines().filter_map(mount).collect()
}
