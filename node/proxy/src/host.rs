//! What the proxy needs of its machine beside its own tables. Other programs change it too, so it is checked again and again.
#![allow(clippy::disallowed_methods)] // a leaf: it changes settings of the kernel

use std::{collections::BTreeSet, fs, io, path::Path, time::Duration};

use crate::{
    config::ProxyConfig,
    constants::{CHECK_INTERVAL_MS, CONNTRACK_ENTRIES_MAX, CONNTRACK_ENTRIES_MIN, CONNTRACK_ENTRIES_PER_CORE},
    firewall,
};

/// The module `nf_conntrack` brings its settings when the proxy writes its first table.
const SETTINGS: &str = "/proc/sys/net/netfilter";

/// Settings for TCP connections, each with the kernel's default and the value that takes its place.
const TCP: [(&str, &str, &str); 3] = [
    // kube-proxy's time-outs: a half-closed connection keeps its translation for an hour, a silent one for a day.
    ("nf_conntrack_tcp_timeout_close_wait", "60", "3600"),
    ("nf_conntrack_tcp_timeout_established", "432000", "86400"),
    // Else a segment outside the window is not translated back, and the client's answer to it resets the connection.
    ("nf_conntrack_tcp_be_liberal", "0", "1"),
];

/// Keeps the machine fit for the traffic of pods until it is dropped.
pub async fn keep(config: ProxyConfig) {
    for chain in firewall::closed_chains().await {
        tracing::warn!(chain, "a chain of nftables drops forwarded packets by default: accept the pods' range in it");
    }
    let mut told = BTreeSet::new();
    loop {
        let obstacles = firewall::open(&config).await;
        for obstacle in obstacles.difference(&told) {
            tracing::warn!(obstacle, "the machine's firewall cuts off the pods of this node");
        }
        told = obstacles;
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        // The table is the whole machine's, and read-only in a network namespace.
        if let Err(error) = raise_conntrack(Path::new(SETTINGS), cores) {
            tracing::debug!(%error, "failed to raise the size of the conntrack table");
        }
        if let Err(error) = tune_tcp(Path::new(SETTINGS)) {
            tracing::debug!(%error, "failed to change the TCP conntrack settings");
        }
        tokio::time::sleep(Duration::from_millis(CHECK_INTERVAL_MS)).await;
    }
}

/// Makes room in the kernel's table of connections: when it is full, new ones are dropped. A larger table stays.
fn raise_conntrack(settings: &Path, cores: usize) -> io::Result<()> {
    let entries = cores.saturating_mul(CONNTRACK_ENTRIES_PER_CORE).clamp(CONNTRACK_ENTRIES_MIN, CONNTRACK_ENTRIES_MAX);
    for (name, least) in [("nf_conntrack_max", entries), ("nf_conntrack_buckets", entries / 4)] {
        let now: usize = fs::read_to_string(settings.join(name))?.trim().parse().map_err(io::Error::other)?;
        // 0: no limit.
        if (1..least).contains(&now) {
            fs::write(settings.join(name), least.to_string())?;
        }
    }
    Ok(())
}

/// Replaces the kernel's defaults; other values are the operator's, and stay.
fn tune_tcp(settings: &Path) -> io::Result<()> {
    for (name, default, value) in TCP {
        if fs::read_to_string(settings.join(name))?.trim() == default {
            fs::write(settings.join(name), value)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_of_connections_grows_with_the_processors_and_never_shrinks() {
        let dir = std::env::temp_dir().join(format!("keelstone-conntrack-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        let files = ["nf_conntrack_max", "nf_conntrack_buckets"].map(|name| dir.join(name));
        for (cores, before, after) in [
            (1, "7680", ["131072", "32768"]),
            (8, "65536", ["262144", "65536"]),
            (33, "65536", ["1048576", "262144"]),
            (8, "999999", ["999999", "999999"]),
            (8, "0", ["0", "0"]),
        ] {
            files.iter().for_each(|file| fs::write(file, before).unwrap());
            raise_conntrack(&dir, cores).unwrap();
            assert_eq!(files.each_ref().map(|file| fs::read_to_string(file).unwrap()), after);
        }
        fs::remove_dir_all(dir).unwrap();
    }

    #[test]
    fn defaults_for_tcp_are_replaced_and_an_operators_value_stays() {
        let dir = std::env::temp_dir().join(format!("keelstone-tcp-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        let files = TCP.map(|(name, ..)| dir.join(name));
        files.iter().zip(["60\n", "7200\n", "0\n"]).for_each(|(file, before)| fs::write(file, before).unwrap());
        tune_tcp(&dir).unwrap();
        assert_eq!(files.map(|file| fs::read_to_string(file).unwrap()), ["3600", "7200\n", "1"]);
        fs::remove_dir_all(dir).unwrap();
    }
}
