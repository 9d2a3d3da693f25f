//! Resources that are asked but not stored: the reviews, bindings, the state of the control plane, and what nodes and pods use.

use keelstone_machinery::ResourceInfo;
use keelstone_resources::COMPONENT_STATUS;

use crate::usage::{NODE_METRICS, POD_METRICS};

const CREATE: &[&str] = &["create"];

const fn review(
    group: &'static str,
    kind: &'static str,
    plural: &'static str,
    singular: &'static str,
    namespaced: bool,
) -> ResourceInfo {
    ResourceInfo {
        group,
        version: "v1",
        kind,
        list_kind: "",
        plural,
        singular,
        short_names: &[],
        categories: &[],
        namespaced,
        verbs: CREATE,
        subresources: &[],
    }
}

const AUTHENTICATION: &str = "authentication.k8s.io";
const AUTHORIZATION: &str = "authorization.k8s.io";

/// The virtual resources as discovery and OpenAPI show them.
pub static VIRTUAL: [ResourceInfo; 10] = [
    review("", "Binding", "bindings", "binding", true),
    COMPONENT_STATUS,
    NODE_METRICS,
    POD_METRICS,
    review(AUTHENTICATION, "SelfSubjectReview", "selfsubjectreviews", "selfsubjectreview", false),
    review(AUTHENTICATION, "TokenReview", "tokenreviews", "tokenreview", false),
    review(AUTHORIZATION, "LocalSubjectAccessReview", "localsubjectaccessreviews", "localsubjectaccessreview", true),
    review(AUTHORIZATION, "SelfSubjectAccessReview", "selfsubjectaccessreviews", "selfsubjectaccessreview", false),
    review(AUTHORIZATION, "SelfSubjectRulesReview", "selfsubjectrulesreviews", "selfsubjectrulesreview", false),
    review(AUTHORIZATION, "SubjectAccessReview", "subjectaccessreviews", "subjectaccessreview", false),
];
