use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
};

use keelstone_plugin_api::{
    csi::{controller_server::ControllerServer, identity_server::IdentityServer, node_server::NodeServer},
    registration::{
        InfoRequest, PluginInfo, RegistrationStatus, RegistrationStatusResponse,
        registration_server::{Registration, RegistrationServer},
    },
};
use tokio::net::UnixListener;
use tokio_stream::wrappers::UnixListenerStream;
use tonic::{Request, Response, async_trait, transport::Server};

use crate::{Answer, Driver};

/// Listens at a socket, in the place of what an earlier process has left there.
fn listen(socket: &Path) -> io::Result<UnixListenerStream> {
    if let Some(folder) = socket.parent() {
        fs::create_dir_all(folder)?;
    }
    match fs::remove_file(socket) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    Ok(UnixListenerStream::new(UnixListener::bind(socket)?))
}

/// Stands for a registrar beside the driver.
struct Registrar {
    name: String,
    endpoint: PathBuf,
    said: Arc<Mutex<Vec<RegistrationStatus>>>,
}

#[async_trait]
impl Registration for Registrar {
    async fn get_info(&self, _: Request<InfoRequest>) -> Answer<PluginInfo> {
        Ok(Response::new(PluginInfo {
            r#type: "CSIPlugin".into(),
            name: self.name.clone(),
            endpoint: self.endpoint.display().to_string(),
            supported_versions: vec!["1.0.0".into()],
        }))
    }

    async fn notify_registration_status(
        &self,
        request: Request<RegistrationStatus>,
    ) -> Answer<RegistrationStatusResponse> {
        self.said.lock().unwrap_or_else(PoisonError::into_inner).push(request.into_inner());
        Ok(Response::new(RegistrationStatusResponse {}))
    }
}

impl Driver {
    /// Serves the driver at a socket, until it is dropped.
    ///
    /// # Errors
    /// If it cannot listen there.
    pub async fn serve(&self, socket: &Path) -> io::Result<()> {
        let services = Server::builder()
            .add_service(IdentityServer::new(self.clone()))
            .add_service(ControllerServer::new(self.clone()))
            .add_service(NodeServer::new(self.clone()));
        services.serve_with_incoming(listen(socket)?).await.map_err(io::Error::other)
    }

    /// Registers the driver at `endpoint` (as the node knows it) through a socket in the node's folder, until it is dropped.
    /// `said` is what the node answers.
    ///
    /// # Errors
    /// If it cannot listen there.
    pub async fn register(
        &self,
        socket: &Path,
        endpoint: &Path,
        said: Arc<Mutex<Vec<RegistrationStatus>>>,
    ) -> io::Result<()> {
        let registrar = Registrar { name: self.0.options.name.clone(), endpoint: endpoint.to_owned(), said };
        let server = Server::builder().add_service(RegistrationServer::new(registrar));
        server.serve_with_incoming(listen(socket)?).await.map_err(io::Error::other)
    }
}
