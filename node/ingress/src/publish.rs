//! Says in the API where this proxy is: an EndpointSlice of its own stands behind one Service of type LoadBalancer, which
//! all proxies of the cluster share, as pods stand behind others. So the Service's address leads to a node with a proxy.

use std::net::IpAddr;

use keelstone_client::{Client, ClientResult, DeleteOptions, DynamicObject, ListOptions, Patch, PatchOptions};
use keelstone_machinery::gvk::GroupVersionResource;
use serde_json::{Value, json};

use crate::{
    constants::{PUBLISH_EVERY, PUBLISH_RETRY},
    routes::{CONTROLLER, DEFAULT_CLASS},
};

pub const NAMESPACE: &str = "kube-system";
pub const SERVICE: &str = "keelstone-ingress";
const CLASS: &str = "keelstone";
/// On a proxy's slice. Masters let proxies list all certificates for as long as a slice of an earlier release lacks it.
const READS_NAMED_SECRETS: &str = "keelstone.io/reads-named-secrets";

/// Where a proxy is.
#[derive(Clone, Debug)]
pub struct ProxyAddress {
    pub node: String,
    pub address: IpAddr,
    pub http_port: u16,
    pub https_port: u16,
}

fn class(is_default: bool) -> Value {
    let annotations = json!({DEFAULT_CLASS: is_default.to_string()});
    json!({"apiVersion": "networking.k8s.io/v1", "kind": "IngressClass",
        "metadata": {"name": CLASS, "annotations": annotations}, "spec": {"controller": CONTROLLER}})
}

/// Traffic stays on the node that it comes to, so that a proxy sees its clients' own addresses.
fn service() -> Value {
    json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": SERVICE, "namespace": NAMESPACE},
        "spec": {"type": "LoadBalancer", "externalTrafficPolicy": "Local", "ports": [
            {"name": "http", "port": 80}, {"name": "https", "port": 443}]}})
}

impl ProxyAddress {
    fn slice_name(&self) -> String {
        format!("{SERVICE}-{}", self.node)
    }

    /// `node` is the uid of the node's object: the slice goes with it.
    fn slice(&self, node: &str, is_ready: bool) -> Value {
        let owner = json!({"apiVersion": "v1", "kind": "Node", "name": self.node, "uid": node});
        json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
        "metadata": {
            "name": self.slice_name(), "namespace": NAMESPACE, "ownerReferences": [owner],
            "labels": {"kubernetes.io/service-name": SERVICE, "endpointslice.kubernetes.io/managed-by": SERVICE},
            "annotations": {READS_NAMED_SECRETS: "true"},
        },
        "addressType": if self.address.is_ipv4() { "IPv4" } else { "IPv6" },
        "endpoints": [{
            "addresses": [self.address.to_string()], "nodeName": self.node,
            "conditions": {"ready": is_ready, "serving": true, "terminating": !is_ready},
        }],
        "ports": [
            {"name": "http", "port": self.http_port, "protocol": "TCP"},
            {"name": "https", "port": self.https_port, "protocol": "TCP"},
        ]})
    }
}

fn resource(group: &str, plural: &str) -> GroupVersionResource {
    GroupVersionResource::new(group, "v1", plural)
}

/// Keeps what is said true, for ever.
pub async fn keep(client: &Client, proxy: &ProxyAddress) {
    loop {
        let pause = match publish(client, proxy).await {
            Ok(()) => PUBLISH_EVERY,
            Err(error) => {
                tracing::info!(%error, "failed to publish this proxy's address; will retry");
                PUBLISH_RETRY
            }
        };
        tokio::time::sleep(pause).await;
    }
}

async fn publish(client: &Client, proxy: &ProxyAddress) -> ClientResult<()> {
    let classes = client.dynamic(&resource("networking.k8s.io", "ingressclasses"));
    if classes.get_opt(CLASS).await?.is_none() {
        let others = classes.list_all(&ListOptions::default()).await?.items;
        let has_default = others.iter().any(|class| class.0["metadata"]["annotations"][DEFAULT_CLASS] == "true");
        there(classes.create(&class(!has_default).into()).await)?;
    }
    let services = client.dynamic(&resource("", "services")).within(NAMESPACE);
    if services.get_opt(SERVICE).await?.is_none() {
        there(services.create(&service().into()).await)?;
    }
    set_ready(client, proxy, true).await
}

/// Others may have been faster.
fn there(created: ClientResult<DynamicObject>) -> ClientResult<()> {
    match created {
        Err(error) if !error.is_already_exists() => Err(error),
        _ => Ok(()),
    }
}

/// Says whether new connections may come here.
///
/// # Errors
/// The API's.
pub async fn set_ready(client: &Client, proxy: &ProxyAddress, is_ready: bool) -> ClientResult<()> {
    let node = client.dynamic(&resource("", "nodes")).get(&proxy.node).await?;
    let wanted = proxy.slice(node.0["metadata"]["uid"].as_str().unwrap_or_default(), is_ready);
    let slices = client.dynamic(&resource("discovery.k8s.io", "endpointslices")).within(NAMESPACE);
    let Some(known) = slices.get_opt(&proxy.slice_name()).await? else {
        return there(slices.create(&wanted.into()).await);
    };
    let differs = ["endpoints", "ports"].iter().any(|field| known.0[*field] != wanted[*field])
        || known.0["metadata"]["annotations"][READS_NAMED_SECRETS] != "true"
        || known.0["metadata"]["ownerReferences"][0]["uid"] != wanted["metadata"]["ownerReferences"][0]["uid"];
    if differs {
        slices.patch(&proxy.slice_name(), &Patch::Merge(wanted), &PatchOptions::default()).await?;
    }
    Ok(())
}

/// Takes back what was said of this proxy.
///
/// # Errors
/// The API's.
pub async fn withdraw(client: &Client, proxy: &ProxyAddress) -> ClientResult<()> {
    let slices = client.dynamic(&resource("discovery.k8s.io", "endpointslices")).within(NAMESPACE);
    match slices.delete(&proxy.slice_name(), &DeleteOptions::default()).await {
        Err(error) if !error.is_not_found() => Err(error),
        _ => Ok(()),
    }
}
