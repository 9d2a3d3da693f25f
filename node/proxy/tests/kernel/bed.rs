//! Hosts made of network namespaces: a node with the bridge of its pods, and a machine outside of the cluster.

use std::{
    fs::File,
    future::Future,
    io::{BufRead, BufReader, ErrorKind, Write},
    net::{SocketAddr, TcpListener, TcpStream, UdpSocket},
    process::Command,
    sync::Mutex,
    thread,
    time::Duration,
};

use keelstone_client::Client;
use keelstone_proxy::ProxyConfig;
use nix::sched::{CloneFlags, setns};
use tokio::sync::oneshot;

pub const NODE: &str = "192.168.77.1";
pub const OUTSIDE: &str = "192.168.77.2";
const WAIT: Duration = Duration::from_millis(700);

pub struct Bed {
    /// Begins the names of its namespaces.
    tag: String,
    hosts: Mutex<Vec<String>>,
}

fn run(program: &str, arguments: &str) -> Result<String, String> {
    let output = Command::new(program).args(arguments.split_whitespace()).output().map_err(|e| e.to_string())?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        false => Err(format!("{program} {arguments}: {}", String::from_utf8_lossy(&output.stderr))),
    }
}

/// The answer that a client got: `name address`, the server's name and the client as the server sees it.
pub type Said = Result<String, ErrorKind>;

impl Bed {
    /// `None`, and the reason is printed, where there is no root or no `nft`.
    pub fn new(name: &str) -> Option<Self> {
        let bed = Self::with(name, "node")?;
        bed.make().unwrap();
        bed.serve("a");
        bed.serve("b");
        Some(bed)
    }

    /// A bed with one host, and no network.
    pub fn with(name: &str, host: &str) -> Option<Self> {
        let bed = Self { tag: format!("ksp{}{name}", std::process::id()), hosts: Mutex::new(vec![host.into()]) };
        let probe = format!("netns add {}", bed.namespace(host));
        if let Err(why) = run("nft", "list tables").and_then(|_| run("ip", &probe)) {
            keelstone_skip::test(format!("it needs root, ip and nft: {why}"));
            return None;
        }
        bed.host(host, "link set lo up");
        Some(bed)
    }

    pub fn add(&self, host: &str) {
        self.hosts.lock().unwrap().push(host.into());
        run("ip", &format!("netns add {}", self.namespace(host))).unwrap();
        self.host(host, "link set lo up");
    }

    pub fn namespace(&self, host: &str) -> String {
        format!("{}-{host}", self.tag)
    }

