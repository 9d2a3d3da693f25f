use keelstone_plugin_api::csi::{
    ControllerExpandVolumeRequest, ControllerExpandVolumeResponse, ControllerGetCapabilitiesRequest,
    ControllerGetCapabilitiesResponse, ControllerPublishVolumeRequest, ControllerPublishVolumeResponse,
    ControllerServiceCapability, ControllerUnpublishVolumeRequest, ControllerUnpublishVolumeResponse,
    CreateVolumeRequest, CreateVolumeResponse, DeleteVolumeRequest, DeleteVolumeResponse, GetCapacityRequest,
    GetCapacityResponse, Volume,
    controller_server::Controller,
    controller_service_capability::{Rpc, Type, rpc},
};
use tonic::{Request, Response, Status, async_trait};

use crate::{Answer, Driver, volumes};

/// The size of a volume if nobody asks for more.
const BYTES_MIN: i64 = 1 << 20;

#[async_trait]
impl Controller for Driver {
    async fn create_volume(&self, request: Request<CreateVolumeRequest>) -> Answer<CreateVolumeResponse> {
        let request = request.into_inner();
        // The name is the same when the call is made again.
        let id = request.name;
        self.carry_out("create", &id, || {
            let bytes = request.capacity_range.map_or(0, |range| range.required_bytes).max(BYTES_MIN);
            let volume = match self.0.volumes.get(&id) {
                Ok(volume) if volume.bytes < bytes => {
                    return Err(Status::already_exists("a smaller one has this name"));
                }
                Ok(volume) => volume,
                Err(_) if bytes > self.0.options.capacity_bytes - self.0.volumes.all_bytes() => {
                    return Err(Status::resource_exhausted("there is no room for it"));
                }
                Err(_) => volumes::Volume { bytes, grown_bytes: bytes, ..volumes::Volume::default() },
            };
            self.0.volumes.put(&id, &volume)?;
            let volume = Volume { capacity_bytes: volume.bytes, volume_id: id.clone(), ..Volume::default() };
            Ok(CreateVolumeResponse { volume: Some(volume) })
        })
    }

    async fn delete_volume(&self, request: Request<DeleteVolumeRequest>) -> Answer<DeleteVolumeResponse> {
        let id = request.into_inner().volume_id;
        self.carry_out("delete", &id, || {
            if let Some(volume) = self.0.volumes.get(&id).ok().filter(|volume| !volume.node.is_empty()) {
                return Err(Status::failed_precondition(format!("{} has it", volume.node)));
            }
            self.0.volumes.remove(&id).map(|()| DeleteVolumeResponse {})
        })
    }

    async fn controller_publish_volume(
        &self,
        request: Request<ControllerPublishVolumeRequest>,
    ) -> Answer<ControllerPublishVolumeResponse> {
        let request = request.into_inner();
        self.carry_out("attach", &request.volume_id, || {
            let mut volume = self.0.volumes.get(&request.volume_id)?;
            if !volume.node.is_empty() && volume.node != request.node_id {
                return Err(Status::failed_precondition(format!("{} has it", volume.node)));
            }
            volume.node.clone_from(&request.node_id);
            self.0.volumes.put(&request.volume_id, &volume)?;
            let publish_context = [("node".to_owned(), request.node_id.clone())].into();
            Ok(ControllerPublishVolumeResponse { publish_context })
        })
    }

    async fn controller_unpublish_volume(
        &self,
        request: Request<ControllerUnpublishVolumeRequest>,
    ) -> Answer<ControllerUnpublishVolumeResponse> {
        let request = request.into_inner();
        self.carry_out("detach", &request.volume_id, || {
            if let Ok(mut volume) = self.0.volumes.get(&request.volume_id)
                && (volume.node == request.node_id || request.node_id.is_empty())
            {
                volume.node.clear();
                self.0.volumes.put(&request.volume_id, &volume)?;
            }
            Ok(ControllerUnpublishVolumeResponse {})
        })
    }

    async fn get_capacity(&self, _: Request<GetCapacityRequest>) -> Answer<GetCapacityResponse> {
        let available_capacity = (self.0.options.capacity_bytes - self.0.volumes.all_bytes()).max(0);
        Ok(Response::new(GetCapacityResponse { available_capacity, maximum_volume_size: None }))
    }

    async fn controller_get_capabilities(
        &self,
        _: Request<ControllerGetCapabilitiesRequest>,
    ) -> Answer<ControllerGetCapabilitiesResponse> {
        let all = [
            rpc::Type::CreateDeleteVolume,
            rpc::Type::PublishUnpublishVolume,
            rpc::Type::GetCapacity,
            rpc::Type::ExpandVolume,
            rpc::Type::SingleNodeMultiWriter,
        ];
        let able =
            |what: rpc::Type| ControllerServiceCapability { r#type: Some(Type::Rpc(Rpc { r#type: what as i32 })) };
        Ok(Response::new(ControllerGetCapabilitiesResponse { capabilities: all.map(able).into() }))
    }

    async fn controller_expand_volume(
        &self,
        request: Request<ControllerExpandVolumeRequest>,
    ) -> Answer<ControllerExpandVolumeResponse> {
        let request = request.into_inner();
        self.carry_out("enlarge", &request.volume_id, || {
            let mut volume = self.0.volumes.get(&request.volume_id)?;
            volume.bytes = volume.bytes.max(request.capacity_range.map_or(0, |range| range.required_bytes));
            self.0.volumes.put(&request.volume_id, &volume)?;
            Ok(ControllerExpandVolumeResponse { capacity_bytes: volume.bytes, node_expansion_required: true })
        })
    }
}
