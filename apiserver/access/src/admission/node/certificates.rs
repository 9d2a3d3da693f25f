//! Certificates: a node asks for its own certificates and for the certificates of its pods.

use base64::{Engine, prelude::BASE64_STANDARD};
use keelstone_machinery::{meta, status::ApiResult};
use keelstone_pki::Request;

use super::{Operation, Write};
use crate::{
    authz::node::references::{self, text},
    user::NODE_USER_PREFIX,
};

/// Signers whose certificates make a node.
const NODE_SIGNERS: [&str; 2] = ["kubernetes.io/kubelet-serving", "kubernetes.io/kube-apiserver-client-kubelet"];

impl Write<'_> {
    pub(super) fn check_signing_request(&self) -> ApiResult<()> {
        let signer = text(self.object, "/spec/signerName").unwrap_or_default();
        if self.request.operation != Operation::Create || !NODE_SIGNERS.contains(&signer) {
            return Ok(());
        }
        let wanted = format!("{NODE_USER_PREFIX}{}", self.node);
        if text(self.object, "/spec/request").and_then(common_name) != Some(wanted.clone()) {
            return self.refuse(&format!("can only create a node CSR with CN={wanted}"));
        }
        Ok(())
    }

    pub(super) async fn check_pod_certificate(&self) -> ApiResult<()> {
        if self.request.operation != Operation::Create || !self.request.subresource.is_empty() {
            return self.refuse("a node can only create PodCertificateRequests");
        }
        let (spec, namespace) = (&self.object["spec"], &self.request.namespace);
        let given = |key: &str| spec[key].as_str().unwrap_or_default();
        if given("nodeName") != self.node {
            return self.refuse(&format!("spec.nodeName={:?} is not the requesting node", given("nodeName")));
        }
        let pod = self.stored("pods", namespace, given("podName")).await?;
        if !self.is_here(&pod) || references::is_mirror(&pod) {
            return self.refuse("the pod is a mirror pod, or not on the requesting node");
        }
        if references::service_account(&pod) != Some(given("serviceAccountName")) {
            return self.refuse("spec.serviceAccountName does not match the pod's service account");
        }
        let node = self.stored("nodes", "", self.node).await?;
        let account = self.stored("serviceaccounts", namespace, given("serviceAccountName")).await?;
        for (key, object) in [("nodeUID", &node), ("podUID", &pod), ("serviceAccountUID", &account)] {
            if given(key) != meta::uid(object) {
                return self.refuse(&format!("spec.{key} is not the UID in record"));
            }
        }
        let signer = given("signerName");
        let mut asked = references::projected(&pod).filter_map(|source| text(source, "/podCertificate/signerName"));
        // A role cannot name a resource with a slash.
        let resource = signer.replace('/', ":");
        let verb = "request-serviceaccounts-podcertificate-signer";
        if asked.any(|of| of == signer) || self.may(verb, &resource, given("serviceAccountName")).await {
            return Ok(());
        }
        self.refuse(&format!("the pod has no podCertificate volume for signer {signer:?}"))
    }
}

/// The common name in a certificate request: PEM in base64.
fn common_name(request: &str) -> Option<String> {
    let request = Request::from_pem(&BASE64_STANDARD.decode(request).ok()?).ok()?;
    Some(request.common_name)
}
