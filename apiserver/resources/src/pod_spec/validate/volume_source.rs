//! The rules of what volumes are made from.

use std::collections::BTreeSet;

use keelstone_machinery::{field::Causes, quantity::Quantity};
use serde_json::Value;

use super::driver_source;
use super::env::{field_ref, resource_field_ref};
use crate::certificates::signer;
use crate::check::{self, Child};
use crate::core::persistent_volume_claim::check_spec as check_claim;
use crate::json::{at, has, int, is_empty, items, text};

const MODE_MAX: i64 = 0o777;
const TOKEN_EXPIRATION_S_MIN: i64 = 600;
const TOKEN_EXPIRATION_S_MAX: i64 = 1 << 32;
const CERTIFICATE_EXPIRATION_S_MIN: i64 = 3600;
const CERTIFICATE_FILES: [&str; 3] = ["credentialBundlePath", "keyPath", "certificateChainPath"];
const KEY_TYPES: &[&str] = &["RSA3072", "RSA4096", "ECDSAP256", "ECDSAP384", "ECDSAP521", "ED25519"];
const HOST_PATH_TYPES: &[&str] =
    &["", "BlockDevice", "CharDevice", "Directory", "DirectoryOrCreate", "File", "FileOrCreate", "Socket"];
/// Fields of the pod that a file may take its content from.
const FILE_FIELDS: &[&str] =
    &["metadata.annotations", "metadata.labels", "metadata.name", "metadata.namespace", "metadata.uid"];

pub fn check(kind: &str, source: &Value, path: &str, causes: &mut Causes) {
    match kind {
        "emptyDir" => {
            let limit = at(source, "sizeLimit");
            if !limit.is_null() {
                let is_negative = Quantity::from_value(limit).is_ok_and(|limit| limit.is_negative());
                if is_negative {
                    let detail = "SizeLimit field must be a valid resource quantity";
                    check::forbidden(causes, &path.child("sizeLimit"), detail);
                }
            }
        }
        "hostPath" => host_path(source, path, causes),
        "secret" => {
            require(source, "secretName", path, causes);
            mode(source, path, causes);
            key_paths(source, path, causes);
        }
        "configMap" => {
            require(source, "name", path, causes);
            mode(source, path, causes);
            key_paths(source, path, causes);
        }
        "downwardAPI" => {
            mode(source, path, causes);
            downward_items(source, path, causes);
        }
        "projected" => projected(source, path, causes),
        "persistentVolumeClaim" => require(source, "claimName", path, causes),
        "csi" => {
            check::driver_name(causes, &path.child("driver"), text(source, "driver"));
            match text(source, "nodePublishSecretRef.name") {
                _ if !has(source, "nodePublishSecretRef") => {}
                "" => check::required(causes, &path.child("nodePublishSecretRef.name"), ""),
                secret => check::dns_subdomain(causes, &path.child("name"), secret),
            }
        }
        "ephemeral" => match at(source, "volumeClaimTemplate") {
            Value::Null => check::required(causes, &path.child("volumeClaimTemplate"), ""),
            template => {
                check::template_metadata(causes, &path.child("volumeClaimTemplate.metadata"), at(template, "metadata"));
                check_claim(at(template, "spec"), &path.child("volumeClaimTemplate.spec"), causes);
            }
        },
        "gitRepo" => {
            require(source, "repository", path, causes);
            check::local_path(causes, &path.child("directory"), text(source, "directory"));
        }
        "image" => {
            require(source, "reference", path, causes);
            let policies = ["Always", "IfNotPresent", "Never"];
            check::required_one_of(causes, &path.child("pullPolicy"), text(source, "pullPolicy"), &policies);
        }
        _ => driver_source::check(kind, source, path, causes),
    }
}

fn require(source: &Value, field: &str, path: &str, causes: &mut Causes) {
    if is_empty(source, field) {
        check::required(causes, &path.child(field), "");
    }
}

fn host_path(source: &Value, path: &str, causes: &mut Causes) {
    let target = text(source, "path");
    if target.is_empty() {
        return check::required(causes, &path.child("path"), "");
    }
    check::no_backsteps(causes, &path.child("path"), target);
    check::one_of(causes, &path.child("type"), text(source, "type"), HOST_PATH_TYPES);
}

fn mode(source: &Value, path: &str, causes: &mut Causes) {
    check_mode(int(source, "defaultMode"), &path.child("defaultMode"), causes);
}

fn check_mode(mode: Option<i64>, path: &str, causes: &mut Causes) {
    if let Some(mode) = mode.filter(|mode| !(0..=MODE_MAX).contains(mode)) {
        let detail = "must be a number between 0 and 0777 (octal), both inclusive";
        check::invalid(causes, path, &mode.into(), detail);
    }
}

/// A path of a file inside the volume.
fn file_path(item: &Value, path: &str, causes: &mut Causes) {
    require(item, "path", path, causes);
    inner_path(item, "path", path, causes);
}

