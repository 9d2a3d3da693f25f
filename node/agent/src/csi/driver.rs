//! One storage driver of this node, at its socket.

use std::{future::Future, path::Path, time::Duration};

use keelstone_plugin_api::csi::{
    NodeExpandVolumeRequest, NodeGetCapabilitiesRequest, NodeGetInfoRequest, NodeGetInfoResponse,
    NodeGetVolumeStatsRequest, NodePublishVolumeRequest, NodeStageVolumeRequest, NodeUnpublishVolumeRequest,
    NodeUnstageVolumeRequest, VolumeUsage, node_client::NodeClient, node_service_capability,
};
use tonic::{Code, Response, Status, transport::Channel};

use crate::{constants::CSI_CALL_S_MAX, socket};

/// The optional capabilities that a driver has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Abilities {
    pub stages: bool,
    pub expands: bool,
    pub counts: bool,
    /// The driver tells one writing pod from several on the same node.
    pub tells_writers: bool,
    /// The driver itself gives volumes to the pod's group.
    pub gives_groups: bool,
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum CallError {
    /// The driver has refused, and changed nothing.
    #[error("{}", said(.0))]
    Refused(Status),
    /// The driver may still be working on the call, or may have completed it.
    #[error("{}", said(.0))]
    Unclear(Status),
}

impl CallError {
    pub fn code(&self) -> Code {
        let (Self::Refused(status) | Self::Unclear(status)) = self;
        status.code()
    }
}

/// As clients of gRPC show it.
fn said(status: &Status) -> String {
    format!("rpc error: code = {:?} desc = {}", status.code(), status.message())
}

/// Codes after which nobody knows whether the call was, or will be, carried out.
fn is_unclear(code: Code) -> bool {
    matches!(
        code,
        Code::Cancelled | Code::DeadlineExceeded | Code::Unavailable | Code::ResourceExhausted | Code::Aborted
    )
}

#[derive(Clone, Debug)]
pub struct Driver {
    pub can: Abilities,
    channel: Channel,
}

async fn call<T>(work: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, CallError> {
    let answered = tokio::time::timeout(Duration::from_secs(CSI_CALL_S_MAX), work).await;
    match answered.unwrap_or_else(|_| Err(Status::deadline_exceeded("the driver does not answer"))) {
        Ok(answer) => Ok(answer.into_inner()),
        Err(status) if is_unclear(status.code()) => Err(CallError::Unclear(status)),
        Err(status) => Err(CallError::Refused(status)),
    }
}

impl Driver {
    /// Asks the driver at `socket` what it can do.
    ///
    /// # Errors
    /// If it does not answer.
    pub async fn meet(socket: &Path) -> Result<Self, CallError> {
        use node_service_capability::{Type, rpc::Type as Does};
        let mut driver = Self { can: Abilities::default(), channel: socket::channel(socket) };
        let said = call(driver.node().node_get_capabilities(NodeGetCapabilitiesRequest {})).await?;
        let does: Vec<i32> =
            said.capabilities.iter().filter_map(|c| c.r#type.map(|Type::Rpc(rpc)| rpc.r#type)).collect();
        let does = |what: Does| does.contains(&(what as i32));
        driver.can = Abilities {
            stages: does(Does::StageUnstageVolume),
            expands: does(Does::ExpandVolume),
            counts: does(Does::GetVolumeStats),
            tells_writers: does(Does::SingleNodeMultiWriter),
            gives_groups: does(Does::VolumeMountGroup),
        };
        Ok(driver)
    }

    fn node(&self) -> NodeClient<Channel> {
        NodeClient::new(self.channel.clone())
    }

    pub async fn info(&self) -> Result<NodeGetInfoResponse, CallError> {
        call(self.node().node_get_info(NodeGetInfoRequest {})).await
    }

    pub async fn stage(&self, request: NodeStageVolumeRequest) -> Result<(), CallError> {
        call(self.node().node_stage_volume(request)).await.map(drop)
    }

    pub async fn publish(&self, request: NodePublishVolumeRequest) -> Result<(), CallError> {
        call(self.node().node_publish_volume(request)).await.map(drop)
    }

    pub async fn unpublish(&self, handle: &str, target: &Path) -> Result<(), CallError> {
        let request =
            NodeUnpublishVolumeRequest { volume_id: handle.to_owned(), target_path: target.display().to_string() };
        call(self.node().node_unpublish_volume(request)).await.map(drop)
    }

    pub async fn unstage(&self, handle: &str, staging: &Path) -> Result<(), CallError> {
        let staging_target_path = staging.display().to_string();
        let request = NodeUnstageVolumeRequest { volume_id: handle.to_owned(), staging_target_path };
        call(self.node().node_unstage_volume(request)).await.map(drop)
    }

    pub async fn expand(&self, request: NodeExpandVolumeRequest) -> Result<(), CallError> {
        call(self.node().node_expand_volume(request)).await.map(drop)
    }

    pub async fn usage(&self, handle: &str, target: &Path) -> Result<Vec<VolumeUsage>, CallError> {
        let request = NodeGetVolumeStatsRequest {
            volume_id: handle.to_owned(),
            volume_path: target.display().to_string(),
            staging_target_path: String::new(),
        };
        call(self.node().node_get_volume_stats(request)).await.map(|said| said.usage)
    }
}
