use keelstone_machinery::{ResourceInfo, SubresourceInfo, field::Causes};
use keelstone_registry::Column;
use serde_json::{Value, json};

use crate::check;
use crate::columns::{self, column};
use crate::core::persistent_volume::check_inline;
use crate::json::{at, entries, flag, has, int, is_empty, set, text};
use crate::kind::Kind;
use crate::strategy;

static INFO: ResourceInfo = ResourceInfo {
    group: "storage.k8s.io",
    kind: "VolumeAttachment",
    plural: "volumeattachments",
    singular: "volumeattachment",
    subresources: SUBRESOURCES,
    ..strategy::CLUSTER_WIDE
};

static SUBRESOURCES: &[SubresourceInfo] = &[strategy::status("storage.k8s.io", "v1", "VolumeAttachment")];

static COLUMNS: &[Column] = &[
    columns::NAME,
    Column { format: "name", ..column("Attacher", "string", "The driver that attaches the volume.") },
    column("PV", "string", "The volume."),
    column("Node", "string", "The node that the volume is for."),
    column("Attached", "boolean", "Whether the volume is attached."),
    columns::AGE,
];

const METADATA_BYTES_MAX: usize = 256 * 1024;
const MESSAGE_BYTES_MAX: usize = 1024;

/// VolumeAttachment, storage.k8s.io/v1.
pub static VOLUME_ATTACHMENTS: Kind = Kind {
    has_status: true,
    fixed: &["spec"],
    unconditional_update: false,
    prepare: |_, object| set(object, "status", json!({"attached": false})),
    check,
    ..Kind::new(&INFO, COLUMNS, |object, now| {
        vec![
            columns::name(object),
            columns::cell(object, "spec.attacher"),
            columns::cell(object, "spec.source.persistentVolumeName"),
            columns::cell(object, "spec.nodeName"),
            flag(object, "status.attached").into(),
            columns::age(object, now),
        ]
    })
};

fn check(object: &Value, causes: &mut Causes) {
    check::driver_name(causes, "spec.attacher", text(object, "spec.attacher"));
    let detail = "must specify exactly one of inlineVolumeSpec and persistentVolumeName";
    let volume = "spec.source.persistentVolumeName";
    match (has(object, "spec.source.inlineVolumeSpec"), has(object, volume)) {
        (false, false) => check::required(causes, "spec.source", detail),
        (true, true) => check::forbidden(causes, "spec.source", detail),
        (true, false) => {
            let path = "spec.source.inlineVolumeSpec";
            check_inline(at(object, path), path, causes);
        }
        (false, true) if is_empty(object, volume) => {
            check::required(causes, volume, "must specify non empty persistentVolumeName");
        }
        _ => {}
    }
    if has(object, volume) {
        check::dns_subdomain(causes, volume, text(object, volume));
    }
    check::dns_subdomain(causes, "spec.nodeName", text(object, "spec.nodeName"));
    let metadata = entries(object, "status.attachmentMetadata");
    let bytes = metadata.map(|(key, value)| key.len() + value.as_str().map_or(0, str::len)).sum();
    check::bytes_at_most(causes, "status.attachmentMetadata", bytes, METADATA_BYTES_MAX);
    for error in ["status.attachError", "status.detachError"] {
        let code = format!("{error}.errorCode");
        check::not_negative(causes, &code, int(object, &code));
        let path = format!("{error}.message");
        if text(object, &path).len() > MESSAGE_BYTES_MAX {
            check::too_long(causes, &path, MESSAGE_BYTES_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::errors;

    #[test]
    fn a_volume_is_named_or_described() {
        let attachment = |source: Value| {
            errors(&VOLUME_ATTACHMENTS, json!({"spec": {"attacher": "a", "nodeName": "n", "source": source}}))
        };
        assert_eq!(attachment(json!({"persistentVolumeName": "pv"})), [""; 0]);
        assert_eq!(attachment(json!({})).len(), 1);
        assert_eq!(attachment(json!({"persistentVolumeName": "pv", "inlineVolumeSpec": {}})).len(), 1);
    }
}
