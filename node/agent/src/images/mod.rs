//! Images of containers: pulled with the credentials of the pod and the node, kept from pods that could not pull them
//! themselves, and removed when the disk fills.

mod collect;
pub(crate) mod credentials;
mod fetch;
mod mirror;
mod name;
mod program;
mod providers;
mod pull_secrets;
mod records;

use std::path::{Path, PathBuf};

use async_trait::async_trait;
pub use collect::{collect_forever, remove_unused};
pub use credentials::Credential;
pub use fetch::Images;
pub use mirror::Mirror;
pub use name::ImageName;
pub(crate) use program::Program;
pub use providers::CredentialProviders;
pub(crate) use pull_secrets::complete_checkpoint;

use crate::runtime::{RuntimeError, SandboxSpec};

/// An image that the runtime has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Image {
    pub id: String,
    /// With tags, then with digests.
    pub names: Vec<String>,
    pub bytes: u64,
    /// Never to be removed.
    pub pinned: bool,
}

/// The image calls of a runtime.
#[async_trait]
pub trait ImageStore: Send + Sync {
    async fn image(&self, name: &str) -> Result<Option<Image>, RuntimeError>;

    /// Returns the image's id. It takes as long as the registry sends something; dropped, it ends.
    async fn pull(
        &self,
        name: &str,
        credential: Option<&Credential>,
        sandbox: &SandboxSpec,
    ) -> Result<String, RuntimeError>;

    /// Pulls from a mirror alone, with the mirror's credential. `reference` is the image's complete name, and `dir` a
    /// directory that the call may make for its files.
    async fn pull_from(
        &self,
        _reference: &str,
        _source: (&Mirror, Option<&Credential>),
        _dir: &Path,
    ) -> Result<(), String> {
        Err("this runtime cannot use mirrors".into())
    }

    async fn images(&self) -> Result<Vec<Image>, RuntimeError>;

    /// The images that containers are made of, each by any of its names or its id.
    async fn used(&self) -> Result<Vec<String>, RuntimeError>;

    async fn remove(&self, id: &str) -> Result<(), RuntimeError>;

    /// A folder in the file system where images lie.
    async fn folder(&self) -> Result<Option<PathBuf>, RuntimeError>;
}
