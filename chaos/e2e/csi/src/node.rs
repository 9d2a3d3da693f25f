use std::path::{Path, PathBuf};

use keelstone_plugin_api::csi::{
    NodeExpandVolumeRequest, NodeExpandVolumeResponse, NodeGetCapabilitiesRequest, NodeGetCapabilitiesResponse,
    NodeGetInfoRequest, NodeGetInfoResponse, NodeGetVolumeStatsRequest, NodeGetVolumeStatsResponse,
    NodePublishVolumeRequest, NodePublishVolumeResponse, NodeServiceCapability, NodeStageVolumeRequest,
    NodeStageVolumeResponse, NodeUnpublishVolumeRequest, NodeUnpublishVolumeResponse, NodeUnstageVolumeRequest,
    NodeUnstageVolumeResponse, Topology, VolumeUsage,
    node_server::Node,
    node_service_capability::{Rpc, Type, rpc},
    volume_usage::Unit,
};
use tonic::{Request, Response, Status, async_trait};

use crate::{Answer, Driver, mounts, volumes::Volume};

/// The key in the volume context by which the node marks volumes that live and end with their pod.
const EPHEMERAL: &str = "csi.storage.k8s.io/ephemeral";

fn failed(error: std::io::Error) -> Status {
    Status::internal(error.to_string())
}

impl Driver {
    fn has(&self, at: &Path) -> Result<bool, Status> {
        let state = self.state();
        mounts::has((!self.0.options.mounts).then_some(&state.pretended), at).map_err(failed)
    }

    fn bind(&self, from: &Path, at: &str, read_only: bool) -> Result<(), Status> {
        let mut state = self.state();
        let pretended = (!self.0.options.mounts).then_some(&mut state.pretended);
        mounts::bind(pretended, from, Path::new(at), read_only).map_err(failed)
    }

    fn undo(&self, at: &str) -> Result<(), Status> {
        let mut state = self.state();
        let pretended = (!self.0.options.mounts).then_some(&mut state.pretended);
        mounts::undo(pretended, Path::new(at)).map_err(failed)
    }

    /// The places where it only pretends that something is mounted.
    pub fn pretended(&self) -> Vec<PathBuf> {
        self.state().pretended.keys().cloned().collect()
    }
}

#[async_trait]
impl Node for Driver {
    async fn node_stage_volume(&self, request: Request<NodeStageVolumeRequest>) -> Answer<NodeStageVolumeResponse> {
        let request = request.into_inner();
        self.carry_out("stage", &request.volume_id, || {
            let volume = self.0.volumes.get(&request.volume_id)?;
            if volume.node != self.0.options.node || request.publish_context.get("node") != Some(&volume.node) {
                return Err(Status::failed_precondition("it is not attached to this node"));
            }
            let data = self.0.volumes.data(&request.volume_id);
            self.bind(&data, &request.staging_target_path, false).map(|()| NodeStageVolumeResponse {})
        })
    }

    async fn node_unstage_volume(
        &self,
        request: Request<NodeUnstageVolumeRequest>,
    ) -> Answer<NodeUnstageVolumeResponse> {
        let request = request.into_inner();
        self.carry_out("unstage", &request.volume_id, || {
            let staging = Path::new(&request.staging_target_path);
            if self.state().pretended.values().any(|from| from == staging) {
                return Err(Status::failed_precondition("a pod has it still"));
            }
            self.undo(&request.staging_target_path).map(|()| NodeUnstageVolumeResponse {})
        })
    }

    async fn node_publish_volume(
        &self,
        request: Request<NodePublishVolumeRequest>,
    ) -> Answer<NodePublishVolumeResponse> {
        let request = request.into_inner();
        self.carry_out("publish", &request.volume_id, || {
            let from = match request.volume_context.get(EPHEMERAL).map(String::as_str) {
                Some("true") => {
                    self.0.volumes.put(&request.volume_id, &Volume::default())?;
                    self.0.volumes.data(&request.volume_id)
                }
                _ if !self.has(Path::new(&request.staging_target_path))? => {
                    return Err(Status::failed_precondition("it is not staged"));
                }
                _ => PathBuf::from(&request.staging_target_path),
            };
            self.bind(&from, &request.target_path, request.readonly).map(|()| NodePublishVolumeResponse {})
        })
    }

    async fn node_unpublish_volume(
        &self,
        request: Request<NodeUnpublishVolumeRequest>,
    ) -> Answer<NodeUnpublishVolumeResponse> {
        let request = request.into_inner();
        self.carry_out("unpublish", &request.volume_id, || {
            self.undo(&request.target_path)?;
            if self.0.volumes.get(&request.volume_id).is_ok_and(|volume| volume.bytes == 0) {
                self.0.volumes.remove(&request.volume_id)?;
            }
            Ok(NodeUnpublishVolumeResponse {})
        })
    }

    async fn node_get_volume_stats(
        &self,
        request: Request<NodeGetVolumeStatsRequest>,
    ) -> Answer<NodeGetVolumeStatsResponse> {
        let volume = self.0.volumes.get(&request.into_inner().volume_id)?;
        let (total, unit) = (volume.grown_bytes, Unit::Bytes as i32);
        let usage = vec![VolumeUsage { available: total, total, used: 0, unit }];
        Ok(Response::new(NodeGetVolumeStatsResponse { usage }))
    }

    async fn node_expand_volume(&self, request: Request<NodeExpandVolumeRequest>) -> Answer<NodeExpandVolumeResponse> {
        let request = request.into_inner();
        self.carry_out("grow", &request.volume_id, || {
            let mut volume = self.0.volumes.get(&request.volume_id)?;
            volume.grown_bytes = volume.bytes;
            self.0.volumes.put(&request.volume_id, &volume)?;
            Ok(NodeExpandVolumeResponse { capacity_bytes: volume.bytes })
        })
    }

    async fn node_get_capabilities(
        &self,
        _: Request<NodeGetCapabilitiesRequest>,
    ) -> Answer<NodeGetCapabilitiesResponse> {
        let all = [
            rpc::Type::StageUnstageVolume,
            rpc::Type::GetVolumeStats,
            rpc::Type::ExpandVolume,
            rpc::Type::SingleNodeMultiWriter,
        ];
        let able = |what: rpc::Type| NodeServiceCapability { r#type: Some(Type::Rpc(Rpc { r#type: what as i32 })) };
        Ok(Response::new(NodeGetCapabilitiesResponse { capabilities: all.map(able).into() }))
    }

    async fn node_get_info(&self, _: Request<NodeGetInfoRequest>) -> Answer<NodeGetInfoResponse> {
        let options = &self.0.options;
        let segments = [(format!("{}/node", options.name), options.node.clone())].into();
        Ok(Response::new(NodeGetInfoResponse {
            node_id: options.node.clone(),
            max_volumes_per_node: options.volumes_max,
            accessible_topology: Some(Topology { segments }),
        }))
    }
}
