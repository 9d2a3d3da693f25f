//! Folders of NFS servers. Such a server may be gone at any moment, and a process that asks for the folder then waits
//! for ever: so nothing here looks into one, and the machine's own tool mounts it, in a process that can be left.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

use std::{io, net::Ipv6Addr, path::Path, process::Stdio, time::Duration};

use keelstone_env::Env;
use nix::{
    sys::signal::{Signal, killpg},
    unistd::Pid,
};
use serde::{Deserialize, Serialize};
use tokio::{process::Command, time::timeout};

use super::files::make_folders;
use crate::{
    constants::{HOST_BYTES_MAX, MOUNT_S_MAX},
    mounts,
};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Share {
    pub server: String,
    pub path: String,
    pub options: Vec<String>,
    pub read_only: bool,
}

impl Share {
    /// The server as `mount` takes it. Anything but a host name or an address is refused: a pod's author chooses the text,
    /// and root's `mount` hands it to a helper that reads options anywhere.
    fn host(&self) -> io::Result<String> {
        let is_name = |text: &str| {
            let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
            is_plain && (1..=HOST_BYTES_MAX).contains(&text.len()) && !text.starts_with('-')
        };
        let bare = self.server.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(&self.server);
        let (address, zone) = bare.split_once('%').map_or((bare, None), |(address, zone)| (address, Some(zone)));
        if address.parse::<Ipv6Addr>().is_ok() && zone.is_none_or(is_name) {
            return Ok(format!("[{bare}]"));
        }
        let said = format!("nfs.server must be an IP address or a host name of at most {HOST_BYTES_MAX} bytes");
        is_name(&self.server).then(|| self.server.clone()).ok_or(io::Error::new(io::ErrorKind::InvalidInput, said))
    }

    fn arguments(&self) -> io::Result<Vec<String>> {
        let mut options = self.options.clone();
        options.extend(self.read_only.then(|| "ro".to_owned()));
        let mut arguments = vec!["-t".to_owned(), "nfs".to_owned()];
        if !options.is_empty() {
            arguments.extend(["-o".to_owned(), options.join(",")]);
        }
        arguments.extend(["--".to_owned(), format!("{}:{}", self.host()?, self.path)]);
        Ok(arguments)
    }
}

/// Mounts the share there, unless something is mounted there. It holds no thread while it waits for the server, and may be
/// dropped at any moment.
///
/// # Errors
/// If the server is no host, or the share is not mounted in time.
pub async fn mount(env: &Env, at: &Path, share: &Share) -> io::Result<()> {
    let (arguments, mount_point) = (share.arguments()?, at.to_owned());
    let is_due =
        move || if mounts::has(&mount_point)? { Ok(false) } else { make_folders(&mount_point, 0o750).map(|()| true) };
    if !env.offload(is_due).await? {
        return Ok(());
    }
    let mounted = timeout(Duration::from_secs(MOUNT_S_MAX), run(Command::new("mount").args(arguments).arg(at))).await;
    mounted
        .unwrap_or_else(|_| Err(io::Error::new(io::ErrorKind::TimedOut, format!("{} does not answer", share.server))))
}

/// Processes that end with this value. `mount` leaves the work to a helper, which must not mount anything once its pod is gone.
struct Group(Option<Pid>);

impl Drop for Group {
    fn drop(&mut self) {
        // They may have ended by themselves.
        let _ = self.0.map(|group| killpg(group, Signal::SIGKILL));
    }
}

async fn run(command: &mut Command) -> io::Result<()> {
    let child = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped()).process_group(0).spawn()?;
    let mut group = Group(child.id().map(|id| Pid::from_raw(id.cast_signed())));
    let output = child.wait_with_output().await?;
    // The number is free for others now.
    group.0 = None;
    match output.status.success() {
        true => Ok(()),
        false => Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_mount_that_is_given_up_ends_with_its_helper() {
        let dir = tempfile::tempdir().unwrap();
        let mut command = Command::new("sh");
        command.args(["-c", "(touch begun; sleep 1; touch mounted) & wait"]).current_dir(&dir);
        let begun = async {
            while !dir.path().join("begun").exists() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::select! {
            ended = run(&mut command) => panic!("{ended:?}"),
            () = begun => {}
        }
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert!(!dir.path().join("mounted").exists());
        let refused = run(Command::new("sh").args(["-c", "echo access denied >&2; exit 32"])).await;
        assert_eq!(refused.unwrap_err().to_string(), "access denied");
    }

    #[test]
    fn a_share_is_named_as_mount_takes_it() {
        let share = |server: &str, options: &[&str], read_only| Share {
            server: server.into(),
            path: "/data".into(),
            options: options.iter().map(|o| (*o).to_owned()).collect(),
            read_only,
        };
        assert_eq!(share("192.0.2.1", &[], false).arguments().unwrap().join(" "), "-t nfs -- 192.0.2.1:/data");
        let all = share("2001:db8::1", &["nfsvers=4.1", "hard"], true).arguments().unwrap().join(" ");
        assert_eq!(all, "-t nfs -o nfsvers=4.1,hard,ro -- [2001:db8::1]:/data");
        for server in ["nas-1.example.com.", "[2001:db8::1]", "[fe80::1%eth0]", &"a".repeat(HOST_BYTES_MAX)] {
            assert_eq!(share(server, &[], false).host().unwrap(), server);
        }
        for server in ["-v", "--bind", "", "a b", "a,b", "/dev/sda", "a:b", "[-v]", &"a".repeat(HOST_BYTES_MAX + 1)] {
            assert!(share(server, &[], false).arguments().is_err(), "{server}");
        }
    }
}
