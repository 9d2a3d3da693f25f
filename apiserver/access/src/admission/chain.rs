use std::sync::Arc;

use keelstone_env::Env;
use keelstone_machinery::{
    gvk::{GroupResource, GroupVersionKind, GroupVersionResource},
    status::{ApiResult, ApiStatus},
};
use serde_json::Value;

use super::{
    AdmissionConfig, Notes, OptionalPlugins, account, always_pull, claim_resize, default_class, devices,
    event_rate::EventRate, external_ips, in_use, ingress_proxy, limit_range, namespace, node, pod_defaults, pod_resize,
    pod_security::PodSecurity, policy::Policies, rbac, runtime_class, signers, topology,
};
use crate::{
    Lister, User,
    authz::{Authorizer, Rbac, Rights},
};

/// The operation as admission sees it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Operation {
    #[default]
    Create,
    Update,
    Delete,
    /// A CONNECT: `exec`, `attach`, `portforward`, `proxy`.
    Connect,
}

impl Operation {
    /// The name in rules and reviews.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Create => "CREATE",
            Self::Update => "UPDATE",
            Self::Delete => "DELETE",
            Self::Connect => "CONNECT",
        }
    }
}

/// The request as admission sees it.
#[derive(Clone, Debug, Default)]
pub struct Request {
    pub operation: Operation,
    pub user: User,
    pub group: String,
    pub version: String,
    pub resource: String,
    pub subresource: String,
    /// Empty at cluster scope.
    pub namespace: String,
    /// Empty on creation with generateName.
    pub name: String,
    /// The kind of the request's object: for a subresource often another kind than the resource's own.
    pub kind: GroupVersionKind,
    pub dry_run: bool,
    /// CreateOptions, UpdateOptions or DeleteOptions; null where the operation has none.
    pub options: Value,
}

impl Request {
    pub fn group_version_resource(&self) -> GroupVersionResource {
        GroupVersionResource::new(&self.group, &self.version, &self.resource)
    }

    pub fn group_resource(&self) -> GroupResource {
        GroupResource { group: self.group.clone(), resource: self.resource.clone() }
    }

    /// The 403 answer of a plugin.
    pub fn forbidden(&self, message: &str) -> ApiStatus {
        ApiStatus::forbidden(&self.group_resource(), &self.name, message)
    }

    /// True for the resource itself, false for its subresources.
    pub(super) fn is(&self, group: &str, resource: &str) -> bool {
        self.group == group && self.resource == resource && self.subresource.is_empty()
    }
}

/// The plugins that are on: NamespaceLifecycle, LimitRanger, ServiceAccount, DefaultTolerationSeconds, Priority,
/// RuntimeClass, TaintNodesByCondition, DefaultStorageClass, DefaultIngressClass, StorageObjectInUseProtection,
/// PersistentVolumeClaimResize, PodSecurity, PodTopologyLabels, NodeDeclaredFeatureValidator, PodResizeValidator,
/// NodeRestriction (writes), the plugins for signers, for device claims and for ingress proxies, and the escalation checks
/// of RBAC. DenyServiceExternalIPs is on if the configuration says so, and the [`OptionalPlugins`] if they are given.
#[derive(Clone)]
pub struct Admission {
    env: Env,
    lister: Arc<dyn Lister>,
    rbac: Rbac,
    authorizer: Authorizer,
    config: AdmissionConfig,
    policies: Policies,
    always_pulls: bool,
    event_rate: Option<Arc<EventRate>>,
}

impl Admission {
    pub fn new(env: Env, lister: Arc<dyn Lister>, config: AdmissionConfig) -> Self {
        let rbac = Rbac::new(lister.clone());
        let policies = Policies::new(lister.clone(), rbac.clone());
        let authorizer = Authorizer::of_roles(rbac.clone(), lister.clone());
        Self { env, lister, rbac, authorizer, config, policies, always_pulls: false, event_rate: None }
    }

    #[must_use]
    pub fn with_plugins(self, plugins: &OptionalPlugins) -> Self {
        let event_rate = plugins.event_rate_limit.as_ref().map(|limits| Arc::new(EventRate::new(limits)));
        Self { always_pulls: plugins.always_pull_images, event_rate, ..self }
    }

