//! How device plug-ins come: they register at the node's socket or as other [`crate::plugins`] do, and then say at their own what devices there are, for as long
//! as they are there.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // a leaf: unix sockets are beyond Env's network

use std::{
    collections::BTreeMap,
    fs, io,
    os::unix::fs::FileTypeExt,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use futures::Stream;
use keelstone_http2::AnyAuthority;
use keelstone_plugin_api::device::{
    DevicePluginOptions, Empty, RegisterRequest,
    device_plugin_client::DevicePluginClient,
    registration_server::{Registration, RegistrationServer},
};
use tokio::net::{UnixListener, UnixStream};
use tonic::{Request, Response, Status, transport::Server};

use super::{Plugin, call};
use crate::{agent::Shared, constants::PLUGIN_RETRY_S_MAX, socket};

const FOLDER: &str = "device-plugins";
const SOCKET: &str = "kubelet.sock";
const VERSION: &str = "v1beta1";
const HEALTHY: &str = "Healthy";

/// Where plug-ins register.
struct Door {
    shared: Arc<Shared>,
    dir: PathBuf,
}

impl Drop for Door {
    fn drop(&mut self) {
        self.shared.devices.state().followed.values().for_each(|(_, task)| task.abort());
    }
}

/// Whether the resource has a domain of its own: the resources of Kubernetes are no devices.
fn is_extended(resource: &str) -> bool {
    let parts = resource.split_once('/');
    parts.is_some_and(|(domain, name)| !domain.is_empty() && !name.is_empty() && !domain.ends_with("kubernetes.io"))
}

#[tonic::async_trait]
impl Registration for Door {
    async fn register(&self, request: Request<RegisterRequest>) -> Result<Response<Empty>, Status> {
        let RegisterRequest { version, endpoint, resource_name: resource, options } = request.into_inner();
        if endpoint.is_empty() || endpoint.contains('/') {
            return Err(Status::invalid_argument(format!(
                "{endpoint:?} is not the name of a socket in the same directory as {SOCKET}"
            )));
        }
        let connected = connect(&self.shared, &resource, &[version], &self.dir.join(endpoint), options);
        connected.map(|()| Response::new(Empty {})).map_err(Status::invalid_argument)
    }
}

/// Takes on the plug-in at a socket. `options` count only if it does not tell them there.
///
/// # Errors
/// If the node has none of its versions, or the resource is none that a plug-in may offer.
pub fn connect(
    shared: &Arc<Shared>,
    resource: &str,
    versions: &[String],
    socket: &Path,
    options: Option<DevicePluginOptions>,
) -> Result<(), String> {
    if !versions.iter().any(|version| version == VERSION) {
        return Err(format!("version {} is not supported: expected {VERSION}", versions.join(", ")));
    }
    if !is_extended(resource) {
        return Err(format!("{resource:?} is not a valid extended resource name"));
    }
    let client = DevicePluginClient::new(socket::channel(socket));
    let plugin = Plugin { client, options: options.unwrap_or_default(), devices: BTreeMap::new() };
    let task = shared.tasks.spawn(follow(shared.clone(), resource.to_owned(), plugin));
    let earlier = shared.devices.state().followed.insert(resource.to_owned(), (socket.to_owned(), task));
    earlier.iter().for_each(|(_, task)| task.abort());
    Ok(())
}

/// Forgets the plug-in whose socket has gone, unless another has taken its place.
pub fn disconnect(shared: &Shared, resource: &str, socket: &Path) {
    let mut state = shared.devices.state();
    if let Some((_, task)) = state.followed.get(resource).filter(|(at, _)| at == socket) {
        task.abort();
        state.plugins.remove(resource);
        shared.csi.in_use.changed();
    }
}

/// Takes over what a plug-in says of its devices, until it goes.
async fn follow(shared: Arc<Shared>, resource: String, mut plugin: Plugin) {
    let devices = &shared.devices;
    let is_new = devices.state().saved.resources.insert(resource.clone());
    if is_new && let Err(error) = devices.save().await {
        tracing::warn!(resource, %error, "failed to record a device resource");
    }
    if let Ok(options) = call(plugin.client.get_device_plugin_options(Empty {})).await {
        plugin.options = options;
    }
    let mut told = match plugin.client.list_and_watch(Empty {}).await {
        Ok(told) => told.into_inner(),
        Err(error) => return tracing::warn!(resource, %error, "failed to list the devices of a device plugin"),
    };
    tracing::info!(resource, "a device plugin has registered");
    while let Ok(Some(list)) = told.message().await {
        plugin.devices = list.devices.into_iter().map(|device| (device.id, device.health == HEALTHY)).collect();
        shared.report_again(&devices.update(&resource, &plugin));
        shared.csi.in_use.changed();
    }
    tracing::info!(resource, "a device plugin has disconnected");
    devices.state().plugins.remove(&resource);
    shared.csi.in_use.changed();
}

/// Listens at the node's socket in a folder. Some plug-ins register again when that is made anew, others when their own has gone: so all
/// sockets of the folder are removed.
pub fn listen(dir: &Path) -> io::Result<impl Stream<Item = io::Result<AnyAuthority<UnixStream>>> + use<>> {
    fs::create_dir_all(dir)?;
    for entry in fs::read_dir(dir)?.flatten() {
        if entry.file_name() == SOCKET || entry.file_type().is_ok_and(|kind| kind.is_socket()) {
            // Its plug-in may have been quicker; what is still in the way fails the bind.
            let _ = fs::remove_file(entry.path());
        }
    }
    let (path, _open) = socket::short(&dir.join(SOCKET))?;
    let listener = UnixListener::bind(path)?;
    Ok(async_stream::stream! {
        loop {
            yield listener.accept().await.map(|(stream, _)| AnyAuthority::new(stream));
        }
    })
}

pub async fn serve_forever(shared: Arc<Shared>) {
    let dir = shared.csi.paths.dir().join(FOLDER);
    loop {
        match listen(&dir) {
            Ok(incoming) => {
                let door = Door { shared: shared.clone(), dir: dir.clone() };
                let served = Server::builder().add_service(RegistrationServer::new(door)).serve_with_incoming(incoming);
                if let Err(error) = served.await {
                    tracing::warn!(%error, "device plugins cannot register");
                }
            }
            Err(error) => tracing::warn!(folder = %dir.display(), %error, "device plugins cannot register"),
        }
        tokio::time::sleep(Duration::from_secs(PLUGIN_RETRY_S_MAX)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_of_their_own_are_devices() {
        let are = ["example.com/gpu", "cpu", "kubernetes.io/x", "node.kubernetes.io/x", "/x"].map(is_extended);
        assert_eq!(are, [true, false, false, false, false]);
    }
}
