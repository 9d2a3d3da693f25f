//! One driver of claimed devices, at its socket.

use std::{collections::BTreeMap, path::Path, time::Duration};

use http::uri::PathAndQuery;
use keelstone_env::Env;
use keelstone_plugin_api::dra::{
    Claim, NodePrepareResourceResponse, NodePrepareResourcesRequest, NodePrepareResourcesResponse,
    NodeUnprepareResourceResponse, NodeUnprepareResourcesRequest, NodeUnprepareResourcesResponse,
};
use keelstone_plugin_api::dra_health::{NodeWatchResourcesRequest, NodeWatchResourcesResponse};
use prost::Message;
use tokio::sync::watch;
use tonic::{Code, Request, Status, client::Grpc, transport::Channel};
use tonic_prost::ProstCodec;

use super::{
    health::{Health, Reports},
    held::Device,
};
use crate::{
    constants::{CLAIM_CALL_S_MAX, DEVICE_HEALTH_RETRY_S},
    socket,
};

/// The API versions that drivers say they serve, the newest first. Both have the same messages.
const VERSIONS: [(&str, &str); 2] = [
    ("v1.DRAPlugin", "/k8s.io.kubelet.pkg.apis.dra.v1.DRAPlugin/"),
    ("v1beta1.DRAPlugin", "/k8s.io.kubelet.pkg.apis.dra.v1beta1.DRAPlugin/"),
];
/// Likewise for the optional service that reports the devices' health.
const HEALTH_VERSIONS: [(&str, &str); 2] = [
    ("v1.DRAResourceHealth", "/v1.DRAResourceHealth/NodeWatchResources"),
    ("v1alpha1.DRAResourceHealth", "/v1alpha1.DRAResourceHealth/NodeWatchResources"),
];

#[derive(Clone)]
pub struct Driver {
    channel: Channel,
    service: &'static str,
    /// The task that fills it ends with the last clone.
    reports: watch::Receiver<Reports>,
}

impl Driver {
    /// # Errors
    /// If it serves no version that is known here.
    pub fn new(env: &Env, socket: &Path, versions: &[String]) -> Result<Self, String> {
        let newest = |known: [(&str, &'static str); 2]| {
            known
                .into_iter()
                .find_map(|(version, path)| versions.iter().any(|served| served == version).then_some(path))
        };
        let service = newest(VERSIONS).ok_or_else(|| format!("none of the versions {versions:?} is supported"))?;
        let (channel, (told, reports)) = (socket::channel(socket), watch::channel(Reports::default()));
        if let Some(path) = newest(HEALTH_VERSIONS) {
            let (own_env, channel) = (env.clone(), channel.clone());
            env.spawn(async move {
                tokio::select! {
                    biased;
                    () = told.closed() => {}
                    () = follow_health(&own_env, channel, path, &told) => {}
                }
            });
        }
        Ok(Self { channel, service, reports })
    }

    pub fn health(&self, device: &Device, env: &Env) -> Health {
        self.reports.borrow().of(&device.pool, &device.name, env.now())
    }

    /// Makes a claim's devices ready.
    ///
    /// # Errors
    /// If the driver fails: the call may be made again.
    pub async fn prepare(&self, claim: &Claim) -> Result<Vec<Device>, String> {
        const CALL: &str = "NodePrepareResources";
        let request = NodePrepareResourcesRequest { claims: vec![claim.clone()] };
        let answer: NodePrepareResourcesResponse = self.call(CALL, request).await?;
        let NodePrepareResourceResponse { devices, error } = of_claim(CALL, answer.claims, claim)?;
        done(CALL, claim, &error)?;
        let device = |device: keelstone_plugin_api::dra::Device| Device {
            requests: device.request_names,
            cdi_ids: device.cdi_device_ids,
            pool: device.pool_name,
            name: device.device_name,
            share_id: device.share_id,
        };
        Ok(devices.into_iter().map(device).collect())
    }

    /// Takes a claim's devices back.
    ///
    /// # Errors
    /// If the driver fails: the call is to be made again.
    pub async fn unprepare(&self, claim: &Claim) -> Result<(), String> {
        const CALL: &str = "NodeUnprepareResources";
        let request = NodeUnprepareResourcesRequest { claims: vec![claim.clone()] };
        let answer: NodeUnprepareResourcesResponse = self.call(CALL, request).await?;
        let NodeUnprepareResourceResponse { error } = of_claim(CALL, answer.claims, claim)?;
        done(CALL, claim, &error)
    }

    async fn call<Q, A>(&self, name: &str, request: Q) -> Result<A, String>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let path = PathAndQuery::try_from(format!("{}{name}", self.service)).map_err(|error| error.to_string())?;
        let mut client = Grpc::new(self.channel.clone());
        let work = async {
            client.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
            client.unary(Request::new(request), path, ProstCodec::<Q, A>::default()).await
        };
        let answered = tokio::time::timeout(Duration::from_secs(CLAIM_CALL_S_MAX), work).await;
        let answered = answered.unwrap_or_else(|_| Err(Status::deadline_exceeded("the driver does not answer")));
        let said =
            |status: Status| format!("{name}: rpc error: code = {:?} desc = {}", status.code(), status.message());
        answered.map(tonic::Response::into_inner).map_err(said)
    }
}

async fn follow_health(env: &Env, channel: Channel, path: &'static str, reports: &watch::Sender<Reports>) {
    let mut client = Grpc::new(channel);
    loop {
        let followed = async {
            client.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
            let (request, path) = (Request::new(NodeWatchResourcesRequest {}), PathAndQuery::from_static(path));
            let mut stream = client.server_streaming(request, path, ProstCodec::default()).await?.into_inner();
            while let Some(NodeWatchResourcesResponse { devices }) = stream.message().await? {
                reports.send_modify(|reports| reports.add(devices, env.now()));
            }
            Ok::<_, Status>(())
        };
        let ended = followed.await;
        reports.send_replace(Reports::default());
        tracing::debug!(?ended, "a DRA driver no longer reports the health of its devices");
        if ended.is_err_and(|status| status.code() == Code::Unimplemented) {
            return;
        }
        tokio::time::sleep(Duration::from_secs(DEVICE_HEALTH_RETRY_S)).await;
    }
}

fn of_claim<T>(call: &str, mut answers: BTreeMap<String, T>, claim: &Claim) -> Result<T, String> {
    answers.remove(&claim.uid).ok_or_else(|| format!("{call} skipped ResourceClaim {}", claim.name))
}

fn done(call: &str, claim: &Claim, error: &str) -> Result<(), String> {
    match error.is_empty() {
        true => Ok(()),
        false => Err(format!("{call} failed for ResourceClaim {}: {error}", claim.name)),
    }
}
