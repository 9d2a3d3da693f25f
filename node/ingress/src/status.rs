//! Writes into the status of Ingresses where they are served. The proxy does it on whose node the addresses are: one at a
//! time, and another one when that is lost.

use k8s_openapi::api::{core::v1::Service, networking::v1::Ingress};
use keelstone_client::{Client, ClientResult, Informer, InformerOptions, Object, Patch, PatchOptions};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep_until};

use crate::{
    constants::PUBLISH_RETRY,
    follow::Cluster,
    publish::{NAMESPACE, SERVICE},
    routes::served,
};

/// Names the node that announces a Service's addresses.
const ANNOUNCED_BY: &str = "keelstone.io/announced-by";

/// Keeps the status of all Ingresses that are served here, for ever.
pub async fn keep(client: &Client, cluster: &Cluster, node: &str) {
    let own = InformerOptions::fields(format!("metadata.name={SERVICE}"));
    let service = Informer::spawn(client.namespaced::<Service>(NAMESPACE), own);
    let (mut ingresses, mut classes) = (cluster.ingresses.store().subscribe(), cluster.classes.store().subscribe());
    let mut changes = service.store().subscribe();
    let mut due = Some(Instant::now());
    loop {
        let turn = async {
            match due {
                Some(due) => sleep_until(due).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            _ = ingresses.next() => due = due.or(Some(Instant::now())),
            _ = classes.next() => due = due.or(Some(Instant::now())),
            _ = changes.next() => due = due.or(Some(Instant::now())),
            () = turn => {
                let service = service.store().get_in(NAMESPACE, SERVICE);
                due = None;
                if let Some(service) = service.filter(|service| service.annotation(ANNOUNCED_BY) == Some(node))
                    && let Err(error) = write(client, cluster, &service).await
                {
                    tracing::info!(%error, "the status of an Ingress is not written yet");
                    due = Some(Instant::now() + PUBLISH_RETRY);
                }
            }
        }
    }
}

async fn write(client: &Client, cluster: &Cluster, service: &Service) -> ClientResult<()> {
    let points = service.status.as_ref().and_then(|status| status.load_balancer.as_ref()?.ingress.as_ref());
    let addresses: Vec<String> = points.into_iter().flatten().filter_map(|point| point.ip.clone()).collect();
    let (ingresses, classes) = (cluster.ingresses.store().list(), cluster.classes.store().list());
    for ingress in served(&ingresses, &classes).into_iter().filter(|ingress| shown(ingress) != addresses) {
        let points: Vec<Value> = addresses.iter().map(|address| json!({"ip": address})).collect();
        let patch = Patch::Merge(json!({
            "metadata": {"uid": ingress.uid()}, "status": {"loadBalancer": {"ingress": points}},
        }));
        let api = client.namespaced::<Ingress>(ingress.namespace());
        match api.patch_status(ingress.name(), &patch, &PatchOptions::default()).await {
            Err(error) if !error.is_not_found() => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

fn shown(ingress: &Ingress) -> Vec<String> {
    let points = ingress.status.as_ref().and_then(|status| status.load_balancer.as_ref()?.ingress.as_ref());
    points.into_iter().flatten().map(|point| point.ip.clone().unwrap_or_default()).collect()
}
