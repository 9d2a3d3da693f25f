//! The requests to drivers, made from the wishes of pods. Pure.

use std::{collections::BTreeMap, path::Path};

use k8s_openapi::api::{core::v1::Pod, storage::v1::CSIDriverSpec};
use keelstone_client::Object;
use keelstone_plugin_api::csi::{
    CapacityRange, NodeExpandVolumeRequest, NodePublishVolumeRequest, NodeStageVolumeRequest, VolumeCapability,
    volume_capability::{AccessMode, AccessType, BlockVolume, MountVolume, access_mode::Mode},
};

use super::{driver::Abilities, wish::Wish};

pub type Texts = BTreeMap<String, String>;

const WRITE_ONCE: &str = "ReadWriteOnce";

/// How the volume is to be used. `group`: the pod's, if the driver gives volumes to groups by itself.
fn capability(wish: &Wish, can: Abilities, group: Option<u32>) -> VolumeCapability {
    let access = wish.access_modes.first().map_or(WRITE_ONCE, String::as_str);
    let mode = match (access, can.tells_writers) {
        (WRITE_ONCE, true) => Mode::SingleNodeMultiWriter,
        ("ReadWriteOncePod", true) => Mode::SingleNodeSingleWriter,
        (WRITE_ONCE | "ReadWriteOncePod", false) => Mode::SingleNodeWriter,
        ("ReadOnlyMany", _) => Mode::MultiNodeReaderOnly,
        ("ReadWriteMany", _) => Mode::MultiNodeMultiWriter,
        _ => Mode::Unknown,
    };
    let kind = match wish.is_device {
        true => AccessType::Block(BlockVolume {}),
        false => AccessType::Mount(MountVolume {
            fs_type: wish.fs_type.clone(),
            mount_flags: wish.mount_options.clone(),
            volume_mount_group: group.filter(|_| can.gives_groups).map(|g| g.to_string()).unwrap_or_default(),
        }),
    };
    VolumeCapability { access_type: Some(kind), access_mode: Some(AccessMode { mode: mode as i32 }) }
}

/// `context`: what the controller of the driver said when it attached the volume.
pub fn stage(
    wish: &Wish,
    can: Abilities,
    group: Option<u32>,
    context: &Texts,
    secrets: Texts,
) -> NodeStageVolumeRequest {
    NodeStageVolumeRequest {
        volume_id: wish.handle.clone(),
        publish_context: context.clone(),
        staging_target_path: text(&wish.staging()),
        volume_capability: Some(capability(wish, can, group)),
        secrets,
        volume_context: wish.attributes.clone(),
    }
}

/// `more`: what the driver asks to be told of the pod.
pub fn publish(
    wish: &Wish,
    can: Abilities,
    pod: &Pod,
    group: Option<u32>,
    context: &Texts,
    secrets: Texts,
    more: Texts,
) -> NodePublishVolumeRequest {
    let mut attributes = wish.attributes.clone();
    attributes.extend(more);
    NodePublishVolumeRequest {
        volume_id: wish.handle.clone(),
        publish_context: context.clone(),
        staging_target_path: staged_at(wish, can),
        target_path: text(&wish.target(pod.uid())),
        volume_capability: Some(capability(wish, can, group)),
        readonly: wish.read_only,
        secrets,
        volume_context: attributes,
    }
}

pub fn expand(wish: &Wish, can: Abilities, pod: &str, bytes: i64, secrets: Texts) -> NodeExpandVolumeRequest {
    NodeExpandVolumeRequest {
        volume_id: wish.handle.clone(),
        volume_path: text(&wish.target(pod)),
        capacity_range: Some(CapacityRange { required_bytes: bytes, limit_bytes: 0 }),
        staging_target_path: staged_at(wish, can),
        volume_capability: Some(capability(wish, can, None)),
        secrets,
    }
}

fn staged_at(wish: &Wish, can: Abilities) -> String {
    if can.stages && !wish.is_inline { text(&wish.staging()) } else { String::new() }
}

fn text(path: &Path) -> String {
    path.display().to_string()
}

/// The pod's details that a driver is told, if it asks for them.
pub fn about_pod(driver: Option<&CSIDriverSpec>, pod: &Pod, is_inline: bool) -> Texts {
    if driver.and_then(|driver| driver.pod_info_on_mount) != Some(true) {
        return Texts::new();
    }
    let account = pod.spec.as_ref().and_then(|s| s.service_account_name.clone()).unwrap_or_default();
    let fields = [
        ("pod.name", pod.name().to_owned()),
        ("pod.namespace", pod.namespace().to_owned()),
        ("pod.uid", pod.uid().to_owned()),
        ("serviceAccount.name", account),
        ("ephemeral", is_inline.to_string()),
    ];
    fields.into_iter().map(|(field, value)| (format!("csi.storage.k8s.io/{field}"), value)).collect()
}