fn inner_path(item: &Value, field: &str, path: &str, causes: &mut Causes) {
    let path = path.child(field);
    let target = text(item, field);
    if target.is_empty() {
        return;
    }
    check::local_path(causes, &path, target);
    if target.starts_with("..") && !target.starts_with("../") {
        check::invalid(causes, &path, &target.into(), "must not start with '..'");
    }
}

fn key_paths(source: &Value, path: &str, causes: &mut Causes) {
    for (index, item) in items(source, "items").iter().enumerate() {
        let path = format!("{path}.items[{index}]");
        require(item, "key", &path, causes);
        file_path(item, &path, causes);
        check_mode(int(item, "mode"), &path.child("mode"), causes);
    }
}

fn downward_items(source: &Value, path: &str, causes: &mut Causes) {
    for item in items(source, "items") {
        file_path(item, path, causes);
        check_mode(int(item, "mode"), &path.child("mode"), causes);
        match (has(item, "fieldRef"), has(item, "resourceFieldRef")) {
            (true, true) => {
                let detail = "fieldRef and resourceFieldRef can not be specified simultaneously";
                check::invalid(causes, path, &"resource".into(), detail);
                field_ref(&item["fieldRef"], &path.child("fieldRef"), FILE_FIELDS, causes);
            }
            (true, false) => field_ref(&item["fieldRef"], &path.child("fieldRef"), FILE_FIELDS, causes),
            (false, true) => {
                resource_field_ref(&item["resourceFieldRef"], &path.child("resourceFieldRef"), true, causes);
            }
            (false, false) => {
                check::required(causes, path, "one of fieldRef and resourceFieldRef is required");
            }
        }
    }
}

fn projected(source: &Value, path: &str, causes: &mut Causes) {
    mode(source, path, causes);
    let mut files = BTreeSet::new();
    for (index, part) in items(source, "sources").iter().enumerate() {
        let of_source = format!("{path}.sources[{index}]");
        let mut found = 0;
        for (kind, value) in part.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null()) {
            found += 1;
            projection(kind, value, path, &format!("{of_source}.{kind}"), causes);
            for file in projected_files(kind, value).into_iter().filter(|file| !file.is_empty() && !files.insert(*file))
            {
                check::invalid(causes, path, &file.into(), "conflicting duplicate paths");
            }
        }
        if found > 1 {
            check::forbidden(causes, &of_source, "may not specify more than 1 volume type per source");
        }
    }
}

/// The files of a source that no other source may have. The file of a token may be shared, with a warning.
fn projected_files<'a>(kind: &str, source: &'a Value) -> Vec<&'a str> {
    match kind {
        "clusterTrustBundle" => vec![text(source, "path")],
        "podCertificate" => CERTIFICATE_FILES.iter().map(|field| text(source, field)).collect(),
        _ => items(source, "items").iter().map(|item| text(item, "path")).collect(),
    }
}

/// `volume` is the path of the whole volume, which is blamed for the path of a token.
fn projection(kind: &str, source: &Value, volume: &str, path: &str, causes: &mut Causes) {
    match kind {
        "secret" | "configMap" => {
            require(source, "name", path, causes);
            key_paths(source, path, causes);
        }
        "downwardAPI" => downward_items(source, path, causes),
        "serviceAccountToken" => {
            file_path(source, volume, causes);
            let seconds = int(source, "expirationSeconds").unwrap_or(TOKEN_EXPIRATION_S_MIN);
            let path = path.child("expirationSeconds");
            if seconds < TOKEN_EXPIRATION_S_MIN {
                let detail = "may not specify a duration less than 10 minutes";
                check::invalid(causes, &path, &seconds.into(), detail);
            } else if seconds > TOKEN_EXPIRATION_S_MAX {
                let detail = "may not specify a duration larger than 2^32 seconds";
                check::invalid(causes, &path, &seconds.into(), detail);
            }
        }
        "clusterTrustBundle" => trust_bundle(source, path, causes),
        "podCertificate" => certificate(source, path, causes),
        _ => {}
    }
}

fn trust_bundle(source: &Value, path: &str, causes: &mut Causes) {
    file_path(source, path, causes);
    let (name, signer, selector) = (text(source, "name"), text(source, "signerName"), at(source, "labelSelector"));
    match (has(source, "name"), has(source, "signerName")) {
        (true, true) => check::invalid(causes, path, source, "only one of name and signerName may be used"),
        (true, false) => {
            require(source, "name", path, causes);
            // A bundle of a signer carries its name: domain, path, and the bundle's own.
            let signer = name.rsplit_once(':').map_or(String::new(), |(signer, _)| signer.replace(':', "/"));
            for message in signer::bundle_name(name, &signer) {
                let detail = format!("not a valid clustertrustbundlename: {message}");
                check::invalid(causes, &path.child("name"), &name.into(), &detail);
            }
            if !selector.is_null() {
                let detail = "labelSelector must be unset if name is specified";
                check::invalid(causes, &path.child("labelSelector"), selector, detail);
            }
        }
        (false, true) => {
            signer::check_name(causes, &path.child("signerName"), signer);
            check::label_selector(causes, &path.child("labelSelector"), selector);
        }
        (false, false) => check::required(causes, path, "either name or signerName must be specified"),
    }
}

