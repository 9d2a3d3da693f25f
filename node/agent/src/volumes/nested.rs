//! Mounts below a volume with files from the API. Such a volume is read-only, so the runtime cannot make their mount points.

use std::path::{Path, PathBuf};

use k8s_openapi::api::core::v1::{Container, Pod};
use keelstone_client::Object;

use super::{Volumes, files};
use crate::{budget::Budget, constants::FILE_OVERHEAD_BYTES, materials::MaterialError, runtime::Mount};

/// A mount within another one, with none between them.
struct Nested {
    /// The folder of the node that the outer mount shows.
    outer: PathBuf,
    /// The mount point, relative to `outer`.
    point: PathBuf,
    /// The file or folder of the node that the inner mount shows.
    inner: PathBuf,
}

fn nested(mounts: &[Mount]) -> Vec<Nested> {
    let mut sorted: Vec<(PathBuf, &PathBuf)> =
        mounts.iter().map(|mount| (Path::new("/").join(&mount.container_path), &mount.host_path)).collect();
    // Each path now comes right before those below it.
    sorted.sort();
    let (mut found, mut above) = (Vec::new(), Vec::<(&Path, &PathBuf)>::new());
    for (path, inner) in &sorted {
        while let Some((outer_path, outer)) = above.last() {
            if let Ok(point) = path.strip_prefix(outer_path) {
                found.push(Nested { outer: (*outer).clone(), point: point.to_owned(), inner: (*inner).clone() });
                break;
            }
            above.pop();
        }
        above.push((path, inner));
    }
    found
}

impl Volumes {
    /// Makes the mount points that a container needs among its pod's files from the API.
    ///
    /// # Errors
    /// If they outgrow the bound of the pod's files, or cannot be made.
    pub async fn make_mount_points(
        &self,
        pod: &Pod,
        container: &Container,
        mounts: &[Mount],
    ) -> Result<(), MaterialError> {
        let mut needed = nested(mounts);
        needed.retain(|mount| self.is_files_dir(pod, &mount.outer));
        // No volume's name has a slash.
        let (folders, key) = (self.folders(pod.uid()), format!("{}/", container.name));
        let bytes = needed.iter().map(|mount| mount.point.iter().count() * FILE_OVERHEAD_BYTES).sum();
        if bytes == 0 {
            return Ok(());
        }
        Budget::of_files(folders.bytes_without(&key)).spend(bytes)?;
        folders.count_bytes(&key, bytes);
        if !self.has_files {
            return Ok(());
        }
        let make = move || {
            needed.chunk_by(|a, b| a.outer == b.outer).try_for_each(|of_volume| {
                // An image has no path on the node, and is a folder.
                let points = of_volume.iter().map(|m| (m.point.as_path(), m.inner.is_dir() || !m.inner.exists()));
                files::make_mount_points(&of_volume[0].outer, points)
                    .map_err(|source| MaterialError::Io { what: "the mount point of a nested volume".into(), source })
            })
        };
        self.write(folders, make).await
    }
}
