//! What the proxy needs of its machine beside its own tables. Other programs change it too, so it is checked again and again.

use std::{collections::BTreeSet, time::Duration};

use crate::{config::ProxyConfig, constants::CHECK_INTERVAL_MS, firewall};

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
        tokio::time::sleep(Duration::from_millis(CHECK_INTERVAL_MS)).await;
    }
}
