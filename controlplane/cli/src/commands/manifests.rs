use std::{collections::BTreeMap, path::PathBuf};

use clap::Args;
use keelstone_controllers::manifests::digest_of;
use keelstone_env::Env;

/// The flag for the manifests that masters keep applied.
#[derive(Args, Clone)]
pub struct ManifestsArguments {
    /// An absolute path of a directory whose YAML and JSON manifests are kept applied (docs/concepts/controllers.md);
    /// with the same content on all masters.
    #[arg(long, value_name = "DIR", value_parser = absolute)]
    pub manifests_dir: Option<PathBuf>,
}

impl ManifestsArguments {
    /// Adds the directory's content to the settings that masters compare.
    pub fn shared_with(
        &self,
        others: impl Fn() -> BTreeMap<String, String> + Send + Sync + 'static,
    ) -> impl Fn() -> BTreeMap<String, String> + Send + Sync + 'static {
        let digest = self.manifests_dir.as_deref().map(|directory| digest_of(&Env::os(), directory));
        move || {
            let mut all = others();
            all.insert("manifests-dir".into(), digest.as_ref().map(|digest| digest()).unwrap_or_default());
            all
        }
    }
}

/// A relative path would depend on how each master is started.
fn absolute(text: &str) -> Result<PathBuf, &'static str> {
    let path = PathBuf::from(text);
    path.is_absolute().then_some(path).ok_or("expected an absolute path, such as /etc/keelstone/manifests")
}