    /// Runs a script on a host, and returns its output.
    pub fn shell(&self, host: &str, script: &str) -> String {
        let output = self.inside(host, || Command::new("sh").args(["-ec", script]).output().unwrap());
        assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    fn make(&self) -> Result<(), String> {
        let tag = &self.tag;
        let ip = |arguments: String| run("ip", &arguments);
        ["a", "b", "out"].into_iter().for_each(|host| self.add(host));
        let node = format!("-n {tag}-node");
        ip(format!("{node} link add pods type bridge"))?;
        ip(format!("{node} addr add 10.88.1.1/24 dev pods"))?;
        ip(format!("{node} link set pods up"))?;
        for (pod, address) in [("a", "10.88.1.2"), ("b", "10.88.1.3")] {
            ip(format!("{node} link add pod-{pod} type veth peer name eth0 netns {tag}-{pod}"))?;
            ip(format!("{node} link set pod-{pod} master pods up"))?;
            ip(format!("{node} link set pod-{pod} type bridge_slave hairpin on"))?;
            ip(format!("-n {tag}-{pod} addr add {address}/24 dev eth0"))?;
            ip(format!("-n {tag}-{pod} link set eth0 up"))?;
            ip(format!("-n {tag}-{pod} route add default via 10.88.1.1"))?;
        }
        ip(format!("{node} link add out type veth peer name eth0 netns {tag}-out"))?;
        ip(format!("{node} addr add {NODE}/24 dev out"))?;
        ip(format!("{node} link set out up"))?;
        ip(format!("{node} route add default via {OUTSIDE}"))?;
        ip(format!("-n {tag}-out addr add {OUTSIDE}/24 dev eth0"))?;
        ip(format!("-n {tag}-out link set eth0 up"))?;
        ip(format!("-n {tag}-out route add default via {NODE}"))?;
        self.inside("node", || std::fs::write("/proc/sys/net/ipv4/ip_forward", "1")).map_err(|e| e.to_string())
    }

    /// Does something on a host.
    pub fn inside<T: Send>(&self, host: &str, work: impl FnOnce() -> T + Send) -> T {
        let namespace = File::open(format!("/run/netns/{}-{host}", self.tag)).unwrap();
        let there = move || {
            setns(namespace, CloneFlags::CLONE_NEWNET).unwrap();
            work()
        };
        thread::scope(|scope| scope.spawn(there).join().unwrap())
    }

    /// Serves TCP and UDP at port 8080 of a host, until the process ends.
    pub fn serve(&self, host: &'static str) {
        self.serve_at(host, "0.0.0.0:8080");
    }

    pub fn serve_at(&self, host: &'static str, at: &str) {
        let (tcp, udp) = self.inside(host, || (TcpListener::bind(at).unwrap(), UdpSocket::bind(at).unwrap()));
        thread::spawn(move || {
            for stream in tcp.incoming().flatten() {
                thread::spawn(move || {
                    let peer = stream.peer_addr().unwrap().ip().to_canonical();
                    let mut answers = stream.try_clone().unwrap();
                    for _ in BufReader::new(stream).lines().map_while(Result::ok) {
                        let _ = writeln!(answers, "{host} {peer}");
                    }
                });
            }
        });
        thread::spawn(move || {
            loop {
                let Ok((_, peer)) = udp.recv_from(&mut [0; 8]) else { return };
                let _ = udp.send_to(format!("{host} {}", peer.ip()).as_bytes(), peer);
            }
        });
    }

    /// Asks over a new TCP connection.
    pub fn ask(&self, host: &str, address: &str) -> Said {
        self.inside(host, || Connection::open(address)?.ask())
    }

    /// The names of the servers that answer some connections, sorted.
    pub fn answerers(&self, host: &str, address: &str) -> Vec<String> {
        let ask = |_| self.ask(host, address).unwrap_or_else(|error| error.to_string());
        let mut names: Vec<String> = (0..16).map(ask).map(|said| said.split(' ').next().unwrap().into()).collect();
        names.sort();
        names.dedup();
        names
    }

    pub fn connect(&self, host: &str, address: &str) -> Connection {
        self.inside(host, || Connection::open(address).unwrap())
    }

    pub fn udp(&self, host: &str) -> UdpSocket {
        let socket = self.inside(host, || UdpSocket::bind("0.0.0.0:0").unwrap());
        socket.set_read_timeout(Some(WAIT)).unwrap();
        socket
    }

    /// The table, as text.
    pub fn table(&self) -> String {
        run("ip", &format!("netns exec {}-node nft list table ip keelstone", self.tag)).unwrap()
    }

    /// Runs a proxy on the node.
    pub fn proxy(&self, client: impl FnOnce() -> Client + Send + 'static, config: ProxyConfig) -> Running {
        self.run_on_node(|| async move {
            let ended = keelstone_proxy::run(client(), config).await;
            panic!("the proxy ended: {ended:?}");
        })
    }

    /// Runs a part on the node.
    pub fn run_on_node<F: Future<Output = ()>>(&self, part: impl FnOnce() -> F + Send + 'static) -> Running {
        self.run_on("node", part)
    }

    pub fn run_on<F: Future<Output = ()>>(&self, host: &str, part: impl FnOnce() -> F + Send + 'static) -> Running {
        let namespace = File::open(format!("/run/netns/{}", self.namespace(host))).unwrap();
        let (stop, stopped) = oneshot::channel::<()>();
        let thread = thread::spawn(move || {
            setns(namespace, CloneFlags::CLONE_NEWNET).unwrap();
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            runtime.block_on(async {
                tokio::select! {
                    () = part() => panic!("it ended"),
                    _ = stopped => {}
                }
            });
        });
        Running { stop: Some(stop), thread: Some(thread) }
    }

    /// Runs a program on the node, and returns its output.
    pub fn command(&self, words: &str) -> Result<String, String> {
        run("ip", &format!("netns exec {}-node {words}", self.tag))
    }

    /// `ip` with these arguments on a host.
    pub fn host(&self, host: &str, arguments: &str) {
        run("ip", &format!("-n {}-{host} {arguments}", self.tag)).unwrap();
    }
}

impl Drop for Bed {
    fn drop(&mut self) {
        for host in self.hosts.get_mut().unwrap().iter() {
            let _ = run("ip", &format!("netns del {}-{host}", self.tag));
        }
    }
}

/// A part that runs until this is dropped.
pub struct Running {
    stop: Option<oneshot::Sender<()>>,
    thread: Option<thread::JoinHandle<()>>,
}

impl Drop for Running {
    fn drop(&mut self) {
        drop(self.stop.take());
        let ended = self.thread.take().unwrap().join();
        assert!(ended.is_ok() || thread::panicking(), "a part of the node panicked");
    }
}

pub struct Connection(BufReader<TcpStream>);

impl Connection {
    fn open(address: &str) -> Result<Self, ErrorKind> {
        let address: SocketAddr = address.parse().unwrap();
        let stream = TcpStream::connect_timeout(&address, WAIT).map_err(|error| error.kind())?;
        stream.set_read_timeout(Some(WAIT)).unwrap();
        Ok(Self(BufReader::new(stream)))
    }

    pub fn ask(&mut self) -> Said {
        let mut answer = String::new();
        writeln!(self.0.get_mut(), "?").map_err(|error| error.kind())?;
        self.0.read_line(&mut answer).map_err(|error| error.kind())?;
        Ok(answer.trim().to_owned())
    }
}
