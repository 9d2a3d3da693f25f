use http::{Response, StatusCode};
use keelstone_machinery::{
    meta,
    status::{ApiResult, ApiStatus},
};
use keelstone_resources::{COMPONENT_STATUS, COMPONENT_STATUSES};
use serde_json::{Value, json};

use crate::{body::Body, context::Context, health, negotiate::Form, respond, state::State, table};

/// Answers what is asked of the control plane's parts, as this server sees them.
pub(super) async fn answer(state: &State, context: &Context) -> ApiResult<Response<Body>> {
    let asked = &context.info;
    if !asked.namespace.is_empty() || !asked.subresource.is_empty() {
        return Err(ApiStatus::no_such_path());
    }
    if !COMPONENT_STATUS.verbs.contains(&asked.verb.as_str()) {
        return Err(ApiStatus::method_not_allowed());
    }
    let (style, form) = context.negotiate(true)?;
    let mut all = components(state).await;
    if asked.verb == "get" {
        all.retain(|component| meta::name(component) == asked.name);
        let missing = || ApiStatus::not_found(&COMPONENT_STATUS.group_resource(), &asked.name);
        let one = all.first().ok_or_else(missing)?;
        if form == Form::Object {
            return Ok(respond::object(StatusCode::OK, one, style));
        }
    }
    let (objects, metadata) = (all.iter().cloned().map(table::Item::from), json!({}));
    let list = match form {
        Form::Object => json!({"apiVersion": "v1", "kind": "ComponentStatusList", "metadata": metadata, "items": all}),
        Form::Partial => table::partial_list(objects, metadata),
        Form::Table => {
            let include = table::IncludeObject::parse(context.query.get("includeObject"))?;
            table::table(&COMPONENT_STATUSES, objects, metadata, include, true, context.now_unix_s)
        }
    };
    Ok(respond::object(StatusCode::OK, &list, style))
}

async fn components(state: &State) -> Vec<Value> {
    let companions = state.companions.get().into_iter().flat_map(|companions| companions.checks());
    let mut parts: Vec<_> =
        companions.map(|(name, outcome)| (name.trim_start_matches("kube-").to_owned(), outcome)).collect();
    let mut members = vec![health::store(state).await];
    if let Some(control_plane) = state.control_plane.get() {
        members.extend(control_plane.other_members().await);
    }
    parts.extend((0..).zip(members).map(|(number, outcome)| (format!("etcd-{number}"), outcome)));
    let component = |(name, outcome): (String, Result<(), String>)| {
        let (status, message) = match outcome {
            Ok(()) => ("True", "ok".to_owned()),
            Err(why) => ("False", why),
        };
        let condition = json!({"type": "Healthy", "status": status, "message": message});
        json!({"apiVersion": "v1", "kind": "ComponentStatus", "metadata": {"name": name}, "conditions": [condition]})
    };
    parts.into_iter().map(component).collect()
}
