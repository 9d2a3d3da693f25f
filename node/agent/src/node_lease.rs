//! The node's Lease: the heartbeat that tells the control plane that the node is alive.

use std::{sync::Arc, time::Duration};

use k8s_openapi::{
    api::{
        coordination::v1::{Lease, LeaseSpec},
        core::v1::Node,
    },
    apimachinery::pkg::apis::meta::v1::{ManagedFieldsEntry, MicroTime, ObjectMeta, OwnerReference},
};
use keelstone_client::Object;
use keelstone_env::fault::{self, Point};

use crate::{agent::Shared, node_status::now, retry::Retry};

const LEASE_NAMESPACE: &str = "kube-node-lease";
/// Nodes renew at multiples of this time, so that their writes share the syncs of the masters' logs.
const RENEWAL_GRID: Duration = Duration::from_millis(500);
/// A period up to this is its own grid: only small clusters have one, whose renewals all fit into one sync.
const SHORT_PERIOD_MAX: Duration = Duration::from_secs(2);

/// Renews the node's lease, its heartbeat; the control plane takes a lease that is too old for a dead node.
pub async fn renew_forever(shared: Arc<Shared>) {
    let period = shared.config.lease_renew_period;
    let (mut written, mut retry, mut renewed) = (None, Retry::within(period), shared.env.now());
    loop {
        let pause = match renew(&shared, written.take()).await {
            Ok(lease) => {
                (written, retry) = (Some(lease), Retry::within(period));
                if std::mem::replace(&mut renewed, shared.env.now()).elapsed() > period * 3 / 2 {
                    shared.heartbeat_resumed.notify_one();
                }
                shared.env.aligned(period, if period <= SHORT_PERIOD_MAX { period } else { RENEWAL_GRID })
            }
            Err(error) => {
                tracing::debug!(%error, "the node's lease could not be renewed and will be retried");
                retry.pause(&shared.env)
            }
        };
        tokio::time::sleep(pause).await;
    }
}

/// `written` is the answer to the last renewal. Nobody else writes the lease, so it is read only after a failure.
async fn renew(shared: &Shared, written: Option<Lease>) -> keelstone_client::ClientResult<Lease> {
    let name = &shared.config.node_name;
    let api = shared.client.namespaced::<Lease>(LEASE_NAMESPACE);
    let renewed = Some(MicroTime(now(shared)));
    fault::pause(Point::AgentLease).await;
    let known = if written.is_some() { written } else { api.get_opt(name).await? };
    let is_new = known.is_none();
    let mut lease = known.unwrap_or_else(|| {
        let (name, namespace) = (Some(name.clone()), Some(LEASE_NAMESPACE.into()));
        Lease { metadata: ObjectMeta { name, namespace, ..ObjectMeta::default() }, spec: None }
    });
    // The lease goes with its Node. The first renewal often comes before that is registered.
    if lease.metadata.owner_references.as_ref().is_none_or(Vec::is_empty) {
        let node = shared.client.resource::<Node>().get_opt(name).await?;
        let owner = node.map(|node| OwnerReference {
            api_version: "v1".into(),
            kind: "Node".into(),
            name: name.clone(),
            uid: node.uid().to_owned(),
            ..OwnerReference::default()
        });
        lease.metadata.owner_references = owner.map(|owner| vec![owner]);
    }
    // One empty entry removes them all. They would be over a third of each write.
    lease.metadata.managed_fields = (!is_new).then(|| vec![ManagedFieldsEntry::default()]);
    let spec = lease.spec.get_or_insert_with(LeaseSpec::default);
    spec.renew_time = renewed;
    spec.holder_identity = Some(name.clone());
    spec.lease_duration_seconds = Some(shared.config.lease_duration_s);
    match is_new {
        true => api.create(&lease).await,
        false => api.update(&lease).await,
    }
}
