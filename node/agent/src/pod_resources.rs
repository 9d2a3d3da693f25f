//! The socket `pod-resources/kubelet.sock`, at which exporters of GPU metrics and Multus ask which container has which device.

/// The contract's messages, compiled from `proto/pod_resources.proto`.
pub mod pb {
    #![allow(clippy::all, missing_docs, dead_code)]
    tonic::include_proto!("v1");
}

use std::{sync::Arc, time::Duration};

use k8s_openapi::api::core::v1::{Container, Pod};
use keelstone_client::Object;
use pb::pod_resources_lister_server::{PodResourcesLister, PodResourcesListerServer};
use tonic::{Request, Response, Status, transport::Server};

use crate::{agent::Shared, cgroups::amounts::is_sidecar, constants::PLUGIN_RETRY_S_MAX, devices};

const FOLDER: &str = "pod-resources";

type Answer<T> = Result<Response<T>, Status>;

struct Lister(Arc<Shared>);

impl Lister {
    /// Init containers that end are left out: their devices pass to the others.
    fn of(&self, pod: &Pod) -> pb::PodResources {
        let sidecars = pod.spec.iter().flat_map(|spec| spec.init_containers.iter().flatten()).filter(|c| is_sidecar(c));
        let containers = sidecars.chain(pod.spec.iter().flat_map(|spec| &spec.containers));
        let resources = |container: &Container| pb::ContainerResources {
            name: container.name.clone(),
            devices: self.0.devices.of_container(pod.uid(), &container.name),
            dynamic_resources: self.0.claims.of_container(pod, container),
        };
        let (name, namespace) = (pod.name().into(), pod.namespace().into());
        pb::PodResources { name, namespace, containers: containers.map(resources).collect() }
    }
}

#[tonic::async_trait]
impl PodResourcesLister for Lister {
    async fn list(&self, _: Request<pb::ListPodResourcesRequest>) -> Answer<pb::ListPodResourcesResponse> {
        let active = self.0.pods().into_iter().filter(|pod| !self.0.has_ended(pod.uid()));
        Ok(Response::new(pb::ListPodResourcesResponse { pod_resources: active.map(|pod| self.of(&pod)).collect() }))
    }

    async fn get_allocatable_resources(
        &self,
        _: Request<pb::AllocatableResourcesRequest>,
    ) -> Answer<pb::AllocatableResourcesResponse> {
        Ok(Response::new(pb::AllocatableResourcesResponse { devices: self.0.devices.healthy() }))
    }

    async fn get(&self, request: Request<pb::GetPodResourcesRequest>) -> Answer<pb::GetPodResourcesResponse> {
        let pb::GetPodResourcesRequest { pod_name, pod_namespace } = request.into_inner();
        let pod = self.0.pod_named(&pod_namespace, &pod_name);
        let pod =
            pod.ok_or_else(|| Status::not_found(format!("pod {pod_name} in namespace {pod_namespace} not found")))?;
        Ok(Response::new(pb::GetPodResourcesResponse { pod_resources: Some(self.of(&pod)) }))
    }
}

pub async fn serve_forever(shared: Arc<Shared>) {
    let dir = shared.csi.paths.dir().join(FOLDER);
    loop {
        let served = async {
            let incoming = devices::listen(&dir)?;
            let server = Server::builder().add_service(PodResourcesListerServer::new(Lister(shared.clone())));
            server.serve_with_incoming(incoming).await.map_err(std::io::Error::other)
        };
        if let Err(error) = served.await {
            tracing::warn!(folder = %dir.display(), %error, "the pod resources API is not available");
        }
        tokio::time::sleep(Duration::from_secs(PLUGIN_RETRY_S_MAX)).await;
    }
}
