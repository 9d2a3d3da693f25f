use std::{collections::BTreeMap, net::Ipv4Addr, sync::Arc, time::Duration};

use keelstone_env::Env;
use keelstone_machinery::{meta, status::ApiResult};
use keelstone_storage::{Encryption, WriteKeys};
use keelstone_store_client::EtcdKv;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::ApiCaller;
use crate::{
    constants::{IDENTITY_INTERVAL, IDENTITY_RENEWAL_INTERVAL, IDENTITY_TTL_S, IDENTITY_TTL_SLACKS},
    state::State,
};

const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases";
const LABEL: &str = "apiserver.kubernetes.io/identity";
const LABEL_VALUE: &str = "kube-apiserver";
/// Where the master listens, as `ip:port`.
const ADDRESS: &str = "keelstone.io/advertise-address";
/// Set by masters that have the Node authorizer. Others let nodes in by their old grant.
const NODE_AUTHORIZER: &str = "keelstone.io/node-authorizer";
/// Set by masters that know the rights `secrets/ingress` and `secrets/tls`. Others let ingress proxies read all Secrets.
const INGRESS_AUTHORIZER: &str = "keelstone.io/ingress-authorizer";
/// The ids of the encryption keys with which the master writes.
const WRITE_KEYS: &str = "keelstone.io/write-keys";
/// The lease's `renewTime`, from masters that report their keys and serve `pods/network`. A master that is rolled back to
/// release 0.2 keeps the annotations that it finds, so they count only while this is current.
const ANNOTATED_AT: &str = "keelstone.io/annotated-at";

/// A master's address in the `kubernetes` Service.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MasterAddress {
    pub port: u16,
    pub ip: Ipv4Addr,
}

/// Says through a Lease that this master lives, and watches the others' leases. Whether one is still renewed
/// is judged by this master's own monotonic clock, so wall clocks may differ.
pub struct Masters {
    env: Env,
    kv: Arc<dyn EtcdKv>,
    name: String,
    address: Option<String>,
    /// Lease name: the renewal last seen, and when it was first seen.
    seen: BTreeMap<String, (String, Instant)>,
    /// The answer to the last renewal. No other writes this Lease, so it is read only after a failure.
    own: Option<Value>,
    renewal_due: Instant,
    all_authorize_nodes: bool,
    all_authorize_ingress: bool,
    encryption: Encryption,
    write_keys: Vec<(String, Option<WriteKeys>)>,
}

impl Masters {
    pub fn new(state: &State) -> Self {
        let config = &state.config;
        Self {
            env: state.env.clone(),
            kv: state.kv.clone(),
            name: config.name.clone(),
            address: Some(format!("{}:{}", config.advertise_host, config.advertise_port)),
            seen: BTreeMap::new(),
            own: None,
            renewal_due: state.env.now(),
            all_authorize_nodes: false,
            all_authorize_ingress: false,
            encryption: config.encryption.clone(),
            write_keys: Vec::new(),
        }
    }

    /// Leaves the address out of further renewals, so that every master takes it out of the `kubernetes` Service.
    pub fn withdraw_address(&mut self) {
        (self.address, self.renewal_due) = (None, self.env.now());
    }

