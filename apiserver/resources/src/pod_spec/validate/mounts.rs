//! The rules of the volumes that a container gets: mounted, or as devices.

use std::collections::BTreeSet;

use keelstone_machinery::field::Causes;
use serde_json::Value;

use super::volume::Volumes;
use crate::check::{self, Child};
use crate::json::{flag, has, items, text};

/// A list of a container's volumes, and the field of an item that says where the container finds the volume.
type List = (&'static str, &'static str);
const MOUNTS: List = ("volumeMounts", "mountPath");
const DEVICES: List = ("volumeDevices", "devicePath");

pub fn check(container: &Value, path: &str, volumes: &Volumes<'_>, causes: &mut Causes) {
    check_places(container, path, (MOUNTS, DEVICES), volumes, causes);
    check_places(container, path, (DEVICES, MOUNTS), volumes, causes);
    check_mounts(container, &path.child("volumeMounts"), causes);
    check_devices(container, &path.child("volumeDevices"), volumes, causes);
}

/// Each item of the first list names a volume and has a place of its own; the second list has neither.
fn check_places(container: &Value, path: &str, lists: (List, List), volumes: &Volumes<'_>, causes: &mut Causes) {
    let ((list, field), (other, other_field)) = lists;
    let of_others = |field| items(container, other).iter().map(|item| text(item, field)).collect::<BTreeSet<_>>();
    let (other_names, other_places, mut places) = (of_others("name"), of_others(other_field), BTreeSet::new());
    for (index, item) in items(container, list).iter().enumerate() {
        let (name, of_name) = (text(item, "name"), format!("{path}.{list}[{index}].name"));
        if name.is_empty() {
            check::required(causes, &of_name, "");
        }
        if !volumes.contains_key(name) {
            check::not_found(causes, &of_name, name);
        }
        if other_names.contains(name) {
            check::invalid(causes, &of_name, &name.into(), &format!("must not already exist in {other}"));
        }
        let (place, of_place) = (text(item, field), format!("{path}.{list}[{index}].{field}"));
        if place.is_empty() {
            check::required(causes, &of_place, "");
        }
        if !places.insert(place) {
            check::invalid(causes, &of_place, &place.into(), "must be unique");
        }
        if other_places.contains(place) {
            check::invalid(causes, &of_place, &place.into(), &format!("must not already exist as a path in {other}"));
        }
    }
}

/// Most errors name the list and not the item, as those of Kubernetes do.
fn check_mounts(container: &Value, list: &str, causes: &mut Causes) {
    for (index, mount) in items(container, "volumeMounts").iter().enumerate() {
        let (sub_path, expression) = (text(mount, "subPath"), text(mount, "subPathExpr"));
        check::local_path(causes, &format!("{list}.subPath"), sub_path);
        check::local_path(causes, &format!("{list}.subPathExpr"), expression);
        if !sub_path.is_empty() && !expression.is_empty() {
            let detail = "subPathExpr and subPath are mutually exclusive";
            check::invalid(causes, &format!("{list}[{index}].subPathExpr"), &expression.into(), detail);
        }
        if let Some(propagation) = mount["mountPropagation"].as_str() {
            let path = format!("{list}.mountPropagation");
            check::one_of(causes, &path, propagation, &["Bidirectional", "HostToContainer", "None"]);
            // Such mounts reach the host. Pod Security does not look at them, and relies on this rule.
            if propagation == "Bidirectional" && !flag(container, "securityContext.privileged") {
                check::forbidden(
                    causes,
                    &path,
                    "Bidirectional mount propagation is available only to privileged containers",
                );
            }
        }
        check_recursive(mount, &format!("{list}.recursiveReadOnly"), causes);
    }
}

/// Whether the mounts below a mount can be written to.
fn check_recursive(mount: &Value, path: &str, causes: &mut Causes) {
    if !has(mount, "recursiveReadOnly") {
        return;
    }
    let wanted = text(mount, "recursiveReadOnly");
    check::one_of(causes, path, wanted, &["Disabled", "Enabled", "IfPossible"]);
    if ["Enabled", "IfPossible"].contains(&wanted) {
        if !flag(mount, "readOnly") {
            check::forbidden(causes, path, "may only be specified when readOnly is true");
        }
        if !["", "None"].contains(&text(mount, "mountPropagation")) {
            check::forbidden(causes, path, "may only be specified when mountPropagation is None or not specified");
        }
    }
}

fn check_devices(container: &Value, list: &str, volumes: &Volumes<'_>, causes: &mut Causes) {
    let mut names = BTreeSet::new();
    for (index, device) in items(container, "volumeDevices").iter().enumerate() {
        let mut refuse = |field: &str, detail: &str| {
            check::invalid(causes, &format!("{list}[{index}].{field}"), &device[field], detail);
        };
        let name = text(device, "name");
        if !name.is_empty() && !names.insert(name) {
            refuse("name", "must be unique");
        }
        if volumes.get(name).is_some_and(|volume| !has(volume, "persistentVolumeClaim") && !has(volume, "ephemeral")) {
            refuse("name", "can only use volume source type of PersistentVolumeClaim or Ephemeral for block mode");
        }
        if text(device, "devicePath").split('/').any(|part| part == "..") {
            refuse("devicePath", "can not contain backsteps ('..')");
        }
    }
}
