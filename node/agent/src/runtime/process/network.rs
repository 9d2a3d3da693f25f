//! A pod's network namespace: a veth pair to the node's bridge, by iproute2.

use std::io;

use keelstone_programs::ip;

pub struct Network {
    bridge: String,
    /// `10.88.11`: the node's addresses are `<prefix>.1` (the bridge) to `<prefix>.254`.
    prefix: String,
}

/// A short name that is the same for the same sandbox (interfaces have at most 15 letters): FNV-1a.
fn short(name: &str) -> String {
    let hash = name.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |h, b| (h ^ u64::from(b)).wrapping_mul(0x0100_0000_01b3));
    format!("{:08x}", hash as u32 ^ (hash >> 32) as u32)
}

/// The name of a sandbox's network namespace.
pub fn namespace_of(sandbox: &str) -> String {
    format!("ks-{}", short(sandbox))
}

/// The interface on the bridge that leads to a namespace.
fn port_of(namespace: &str) -> String {
    format!("v{}", namespace.trim_start_matches("ks-"))
}

/// False once a machine that was started anew has lost the namespace; the host's own (no name) is always there.
pub fn exists(namespace: &str) -> bool {
    namespace.is_empty() || std::path::Path::new("/run/netns").join(namespace).exists()
}

impl Network {
    pub fn new(bridge: &str, pod_cidr: &str) -> Self {
        let address = pod_cidr.split('/').next().unwrap_or_default();
        let prefix = address.rsplit_once('.').map_or(address, |(prefix, _)| prefix);
        Self { bridge: bridge.to_owned(), prefix: prefix.to_owned() }
    }

    /// Makes a namespace for the sandbox and connects it; returns its name and the pod's address.
    ///
    /// # Errors
    /// If the machine does not allow it, or all addresses are taken. Nothing is left behind.
    pub fn connect(&self, sandbox: &str, taken: &[String]) -> io::Result<(String, String)> {
        let candidates = (2..=254).map(|n| format!("{}.{n}", self.prefix));
        let address = candidates.into_iter().find(|a| !taken.contains(a));
        let address = address.ok_or_else(|| io::Error::other("no pod address is free"))?;
        let namespace = namespace_of(sandbox);
        self.ensure_bridge()?;
        let connected = self.wire(&namespace, &address);
        if connected.is_err() {
            self.disconnect(&namespace);
        }
        connected.map(|()| (namespace, address))
    }

    /// An existing bridge may be incomplete: the previous agent may have stopped between any two steps.
    fn ensure_bridge(&self) -> io::Result<()> {
        if ip(&["link", "show", &self.bridge]).is_err() {
            ip(&["link", "add", &self.bridge, "type", "bridge"])?;
        }
        ip(&["addr", "replace", &format!("{}.1/24", self.prefix), "dev", &self.bridge])?;
        ip(&["link", "set", &self.bridge, "up"]).map(drop)
    }

    fn wire(&self, namespace: &str, address: &str) -> io::Result<()> {
        let outside = port_of(namespace);
        // An interrupted start may have left both behind.
        self.disconnect(namespace);
        ip(&["netns", "add", namespace])?;
        ip(&["link", "add", &outside, "type", "veth", "peer", "name", "eth0", "netns", namespace])?;
        ip(&["link", "set", &outside, "master", &self.bridge, "up"])?;
        ip(&["-n", namespace, "addr", "add", &format!("{address}/24"), "dev", "eth0"])?;
        ip(&["-n", namespace, "link", "set", "eth0", "up"])?;
        ip(&["-n", namespace, "link", "set", "lo", "up"])?;
        ip(&["-n", namespace, "route", "add", "default", "via", &format!("{}.1", self.prefix)]).map(drop)
    }

    /// Takes a namespace away, with its end of the bridge. Idempotent.
    pub fn disconnect(&self, namespace: &str) {
        if !namespace.is_empty() {
            // The kernel would remove the port only later, and its name and address may be needed now.
            let _ = ip(&["link", "del", &port_of(namespace)]);
            let _ = ip(&["netns", "del", namespace]);
        }
    }
}
