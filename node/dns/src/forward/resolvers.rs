use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
};

use keelstone_env::Env;

use crate::constants::RESOLVERS_MAX;

/// The resolvers for names outside the cluster.
#[derive(Clone, Debug)]
pub enum Resolvers {
    These(Vec<SocketAddr>),
    /// The nameservers of a resolv.conf.
    File(PathBuf),
}

/// With systemd-resolved, /etc/resolv.conf names only its stub on a loopback address. This file has the real ones.
const BEHIND_LOOPBACK: &str = "/run/systemd/resolve/resolv.conf";
const STUB: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 53);

impl Resolvers {
    /// `own` are the addresses of this service. Forwarding to them would be a loop.
    pub(super) async fn read(&self, env: &Env, own: &[SocketAddr]) -> Vec<SocketAddr> {
        match self {
            Self::These(resolvers) => usable(resolvers, own),
            Self::File(path) => {
                let [file, behind] = [text(env, path).await, text(env, Path::new(BEHIND_LOOPBACK)).await];
                choose(named(&file, own), named(&behind, own))
            }
        }
    }
}

pub(super) fn usable(resolvers: &[SocketAddr], own: &[SocketAddr]) -> Vec<SocketAddr> {
    resolvers.iter().copied().filter(|resolver| !own.contains(resolver)).take(RESOLVERS_MAX).collect()
}

/// Resolvers on the loopback count only where there are no others: in a network namespace they are out of reach. The stub
/// of systemd-resolved stands for the resolvers `behind` it.
fn choose(named: Vec<SocketAddr>, behind: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let is_stub = |resolver: &SocketAddr| resolver.ip() == STUB;
    let mut chosen = if named.iter().all(is_stub) && !behind.is_empty() { behind } else { named };
    if chosen.iter().any(|resolver| !resolver.ip().is_loopback()) {
        chosen.retain(|resolver| !resolver.ip().is_loopback());
    }
    chosen.truncate(RESOLVERS_MAX);
    chosen
}

/// Empty if there is no such file.
async fn text(env: &Env, path: &Path) -> String {
    let (disk, path) = (env.disk().clone(), path.to_owned());
    let read = env.offload(move || disk.read(&path)).await;
    String::from_utf8_lossy(&read.unwrap_or_default()).into_owned()
}

/// The nameservers of a resolv.conf, without addresses of this service.
fn named(text: &str, own: &[SocketAddr]) -> Vec<SocketAddr> {
    let is_own = |address: &IpAddr| {
        let serves = |own: &SocketAddr| match address.is_loopback() {
            true => own.port() == 53 && (own.ip() == *address || own.ip().is_unspecified()),
            false => own.ip() == *address,
        };
        address.is_unspecified() || own.iter().any(serves)
    };
    text.lines()
        .filter_map(|line| {
            let mut words = line.split_whitespace();
            (words.next() == Some("nameserver")).then(|| words.next()?.parse().ok())?
        })
        .filter(|address| !is_own(address))
        .map(|address| SocketAddr::new(address, 53))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nameservers_of_this_node_are_left_out() {
        let own = ["10.96.0.10:53".parse().unwrap()];
        let text = "# nameserver 192.0.2.9\nsearch a b\nnameserver 127.0.0.53\n  nameserver\t192.0.2.1 # x\n\
            nameserver 10.96.0.10\nnameserver 0.0.0.0\nnameserver ::1\nnameserver 2001:db8::1\nnameserver x\nnameserver\n\
            nameserver 192.0.2.2\nnameserver 192.0.2.3\noptions ndots:2";
        let named: Vec<_> = choose(named(text, &own), Vec::new()).iter().map(ToString::to_string).collect();
        assert_eq!(named, ["192.0.2.1:53", "[2001:db8::1]:53", "192.0.2.2:53"]);
    }

    #[test]
    fn a_resolver_on_the_loopback_is_asked_unless_it_is_a_stub_or_this_service() {
        for (file, behind, own, asked) in [
            ("127.0.0.1", "", "10.96.0.10:53", "127.0.0.1:53"),
            ("::1", "192.0.2.1", "[::1]:1053", "[::1]:53"),
            ("127.0.0.53", "192.0.2.1", "10.96.0.10:53", "192.0.2.1:53"),
            ("127.0.0.53", "127.0.0.1", "10.96.0.10:53", "127.0.0.1:53"),
            ("127.0.0.53", "", "10.96.0.10:53", "127.0.0.53:53"),
            ("127.0.0.1", "", "127.0.0.1:53", ""),
            ("127.0.0.1", "", "0.0.0.0:53", ""),
        ] {
            let read = |address| named(&format!("nameserver {address}"), &[own.parse().unwrap()]);
            let chosen: String = choose(read(file), read(behind)).iter().map(ToString::to_string).collect();
            assert_eq!(chosen, asked, "{file} {behind} {own}");
        }
    }
}