/// Why the driver does not serve a volume of this kind. One that says nothing of itself serves persistent volumes.
pub fn unsuitable(driver: Option<&CSIDriverSpec>, wish: &Wish) -> Option<String> {
    let mode = if wish.is_inline { "Ephemeral" } else { "Persistent" };
    let said = match driver {
        None if wish.is_inline => "no CSIDriver object".to_owned(),
        None => return None,
        Some(driver) => {
            let modes = driver.volume_lifecycle_modes.clone().unwrap_or_default();
            if modes.iter().any(|own| own == mode) {
                return None;
            }
            format!("only supports {modes:?}")
        }
    };
    Some(format!("volume mode \"{mode}\" not supported by driver {} ({said})", wish.driver))
}

/// The node is to give the volume's files to the pod's group: the driver says for which volumes.
pub fn is_given_to_group(driver: Option<&CSIDriverSpec>, wish: &Wish, can: Abilities) -> bool {
    if can.gives_groups || wish.read_only || wish.is_device {
        return false;
    }
    match driver.and_then(|driver| driver.fs_group_policy.as_deref()) {
        Some("None") => false,
        Some("File") => true,
        _ => !wish.fs_type.is_empty() && (wish.is_inline || wish.access_modes.iter().any(|mode| mode == WRITE_ONCE)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn wish() -> Wish {
        Wish {
            driver: "d".into(),
            handle: "h".into(),
            volume: "pv".into(),
            access_modes: vec![WRITE_ONCE.into()],
            fs_type: "ext4".into(),
            attributes: Texts::from([("a".into(), "1".into())]),
            ..Wish::default()
        }
    }

    fn mode(access: &str, can: Abilities) -> i32 {
        let wish = Wish { access_modes: vec![access.into()], ..wish() };
        capability(&wish, can, None).access_mode.unwrap().mode
    }

    #[test]
    fn access_modes_are_those_that_the_driver_knows() {
        let (old, new) = (Abilities::default(), Abilities { tells_writers: true, ..Abilities::default() });
        let all = ["ReadWriteOnce", "ReadWriteOncePod", "ReadOnlyMany", "ReadWriteMany"];
        assert_eq!(all.map(|access| mode(access, old)), [1, 1, 3, 5]);
        assert_eq!(all.map(|access| mode(access, new)), [7, 6, 3, 5]);
    }

    #[test]
    fn a_driver_is_told_of_the_pod_only_if_it_asks() {
        let pod = json!({"metadata": {"name": "p", "namespace": "n", "uid": "u"}, "spec": {"containers": []}});
        let pod: Pod = serde_json::from_value(pod).unwrap();
        let asks = CSIDriverSpec { pod_info_on_mount: Some(true), ..CSIDriverSpec::default() };
        assert!(about_pod(None, &pod, false).is_empty());
        let told = about_pod(Some(&asks), &pod, true);
        assert_eq!((told.len(), told["csi.storage.k8s.io/ephemeral"].as_str()), (5, "true"));
        let can = Abilities { stages: true, ..Abilities::default() };
        let request = publish(&wish(), can, &pod, Some(7), &Texts::new(), Texts::new(), told);
        assert_eq!((request.volume_context.len(), request.volume_context["a"].as_str()), (6, "1"));
        assert!(request.staging_target_path.ends_with("/globalmount"));
        assert!(request.target_path.ends_with("pods/u/volumes/kubernetes.io~csi/pv/mount"));
    }

    #[test]
    fn groups_follow_the_drivers_policy() {
        let given = |policy: &str, wish: &Wish| {
            let driver = CSIDriverSpec { fs_group_policy: Some(policy.into()), ..CSIDriverSpec::default() };
            is_given_to_group(Some(&driver), wish, Abilities::default())
        };
        let shared = Wish { access_modes: vec!["ReadWriteMany".into()], ..wish() };
        let bare = Wish { fs_type: String::new(), ..wish() };
        let policy = "ReadWriteOnceWithFSType";
        assert_eq!([given(policy, &wish()), given(policy, &shared), given(policy, &bare)], [true, false, false]);
        assert_eq!([given("File", &shared), given("None", &wish())], [true, false]);
        assert!(is_given_to_group(None, &wish(), Abilities::default()));
        assert!(!is_given_to_group(None, &wish(), Abilities { gives_groups: true, ..Abilities::default() }));
    }

    #[test]
    fn inline_volumes_need_a_driver_that_says_it_has_them() {
        let inline = Wish { is_inline: true, ..wish() };
        let modes = |modes: &[&str]| CSIDriverSpec {
            volume_lifecycle_modes: Some(modes.iter().map(|m| (*m).to_owned()).collect()),
            ..CSIDriverSpec::default()
        };
        assert_eq!(unsuitable(None, &wish()), None);
        assert!(unsuitable(None, &inline).unwrap().ends_with("(no CSIDriver object)"));
        assert_eq!(unsuitable(Some(&modes(&["Persistent", "Ephemeral"])), &inline), None);
        assert!(unsuitable(Some(&modes(&["Persistent"])), &inline).is_some());
    }
}
