//! The certificates that a pod is to trust, from ClusterTrustBundles.

use std::{collections::BTreeSet, sync::Arc};

use k8s_openapi::api::{certificates::v1::ClusterTrustBundle, core::v1::ClusterTrustBundleProjection};
use keelstone_client::Object;
use keelstone_machinery::selector::LabelSelector;
use keelstone_pki::certificates_lossy;
use serde_json::json;

use crate::materials::MaterialError;

/// All certificates of the bundles that are asked for, each once.
///
/// # Errors
/// If there is no such bundle, and it is not optional.
pub fn anchors(
    bundles: &[Arc<ClusterTrustBundle>],
    wanted: &ClusterTrustBundleProjection,
) -> Result<String, MaterialError> {
    let selector = LabelSelector::from_value(&json!(wanted.label_selector));
    let selector = selector.map_err(|error| MaterialError::Missing(error.to_string()))?;
    let fits = |bundle: &&Arc<ClusterTrustBundle>| match &wanted.name {
        Some(name) => bundle.name() == name,
        None => {
            let labels = bundle.metadata.labels.clone().unwrap_or_default();
            bundle.spec.signer_name == wanted.signer_name && selector.matches(&labels)
        }
    };
    let found: Vec<_> = bundles.iter().filter(fits).collect();
    if found.is_empty() && wanted.optional != Some(true) {
        return Err(MaterialError::Missing(match &wanted.name {
            Some(name) => format!("clustertrustbundle \"{name}\" not found"),
            None => "combination of signerName and labelSelector matched zero ClusterTrustBundles".into(),
        }));
    }
    let all = found.iter().flat_map(|bundle| certificates_lossy(bundle.spec.trust_bundle.as_bytes()));
    Ok(all.flatten().map(|certificate| certificate.to_pem()).collect::<BTreeSet<_>>().into_iter().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bundles_are_found_by_name_or_by_signer_and_labels() {
        let anchor = rcgen::generate_simple_self_signed(Vec::new()).unwrap().cert.pem();
        let bundle = |name: &str, signer: Option<&str>, label: &str| -> Arc<ClusterTrustBundle> {
            let metadata = json!({"name": name, "labels": {"l": label}});
            let spec = json!({"signerName": signer, "trustBundle": format!("a comment\n{anchor}")});
            Arc::new(serde_json::from_value(json!({"metadata": metadata, "spec": spec})).unwrap())
        };
        let bundles = [
            bundle("a", None, "x"),
            bundle("e.com:s:b", Some("e.com/s"), "x"),
            bundle("e.com:s:c", Some("e.com/s"), "y"),
        ];
        let found = |wanted| anchors(&bundles, &serde_json::from_value(wanted).unwrap()).map_err(|e| e.to_string());
        let signer = |selector| json!({"path": "p", "signerName": "e.com/s", "labelSelector": selector});
        for wanted in [json!({"path": "p", "name": "a"}), signer(json!({})), signer(json!({"matchLabels": {"l": "y"}}))]
        {
            assert_eq!(found(wanted).as_deref(), Ok(anchor.as_str()));
        }
        for wanted in
            [json!({"path": "p", "name": "b"}), signer(json!(null)), signer(json!({"matchLabels": {"l": "z"}}))]
        {
            assert!(found(wanted.clone()).is_err(), "{wanted}");
            let mut optional = wanted;
            optional["optional"] = json!(true);
            assert_eq!(found(optional).as_deref(), Ok(""));
        }
    }
}
