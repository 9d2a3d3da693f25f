//! The namespaces of a run, and a network namespace for each copy of the operator, so that copies can use the same ports.

use std::{
    fs::{DirEntry, File},
    io,
    net::{Ipv4Addr, TcpStream},
    path::{Path, PathBuf},
    process::Stdio,
    sync::{Mutex, PoisonError},
};

use async_trait::async_trait;
use keelstone_env::{BoxedIo, Listener, Net};
use nix::{
    mount::{MsFlags, mount},
    sched::{CloneFlags, setns, unshare},
};
use tokio::{
    io::{AsyncWriteExt, copy_bidirectional, duplex},
    process::Command,
    task::JoinSet,
};

use crate::{Job, Recording, constants::SCRATCH_MIB_MAX};

/// Hides the machine's own folder, with the sockets of its services.
pub const SCRATCH: &str = "/run";
/// What the run provides to the operator's processes.
pub const POD: &str = "/run/pod";
/// The only directory whose files outlive a process. The operator and the check of the outside share it.
pub const OUTSIDE: &str = "/run/outside";

/// In flight between the API server and a webhook, in each direction.
const PIPE_BYTES: usize = 64 << 10;

/// Has `program` with `argument` carry out the job: it reads the job as one line, prints the result of
/// [`super::execute`], and must exit when its input ends. It is the first process of its namespace, so all others end with it.
///
/// # Errors
/// Why the test cannot be run at all.
pub async fn in_sandbox(program: &Path, argument: &str, job: &Job) -> Result<Recording, String> {
    let mut command = Command::new("unshare");
    command.args(["--map-root-user", "--net", "--pid", "--kill-child", "--mount-proc"]).arg(program).arg(argument);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    let mut child = command.spawn().map_err(|error| format!("unshare: {error}; install util-linux"))?;
    let mut input = child.stdin.take();
    if let (Some(input), Ok(line)) = (&mut input, serde_json::to_string(job)) {
        // A child that has failed before it reads says why below.
        let _ = input.write_all((line + "\n").as_bytes()).await;
    }
    let output = child.wait_with_output().await.map_err(|error| error.to_string())?;
    drop(input);
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| {
        let errors = String::from_utf8_lossy(&output.stderr);
        Err(match errors.lines().last().unwrap_or_default() {
            said if said.starts_with("unshare:") => {
                format!("{said}; allow user namespaces on this machine, or run as root")
            }
            said => format!("a run exited with {}: {said}", output.status),
        })
    })
}

pub fn prepare() -> io::Result<()> {
    if std::process::id() != 1 {
        return Err(io::Error::other("only `keelstone test` starts a run"));
    }
    mount_memory(SCRATCH)?;
    [POD, OUTSIDE].into_iter().try_for_each(std::fs::create_dir)?;
    loopback_up()
}

pub fn mount_memory(directory: &str) -> io::Result<()> {
    let size = format!("size={SCRATCH_MIB_MAX}m");
    Ok(mount(Some("tmpfs"), directory, Some("tmpfs"), MsFlags::empty(), Some(size.as_str()))?)
}

/// Whether a thread of a process other than the run's own is running, waiting for a CPU, or waiting for a disk.
pub fn is_operator_busy() -> bool {
    let entries = |directory: PathBuf| std::fs::read_dir(directory).into_iter().flatten().flatten();
    let is_other = |process: &DirEntry| process.file_name().to_string_lossy().parse().is_ok_and(|pid: u32| pid != 1);
    let mut threads = entries("/proc".into()).filter(is_other).flat_map(|process| entries(process.path().join("task")));
    threads.any(|thread| {
        let stat = std::fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
        stat.rsplit_once(") ").is_some_and(|(_, fields)| fields.starts_with(['R', 'D']))
    })
}

fn loopback_up() -> io::Result<()> {
    let path = format!("{}:/usr/sbin:/sbin", std::env::var("PATH").unwrap_or_default());
    match std::process::Command::new("ip").env("PATH", path).args(["link", "set", "lo", "up"]).status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(io::Error::other(format!("ip link set lo up: {status}"))),
        Err(error) => Err(io::Error::other(format!("ip: {error}; install iproute2"))),
    }
}

/// A namespace belongs to a thread, and the threads of the runtime must keep theirs.
pub fn on_own_thread<T: Send>(work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    std::thread::scope(|scope| scope.spawn(work).join()).unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// The network of the newest copy of the operator. It is the API server's too, for calls of webhooks.
#[derive(Default)]
pub struct OperatorNet(Mutex<Option<Network>>);

struct Network {
    namespace: File,
    /// They end with it, because the API server would keep calling a paused copy.
    connections: JoinSet<io::Result<(u64, u64)>>,
}

impl OperatorNet {
    /// Makes a new namespace, and runs `work` in it.
    pub fn renew<T: Send>(&self, work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
        on_own_thread(|| {
            unshare(CloneFlags::CLONE_NEWNET)?;
            loopback_up()?;
            let network = Network { namespace: File::open("/proc/thread-self/ns/net")?, connections: JoinSet::new() };
            *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(network);
            work()
        })
    }
}

#[async_trait]
impl Net for OperatorNet {
    async fn connect(&self, _: &str, port: u16) -> io::Result<BoxedIo> {
        let mut network = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Network { namespace, connections } = network.as_mut().ok_or(io::ErrorKind::ConnectionRefused)?;
        let stream = on_own_thread(|| {
            setns(namespace, CloneFlags::CLONE_NEWNET)?;
            TcpStream::connect((Ipv4Addr::LOCALHOST, port))
        })?;
        stream.set_nonblocking(true)?;
        stream.set_nodelay(true)?;
        let (mut stream, (near, mut far)) = (tokio::net::TcpStream::from_std(stream)?, duplex(PIPE_BYTES));
        while connections.try_join_next().is_some() {}
        connections.spawn(async move { copy_bidirectional(&mut far, &mut stream).await });
        Ok(Box::new(near))
    }

    async fn bind(&self, _: &str) -> io::Result<Box<dyn Listener>> {
        Err(io::ErrorKind::Unsupported.into())
    }
}
