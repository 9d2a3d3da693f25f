//! The life of a local cluster: changed flags, logs, the list of clusters, and deletion.

use std::{
    fs,
    net::{TcpListener, TcpStream},
    path::Path,
    process::Command,
};

use tempfile::TempDir;

use crate::common::{KEELSTONE, free_address};

/// A user with a home directory. The cluster is in `my cluster` below it.
struct Home(TempDir);

impl Home {
    fn run(&self, line: &str) -> (i32, String) {
        let mut command = Command::new(KEELSTONE);
        command.args(line.split(' ').map(|word| word.replace("DIR", "my cluster"))).current_dir(self.0.path());
        let output = command.env("HOME", self.0.path()).env_remove("XDG_STATE_HOME").output().unwrap();
        (output.status.code().unwrap(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
    }

    #[track_caller]
    fn prints(&self, line: &str, code: i32, wanted: &str) {
        let (ended, printed) = self.run(line);
        assert!(ended == code && printed.contains(wanted), "{line}: {ended} {printed}");
    }
}

impl Drop for Home {
    fn drop(&mut self) {
        self.run("delete DIR");
    }
}

#[test]
fn a_cluster_is_found_changed_and_deleted_also_without_its_directory() {
    let home = Home(TempDir::new().unwrap());
    let (dir, create) =
        (home.0.path().join("my cluster"), "up --dir DIR --masters 1 --workers 1 --port 0 --runtime hollow");
    home.prints("clusters", 0, "no local cluster");
    home.prints(create, 0, "/my cluster/kubeconfig'");
    home.prints("clusters", 0, "running           1        1        hollow");
    home.prints("down", 2, "`keelstone clusters`");
    home.prints("logs --dir DIR", 0, "logs/m1.log <==");
    home.prints("logs --dir DIR m2", 2, "choose from balancer, m1, w1");
    home.prints("load --dir DIR image", 2, "uses no images");

    home.prints("up --dir DIR --masters 3 --workers 1 --runtime cri", 2, "--masters 1 and --runtime hollow, which");
    home.prints("kill --dir DIR --stop m1", 0, "SIGSTOP");
    let address = free_address();
    home.prints(&format!("up --dir DIR --port {}", address.rsplit(':').next().unwrap()), 0, "are ready");
    assert!(
        fs::read_to_string(dir.join("kubeconfig")).unwrap().contains(&address) && TcpStream::connect(&address).is_ok()
    );

    let pid =
        serde_json::from_slice::<serde_json::Value>(&fs::read(dir.join("pids/w1.pid")).unwrap()).unwrap()["pid"].take();
    fs::rename(&dir, home.0.path().join("trash")).unwrap();
    home.prints("clusters", 0, "directory gone");
    home.prints(create, 2, "still runs; run `keelstone delete '");
    home.prints("delete DIR", 0, "deleted");
    let command_line = fs::read(Path::new("/proc").join(pid.to_string()).join("cmdline")).unwrap_or_default();
    assert!(command_line.is_empty() && TcpStream::connect(&address).is_err());
    home.prints("clusters", 0, "no local cluster");

    home.prints(&format!("{create} --no-wait"), 0, "started w1");
    fs::write(dir.join("notes"), "mine").unwrap();
    home.prints("delete DIR", 1, "notes is not part of it");
    home.prints("clusters", 0, "stopped");
    fs::remove_file(dir.join("notes")).unwrap();
    home.prints("delete DIR", 0, "deleted");
    assert!(!dir.exists());
}

#[test]
fn the_kernel_does_not_hand_out_the_ports_of_a_cluster_and_a_used_one_is_reported() {
    let home = Home(TempDir::new().unwrap());
    home.prints("up --dir DIR --masters 1 --workers 0 --port 0 --runtime hollow --no-wait", 0, "started m1");
    home.prints("kill --dir DIR m1", 0, "m1");
    let spec = fs::read(home.0.path().join("my cluster/cluster.json")).unwrap();
    let port = serde_json::from_slice::<serde_json::Value>(&spec).unwrap()["masters"][0]["api_port"].take();
    assert!(port.as_u64() > Some(60_999), "Linux can give port {port} to any socket");

    let _other = TcpListener::bind(format!("127.0.0.1:{port}")).unwrap();
    home.prints("up --dir DIR", 1, &format!("cannot listen on 127.0.0.1:{port}: Address already in use"));
}

#[test]
fn the_commands_of_similar_tools_lead_to_ours() {
    let home = Home(TempDir::new().unwrap());
    home.prints("create cluster", 2, "`keelstone up` starts a local cluster");
    home.prints("stop", 2, "`keelstone down` stops");
}
