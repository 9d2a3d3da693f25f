//! Pod-to-pod throughput over our VXLAN and over flannel's, on equal sites and in turns.

use std::{
    io::{Read, Write},
    net::{TcpListener, TcpStream},
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use crate::{
    site::{Site, W2, W4},
    until,
};

/// Many short rounds, so that other work on the machine slows both alike.
const ROUNDS: usize = 75;
const ROUND: Duration = Duration::from_millis(100);
const ETCD: &str = "http://192.168.1.1:2379";

struct Program(Child);

impl Drop for Program {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

fn start(site: &Site, host: &str, variable: &str, arguments: &str) -> Program {
    let mut command = Command::new(std::env::var(variable).expect(variable));
    command.args(arguments.split_whitespace()).stdout(Stdio::null()).stderr(Stdio::null());
    Program(site.bed.inside(host, || command.spawn().unwrap()))
}

/// Runs flannel as its manifest configures it, but with etcd in place of the API.
fn flannel(site: &Site, directory: &str) -> Vec<Program> {
    let urls = format!("--data-dir {directory}/etcd --listen-client-urls {ETCD} --advertise-client-urls {ETCD}");
    let mut programs = vec![start(site, "router", "ETCD", &urls)];
    let config = r#"{"Network":"10.88.0.0/16","Backend":{"Type":"vxlan"}}"#;
    let put = format!("--endpoints {ETCD} put /coreos.com/network/config {config}");
    until(true, || start(site, "router", "ETCDCTL", &put).0.wait().unwrap().success());
    for machine in [W2, W4] {
        // It asks for the range that it finds in this file.
        let file = format!("{directory}/{}.env", machine.name);
        std::fs::write(&file, format!("FLANNEL_NETWORK=10.88.0.0/16\nFLANNEL_SUBNET=10.88.{}.1/24\n", machine.number))
            .unwrap();
        let flags = format!("--etcd-endpoints {ETCD} --iface eth0 --ip-masq --subnet-file {file}");
        programs.push(start(site, machine.name, "FLANNELD", &flags));
        // As its CNI plugin would.
        site.bed.shell(machine.name, "ip link set pod mtu 1450");
        site.bed.shell(machine.pod.unwrap(), "ip link set eth0 mtu 1450");
    }
    programs
}

/// Gbit/s of one TCP connection.
fn measure(site: &Site) -> f64 {
    let listener = site.bed.inside("p4", || TcpListener::bind((W4.pod_addresses()[0], 0)).unwrap());
    let mut client = site.bed.inside("p2", || TcpStream::connect(listener.local_addr().unwrap()).unwrap());
    let (mut server, began) = (listener.accept().unwrap().0, Instant::now());
    thread::spawn(move || {
        let block = vec![0; 1 << 17];
        while began.elapsed() < ROUND {
            client.write_all(&block).unwrap();
        }
    });
    let mut block = vec![0; 1 << 17];
    let bytes: usize = std::iter::from_fn(|| Some(server.read(&mut block).unwrap()).filter(|read| *read > 0)).sum();
    bytes as f64 * 8e-9 / began.elapsed().as_secs_f64()
}

fn spread(values: impl Iterator<Item = f64>) -> String {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    let [low, median, high] = [1, 2, 3].map(|quarter| values[values.len() * quarter / 4]);
    format!("{median:.2} (quartiles {low:.2} to {high:.2})")
}

#[test]
#[ignore = "a measurement: make bench-vxlan"]
fn vxlan_next_to_flannel() {
    let (Some(ours), Some(theirs)) = (Site::new("o", &[W2, W4]), Site::new("l", &[W2, W4])) else { return };
    let directory = std::env::temp_dir().join(format!("keelstone-flannel-{}", std::process::id()));
    std::fs::create_dir(&directory).unwrap();
    let programs = flannel(&theirs, directory.to_str().unwrap());
    let _running = [W2, W4].map(|machine| (ours.routes(machine, false), ours.proxy(machine), theirs.proxy(machine)));
    for site in [&ours, &theirs] {
        site.reaches("p2", &W2.pod_addresses()[..1], W4);
    }
    assert!(theirs.bed.shell("w2", "ip route get 10.88.4.2").contains("flannel.1"));
    let load = std::fs::read_to_string("/proc/loadavg").unwrap();
    let rounds: Vec<(f64, f64)> = (0..ROUNDS).map(|_| (measure(&ours), measure(&theirs))).collect();
    println!(
        "One TCP connection between two pods, median of {ROUNDS} rounds of {ROUND:?}; load before: {}",
        load.trim()
    );
    println!("keelstone, Gbit/s  {}", spread(rounds.iter().map(|(ours, _)| *ours)));
    println!("flannel, Gbit/s    {}", spread(rounds.iter().map(|(_, theirs)| *theirs)));
    println!("ratio              {}", spread(rounds.iter().map(|(ours, theirs)| ours / theirs)));
    drop(programs);
    std::fs::remove_dir_all(directory).unwrap();
}
