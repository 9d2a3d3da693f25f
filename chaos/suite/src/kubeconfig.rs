//! Reads the kubeconfig that `keelstone up` prints, and writes variants of it.

use std::path::Path;

use keelstone_env::Env;
use keelstone_machinery::{codec, kubeconfig::Config};
use serde_json::Value;

use crate::failure::{Failure, Outcome};
pub use keelstone_chaos_cluster::http_client::Access;

pub struct Kubeconfig {
    config: Config,
    text: String,
}

impl Kubeconfig {
    pub fn load(path: &Path) -> Outcome<Self> {
        let failed = |why: String| Failure::impossible(format!("{}: {why}; `keelstone up` writes it", path.display()));
        let text = std::fs::read_to_string(path).map_err(|error| failed(error.to_string()))?;
        Ok(Self { config: Config::parse(&text, path.parent().unwrap_or(path)).map_err(failed)?, text })
    }

    /// Addresses and credentials of a context.
    pub fn access(&self, context: &str) -> Outcome<Access> {
        self.read(context).ok_or_else(|| Failure::impossible(format!("the kubeconfig has no usable context {context}")))
    }

    fn read(&self, context: &str) -> Option<Access> {
        let (context, env) = (self.config.named("context", context).ok()?, Env::os());
        let [cluster, user] = ["cluster", "user"].map(|kind| self.config.named(kind, &context.reference(kind)).ok());
        let (cluster, user) = (cluster?, user?);
        Some(Access {
            address: cluster.text("server")?.strip_prefix("https://")?.to_owned(),
            ca: cluster.pem(&env, "certificate-authority").ok()??,
            certificate: user.pem(&env, "client-certificate").ok()??,
            key: user.pem(&env, "client-key").ok()??,
        })
    }

    /// The same file with `namespace` as the default of every context, and without credentials if asked for.
    pub fn variant(&self, namespace: &str, anonymous: bool) -> String {
        let mut config = codec::decode_yaml(self.text.as_bytes()).map(|file| file.object).unwrap_or_default();
        for context in config["contexts"].as_array_mut().into_iter().flatten() {
            context["context"]["namespace"] = namespace.into();
        }
        if anonymous {
            for user in config["users"].as_array_mut().into_iter().flatten() {
                user["user"] = Value::Object(serde_json::Map::new());
            }
        }
        serde_yaml_ng::to_string(&config).unwrap_or_default()
    }
}
