//! What the first process of a machine does before it becomes the script `boot`. The machine sees the files of its
//! host, and keeps its changes to them on its own disk.

use std::{fs, path::Path, process::Command};

use nix::{
    mount::{MntFlags, MsFlags, mount, umount2},
    sched::{CloneFlags, unshare},
};

use super::{
    ADMINISTRATOR, Machine,
    cgroups::{self, Cgroups},
    exec,
};
use crate::{Failure, Outcome, disk, shell};

/// Where a machine's disk is mounted.
const DISK: &str = "/run/disk";
/// The directories whose changes go to the disk.
const OVERLAID: [&str; 4] = ["etc", "opt", "usr", "var"];
/// The directories that start empty. containerd's overlays cannot be on another overlay.
const REPLACED: [&str; 2] = ["var/lib/containerd", "root"];
const SCRIPTS: [&str; 3] = ["boot", "systemctl", "fdstore.py"];

/// Returns only if it fails.
pub fn boot(machine: &Machine) -> Outcome<()> {
    // Anywhere else, these mounts would cover the host's own directories.
    if std::process::id() != 1 {
        return Err(Failure::impossible("`boot` is internal; use `start`"));
    }
    let (bed, name) = (machine.bed, machine.name);
    let cgroups = Cgroups::of(&bed.directory)?;
    // The root of a cgroup namespace is the cgroup of the process that creates it.
    cgroups.enter_root(name)?;
    unshare(CloneFlags::CLONE_NEWCGROUP).map_err(std::io::Error::from)?;
    cgroups.enter(name)?;
    shell(&["hostname", name])?;
    shell(&["ip", "route", "add", "default", "via", &ADMINISTRATOR.to_string()])?;

    // The bed and the scripts may be in a directory that is about to be covered, so they go to /run first.
    create("tmpfs", "/run", "mode=755")?;
    for directory in [DISK, "/run/lock", "/run/units"] {
        fs::create_dir(directory)?;
    }
    disk::mount(&machine.disk(), Path::new(DISK), "loop,noinit_itable")?;
    attach(machine.journal(), "/run/journal", MsFlags::MS_BIND)?;
    attach(bed.shared(), "/run/shared", MsFlags::MS_BIND)?;
    for script in SCRIPTS {
        fs::copy(bed.scripts.join(script), Path::new("/run").join(script))?;
    }

    replace_sys(&cgroups, name)?;
    keep_changes_on_disk()?;
    attach("/run/journal", "/var/log/journal", MsFlags::MS_MOVE)?;
    attach("/run/shared", "/mnt", MsFlags::MS_MOVE)?;
    attach("/", "/", MsFlags::MS_SHARED | MsFlags::MS_REC)?;
    exec(Command::new("bash").arg("/run/boot").arg(&machine.directory))
}

/// Makes /sys show the machine's own network interfaces and cgroups.
fn replace_sys(cgroups: &Cgroups, name: &str) -> Outcome<()> {
    let staged = Path::new("/run/cgroup");
    if !Path::new(cgroups::ROOT).join("cgroup.procs").exists() {
        create("tmpfs", staged, "mode=755")?;
    }
    for cgroup in &cgroups.0 {
        let hierarchy = cgroup.hierarchy.strip_prefix(cgroups::ROOT).map_err(std::io::Error::other)?;
        attach(cgroup.path.join(name), staged.join(hierarchy), MsFlags::MS_BIND)?;
    }
    umount2("/sys", MntFlags::MNT_DETACH).map_err(|error| Failure::impossible(format!("unmounting /sys: {error}")))?;
    create("sysfs", "/sys", "")?;
    attach(staged, cgroups::ROOT, MsFlags::MS_MOVE)
}

fn keep_changes_on_disk() -> Outcome<()> {
    let on_disk = |path: String| fs::create_dir_all(format!("{DISK}/{path}")).map(|()| format!("{DISK}/{path}"));
    for name in OVERLAID {
        let (upper, work) = (on_disk(format!("changes/{name}"))?, on_disk(format!("work/{name}"))?);
        create("overlay", format!("/{name}"), &format!("lowerdir=/{name},upperdir={upper},workdir={work}"))?;
    }
    for name in REPLACED {
        attach(on_disk(name.into())?, format!("/{name}"), MsFlags::MS_BIND)?;
    }
    Ok(())
}

/// Mounts a new filesystem of this kind.
fn create(kind: &str, target: impl AsRef<Path>, options: &str) -> Outcome<()> {
    let target = target.as_ref();
    fs::create_dir_all(target)?;
    mount(Some(kind), target, Some(kind), MsFlags::empty(), Some(options))
        .map_err(|error| Failure::impossible(format!("mounting {kind} on {}: {error}", target.display())))
}

/// Binds, moves or changes what is mounted already.
fn attach(source: impl AsRef<Path>, target: impl AsRef<Path>, flags: MsFlags) -> Outcome<()> {
    let (source, target) = (source.as_ref(), target.as_ref());
    fs::create_dir_all(target)?;
    mount(Some(source), target, None::<&str>, flags, None::<&str>)
        .map_err(|error| Failure::impossible(format!("mounting {} on {}: {error}", source.display(), target.display())))
}
