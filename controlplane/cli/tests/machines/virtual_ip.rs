//! `--virtual-ip`: the API's address follows three masters through faults. The gaps that a client sees are printed.

use std::{
    fs,
    process::{Command, Stdio},
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

use nix::sys::signal::{Signal, kill};

use crate::{
    common::{Running, TIME_MAX, eventually, ok},
    site::Site,
};

const MASTERS: [(&str, &str); 3] = [("m1", "10.0.0.11"), ("m2", "10.0.0.12"), ("m3", "10.0.0.13")];
/// The name in the certificates, wherever the client connects.
const ENDPOINT: &str = "api.test:6443";
/// A read that needs a quorum, and one from memory.
const CONFIRMED: &str = "/api/v1/namespaces/default";
const FROM_MEMORY: &str = "/api/v1/namespaces?resourceVersion=0";
/// The client gives up an attempt after so long, or on a busy machine after a quarter of the time without an answer.
const ATTEMPT_TIME_MIN: Duration = Duration::from_millis(100);

struct Cluster {
    _machines: Vec<Running>,
    site: Site,
    address: &'static str,
}

impl Cluster {
    fn start(address: &'static str) -> Option<Self> {
        let site = Site::new()?;
        let masters = MASTERS.map(|(name, address)| format!("--master={name}={address}"));
        let dir = site.cluster().display().to_string();
        ok(&["machines", "--dir", &dir, "--endpoint", ENDPOINT, &masters[0], &masters[1], &masters[2]]);
        let install = |(name, own)| {
            let folder = site.disk(name).join("etc/keelstone");
            fs::create_dir_all(&folder).unwrap();
            fs::write(folder.join("server.flags"), "FLAGS='--config /etc/keelstone/config.yaml'").unwrap();
            fs::write(folder.join("config.yaml"), format!("server:\n  virtual-ip: {address}\n")).unwrap();
            site.install(name, own)
        };
        let cluster = Self { _machines: MASTERS.map(install).into(), site, address };
        cluster.settle();
        Some(cluster)
    }

    /// A client on the machine outside, which connects to `host`.
    fn curl(&self, host: &str, path: &str) -> Command {
        let (pki, mut curl) = (self.site.cluster().join("pki"), self.site.outside("curl"));
        let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
        curl.current_dir(pki).args(["-sfN", "--cacert", "ca.crt", "--cert", "admin.crt", "--key", "admin.key"]);
        curl.args(["--connect-to", &format!("::{host}:"), &format!("https://{ENDPOINT}{path}")]).stdout(Stdio::null());
        curl
    }

    fn answers(&self, host: &str, path: &str, limit: Duration) -> bool {
        self.curl(host, path).args(["--max-time", &format!("{:.3}", limit.as_secs_f32())]).status().unwrap().success()
    }

    fn holders(&self) -> Vec<&'static str> {
        let list =
            |name| self.site.on(name, "ip").args(["-o", "address", "show", "to", self.address]).output().unwrap();
        MASTERS.iter().map(|(name, _)| *name).filter(|name| !list(name).stdout.is_empty()).collect()
    }

    /// Waits until all masters are ready, and returns the only one that has the address.
    fn settle(&self) -> &'static str {
        let mut holders = Vec::new();
        eventually("all masters are ready, and one serves the address", || {
            let is_ready = |host: &str| self.answers(host, "/readyz", Duration::from_secs(5));
            let is_served = MASTERS.iter().all(|(_, own)| is_ready(own)) && is_ready(self.address);
            holders = self.holders();
            is_served && holders.len() == 1
        });
        holders[0]
    }

    /// Has a client repeat `path` from before the fault until another master has the address and answers.
    fn strike(&self, what: &str, holder: &str, path: &str, fault: impl FnOnce() + Send) {
        let has_moved = AtomicBool::new(false);
        let (mut answered, mut gap) = (Instant::now(), Duration::ZERO);
        std::thread::scope(|threads| {
            threads.spawn(|| {
                fault();
                eventually("another master takes the address", || self.holders().iter().any(|other| *other != holder));
                has_moved.store(true, Ordering::Relaxed);
            });
            let begun = Instant::now();
            loop {
                let is_last = has_moved.load(Ordering::Relaxed);
                if self.answers(self.address, path, ATTEMPT_TIME_MIN.max(answered.elapsed() / 4)) {
                    (gap, answered) = (gap.max(answered.elapsed()), Instant::now());
                    if is_last {
                        break;
                    }
                }
                assert!(begun.elapsed() < TIME_MAX, "{what}: the address does not answer");
            }
        });
        println!("{}, {what}: no answer for {} ms", self.address, gap.as_millis());
    }

    fn signal(&self, master: &str, signal: Signal) {
        kill(self.site.process(master, "keelstone"), signal).unwrap();
    }

    fn ip(&self, master: &str, arguments: &str) {
        assert!(self.site.on(master, "ip").args(arguments.split(' ')).status().unwrap().success());
    }

    fn is_given_up(&self, holder: &str) {
        eventually("the last holder no longer has the address", || !self.holders().contains(&holder));
    }

    fn kill(&self) {
        let holder = self.settle();
        self.strike("killed", holder, CONFIRMED, || self.signal(holder, Signal::SIGKILL));
        self.site.restart(holder, "keelstone-server.service");
    }

    fn stop(&self) {
        let holder = self.settle();
        self.strike("stopped", holder, CONFIRMED, || self.signal(holder, Signal::SIGTERM));
        self.site.restart(holder, "keelstone-server.service");
    }

    fn freeze(&self) {
        let holder = self.settle();
        self.strike("frozen", holder, CONFIRMED, || self.signal(holder, Signal::SIGSTOP));
        self.is_given_up(holder);
        self.signal(holder, Signal::SIGCONT);
    }

    fn unplug(&self) {
        let holder = self.settle();
        self.strike("link down", holder, CONFIRMED, || self.site.ip(&format!("link set port-{holder} down")));
        self.is_given_up(holder);
        self.site.ip(&format!("link set port-{holder} up"));
    }

    /// The holder loses the other masters, but not its clients.
    fn partition(&self) {
        let holder = self.settle();
        let others = MASTERS.iter().filter(|(name, _)| *name != holder);
        let routes = |verb| others.clone().for_each(|(_, to)| self.ip(holder, &format!("route {verb} blackhole {to}")));
        let events = self.site.cluster().join("events");
        let mut watch = self.curl(self.address, &format!("{FROM_MEMORY}&watch=1"));
        let watch = Running::spawn(watch.stdout(fs::File::create(&events).unwrap()));
        eventually("the watch has begun", || fs::metadata(&events).unwrap().len() > 0);
        self.strike("cut off from the other masters", holder, CONFIRMED, || routes("add"));
        self.is_given_up(holder);
        // It does not wait for ever at a master that has lost the address.
        watch.wait();
        routes("del");
    }

    fn lose_quorum(&self) {
        let holder = self.settle();
        let (other, _) = MASTERS.iter().find(|(name, _)| *name != holder).unwrap();
        let kill_two = || [other, holder].iter().for_each(|master| self.signal(master, Signal::SIGKILL));
        self.strike("killed with a second master, reads from memory", holder, FROM_MEMORY, kill_two);
    }
}

#[test]
fn the_address_moves_to_a_master_that_can_answer() {
    let Some(cluster) = Cluster::start("10.0.0.100") else { return };
    for fault in [Cluster::kill, Cluster::stop, Cluster::freeze, Cluster::unplug, Cluster::partition] {
        fault(&cluster);
    }
    cluster.lose_quorum();
}

#[test]
fn an_ipv6_address_moves_too() {
    let Some(cluster) = Cluster::start("fd00::100") else { return };
    cluster.partition();
}
