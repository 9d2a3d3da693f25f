//! The names of signers: a domain, a slash and a path, as in `kubernetes.io/kubelet-serving`.

use keelstone_machinery::{field::Causes, validation};
use serde_json::Value;

use crate::check;
use crate::constants::ANNOTATIONS_BYTES_MAX;
use crate::json::entries;

const DOMAIN_BYTES_MAX: usize = 253;
const LABEL_BYTES_MAX: usize = 63;
/// A domain, and a path that has room for a resource's name within a domain.
const NAME_BYTES_MAX: usize = 2 * DOMAIN_BYTES_MAX + LABEL_BYTES_MAX + 2;

/// The rules of a signer's name.
pub fn check_name(causes: &mut Causes, path: &str, name: &str) {
    if name.is_empty() {
        return check::required(causes, path, "");
    }
    let Some((domain, rest)) = name.split_once('/').filter(|(_, rest)| !rest.contains('/')) else {
        let detail = "must be a fully qualified domain and path of the form 'example.com/signer-name'";
        return check::invalid(causes, path, &name.into(), detail);
    };
    if domain.len() > DOMAIN_BYTES_MAX {
        check::too_long(causes, path, DOMAIN_BYTES_MAX);
    }
    let mut each = |part: &str, rule: fn(&str) -> Vec<String>| {
        let wrong = part.split('.').map(|label| (label, rule(label))).find(|(_, messages)| !messages.is_empty());
        for message in wrong.iter().flat_map(|(label, messages)| {
            messages.iter().map(move |message| format!("validating label {label:?}: {message}"))
        }) {
            check::invalid(causes, path, &part.into(), &message);
        }
    };
    each(domain, validation::dns1123_label);
    each(rest, validation::dns1123_subdomain);
    if !domain.contains('.') {
        let detail = "should be a domain with at least two segments separated by dots";
        check::invalid(causes, path, &domain.into(), detail);
    }
    if name.len() > NAME_BYTES_MAX {
        check::too_long(causes, path, NAME_BYTES_MAX);
    }
}

/// The longest life of a pod's certificate from this signer, in seconds: the certificates of Kubernetes' own signers
/// are short-lived.
pub fn pod_certificate_s_max(name: &str) -> i64 {
    let domain = name.split('/').next().unwrap_or_default();
    let is_kubernetes = domain == "kubernetes.io" || domain.ends_with(".kubernetes.io");
    if is_kubernetes { 24 * 3600 } else { 91 * 24 * 3600 }
}

/// The faults in the name of a ClusterTrustBundle of this signer, or of a bundle without signer if `signer` is empty.
pub fn bundle_name(name: &str, signer: &str) -> Vec<String> {
    if signer.is_empty() {
        if name.contains(':') {
            return vec!["ClusterTrustBundle without signer name must not have \":\" in its name".into()];
        }
        return validation::dns1123_subdomain(name);
    }
    let prefix = format!("{}:", signer.replace('/', ":"));
    match name.strip_prefix(&prefix) {
        Some(rest) => validation::dns1123_subdomain(rest),
        None => {
            vec![format!("ClusterTrustBundle for signerName {signer} must be named with prefix {prefix}")]
        }
    }
}

/// Checks the annotations that a pod passes to the signer of its certificate.
pub fn check_annotations(causes: &mut Causes, path: &str, object: &Value, field: &str) {
    let mut bytes = 0;
    for (key, value) in entries(object, field) {
        bytes += key.len() + value.as_str().map_or(0, str::len);
        let key = key.to_lowercase();
        let wrong = validation::qualified_name(&key);
        if wrong.is_empty() && !key.contains('/') {
            let detail = "must be a domain-prefixed key (such as \"acme.io/foo\")";
            check::invalid(causes, path, &key.as_str().into(), detail);
        }
        wrong.iter().for_each(|message| check::invalid(causes, path, &key.as_str().into(), message));
    }
    if bytes > ANNOTATIONS_BYTES_MAX {
        check::too_long(causes, path, ANNOTATIONS_BYTES_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names() {
        let errors = |name: &str| {
            let mut causes = Causes::new();
            check_name(&mut causes, "p", name);
            causes.len()
        };
        assert_eq!((errors("example.com/a.b"), errors("kubernetes.io/kubelet-serving")), (0, 0));
        for wrong in ["", "example.com", "example/a", "example.com/A", "example..com/a", "example.com/a/b"] {
            assert_eq!(errors(wrong), 1, "{wrong}");
        }
        let label = "x".repeat(LABEL_BYTES_MAX);
        assert_eq!((errors(&format!("a.{label}/a")), errors(&format!("a.{label}x/a"))), (0, 1));
    }

    #[test]
    fn a_bundle_is_named_by_its_signer() {
        assert!(bundle_name("e.com:s:a", "e.com/s").is_empty() && bundle_name("a", "").is_empty());
        for (name, signer) in [("a", "e.com/s"), ("e.com:s:", "e.com/s"), ("e.com:s:a", "")] {
            assert!(!bundle_name(name, signer).is_empty(), "{name}");
        }
    }
}
