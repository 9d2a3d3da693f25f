//! Writes the packet filters of a cluster's faults, and keeps a process for each delay on each host.

use std::{
    io,
    path::Path,
    time::{Duration, Instant},
};

use keelstone_link::{Delay, Link};
use keelstone_programs::{ip, run};

use super::{
    list::Fault,
    rules::{delay_device, filters},
};
use crate::{Error, network, process::Processes, rootless, spec::ClusterSpec};

/// In the names of the processes that delay packets.
const DELAY_MARK: &str = "-delay-";
const START_TIME_MAX: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub fn apply(dir: &Path, spec: &ClusterSpec, processes: &Processes, faults: &[Fault]) -> io::Result<()> {
    // From the outside, the cluster is stopped or being deleted, and its filters go with its namespaces.
    if spec.network.is_none() || rootless::is_outside(spec, processes) {
        return Ok(());
    }
    let (bridge, _) = network::names(dir);
    let mut unused: Vec<_> = processes.names().into_iter().filter(|name| name.contains(DELAY_MARK)).collect();
    for filter in filters(&bridge, spec, faults) {
        let namespace = filter.worker.map_or("/proc/self/ns/net".into(), |name| network::namespace_file(dir, name));
        // A stopped cluster has no namespaces.
        if !namespace.exists() {
            continue;
        }
        let enter = format!("--net={}", namespace.display());
        for delay_ms in filter.delays_ms {
            let name = format!("{}{DELAY_MARK}{delay_ms}ms", filter.worker.unwrap_or("masters"));
            start_delay(processes, &name, &enter, &delay_device(&bridge, delay_ms), delay_ms)?;
            unused.retain(|other| *other != name);
        }
        run("nsenter", &[&enter, "--", "nft", "-f", "-"], &filter.table)?;
    }
    processes.stop(&unused);
    Ok(())
}

fn start_delay(processes: &Processes, name: &str, enter: &str, device: &str, delay_ms: u64) -> io::Result<()> {
    let show = [enter, "--", "ip", "link", "show", "up", "dev", device];
    let is_up = || run("nsenter", &show, "").is_ok_and(|shown| !shown.is_empty());
    if is_up() {
        return Ok(());
    }
    // A process without its device is in a namespace that `up` has replaced.
    processes.stop(&[name.to_owned()]);
    let program = std::env::current_exe()?.display().to_string();
    let arguments = [enter, "--", &program, "delay-packets", device, &delay_ms.to_string()].map(str::to_owned);
    processes.start(name, Path::new("nsenter"), &arguments)?;
    let begun = Instant::now();
    while !is_up() {
        if processes.running(name).is_none() || begun.elapsed() > START_TIME_MAX {
            let log = processes.log(name);
            return Err(io::Error::other(format!("{name} failed to start; its log is {}", log.display())));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Makes `device`, and serves it until `stop`.
pub async fn delay_packets(device: &str, delay_ms: u64, stop: impl std::future::Future) -> Result<(), Error> {
    let delay = Delay::default();
    delay.set(Duration::from_millis(delay_ms));
    let _link = Link::loopback(device, &delay).map_err(|error| Error::Failed(format!("/dev/net/tun: {error}")))?;
    // No route leads back through this device, and a master's packets come from the machine's own addresses. The kernel
    // accepts both only with these settings, and on a device that has an address.
    for (setting, value) in [("rp_filter", "2"), ("accept_local", "1")] {
        std::fs::write(format!("/proc/sys/net/ipv4/conf/{device}/{setting}"), value)?;
    }
    ip(&["address", "add", "127.0.87.0/32", "dev", device])?;
    ip(&["link", "set", device, "up"])?;
    stop.await;
    Ok(())
}
