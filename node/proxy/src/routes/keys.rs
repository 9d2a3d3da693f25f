//! WireGuard's keys. A private key is only in the kernel. The public key of a node is in an annotation of its Node,
//! which no other node can write, and those of the masters are in annotations of one Lease.

use std::{fmt, io, net::IpAddr};

use base64::{Engine, prelude::BASE64_STANDARD};
use k8s_openapi::api::{coordination::v1::Lease, core::v1::Node};
use keelstone_client::{Client, ClientResult, Patch, PatchOptions};
use keelstone_env::Env;
use serde::Serialize;
use serde_json::{Value, json};

use super::{ip, plan::Device, wireguard::WireGuard};
use crate::constants::WIREGUARD_KEY_S_MAX;

pub const NODE_ANNOTATION: &str = "keelstone.io/wireguard-key";
/// The API server's role `keelstone:node-services` names this Lease.
pub const MASTERS_LEASE: &str = "keelstone-pod-network";
pub const MASTERS_NAMESPACE: &str = "kube-system";
/// The device's alias is this and the time, so that a key ages across restarts of the process.
const ALIAS: &str = "key-since-";

/// A public key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Key(pub [u8; 32]);

impl Key {
    pub fn read(text: &str) -> Option<Self> {
        BASE64_STANDARD.decode(text).ok()?.try_into().ok().map(Self)
    }
}

impl fmt::Display for Key {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&BASE64_STANDARD.encode(self.0))
    }
}

pub fn master_annotation(address: IpAddr) -> String {
    format!("keelstone.io/wireguard-{}-key", address.to_string().replace(':', "-"))
}

/// Whether the key of the device that `ip link show` has listed is due for a new one.
pub fn is_old(link: &Value, now_unix_s: i64) -> bool {
    let since = link["ifalias"].as_str().and_then(|alias| alias.strip_prefix(ALIAS)?.parse::<i64>().ok());
    since.is_none_or(|since| since.abs_diff(now_unix_s) >= WIREGUARD_KEY_S_MAX)
}

/// Gives the device a new private key, and returns the public one.
pub async fn renew(env: &Env) -> io::Result<Option<Key>> {
    let mut private = [0; 32];
    env.random().fill(&mut private);
    let set = move || -> io::Result<_> {
        let mut device = WireGuard::open()?;
        device.set_key(&private)?;
        Ok(device.read()?.0)
    };
    let key = env.offload(set).await?;
    ip::batch("ip", format!("link set {} alias {ALIAS}{}\n", Device::WireGuard.name(), env.unix_time_s())).await?;
    Ok(key)
}

/// Publishes the key of a node; `None` withdraws it.
pub async fn publish_node(client: &Client, name: &str, key: Option<Key>) -> ClientResult<()> {
    let patch = Patch::Merge(annotated(NODE_ANNOTATION, key));
    client.resource::<Node>().patch(name, &patch, &PatchOptions::default()).await.map(drop)
}

/// Publishes the key of a master; `None` withdraws it.
pub async fn publish_master(client: &Client, address: IpAddr, key: Option<Key>) -> ClientResult<()> {
    let leases = client.namespaced::<Lease>(MASTERS_NAMESPACE);
    if leases.get_opt(MASTERS_LEASE).await?.is_none() {
        let mut lease = Lease::default();
        lease.metadata.name = Some(MASTERS_LEASE.into());
        match leases.create(&lease).await {
            Err(error) if !error.is_already_exists() => return Err(error),
            _ => {}
        }
    }
    let patch = Patch::Merge(annotated(&master_annotation(address), key));
    leases.patch(MASTERS_LEASE, &patch, &PatchOptions::default()).await.map(drop)
}

fn annotated(annotation: &str, key: Option<Key>) -> Value {
    json!({"metadata": {"annotations": {annotation: key.map(|key| key.to_string())}}})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_32_bytes_in_base64_are_a_key() {
        assert_eq!(Key::read(&Key([7; 32]).to_string()), Some(Key([7; 32])));
        assert_eq!(["", "?", "AAAA"].map(Key::read), [None; 3]);
    }

    #[test]
    fn a_key_is_old_at_its_limit_and_if_its_age_is_unknown() {
        let (link, limit) = (json!({"ifalias": "key-since-1000000"}), WIREGUARD_KEY_S_MAX as i64);
        assert_eq!([limit - 1, limit, -limit].map(|age| is_old(&link, 1_000_000 + age)), [false, true, true]);
        assert!(is_old(&json!({}), 0));
    }
}
