//! How device plug-ins come: they register at the node's socket, and then say at their own what devices there are, for as long
//! as they are there.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // a leaf: unix sockets are beyond Env's network

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use keelstone_plugin_api::device::{
    device_plugin_client::DevicePluginClient,
    registration_server::{Registration, RegistrationServer},
    Empty, RegisterRequest,
};
use tokio::{net::UnixListener, task::JoinHandle};
use tonic::{transport::Server, Request, Response, Status};

use super::Plugin;
use crate::{agent::Shared, constants::PLUGIN_RETRY_S_MAX, socket};

const FOLDER: &str = "device-plugins";
const SOCKET: &str = "kubelet.sock";
const VERSION: &str = "v1beta1";
const HEALTHY: &str = "Healthy";

/// Where plug-ins register.
struct Door {
    shared: Arc<Shared>,
    dir: PathBuf,
    /// By resource: a plug-in that registers takes the place of the last one.
    followed: Mutex<BTreeMap<String, JoinHandle<()>>>,
}

impl Drop for Door {
    fn drop(&mut self) {
        self.followed.lock().unwrap_or_else(PoisonError::into_inner).values().for_each(JoinHandle::abort);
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
        if version != VERSION {
            return Err(Status::invalid_argument(format!("version {version} is not supported: it is {VERSION} here")));
        }
        if !is_extended(&resource) {
            return Err(Status::invalid_argument(format!("{resource:?} is no name of an extended resource")));
        }
        if endpoint.is_empty() || endpoint.contains('/') {
            return Err(Status::invalid_argument(format!("{endpoint:?} is no name of a socket beside {SOCKET}")));
        }
        let client = DevicePluginClient::new(socket::channel(&self.dir.join(endpoint)));
        let plugin = Plugin { client, options: options.unwrap_or_default(), devices: BTreeMap::new() };
        let task = self.shared.env.spawn(follow(self.shared.clone(), resource.clone(), plugin));
        let mut followed = self.followed.lock().unwrap_or_else(PoisonError::into_inner);
        followed.insert(resource, task).iter().for_each(JoinHandle::abort);
        Ok(Response::new(Empty {}))
    }
}

/// Takes over what a plug-in says of its devices, until it goes.
async fn follow(shared: Arc<Shared>, resource: String, mut plugin: Plugin) {
    let devices = &shared.devices;
    let is_new = devices.state().saved.resources.insert(resource.clone());
    if is_new {
        if let Err(error) = devices.save().await {
            tracing::warn!(resource, %error, "a kind of device cannot be noted");
        }
    }
    let mut told = match plugin.client.list_and_watch(Empty {}).await {
        Ok(told) => told.into_inner(),
        Err(error) => return tracing::warn!(resource, %error, "a device plug-in does not say what it has"),
    };
    tracing::info!(resource, "a device plug-in has come to the node");
    while let Ok(Some(list)) = told.message().await {
        plugin.devices = list.devices.into_iter().map(|device| (device.id, device.health == HEALTHY)).collect();
        devices.state().plugins.insert(resource.clone(), plugin.clone());
        shared.csi.in_use.changed();
    }
    tracing::info!(resource, "a device plug-in has left the node");
    devices.state().plugins.remove(&resource);
    shared.csi.in_use.changed();
}

/// Listens at the node's socket. That it is made anew tells plug-ins to register again.
fn listen(dir: &Path) -> io::Result<UnixListener> {
    fs::create_dir_all(dir)?;
    let own = dir.join(SOCKET);
    match fs::remove_file(&own) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => {
            let (path, _open) = socket::short(&own)?;
            UnixListener::bind(path)
        }
    }
}

pub async fn serve_forever(shared: Arc<Shared>) {
    let dir = shared.csi.paths.dir().join(FOLDER);
    loop {
        match listen(&dir) {
            Ok(listener) => {
                let incoming = async_stream::stream! {
                    loop {
                        yield listener.accept().await.map(|(stream, _)| stream);
                    }
                };
                let door = Door { shared: shared.clone(), dir: dir.clone(), followed: Mutex::default() };
                let served = Server::builder().add_service(RegistrationServer::new(door)).serve_with_incoming(incoming);
                if let Err(error) = served.await {
                    tracing::warn!(%error, "device plug-ins cannot register");
                }
            }
            Err(error) => tracing::warn!(folder = %dir.display(), %error, "device plug-ins cannot register"),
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
