use std::sync::Arc;

use keelstone_env::{ClientTls, TlsConnector, TlsFiles};
use serde_json::{Value, json};
use tokio::sync::OnceCell;

use crate::{backend::Backend, state::State, webhook::Target};

/// A group version that another API server serves.
pub struct Remote {
    pub group: String,
    pub version: String,
    /// As its APIService says.
    pub is_available: bool,
    target: Result<Target, String>,
    is_unverified: bool,
    tls: OnceCell<Arc<dyn TlsConnector>>,
}

impl Remote {
    /// `None` for an APIService of this server itself.
    pub fn read(service: &Value) -> Option<Self> {
        let spec = &service["spec"];
        if !spec["service"].is_object() {
            return None;
        }
        let text = |field: &str| spec[field].as_str().unwrap_or_default();
        let mut conditions = service["status"]["conditions"].as_array().into_iter().flatten();
        Some(Self {
            group: text("group").to_owned(),
            version: text("version").to_owned(),
            is_available: conditions.any(|c| c["type"] == "Available" && c["status"] == "True"),
            target: Target::read(&json!({"service": spec["service"], "caBundle": spec["caBundle"]})),
            is_unverified: spec["insecureSkipTLSVerify"] == true,
            tls: OnceCell::new(),
        })
    }

    /// Where it lists its resources.
    pub fn path(&self) -> String {
        format!("/apis/{}/{}", self.group, self.version)
    }

    /// The endpoints of the aggregated server, in the order in which they are tried.
    ///
    /// # Errors
    /// The reason why the server has no endpoint.
    pub async fn backends(&self, state: &State) -> Result<Vec<Backend>, String> {
        let target = self.target.as_ref().map_err(Clone::clone)?;
        let tls = self.tls.get_or_try_init(|| self.connector(state, target)).await?;
        let backend = |(host, port)| Backend {
            host,
            port,
            tls: Some(tls.clone()),
            server_name: Some(target.server_name.clone()),
            common_name: None,
        };
        Ok(target.addresses(&state.env, &state.lister).await?.into_iter().map(backend).collect())
    }

    /// This server shows its certificate: by that the other one believes whose requests these are.
    async fn connector(&self, state: &State, target: &Target) -> Result<Arc<dyn TlsConnector>, String> {
        let client = state.config.aggregation_client();
        let identity = client.and_then(|(client, _)| client.identity.clone());
        // The authority is the APIService's own.
        let files = client.and_then(|(_, files)| files).map(|files| TlsFiles { ca: None, ..files.clone() });
        let env = state.env.with_tls_files(files.as_ref());
        let tls = env.tls();
        let made = if self.is_unverified {
            tls.unverified_as(identity.as_ref())
        } else {
            let ca = target.trusted(&state.env).await?;
            tls.client(&ClientTls { ca, identity, alpn: vec!["http/1.1".into()] })
        };
        made.map_err(|error| error.to_string())
    }
}
