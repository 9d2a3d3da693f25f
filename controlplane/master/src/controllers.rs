//! The work of the master that leads the controllers.

use std::path::PathBuf;

use bytes::Bytes;
use http_body_util::Full;
use keelstone_access::User;
use keelstone_apiserver::RunningApiServer;
use keelstone_client::{Client, InProcess};
use keelstone_controllers::{ControllersConfig, Keys, Selection, manifests, run_selected};
use keelstone_env::Env;
use keelstone_runtime::{LeaderContext, SharedInformers};
use tokio::sync::watch;

#[derive(Clone)]
pub struct Controllers {
    pub config: ControllersConfig,
    pub selection: Selection,
    pub manifests_dir: Option<PathBuf>,
    pub keys: watch::Receiver<Keys>,
    /// This master's name.
    pub host: String,
    pub admin: Client,
}

/// Manifests may hold any object. The client works only within this process, so no certificate needs its rights.
pub fn admin(env: &Env, api: &RunningApiServer) -> Client {
    let user = User { name: "system:keelstone-manifests".into(), ..User::api_server() };
    Client::new(env.clone(), InProcess::<_, Full<Bytes>>::new(api.local_service(user)))
}

impl Controllers {
    pub async fn run(self, context: LeaderContext, informers: SharedInformers) {
        let Self { config, selection, manifests_dir, keys, host, admin } = self;
        // The guard fences its writes, so that a former leader cannot apply an older file.
        let admin = context.client.guard().map(|guard| admin.guarded(guard.clone()));
        let manifests =
            async { match manifests::keep_applied(admin.as_ref()?, manifests_dir.as_ref()?, &host).await {} };
        tokio::select! {
            biased;
            () = run_selected(context, informers, config, keys, selection) => {}
            Some(()) = manifests => {}
        }
    }
}
