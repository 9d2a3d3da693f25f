//! The webhooks that are configured, as the watch cache has them.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError, RwLock},
    time::Duration,
};

use keelstone_access::{
    Lister,
    admission::{
        Request, matching,
        policy::PolicyAuthorizer,
        versions::{Version, Versions},
    },
    authz::Authorize,
};
use keelstone_cel::Conditions;
use keelstone_machinery::{
    gvk::GroupResource,
    selector::LabelSelector,
    status::{ApiResult, ApiStatus},
};
use keelstone_storage::Cacher;
use serde_json::Value;

use super::target::Target;

const TIMEOUT_S_DEFAULT: u64 = 10;

/// One webhook, read once for each change of its configuration.
pub struct Hook {
    /// Unique among all.
    pub id: String,
    pub configuration: String,
    pub name: String,
    pub target: Result<Target, String>,
    /// The version of reviews that it wants; `None` if it takes none that are known.
    pub review_version: Option<&'static str>,
    pub timeout: Duration,
    /// Requests go on when it cannot be called.
    pub fails_open: bool,
    pub takes_dry_runs: bool,
    /// The webhook is called again if the object changed after the webhook's call.
    pub is_reinvoked: bool,
    rules: Vec<Value>,
    /// Only requests for the very versions in its rules are meant.
    is_exact: bool,
    namespaces: ApiResult<LabelSelector>,
    objects: ApiResult<LabelSelector>,
    conditions: Option<Conditions>,
}

impl Hook {
    fn read(configuration: &str, index: usize, hook: &Value) -> Self {
        let text = |field: &str| hook[field].as_str().unwrap_or_default();
        let selector = |field: &str| match &hook[field] {
            Value::Null => Ok(LabelSelector::everything()),
            selector => LabelSelector::from_value(selector).map_err(|error| ApiStatus::internal(error.message)),
        };
        let versions = hook["admissionReviewVersions"].as_array().into_iter().flatten();
        Self {
            id: format!("{configuration}/{}/{index}", text("name")),
            configuration: configuration.to_owned(),
            name: text("name").to_owned(),
            target: Target::read(&hook["clientConfig"]),
            review_version: versions.filter_map(Value::as_str).find_map(|version| match version {
                "v1" => Some("v1"),
                "v1beta1" => Some("v1beta1"),
                _ => None,
            }),
            timeout: Duration::from_secs(hook["timeoutSeconds"].as_u64().unwrap_or(TIMEOUT_S_DEFAULT)),
            fails_open: text("failurePolicy") == "Ignore",
            takes_dry_runs: ["None", "NoneOnDryRun"].contains(&text("sideEffects")),
            is_reinvoked: text("reinvocationPolicy") == "IfNeeded",
            rules: hook["rules"].as_array().cloned().unwrap_or_default(),
            is_exact: text("matchPolicy") == "Exact",
            namespaces: selector("namespaceSelector"),
            objects: selector("objectSelector"),
            conditions: hook["matchConditions"]
                .as_array()
                .filter(|all| !all.is_empty())
                .map(|all| Conditions::compile(all)),
        }
    }

    /// The version in which the webhook wants to see the request: its own, or the first other that a rule names. `None` if it
    /// does not want to see it.
    ///
    /// # Errors
    /// 404 if the request's namespace is gone.
    pub async fn wants<'v>(
        &self,
        request: &Request,
        versions: &'v dyn Versions,
        object: Option<&Value>,
        old: Option<&Value>,
        lister: &Arc<dyn Lister>,
    ) -> ApiResult<Option<&'v Version>> {
        let Some(version) = versions.matched(&self.rules, self.is_exact, request) else { return Ok(None) };
        let objects = self.objects.as_ref().map_err(Clone::clone)?;
        let namespaces = self.namespaces.as_ref().map_err(Clone::clone)?;
        let is_selected =
            matching::object(objects, object, old) && matching::namespace(namespaces, request, object, lister).await?;
        Ok(is_selected.then_some(version))
    }

    pub(super) fn has_conditions(&self) -> bool {
        self.conditions.is_some()
    }

    /// True if the match conditions hold for what the webhook would see.
    ///
    /// # Errors
    /// 403 if that cannot be said and the webhook does not fail open.
    pub fn holds(
        &self,
        request: &Request,
        version: &Version,
        object: Option<&Value>,
        old: Option<&Value>,
        rights: &dyn Authorize,
    ) -> ApiResult<bool> {
        let Some(conditions) = &self.conditions else { return Ok(true) };
        let review = request.to_review("", &version.resource, version.kind());
        let (object, old) = (object.unwrap_or(&Value::Null), old.unwrap_or(&Value::Null));
        match conditions.matches(object, old, &review, &PolicyAuthorizer { user: &request.user, rbac: rights }) {
            Err(_) if self.fails_open => Ok(false),
            Err(why) => Err(request.forbidden(&why)),
            Ok(holds) => Ok(holds),
        }
    }
}