    /// Uses this authorizer for the extra permissions that some writes need.
    #[must_use]
    pub fn asking(self, authorizer: &Authorizer) -> Self {
        let policies = self.policies.asking(authorizer);
        Self { authorizer: authorizer.clone(), policies, ..self }
    }

    /// The mutating and validating admission policies. They run after all of these plugins.
    pub fn policies(&self) -> &Policies {
        &self.policies
    }

    /// Runs the mutating plugins. `old` is the stored object of an update.
    ///
    /// # Errors
    /// 403 where what would have to be added is not there.
    pub async fn mutate(&self, request: &Request, object: &mut Value, old: Option<&Value>) -> ApiResult<()> {
        if self.always_pulls {
            always_pull::set(request, object, old);
        }
        if request.is("", "pods") {
            // Also on update: a client that replaces the list leaves out what was added to it.
            pod_defaults::add_tolerations(object, &self.config);
            old.into_iter().for_each(|old| pod_defaults::keep_priority(object, old));
        }
        let is_resize = request.group.is_empty() && request.resource == "pods" && request.subresource == "resize";
        if is_resize && limit_range::applies_to(old) {
            limit_range::add_defaults(request, object, &self.lister);
        }
        if request.operation != Operation::Create {
            return Ok(());
        }
        if request.is("", "pods") {
            namespace::check_create(request, &self.lister).await?;
            limit_range::add_defaults(request, object, &self.lister);
            if self.config.service_accounts {
                account::add_service_account(request, object, &self.lister, self.env.random()).await?;
            }
            pod_defaults::add_priority(request, object, &self.lister).await?;
            runtime_class::add_runtime_class(request, object, &self.lister).await?;
        } else if request.is("", "nodes") {
            node::add_not_ready_taint(object);
        } else {
            default_class::add_default_class(request, object, &self.lister);
            in_use::add_finalizer(request, object);
        }
        topology::add_labels(request, object, &self.lister).await
    }

    /// Runs the validating plugins. `object` is `None` for a deletion. `notes` takes their warnings and audit
    /// annotations.
    ///
    /// # Errors
    /// 403; 404 for a namespace that is not there; 422 for labels that a plugin cannot read.
    pub async fn validate(
        &self,
        request: &Request,
        object: Option<&Value>,
        old: Option<&Value>,
        notes: &mut Notes,
    ) -> ApiResult<()> {
        match request.operation {
            Operation::Create => namespace::check_create(request, &self.lister).await?,
            Operation::Delete => namespace::check_delete(request)?,
            Operation::Update | Operation::Connect => {}
        }
        limit_range::check(request, object, old, &self.lister)?;
        if self.config.service_accounts {
            account::check(request, object, &self.lister).await?;
        }
        if self.config.deny_service_external_ips {
            external_ips::check(request, object, old)?;
        }
        if let Some(object) = object {
            if self.always_pulls {
                always_pull::check(request, object, old)?;
            }
            if let Some(rate) = &self.event_rate {
                rate.check(request, object, self.env.now())?;
            }
            pod_defaults::check_class(request, object, old, &self.lister)?;
            runtime_class::check(request, object, &self.lister).await?;
            pod_resize::check(request, object, old, &self.lister).await?;
            self.policies.check_author(request, object, old).await?;
        }
        ingress_proxy::check(request, object, old)?;
        claim_resize::check(request, object, old, &self.lister)?;
        let pod_security = PodSecurity { config: &self.config.pod_security, lister: &self.lister, env: &self.env };
        pod_security.check(request, object, old, notes).await?;
        node::check_node_writes(request, object, old, &self.lister, &self.authorizer).await?;
        // These two checks grant privileges, so they must see what was just written through another master.
        if rbac::reads_roles(request) {
            self.lister.refresh(&request.group, "roles").await?;
        } else if devices::new_admin_access(request, object, old).is_some() {
            self.lister.refresh("", "namespaces").await?;
        }
        let checks = |rights: &Rights<'_>| {
            signers::check(request, rights, object, old)?;
            devices::check(request, rights, &self.lister, object, old)?;
            rbac::check_escalation(request, &self.rbac, rights, object, old)
        };
        self.authorizer.settle(checks).await
    }
}
