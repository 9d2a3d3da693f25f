//! The policies that match a request, with their bindings and parameters.

use std::sync::Arc;

use keelstone_cel::policy::Policy;
use keelstone_machinery::{meta, selector::LabelSelector, status::ApiStatus};
use serde_json::Value;

use super::{GROUP, Policies, params};
use crate::{
    Listed, Lister,
    admission::{
        Request, matching,
        versions::{Version, Versions},
    },
};

/// A policy that is to be evaluated.
pub(super) struct Invocation {
    pub policy: Listed,
    pub binding: Listed,
    pub program: Arc<Policy>,
    pub params: Option<Listed>,
    /// The version in which the policy's rules match the request.
    pub version: Version,
}

/// Why a policy refuses a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Fault {
    pub policy: String,
    pub binding: Option<String>,
    pub message: String,
    pub reason: Option<String>,
}

/// A policy that cannot be evaluated refuses requests, unless it says otherwise.
pub(super) fn fails(policy: &Value) -> bool {
    policy["spec"]["failurePolicy"] != "Ignore"
}

impl Invocation {
    /// The id that tells an invocation from the other invocations of its request.
    pub fn id(&self) -> String {
        let params = self.params.as_deref().map(|params| (meta::namespace(params), meta::name(params)));
        let (namespace, name) = params.unwrap_or_default();
        [meta::name(&self.policy), meta::name(&self.binding), namespace, name].join("/")
    }

    /// The fault if the objects cannot be converted to the policy's version.
    pub fn unconverted(&self, error: &ApiStatus) -> Option<Fault> {
        broken(&self.policy, Some(&self.binding), &format!("failed to convert object version: {}", error.message))
    }

    pub fn fault(&self, message: String, reason: Option<String>) -> Fault {
        let binding = Some(meta::name(&self.binding).to_owned());
        Fault { policy: meta::name(&self.policy).to_owned(), binding, message, reason }
    }
}

fn broken(policy: &Value, binding: Option<&Value>, error: &str) -> Option<Fault> {
    let what = if binding.is_some() { "binding" } else { "policy" };
    let message = format!("failed to configure {what}: {error}");
    let binding = binding.map(|binding| meta::name(binding).to_owned());
    fails(policy).then(|| Fault { policy: meta::name(policy).to_owned(), binding, message, reason: None })
}

impl Policies {
    /// The policies of a kind (`validating` or `mutating`) that match a request, and the faults of the policies that
    /// may match it.
    pub(super) async fn invocations(
        &self,
        kind: &str,
        versions: &dyn Versions,
        request: &Request,
        object: Option<&Value>,
        old: Option<&Value>,
    ) -> (Vec<Invocation>, Vec<Fault>) {
        let (mut found, mut faults) = (Vec::new(), Vec::new());
        if matching::is_exempt(request) {
            return (found, faults);
        }
        let policies = self.lister.list(GROUP, &format!("{kind}admissionpolicies"), None);
        if let Some(policy) = policies.first() {
            self.programs.keep(meta::kind(policy), &policies);
        } else {
            return (found, faults);
        }
        let bindings = self.lister.list(GROUP, &format!("{kind}admissionpolicybindings"), None);
        for policy in policies {
            let is_own = |binding: &&Listed| binding["spec"]["policyName"] == meta::name(&policy);
            let own: Vec<&Listed> = bindings.iter().filter(is_own).collect();
            if own.is_empty() {
                continue;
            }
            let spec = &policy["spec"];
            let version = match matched(&spec["matchConstraints"], versions, request, object, old, &self.lister).await {
                Ok(Some(version)) => version,
                Ok(None) => continue,
                Err(error) => {
                    faults.extend(broken(&policy, None, &error.message));
                    continue;
                }
            };
            let program = self.programs.get(&policy);
            for binding in own {
                let about = &binding["spec"]["matchResources"];
                match matched(about, versions, request, object, old, &self.lister).await {
                    Ok(Some(_)) => {}
                    Ok(None) => continue,
                    Err(error) => {
                        faults.extend(broken(&policy, Some(binding), &error.message));
                        continue;
                    }
                }
                let reference = &binding["spec"]["paramRef"];
                match params::find(&spec["paramKind"], reference, &request.namespace, &self.lister).await {
                    Ok(list) => found.extend(list.into_iter().map(|params| {
                        let (policy, binding, program) = (policy.clone(), binding.clone(), program.clone());
                        Invocation { policy, binding, program, params, version: version.clone() }
                    })),
                    Err(error) => faults.extend(broken(&policy, Some(binding), &error)),
                }
            }
        }
        (found, faults)
    }
}

/// The version in which selectors and rules match the request. Without rules, all requests match in their own.
async fn matched<'v>(
    about: &Value,
    versions: &'v dyn Versions,
    request: &Request,
    object: Option<&Value>,
    old: Option<&Value>,
    lister: &Arc<dyn Lister>,
) -> Result<Option<&'v Version>, ApiStatus> {
    let selector = |name: &str| match &about[name] {
        Value::Null => Ok(LabelSelector::everything()),
        given => LabelSelector::from_value(given),
    };
    let rules = |field: &str| about[field].as_array().map_or(&[][..], Vec::as_slice);
    let is_exact = about["matchPolicy"] == "Exact";
    // The rules first: they cost least and leave out most.
    let version = match rules("resourceRules") {
        [] => Some(versions.own()),
        rules => versions.matched(rules, is_exact, request),
    };
    let is_selected = version.is_some()
        && versions.matched(rules("excludeResourceRules"), is_exact, request).is_none()
        && matching::object(&selector("objectSelector")?, object, old)
        && matching::namespace(&selector("namespaceSelector")?, request, object, lister).await?;
    Ok(version.filter(|_| is_selected))
}
