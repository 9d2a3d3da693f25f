//! All hosts of a run and the network between them.

use std::{
    fs,
    net::Ipv4Addr,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use keelstone_link::Delay;

use crate::{
    Failure, Outcome, clock,
    constants::{BRIDGE, CLIENTS_MAX, DISK_BYTES, HOSTS_MAX, client_address, host_address},
    disk::Disk,
    faulty::FaultyDisk,
    firewall::Firewall,
    host::Host,
    isolation::require,
    mounts::Mounts,
    network, shell, tool,
};

/// The optional equipment of the hosts.
#[derive(Clone, Copy, Debug, Default)]
pub struct BedOptions {
    /// A filesystem of its own for each: for full disks and losses of power.
    pub own_disks: bool,
    /// Cables that can be slow: every frame goes through this process.
    pub slow_links: bool,
    /// Disks that can be slow to sync, or fail to: every file goes through this process.
    pub faulty_disks: bool,
    /// Wall clocks that can lie.
    pub clocks: bool,
}

#[derive(Debug)]
pub struct Bed {
    pub hosts: Vec<Arc<Host>>,
    firewall: Mutex<Firewall>,
}

impl Bed {
    /// Makes the bridge and the hosts; the hosts in `plain` get no disks and clocks of their own. Call it inside
    /// [`crate::isolation::enter`]. Temporary files go below `work`, logs below `run`.
    ///
    /// # Errors
    /// [`Failure::Impossible`]: a program is missing, or the kernel refuses.
    pub fn make(work: &Path, run: &Path, names: &[String], plain: &[String], options: BedOptions) -> Outcome<Self> {
        if names.len() + plain.len() > HOSTS_MAX {
            return Err(Failure::impossible(format!("at most {HOSTS_MAX} hosts")));
        }
        require(&["ip", "nft", "nsenter", "tc"])?;
        if options.own_disks {
            require(&["mkfs.ext4", "mount", "umount"])?;
        }
        network::create_bridge(client_address(0), (1..u32::from(CLIENTS_MAX)).map(client_address))?;
        fs::create_dir_all(run.join("logs"))?;
        let mut hosts = Vec::new();
        // Else a container of a worker, with its copy of all mounts, would keep the disk of a master that lost its power.
        let hidden: Vec<PathBuf> = names.iter().flat_map(|n| ["front", "disk"].map(|d| work.join(n).join(d))).collect();
        let plainly = BedOptions { slow_links: options.slow_links, ..BedOptions::default() };
        let all = names.iter().map(|n| (n, options, false)).chain(plain.iter().map(|n| (n, plainly, true)));
        for (i, (name, options, plain)) in all.enumerate() {
            let mut host = make_host(work, run, name, i, options)?;
            host.mounts = plain.then(|| Mounts::without(&hidden)).transpose()?;
            hosts.push(Arc::new(host));
        }
        Ok(Self { hosts, firewall: Mutex::new(Firewall::default()) })
    }

    pub fn host(&self, name: &str) -> Option<&Arc<Host>> {
        self.hosts.iter().find(|h| h.name == name)
    }

    pub fn addresses(&self) -> Vec<Ipv4Addr> {
        self.hosts.iter().map(|h| h.address).collect()
    }

    /// Gives the clients a second cable to each host. It bypasses the bridge, so that the faults of the network affect
    /// only the traffic between hosts.
    ///
    /// # Errors
    /// The kernel refuses.
    pub fn connect_clients_directly(&self) -> Outcome<()> {
        let routes = (0..u32::from(CLIENTS_MAX)).map(|i| format!("route add {} dev clients\n", client_address(i)));
        let inside = format!("link set clients up\n{}", routes.collect::<String>());
        for (i, host) in self.hosts.iter().enumerate() {
            let (name, address) = (&host.name, host.address);
            let outside = format!(
                "link add direct{i} up type veth peer name clients netns {name}\nroute add {address} dev direct{i}\n"
            );
            tool(&["ip", "-batch", "-"], Some(&outside))?;
            tool(&["ip", "-n", name, "-batch", "-"], Some(&inside))?;
        }
        Ok(())
    }

    /// Sets a host's port on the bridge up or down.
    ///
    /// # Errors
    /// There is no such host, or the kernel refuses.
    pub fn set_link(&self, name: &str, is_up: bool) -> Outcome<()> {
        let i = self
            .hosts
            .iter()
            .position(|h| h.name == name)
            .ok_or_else(|| Failure::impossible(format!("no host {name}")))?;
        shell(&["ip", "link", "set", &port_name(i), if is_up { "up" } else { "down" }]).map(drop)
    }

    /// Takes the network away, so that the run can make another bed.
    ///
    /// # Errors
    /// The kernel refuses.
    pub fn remove(self) -> Outcome<()> {
        for (i, host) in self.hosts.iter().enumerate() {
            network::disconnect(&host.name, &port_name(i))?;
        }
        shell(&["ip", "link", "del", BRIDGE]).map(drop)
    }

    pub fn firewall(&self) -> MutexGuard<'_, Firewall> {
        self.firewall.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The bridge's end of the `i`th host's cable.
fn port_name(i: usize) -> String {
    format!("port{i}")
}

fn make_host(work: &Path, run: &Path, name: &str, i: usize, options: BedOptions) -> Outcome<Host> {
    let address = host_address(i);
    let delay = options.slow_links.then(Delay::default);
    let link = network::connect(name, &port_name(i), address, delay.as_ref())?;
    let folder = work.join(name);
    let data = folder.join("disk");
    fs::create_dir_all(&data)?;
    let disk = match options.own_disks {
        true => Some(Disk::make(&folder.join("disk.img"), &data, DISK_BYTES)?),
        false => None,
    };
    let front = folder.join("front");
    let faulty = match options.faulty_disks {
        true => Some(FaultyDisk::mount(&data, &front)?),
        false => None,
    };
    let root = if faulty.is_some() { front } else { data };
    let clock_file = folder.join("clock");
    clock::set(&clock_file, 0.0)?;
    Ok(Host {
        name: name.to_owned(),
        address,
        data: root.join("data"),
        log: run.join("logs").join(format!("{name}.log")),
        disk,
        faulty,
        delay,
        clock: clock::library().filter(|_| options.clocks).map(|library| (library, clock_file)),
        mounts: None,
        link,
        process: Mutex::new(None),
    })
}
