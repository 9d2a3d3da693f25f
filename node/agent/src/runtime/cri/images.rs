//! Images, as the CRI contract tells of them.

use std::path::{Path, PathBuf};

use async_trait::async_trait;

use super::{
    CriRuntime, RuntimeError,
    calls::{CALL, QUICK_CALL, error, gone_is_fine},
    messages::image_spec,
    pb,
};
use crate::{
    images::{Credential, Image, ImageStore, Mirror},
    runtime::SandboxSpec,
};

fn seen(image: pb::Image) -> Image {
    let names = image.repo_tags.into_iter().chain(image.repo_digests).collect();
    Image { id: image.id, names, bytes: image.size, pinned: image.pinned }
}

#[async_trait]
impl ImageStore for CriRuntime {
    async fn image(&self, name: &str) -> Result<Option<Image>, RuntimeError> {
        Ok(self.image_status(name).await?.map(seen))
    }

    async fn pull(
        &self,
        name: &str,
        credential: Option<&Credential>,
        sandbox: &SandboxSpec,
    ) -> Result<String, RuntimeError> {
        let auth = credential.map(|c| pb::AuthConfig { username: c.user.clone(), password: c.password.clone() });
        let sandbox_config = Some(self.sandbox_config(sandbox, None).await?);
        let request = pb::PullImageRequest { image: Some(image_spec(name, name)), auth, sandbox_config };
        match self.counted("pull_image", self.images.clone().pull_image(request)).await {
            Ok(pulled) => Ok(pulled.into_inner().image_ref),
            // An error that the runtime itself returns is about the registry, even if its code says "unavailable".
            Err(status) if std::error::Error::source(&status).is_none() => {
                Err(RuntimeError::Failed(status.message().to_owned()))
            }
            Err(status) => Err(error(&status)),
        }
    }

    async fn pull_from(
        &self,
        reference: &str,
        source: (&Mirror, Option<&Credential>),
        dir: &Path,
    ) -> Result<(), String> {
        self.pull_with_ctr(reference, source, dir).await
    }

    async fn images(&self) -> Result<Vec<Image>, RuntimeError> {
        let listed =
            self.call("list_images", QUICK_CALL, self.images.clone().list_images(pb::ListImagesRequest {})).await?;
        Ok(listed.images.into_iter().map(seen).collect())
    }

    async fn used(&self) -> Result<Vec<String>, RuntimeError> {
        let containers = self.list_containers("").await?;
        let names = containers.into_iter().flat_map(|c| [c.image_ref, c.image.unwrap_or_default().image]);
        Ok(names.filter(|name| !name.is_empty()).collect())
    }

    async fn remove(&self, id: &str) -> Result<(), RuntimeError> {
        let request = pb::RemoveImageRequest { image: Some(image_spec(id, "")) };
        gone_is_fine(self.call("remove_image", CALL, self.images.clone().remove_image(request)).await).map(drop)
    }

    async fn folder(&self) -> Result<Option<PathBuf>, RuntimeError> {
        let told = self
            .call("image_fs_info", QUICK_CALL, self.images.clone().image_fs_info(pb::ImageFsInfoRequest {}))
            .await?;
        let mut folders = told.image_filesystems.into_iter().filter_map(|f| f.fs_id).map(|f| f.mountpoint);
        Ok(folders.find(|f| !f.is_empty()).map(PathBuf::from))
    }
}
