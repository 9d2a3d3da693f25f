//! Refuses to enlarge a claim whose volume cannot grow (PersistentVolumeClaimResize).

use std::sync::Arc;

use keelstone_machinery::{meta, quantity::Quantity, status::ApiResult};
use serde_json::Value;

use super::{Request, default_class::OLD_CLASS_OF_CLAIM};
use crate::Lister;

/// # Errors
/// 403 if an update asks for more storage, and the claim is not bound or its class does not allow expansion.
pub fn check(request: &Request, claim: Option<&Value>, old: Option<&Value>, lister: &Arc<dyn Lister>) -> ApiResult<()> {
    let (true, Some(claim), Some(old)) = (request.is("", "persistentvolumeclaims"), claim, old) else { return Ok(()) };
    if size(claim) <= size(old) {
        return Ok(());
    }
    if old["status"]["phase"] != "Bound" {
        return Err(request.forbidden("Only bound persistent volume claims can be expanded"));
    }
    let class = class_name(old).filter(|name| class_name(claim) == Some(name));
    let class = class.and_then(|name| lister.get("storage.k8s.io", "storageclasses", "", name));
    if class.is_some_and(|class| class["allowVolumeExpansion"] == true) {
        return Ok(());
    }
    Err(request.forbidden(
        "only dynamically provisioned pvc can be resized and the storageclass that provisions the pvc must support resize",
    ))
}

fn size(claim: &Value) -> Option<Quantity> {
    Quantity::from_value(&claim["spec"]["resources"]["requests"]["storage"]).ok()
}

fn class_name(claim: &Value) -> Option<&str> {
    meta::annotation(claim, OLD_CLASS_OF_CLAIM).or(claim["spec"]["storageClassName"].as_str())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{FixedLister, admission::testing::request};

    #[test]
    fn only_a_bound_claim_of_a_class_that_allows_it_grows() {
        let mut lister = FixedLister::default();
        for (name, allows) in [("elastic", true), ("fixed", false)] {
            let class = json!({"metadata": {"name": name}, "allowVolumeExpansion": allows});
            lister.add("storage.k8s.io", "storageclasses", class);
        }
        let lister: Arc<dyn Lister> = Arc::new(lister);
        for (class, phase, size, is_allowed) in [
            ("elastic", "Bound", "2Gi", true),
            ("elastic", "Pending", "2Gi", false),
            ("fixed", "Bound", "2Gi", false),
            ("gone", "Bound", "2Gi", false),
            ("", "Bound", "2Gi", false),
            ("fixed", "Pending", "1024Mi", true),
        ] {
            let claim = |size| {
                let spec = json!({"storageClassName": class, "resources": {"requests": {"storage": size}}});
                json!({"spec": spec, "status": {"phase": phase}})
            };
            let request = request("persistentvolumeclaims", "data");
            let checked = check(&request, Some(&claim(size)), Some(&claim("1Gi")), &lister);
            assert_eq!(checked.is_ok(), is_allowed, "{class} {phase} {size}");
        }
    }
}