fn certificate(source: &Value, path: &str, causes: &mut Causes) {
    let signer = text(source, "signerName");
    signer::check_name(causes, &path.child("signerName"), signer);
    signer::check_annotations(causes, &path.child("userAnnotations"), source, "userAnnotations");
    check::one_of(causes, &path.child("keyType"), text(source, "keyType"), KEY_TYPES);
    if let Some(seconds) = int(source, "maxExpirationSeconds") {
        let longest = signer::pod_certificate_s_max(signer);
        let bound = match seconds {
            ..CERTIFICATE_EXPIRATION_S_MIN => Some(format!(">= {CERTIFICATE_EXPIRATION_S_MIN}")),
            _ if seconds > longest => Some(format!("<= {longest}")),
            _ => None,
        };
        if let Some(bound) = bound {
            let detail = format!("if provided, maxExpirationSeconds must be {bound}");
            check::invalid(causes, &path.child("maxExpirationSeconds"), &seconds.into(), &detail);
        }
    }
    CERTIFICATE_FILES.iter().for_each(|field| inner_path(source, field, path, causes));
    if CERTIFICATE_FILES.iter().all(|field| is_empty(source, field)) {
        let detail = "specify at least one of credentialBundlePath, keyPath, and certificateChainPath";
        check::required(causes, path, detail);
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::errors;
    use serde_json::{Value, json};

    fn volume(kind: &str, source: Value) -> Vec<String> {
        errors(|s| {
            s["serviceAccountName"] = json!("a");
            s["volumes"] = json!([{"name": "v"}]);
            s["volumes"][0][kind] = source;
        })
    }

    #[test]
    fn required_parts() {
        for (kind, field) in [
            ("secret", "secretName"),
            ("configMap", "name"),
            ("persistentVolumeClaim", "claimName"),
            ("hostPath", "path"),
        ] {
            assert_eq!(volume(kind, json!({})), vec![format!("spec.volumes[0].{kind}.{field}: Required value")]);
        }
        assert!(volume("emptyDir", json!({"sizeLimit": "1Gi"})).is_empty());
        assert_eq!(volume("emptyDir", json!({"sizeLimit": "-1"})).len(), 1);
        assert_eq!(volume("hostPath", json!({"path": "/a/../b", "type": "x"})).len(), 2);
    }

    #[test]
    fn modes_at_the_limit() {
        for (mode, count) in [(-1, 1), (0, 0), (511, 0), (512, 1)] {
            assert_eq!(volume("secret", json!({"secretName": "s", "defaultMode": mode})).len(), count, "{mode}");
        }
    }

    #[test]
    fn files_stay_inside() {
        let item = |path: &str| volume("configMap", json!({"name": "c", "items": [{"key": "k", "path": path}]}));
        assert!(item("a/b").is_empty());
        assert_eq!((item("/a").len(), item("a/../b").len(), item("..a").len(), item("").len()), (1, 1, 1, 1));
    }

    #[test]
    fn projections() {
        let token = |seconds: i64| {
            let source = json!({"serviceAccountToken": {"path": "token", "expirationSeconds": seconds}});
            volume("projected", json!({"sources": [source]}))
        };
        assert!(token(600).is_empty() && token(1 << 32).is_empty());
        assert_eq!((token(599).len(), token((1 << 32) + 1).len()), (1, 1));
        assert!(volume("projected", json!({"sources": [{}]})).is_empty());
        let part = |kind: &str, source: Value| volume("projected", json!({"sources": [{kind: source}]})).len();
        let bundle = |source: Value| part("clusterTrustBundle", source);
        assert_eq!(bundle(json!({"name": "a", "path": "p"})), 0);
        assert_eq!(bundle(json!({"name": "e.com:s:a", "path": "p"})), 0);
        assert_eq!(bundle(json!({"signerName": "e.com/s", "labelSelector": {}, "path": "p"})), 0);
        assert_eq!(bundle(json!({"name": "a", "labelSelector": {}, "path": "p"})), 1);
        assert_eq!(bundle(json!({"name": "a", "signerName": "e.com/s", "path": "p"})), 1);
        assert_eq!((bundle(json!({"path": "p"})), bundle(json!({"name": "a"}))), (1, 1));
        let certificate = |seconds: i64, key: &str, path: &str| {
            let source = json!({"signerName": "e.com/s", "keyType": key, "maxExpirationSeconds": seconds,
                                "keyPath": path});
            part("podCertificate", source)
        };
        assert_eq!((certificate(3600, "ED25519", "p"), certificate(91 * 86_400, "ED25519", "p")), (0, 0));
        assert_eq!((certificate(3599, "ED25519", "p"), certificate(91 * 86_400 + 1, "ED25519", "p")), (1, 1));
        assert_eq!((certificate(3600, "", "p"), certificate(3600, "ED25519", "")), (1, 1));
        let file = |source: Value| volume("downwardAPI", json!({"items": [source]}));
        assert!(file(json!({"path": "a", "fieldRef": {"fieldPath": "metadata.labels"}})).is_empty());
        assert_eq!(file(json!({"path": "a"})).len(), 1);
    }
}
