use std::collections::BTreeMap;

use keelstone_machinery::{ResourceInfo, field::Causes, validation};
use keelstone_pki::{CertificateError, certificates_lossy};
use keelstone_registry::Column;
use serde_json::Value;

use super::signer;
use crate::check;
use crate::columns::{self, column};
use crate::json::{is_empty, text};
use crate::kind::Kind;
use crate::strategy;

static INFO: ResourceInfo = ResourceInfo {
    group: "certificates.k8s.io",
    kind: "ClusterTrustBundle",
    plural: "clustertrustbundles",
    singular: "clustertrustbundle",
    ..strategy::CLUSTER_WIDE
};

static COLUMNS: &[Column] = &[columns::NAME, column("SignerName", "string", "Whose certificates the bundle verifies.")];

const BUNDLE_BYTES_MAX: usize = 1024 * 1024;

/// ClusterTrustBundle, certificates.k8s.io/v1.
pub static CLUSTER_TRUST_BUNDLES: Kind = Kind {
    // The rule depends on the signer.
    name: validation::path_segment_name,
    fixed: &["spec.signerName"],
    unconditional_update: false,
    check,
    fields: &["spec.signerName"],
    ..Kind::new(&INFO, COLUMNS, |object, _| {
        vec![columns::name(object), columns::or_none(text(object, "spec.signerName"))]
    })
};

fn check(object: &Value, causes: &mut Causes) {
    let (name, signer) = (text(object, "metadata.name"), text(object, "spec.signerName"));
    for message in signer::bundle_name(name, signer) {
        check::invalid(causes, "metadata.name", &name.into(), &message);
    }
    if !is_empty(object, "spec.signerName") {
        signer::check_name(causes, "spec.signerName", signer);
    }
    let (path, bundle) = ("spec.trustBundle", text(object, "spec.trustBundle"));
    if bundle.len() > BUNDLE_BYTES_MAX {
        return check::too_long(causes, path, BUNDLE_BYTES_MAX);
    }
    for detail in wrong_anchors(bundle) {
        check::invalid(causes, path, &"<value omitted>".into(), &detail);
    }
}

fn wrong_anchors(bundle: &str) -> Vec<String> {
    let (mut wrong, mut anchors) = (Vec::new(), BTreeMap::<Vec<u8>, Vec<usize>>::new());
    for (index, entry) in certificates_lossy(bundle.as_bytes()).into_iter().enumerate() {
        match entry {
            Ok(certificate) if certificate.is_authority => anchors.entry(certificate.der).or_default().push(index),
            Ok(_) => wrong.push(format!("entry {index} does not have the CA bit set")),
            Err(CertificateError::Label(label)) => wrong.push(format!("entry {index} has bad block type: {label}")),
            Err(CertificateError::Headers) => wrong.push(format!("entry {index} has PEM block headers")),
            Err(CertificateError::Form) => wrong.push(format!("entry {index} does not parse as X.509")),
        }
    }
    if !wrong.is_empty() {
        return wrong;
    }
    if anchors.is_empty() {
        return vec!["at least one trust anchor must be provided".into()];
    }
    let twice = anchors.values().filter(|indexes| indexes.len() > 1);
    twice.map(|indexes| format!("duplicate trust anchor (indices {indexes:?})")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::errors;
    use keelstone_machinery::testing::sound;
    use serde_json::json;

    #[test]
    fn rules() {
        let mut object = sound("ClusterTrustBundle", "");
        object["metadata"] = json!({"name": "a"});
        let anchor = text(&object, "spec.trustBundle").to_owned();
        let with = |bundle: String| {
            let mut object = object.clone();
            object["spec"]["trustBundle"] = bundle.into();
            errors(&CLUSTER_TRUST_BUNDLES, object).len()
        };
        assert_eq!(with(anchor.clone()), 0);
        assert_eq!((with(String::new()), with(format!("{anchor}{anchor}"))), (1, 1));
        assert_eq!(with(anchor.replace("CERTIFICATE", "PRIVATE KEY")), 1);
        assert_eq!(with(format!("{anchor}{}", " ".repeat(BUNDLE_BYTES_MAX - anchor.len()))), 0);
        assert_eq!(with(" ".repeat(BUNDLE_BYTES_MAX + 1)), 1);
        let mut signed = object.clone();
        signed["spec"]["signerName"] = "e.com/s".into();
        assert_eq!(errors(&CLUSTER_TRUST_BUNDLES, signed.clone()).len(), 1);
        signed["metadata"]["name"] = "e.com:s:a".into();
        assert_eq!(errors(&CLUSTER_TRUST_BUNDLES, signed), [""; 0]);
    }
}