    /// Renews this master's lease if that is due, and makes it if it is not there.
    ///
    /// # Errors
    /// The API's.
    pub async fn renew(&mut self, caller: &ApiCaller) -> ApiResult<()> {
        if self.own.is_some() && self.env.now() < self.renewal_due {
            return Ok(());
        }
        // All masters renew in the same round, so that their writes share a sync. A round may begin a little early.
        let pause = self.env.aligned(IDENTITY_RENEWAL_INTERVAL, IDENTITY_RENEWAL_INTERVAL);
        self.renewal_due = self.env.now() + pause.saturating_sub(IDENTITY_INTERVAL / 4);
        let name = format!("apiserver-{}", self.name);
        let path = format!("{LEASES}/{name}");
        let renewed = meta::now_micro_time(self.env.wall_now());
        let write_keys = json!(self.encryption.write_keys()).to_string();
        let known = if self.own.is_some() { self.own.take() } else { caller.read(&path).await? };
        let Some(mut lease) = known else {
            let mut lease = json!({
                "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
                "metadata": {
                    "name": name, "namespace": "kube-system",
                    "labels": {LABEL: LABEL_VALUE, "kubernetes.io/hostname": self.name},
                    "annotations": {NODE_AUTHORIZER: "true", INGRESS_AUTHORIZER: "true", WRITE_KEYS: write_keys, ANNOTATED_AT: renewed},
                },
                "spec": {"holderIdentity": name, "leaseDurationSeconds": IDENTITY_TTL_S, "renewTime": renewed},
            });
            meta::set_annotation(&mut lease, ADDRESS, self.address.as_deref());
            return caller.create(LEASES, &lease).await.map(|_| ());
        };
        // One empty entry removes them all. They would be over a third of each write.
        lease["metadata"]["managedFields"] = json!([{}]);
        lease["spec"]["renewTime"] = json!(renewed);
        lease["spec"]["leaseDurationSeconds"] = json!(IDENTITY_TTL_S);
        meta::set_annotation(&mut lease, ADDRESS, self.address.as_deref());
        meta::set_annotation(&mut lease, NODE_AUTHORIZER, Some("true"));
        meta::set_annotation(&mut lease, INGRESS_AUTHORIZER, Some("true"));
        meta::set_annotation(&mut lease, WRITE_KEYS, Some(&write_keys));
        meta::set_annotation(&mut lease, ANNOTATED_AT, Some(&renewed));
        meta::set_label(&mut lease, LABEL, Some(LABEL_VALUE));
        self.own = Some(caller.update(&path, &lease).await?);
        Ok(())
    }

    /// The masters whose leases are being renewed, this one among them, in order.
    ///
    /// # Errors
    /// The API's.
    pub async fn live(&mut self, caller: &ApiCaller) -> ApiResult<Vec<MasterAddress>> {
        let list =
            caller.read(&format!("{LEASES}?labelSelector={LABEL}%3D{LABEL_VALUE}")).await?.unwrap_or(Value::Null);
        let leases: Vec<&Value> = list["items"].as_array().into_iter().flatten().collect();
        let now = self.env.now();
        self.seen.retain(|name, _| leases.iter().any(|l| meta::name(l) == name));
        let ttl = Duration::from_secs(IDENTITY_TTL_S.unsigned_abs()).max(IDENTITY_TTL_SLACKS * self.kv.slack());
        let mut live = Vec::new();
        self.all_authorize_nodes = !leases.is_empty();
        self.all_authorize_ingress = !leases.is_empty();
        self.write_keys.clear();
        for lease in leases {
            let renewed = lease.pointer("/spec/renewTime").and_then(Value::as_str).unwrap_or_default();
            let seen = self.seen.entry(meta::name(lease).to_owned()).or_insert_with(|| (renewed.to_owned(), now));
            if seen.0 != renewed {
                *seen = (renewed.to_owned(), now);
            }
            if now - seen.1 <= ttl {
                live.extend(meta::annotation(lease, ADDRESS).and_then(parse_address));
                self.all_authorize_nodes &= meta::annotation(lease, NODE_AUTHORIZER) == Some("true");
                self.all_authorize_ingress &= meta::annotation(lease, INGRESS_AUTHORIZER) == Some("true");
                let keys = meta::annotation(lease, WRITE_KEYS)
                    .filter(|_| meta::annotation(lease, ANNOTATED_AT) == Some(renewed));
                let keys = keys.and_then(|text| serde_json::from_str(text).ok());
                let name = meta::name(lease);
                self.write_keys.push((name.strip_prefix("apiserver-").unwrap_or(name).to_owned(), keys));
            }
        }
        live.sort();
        live.dedup();
        Ok(live)
    }

    /// The masters that were live at the last check, with the keys that they write with.
    pub fn write_keys(&self) -> &[(String, Option<WriteKeys>)] {
        &self.write_keys
    }

    /// True if all masters that were live at the last check serve `pods/network`, which came in one release with their keys.
    pub fn all_serve_network_view(&self) -> bool {
        !self.write_keys.is_empty() && self.write_keys.iter().all(|(_, keys)| keys.is_some())
    }

    /// True if all masters that were live at the last check have the Node authorizer.
    pub fn all_authorize_nodes(&self) -> bool {
        self.all_authorize_nodes
    }

    /// True if all masters that were live at the last check let ingress proxies read single Secrets.
    pub fn all_authorize_ingress(&self) -> bool {
        self.all_authorize_ingress
    }
}

fn parse_address(text: &str) -> Option<MasterAddress> {
    let (ip, port) = text.rsplit_once(':')?;
    Some(MasterAddress { ip: ip.parse().ok()?, port: port.parse().ok()? })
}
