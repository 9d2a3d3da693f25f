//! A container's mounts from the node: its volumes or parts of them, and the files that the agent adds.

use std::{borrow::Cow, collections::BTreeMap, path::PathBuf, sync::Arc};

use k8s_openapi::api::core::v1::{Container, ImageVolumeSource, Pod, VolumeDevice, VolumeMount};

use super::{MaterialError, environment::Variables};
use crate::{
    agent::Shared,
    constants::SUB_PATH_BYTES_MAX,
    expand::expand,
    images::ImageName,
    runtime::{Device, Mount, MountedImage, Recursive},
    termination_message,
    volumes::Root,
};

pub async fn mounts(
    shared: &Shared,
    pod: &Arc<Pod>,
    container: &Container,
    pod_ips: &[String],
    attempt: u32,
    volumes: &BTreeMap<String, Root>,
    env: &Variables,
) -> Result<Vec<Mount>, MaterialError> {
    let mut mounts = Vec::new();
    for (index, mount) in container.volume_mounts.iter().flatten().enumerate() {
        let root = volumes.get(&mount.name).ok_or_else(|| {
            MaterialError::Missing(format!("container {} mounts unknown volume {}", container.name, mount.name))
        })?;
        if root.is_device {
            let said = format!("volume {} has volumeMode Block, but is specified in volumeMounts", mount.name);
            return Err(MaterialError::Missing(said));
        }
        let (mount_key, part) = (format!("{}/{index}", container.name), sub_path(mount, env)?);
        let (host_path, image) = match &root.image {
            Some(source) => (PathBuf::new(), Some(image(source, part))),
            None => (shared.volumes.sub_path(pod, root, &part, &mount_key).await?, None),
        };
        let recursive_read_only = match mount.recursive_read_only.as_deref() {
            Some("Enabled") => Recursive::Must,
            Some("IfPossible") => Recursive::IfPossible,
            _ => Recursive::No,
        };
        let mut propagation = mount.mount_propagation.clone().unwrap_or_default();
        let is_private = |propagation: &str| matches!(propagation, "" | "None");
        // A kubelet's emptyDirs are plain directories, so programs expect to see those of later pods without asking.
        let looks_for_pods = !root.is_own && shared.volumes.holds_published(&host_path);
        if looks_for_pods && is_private(&propagation) && recursive_read_only == Recursive::No {
            propagation = "HostToContainer".into();
        }
        if !is_private(&propagation) {
            shared.volumes.share(&host_path).await?;
        }
        mounts.push(Mount {
            host_path,
            container_path: mount.mount_path.clone(),
            read_only: mount.read_only.unwrap_or(false) || root.read_only,
            recursive_read_only,
            propagation,
            relabel: root.is_own,
            image,
        });
    }
    shared.volumes.make_mount_points(pod, container, &mounts).await?;
    let own = shared.volumes.well_known(pod, pod_ips).await?.into_iter();
    let own = own.chain(termination_message::mount(shared, pod, container, attempt).await?);
    // The container's own mount at the same path takes precedence.
    let own: Vec<Mount> = own.filter(|o| !mounts.iter().any(|m| m.container_path == o.container_path)).collect();
    mounts.extend(own);
    Ok(mounts)
}

/// The block devices that a container may use.
pub fn devices(container: &Container, volumes: &BTreeMap<String, Root>) -> Result<Vec<Device>, MaterialError> {
    let device = |wanted: &VolumeDevice| match volumes.get(&wanted.name) {
        Some(root) if root.is_device => Ok(Device {
            host_path: root.path.clone(),
            container_path: wanted.device_path.clone(),
            permissions: if root.read_only { "r" } else { "mrw" }.to_owned(),
        }),
        _ => {
            let said = format!("volume {} is not a block device, but is specified in volumeDevices", wanted.name);
            Err(MaterialError::Missing(said))
        }
    };
    container.volume_devices.iter().flatten().map(device).collect()
}

/// The container's mounts of image volumes, with nothing but their images.
pub fn image_mounts(container: &Container, volumes: &BTreeMap<String, Root>) -> Vec<Mount> {
    let sources = container.volume_mounts.iter().flatten().filter_map(|mount| volumes.get(&mount.name)?.image.as_ref());
    sources.map(|source| Mount { image: Some(image(source, String::new())), ..Mount::default() }).collect()
}

fn image(source: &ImageVolumeSource, sub_path: String) -> MountedImage {
    let given = source.reference.clone().unwrap_or_default();
    MountedImage {
        name: ImageName::parse(&given).map_or(given, |name| name.tagged),
        pull_policy: source.pull_policy.clone().unwrap_or_else(|| "IfNotPresent".into()),
        sub_path,
    }
}

/// The part of the volume that is mounted; empty: all of it.
fn sub_path(mount: &VolumeMount, env: &Variables) -> Result<String, MaterialError> {
    let Some(pattern) = mount.sub_path_expr.as_deref().filter(|p| !p.is_empty()) else {
        return Ok(mount.sub_path.clone().unwrap_or_default());
    };
    let mut missing = Vec::new();
    // Else the container would be given a folder that is not its own.
    let path = expand(pattern, SUB_PATH_BYTES_MAX, |name| {
        let value = env.get(name).filter(|v| !v.is_empty()).map(Cow::from);
        missing.extend(value.is_none().then(|| name.to_owned()));
        value
    });
    let too_long = || MaterialError::Missing(format!("subPathExpr gives more than {SUB_PATH_BYTES_MAX} bytes"));
    let path = path.ok_or_else(too_long)?;
    match missing.is_empty() {
        true => Ok(path),
        false => Err(MaterialError::Missing(format!("subPathExpr {pattern}: no value for {}", missing.join(", ")))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_is_named_by_variables_that_have_a_value() {
        let env = Variables::from([("POD".to_owned(), "web".to_owned()), ("EMPTY".to_owned(), String::new())]);
        let of = |pattern: &str| {
            let mount = VolumeMount { sub_path_expr: Some(pattern.into()), ..VolumeMount::default() };
            sub_path(&mount, &env).map_err(|e| e.to_string())
        };
        assert_eq!(of("logs/$(POD)"), Ok("logs/web".into()));
        assert!(of(&format!("{}x", "$(POD)".repeat(1365))).is_ok());
        assert_eq!(of(&"$(POD)".repeat(1366)), Err("subPathExpr gives more than 4096 bytes".into()));
        assert_eq!(of("$(NO)/$(EMPTY)"), Err("subPathExpr $(NO)/$(EMPTY): no value for NO, EMPTY".into()));
    }
}
