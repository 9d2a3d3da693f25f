//! The schemas and levels that every cluster has: created when they are missing, and kept as they are made unless an
//! operator keeps them.

use futures::future::try_join_all;
use keelstone_machinery::{meta, status::ApiResult};
use keelstone_resources::{FlowObject, default_flow_objects};
use serde_json::Value;

use super::table::{LEVELS, SCHEMAS};
use crate::bootstrap::ApiCaller;

pub(super) const GROUP: &str = "flowcontrol.apiserver.k8s.io";
/// An operator sets this to "false" on an object that is to stay as it is.
const AUTOUPDATE: &str = "apf.kubernetes.io/autoupdate-spec";

/// Creates what is missing, brings up to date what is outdated, and deletes what an earlier release made and this one
/// does not.
///
/// # Errors
/// The first Status that does not only say that another master was faster.
pub async fn ensure(caller: &ApiCaller) -> ApiResult<()> {
    let defaults = default_flow_objects();
    // Levels first, so that no schema names a missing one.
    for resource in [LEVELS, SCHEMAS] {
        let ensured: Vec<_> = defaults
            .iter()
            .filter(|wanted| wanted.resource == resource)
            .map(|wanted| ensure_one(caller, wanted))
            .collect();
        try_join_all(ensured).await?;
    }
    for resource in [LEVELS, SCHEMAS] {
        let list = caller.read(&path(resource, "")).await?.unwrap_or_default();
        let is_known = |name: &str| defaults.iter().any(|d| d.resource == resource && meta::name(&d.object) == name);
        for object in list["items"].as_array().into_iter().flatten() {
            if keeps_up(object) == Some(true) && !is_known(meta::name(object)) {
                match caller.delete(&path(resource, meta::name(object))).await {
                    Err(error) if !error.is_not_found() => return Err(error),
                    _ => tracing::info!(resource, name = meta::name(object), "an outdated object is deleted"),
                }
            }
        }
    }
    Ok(())
}

/// The path of an object, or of all.
pub(super) fn path(resource: &str, name: &str) -> String {
    let slash = if name.is_empty() { "" } else { "/" };
    format!("/apis/{GROUP}/v1/{resource}{slash}{name}")
}

async fn ensure_one(caller: &ApiCaller, wanted: &FlowObject) -> ApiResult<()> {
    let own = path(wanted.resource, meta::name(&wanted.object));
    let Some(stored) = caller.read(&own).await? else {
        return match caller.create(&path(wanted.resource, ""), &wanted.object).await {
            Err(error) if !error.is_already_exists() => Err(error),
            _ => Ok(()),
        };
    };
    let Some(revised) = revised(&stored, wanted) else { return Ok(()) };
    match caller.update(&own, &revised).await {
        // Another master did the same, or the next round does it.
        Err(error) if !error.is_conflict() => Err(error),
        _ => Ok(()),
    }
}

/// Whether the object's annotation has it follow what releases make of it; `None` without a clear one.
fn keeps_up(object: &Value) -> Option<bool> {
    match meta::annotation(object, AUTOUPDATE)? {
        "true" | "True" | "TRUE" | "t" | "T" | "1" => Some(true),
        "false" | "False" | "FALSE" | "f" | "F" | "0" => Some(false),
        _ => None,
    }
}

/// The stored object as it should be; `None` if it is so.
fn revised(stored: &Value, wanted: &FlowObject) -> Option<Value> {
    let is_changed = meta::generation(stored) > 1;
    let follows = wanted.mandatory || keeps_up(stored).unwrap_or(!is_changed);
    let mut revised = stored.clone();
    if follows {
        let mut spec = wanted.object["spec"].clone();
        // The shares of the exempt level are the operator's.
        if let (Some(wanted), Some(own)) = (spec.get_mut("exempt"), stored["spec"].get("exempt")) {
            wanted.clone_from(own);
        }
        revised["spec"] = spec;
    }
    if keeps_up(stored) != Some(follows) {
        meta::set_annotation(&mut revised, AUTOUPDATE, Some(if follows { "true" } else { "false" }));
    }
    (revised != *stored).then_some(revised)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find(name: &str) -> FlowObject {
        default_flow_objects().into_iter().find(|object| meta::name(&object.object) == name).unwrap()
    }

    /// The result of revising an object that a user has changed, with this annotation.
    fn after(name: &str, annotation: Option<&str>, generation: i64) -> Option<(bool, String)> {
        let mut stored = find(name).object;
        meta::set_annotation(&mut stored, AUTOUPDATE, annotation);
        meta::set_generation(&mut stored, generation);
        stored["spec"]["type"] = "x".into();
        let revised = revised(&stored, &find(name))?;
        let annotation = meta::annotation(&revised, AUTOUPDATE).unwrap_or_default().to_owned();
        Some((revised["spec"] == find(name).object["spec"], annotation))
    }

    #[test]
    fn what_an_operator_has_changed_stays() {
        let is = |is_reset: bool, annotation: &str| Some((is_reset, annotation.to_owned()));
        assert_eq!(after("workload-low", Some("true"), 2), is(true, "true"));
        assert_eq!(after("workload-low", Some("false"), 2), None);
        assert_eq!(after("workload-low", None, 2), is(false, "false"));
        assert_eq!(after("workload-low", None, 1), is(true, "true"));
        assert_eq!(after("workload-low", Some("maybe"), 2), is(false, "false"));
        assert_eq!(after("catch-all", Some("false"), 2), is(true, "true"));
        assert_eq!(revised(&find("workload-low").object, &find("workload-low")), None);
    }

    #[test]
    fn the_shares_of_the_exempt_level_are_the_operators() {
        let mut exempt = find("exempt").object;
        exempt["spec"]["exempt"]["nominalConcurrencyShares"] = 5.into();
        assert_eq!(revised(&exempt, &find("exempt")), None);
        exempt["spec"]["type"] = "Limited".into();
        let revised = revised(&exempt, &find("exempt")).unwrap();
        assert_eq!(
            (&revised["spec"]["type"], &revised["spec"]["exempt"]["nominalConcurrencyShares"]),
            (&"Exempt".into(), &5.into())
        );
    }
}
