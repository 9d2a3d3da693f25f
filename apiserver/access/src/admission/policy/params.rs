//! The parameters of a binding: objects of any kind.

use std::sync::Arc;

use keelstone_machinery::{
    gvk::{GroupVersionKind, parse_api_version},
    selector::LabelSelector,
};
use serde_json::Value;

use crate::{Listed, Lister};

/// All objects that a binding names for a policy's `paramKind`; one `None` if it takes no parameters.
///
/// # Errors
/// Why there are none, in upstream's words.
pub(super) async fn find(
    param_kind: &Value,
    reference: &Value,
    namespace: &str,
    lister: &Arc<dyn Lister>,
) -> Result<Vec<Option<Listed>>, String> {
    if param_kind.is_null() || reference.is_null() {
        return Ok(vec![None]);
    }
    let text = |holder: &Value, name: &str| holder[name].as_str().unwrap_or_default().to_owned();
    let (api_version, kind) = (text(param_kind, "apiVersion"), text(param_kind, "kind"));
    let (group, version) = parse_api_version(&api_version);
    let unknown = || format!("paramKind kind `{api_version}, Kind={kind}` not known");
    let info = lister.resource_of(&GroupVersionKind::new(group, version, &kind)).ok_or_else(unknown)?;
    let given = text(reference, "namespace");
    let namespace = match (info.namespaced, given.is_empty()) {
        (false, false) => return Err("paramRef.namespace must not be provided for a cluster-scoped `paramKind`".into()),
        (false, true) => String::new(),
        (true, false) => given,
        (true, true) if namespace.is_empty() => {
            return Err("cannot use namespaced paramRef in policy binding that matches cluster-scoped resources".into());
        }
        (true, true) => namespace.to_owned(),
    };
    let name = text(reference, "name");
    let found: Vec<Listed> = if name.is_empty() {
        let selector = LabelSelector::from_value(&reference["selector"]).map_err(|error| error.message)?;
        let namespace = info.namespaced.then_some(namespace.as_str());
        if !lister.is_complete(info.group, info.plural, namespace) {
            return Err(format!("paramKind kind `{api_version}, Kind={kind}` not yet synced to use for admission"));
        }
        let all = lister.list_in_version(info, namespace).await.map_err(|error| error.message)?;
        all.into_iter().filter(|object| selector.matches_object(object)).collect()
    } else {
        Vec::from_iter(lister.get_in_version(info, &namespace, &name).await.map_err(|error| error.message)?)
    };
    if found.is_empty() && reference["parameterNotFoundAction"] == "Deny" {
        return Err("no params found for policy binding with `Deny` parameterNotFoundAction".into());
    }
    Ok(found.into_iter().map(Some).collect())
}