/// All webhooks of one kind of configuration, in the order in which they are called.
#[derive(Default)]
pub struct Configurations {
    by_name: Mutex<BTreeMap<String, Vec<Arc<Hook>>>>,
    all: RwLock<Arc<[Arc<Hook>]>>,
}

impl Configurations {
    /// Follows a resource's watch cache from now on.
    pub fn follow(cacher: &Cacher, resource: &GroupResource) -> Arc<Self> {
        let own = Arc::new(Self::default());
        let told = own.clone();
        cacher.observe(resource, Arc::new(move |key, new| told.take(key, new)));
        own
    }

    /// Takes a configuration as it is now; `None`: it is gone.
    fn take(&self, name: &str, configuration: Option<&Value>) {
        let mut by_name = self.by_name.lock().unwrap_or_else(PoisonError::into_inner);
        match configuration {
            Some(configuration) => {
                let hooks = configuration["webhooks"].as_array().into_iter().flatten().enumerate();
                let hooks = hooks.map(|(index, hook)| Arc::new(Hook::read(name, index, hook)));
                by_name.insert(name.to_owned(), hooks.collect());
            }
            None => drop(by_name.remove(name)),
        }
        let all = by_name.values().flatten().cloned().collect();
        *self.all.write().unwrap_or_else(PoisonError::into_inner) = all;
    }

    pub fn all(&self) -> Arc<[Arc<Hook>]> {
        self.all.read().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

#[cfg(test)]
mod tests {
    use keelstone_access::{FixedLister, authz::Rbac};
    use serde_json::json;

    use super::*;

    fn hook(change: &[(&str, Value)]) -> Value {
        let rule =
            json!({"operations": ["*"], "apiGroups": ["apps"], "apiVersions": ["v1"], "resources": ["deployments"]});
        let mut hook = json!({"name": "h", "rules": [rule], "clientConfig": {"url": "https://a"}});
        change.iter().for_each(|(field, value)| hook[*field] = value.clone());
        hook
    }

    #[test]
    fn hooks_are_in_the_order_of_their_configurations_names() {
        let configurations = Configurations::default();
        let of =
            |names: &[&str]| json!({"webhooks": names.iter().map(|name| json!({"name": name})).collect::<Vec<_>>()});
        let names = || configurations.all().iter().map(|hook| hook.name.clone()).collect::<Vec<_>>();
        configurations.take("b", Some(&of(&["b2", "b1"])));
        configurations.take("a", Some(&of(&["a1"])));
        assert_eq!(names(), ["a1", "b2", "b1"]);
        configurations.take("b", Some(&of(&["b3"])));
        configurations.take("a", None);
        assert_eq!(names(), ["b3"]);
    }

    #[test]
    fn conditions_keep_a_webhook_from_being_called() {
        let rbac = Rbac::new(Arc::new(FixedLister::default()));
        let holds = |expression: &str, policy: &str| {
            let condition = json!([{"name": "c", "expression": expression}]);
            let hook = Hook::read("c", 0, &hook(&[("matchConditions", condition), ("failurePolicy", json!(policy))]));
            let (request, object) = (Request::default(), json!({"metadata": {"name": "skip-me"}}));
            let version = Version::new(request.group_version_resource(), request.kind.clone().into());
            hook.holds(&request, &version, Some(&object), None, &rbac).map_err(|error| error.code)
        };
        assert_eq!(holds("object.metadata.name != 'skip-me'", "Fail"), Ok(false));
        assert_eq!(holds("request.operation == 'CREATE'", "Fail"), Ok(true));
        assert_eq!(holds("object.metadata.missing == 'a'", "Fail"), Err(403));
        assert_eq!(holds("object.metadata.missing == 'a'", "Ignore"), Ok(false));
    }

    #[test]
    fn a_hook_is_sent_the_first_version_of_reviews_that_is_known() {
        let version = |given: Value| Hook::read("c", 0, &hook(&[("admissionReviewVersions", given)])).review_version;
        assert_eq!(version(json!(["v2", "v1beta1", "v1"])), Some("v1beta1"));
        assert_eq!(version(json!(["v2"])), None);
    }
}
