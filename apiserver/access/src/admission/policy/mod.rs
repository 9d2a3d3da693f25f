//! ValidatingAdmissionPolicy and MutatingAdmissionPolicy: rules about requests that users write as expressions.

mod authorizer;
mod authors;
mod invocation;
mod mutating;
mod one_version;
mod params;
mod programs;
mod validating;

use std::{borrow::Cow, sync::Arc};

use keelstone_cel::policy::Subject;
use keelstone_machinery::status::ApiResult;
use serde_json::Value;

use super::{
    Request, namespace,
    versions::{Version, Versions},
};
use crate::{
    Listed, Lister,
    authz::{Authorizer, Rbac, Rights},
};
pub use authorizer::PolicyAuthorizer;
use invocation::Invocation;
pub use one_version::Form;
use programs::Programs;

const GROUP: &str = "admissionregistration.k8s.io";

static NULL: Value = Value::Null;

/// The admission policies of the cluster, as the watch caches have them.
#[derive(Clone)]
pub struct Policies {
    lister: Arc<dyn Lister>,
    authorizer: Authorizer,
    programs: Arc<Programs>,
}

impl Policies {
    pub fn new(lister: Arc<dyn Lister>, rbac: Rbac) -> Self {
        let authorizer = Authorizer::of_roles(rbac, lister.clone());
        Self { lister, authorizer, programs: Arc::default() }
    }

    /// Has expressions ask this authorizer for rights.
    pub(super) fn asking(&self, authorizer: &Authorizer) -> Self {
        Self { authorizer: authorizer.clone(), ..self.clone() }
    }

    /// The namespace of a request, for expressions. A namespace is in none.
    async fn namespace(&self, request: &Request) -> ApiResult<Option<Listed>> {
        if request.namespace.is_empty() || (request.group.is_empty() && request.resource == "namespaces") {
            return Ok(None);
        }
        namespace::find(&self.lister, &request.namespace).await
    }
}

/// A request as the policies that match it in one version see it.
struct View<'a> {
    request: &'a Request,
    review: Value,
    namespace: Option<&'a Listed>,
    object: Cow<'a, Value>,
    old: Cow<'a, Value>,
}

impl<'a> View<'a> {
    async fn new(
        (versions, version): (&dyn Versions, &Version),
        request: &'a Request,
        namespace: Option<&'a Listed>,
        object: Option<&'a Value>,
        old: Option<&'a Value>,
    ) -> ApiResult<Self> {
        Ok(Self {
            request,
            review: request.to_review("", &version.resource, version.kind()),
            namespace,
            object: versions.show(object, version).await?.unwrap_or_default(),
            old: versions.show(old, version).await?.unwrap_or_default(),
        })
    }

    fn authorizer<'s>(&'s self, rights: &'s Rights<'_>) -> PolicyAuthorizer<'s> {
        PolicyAuthorizer { user: &self.request.user, rbac: rights }
    }

    fn subject<'s>(&'s self, invocation: &'s Invocation, authorizer: &'s PolicyAuthorizer<'s>) -> Subject<'s> {
        Subject {
            object: &self.object,
            old_object: &self.old,
            request: &self.review,
            params: invocation.params.as_deref().map_or(&NULL, |params| &**params),
            namespace: self.namespace.map_or(&NULL, |namespace| namespace),
            authorizer,
        }
    }
}
