//! CertificateApproval, CertificateSigning, CertificateSubjectRestriction and ClusterTrustBundleAttest: the checks of
//! which users may decide for a signer.

use base64::{Engine, prelude::BASE64_STANDARD};
use keelstone_machinery::{
    field::{Causes, Path},
    gvk::GroupKind,
    status::{ApiResult, ApiStatus},
};
use keelstone_pki::Request as CertificateRequest;
use serde_json::Value;

use super::{Operation, Request};
use crate::{
    Attributes,
    authz::{Authorize, is_only_for_collector},
    user::MASTERS,
};

const GROUP: &str = "certificates.k8s.io";
const CLIENT_SIGNER: &str = "kubernetes.io/kube-apiserver-client";

/// Checks what is written to requests for certificates and to bundles of trust anchors.
pub(super) fn check(
    request: &Request,
    rights: &dyn Authorize,
    object: Option<&Value>,
    old: Option<&Value>,
) -> ApiResult<()> {
    let Some(object) = object.filter(|_| request.group == GROUP) else { return Ok(()) };
    let signer = |object: &Value| object["spec"]["signerName"].as_str().unwrap_or_default().to_owned();
    let may = |verb: &str, signer: &str| may(request, rights, verb, signer);
    let (new_status, old_status) = (&object["status"], old.map_or(&Value::Null, |old| &old["status"]));
    match (request.resource.as_str(), request.subresource.as_str(), old) {
        ("certificatesigningrequests", "", None) => check_subject(request, &signer(object), object),
        ("certificatesigningrequests", "approval", Some(old)) if !may("approve", &signer(old)) => {
            let text = format!("user not permitted to approve requests with signerName {:?}", signer(old));
            Err(request.forbidden(&text))
        }
        ("certificatesigningrequests", "status", Some(old))
            if ["certificate", "conditions"].iter().any(|field| new_status[field] != old_status[field])
                && !may("sign", &signer(old)) =>
        {
            Err(request.forbidden(&format!("user not permitted to sign requests with signerName {:?}", signer(old))))
        }
        ("podcertificaterequests", "status", Some(old)) if new_status != old_status && !may("sign", &signer(old)) => {
            let text =
                format!("User {:?} is not permitted to \"sign\" for signer {:?}", request.user.name, signer(old));
            let mut causes = Causes::new();
            causes.forbidden(&Path::from("spec.signerName"), &text);
            let kind = GroupKind { group: GROUP.into(), kind: "PodCertificateRequest".into() };
            Err(ApiStatus::invalid(&kind, &request.name, causes))
        }
        ("clustertrustbundles", "", old)
            if !signer(object).is_empty() && !is_only_for_collector(object, old) && !may("attest", &signer(object)) =>
        {
            Err(request.forbidden(&format!("user not permitted to attest for signerName {:?}", signer(object))))
        }
        _ => Ok(()),
    }
}

/// A role names one signer, or all of a domain: `example.com/*`.
fn may(request: &Request, rights: &dyn Authorize, verb: &str, signer: &str) -> bool {
    let domain = format!("{}/*", signer.split('/').next().unwrap_or_default());
    let asks = |name: &str| Attributes::resource(&request.user, verb, GROUP, "signers", "", name);
    rights.authorize(&asks(signer)).allowed || rights.authorize(&asks(&domain)).allowed
}

/// Nobody gets all rights by a certificate that is asked for here.
fn check_subject(request: &Request, signer: &str, object: &Value) -> ApiResult<()> {
    if request.operation != Operation::Create || signer != CLIENT_SIGNER {
        return Ok(());
    }
    let text = object["spec"]["request"].as_str().unwrap_or_default();
    let asked = CertificateRequest::from_pem(&BASE64_STANDARD.decode(text).unwrap_or_default());
    match asked {
        Err(error) => Err(request.forbidden(&format!("failed to parse CSR: {error}"))),
        Ok(asked) if asked.organizations.iter().any(|group| group == MASTERS) => {
            Err(request.forbidden(&format!("use of {CLIENT_SIGNER} signer with {MASTERS} group is not allowed")))
        }
        Ok(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::json;

    use super::*;
    use crate::{FixedLister, User, admission::testing, authz::Rbac};

    /// Whether jane, who may `verb` for `signer`, may write this.
    fn accepted(verb: &str, signer: &str, resource: &str, subresource: &str, new: Value, old: Option<Value>) -> bool {
        let mut lister = FixedLister::default();
        let rbac_group = "rbac.authorization.k8s.io";
        let rule = json!({"verbs": [verb], "apiGroups": [GROUP], "resources": ["signers"], "resourceNames": [signer]});
        lister.add(rbac_group, "clusterroles", json!({"metadata": {"name": "r"}, "rules": [rule]}));
        let role = json!({"apiGroup": rbac_group, "kind": "ClusterRole", "name": "r"});
        let subject = json!({"apiGroup": rbac_group, "kind": "User", "name": "jane"});
        let binding = json!({"metadata": {"name": "b"}, "roleRef": role, "subjects": [subject]});
        lister.add(rbac_group, "clusterrolebindings", binding);
        let request = Request {
            operation: if old.is_some() { Operation::Update } else { Operation::Create },
            user: User::new("jane", &[]),
            group: GROUP.into(),
            subresource: subresource.into(),
            ..testing::request(resource, "a")
        };
        check(&request, &Rbac::new(Arc::new(lister)), Some(&new), old.as_ref()).is_ok()
    }

    fn of(signer: &str, status: Value) -> Value {
        json!({"spec": {"signerName": signer}, "status": status})
    }

    #[test]
    fn each_subresource_has_its_verb() {
        let (plain, changed) = (of("e.com/a", json!({})), of("e.com/a", json!({"conditions": [1]})));
        let update = |verb: &str, signer: &str, resource: &str, subresource: &str| {
            accepted(verb, signer, resource, subresource, changed.clone(), Some(plain.clone()))
        };
        for signer in ["e.com/a", "e.com/*"] {
            assert!(update("approve", signer, "certificatesigningrequests", "approval"), "{signer}");
            assert!(update("sign", signer, "certificatesigningrequests", "status"), "{signer}");
            assert!(update("sign", signer, "podcertificaterequests", "status"), "{signer}");
        }
        assert!(!update("sign", "e.com/a", "certificatesigningrequests", "approval"));
        assert!(!update("approve", "e.com/a", "certificatesigningrequests", "status"));
        assert!(!update("sign", "e.com/b", "podcertificaterequests", "status"));
        assert!(accepted("x", "x", "podcertificaterequests", "status", plain.clone(), Some(plain.clone())));
    }

    #[test]
    fn bundles_of_a_signer_are_its_own() {
        let bundle =
            |signer: &str| accepted("attest", "e.com/a", "clustertrustbundles", "", of(signer, json!({})), None);
        assert!(bundle("e.com/a") && bundle("") && !bundle("e.com/b"));
    }
}
