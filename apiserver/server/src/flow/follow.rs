//! Watches FlowSchemas and PriorityLevelConfigurations, and sets the condition `Dangling` on schemas whose
//! level is missing.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use keelstone_access::User;
use keelstone_machinery::{gvk::GroupResource, meta};
use serde_json::{Value, json};
use tokio::{
    sync::{Notify, watch},
    time::{sleep, timeout_at},
};

use super::{
    defaults::{GROUP, ensure, path},
    table::{LEVELS, Objects, SCHEMAS},
};
use crate::{
    bootstrap::ApiCaller,
    constants::{FLOW_CHANGES_PAUSE, FLOW_STATUS_MANAGER, FLOW_UPKEEP_INTERVAL},
    local::LocalService,
    state::State,
};

const DANGLING: &str = "Dangling";

/// The objects of one kind as the watch cache has them.
#[derive(Default)]
struct Mirror(Mutex<Objects>);

impl Mirror {
    /// Mirrors a resource's watch cache, and notifies `changed` of every change.
    fn follow(state: &State, resource: &str, changed: &Arc<Notify>) -> Arc<Self> {
        let (mirror, changed) = (Arc::new(Self::default()), changed.clone());
        let told = mirror.clone();
        let observe = move |name: &str, object: Option<&Value>| {
            match object {
                Some(object) => drop(told.lock().insert(name.to_owned(), object.clone())),
                None => drop(told.lock().remove(name)),
            }
            changed.notify_one();
        };
        state.cacher.observe(&GroupResource { group: GROUP.into(), resource: resource.into() }, Arc::new(observe));
        mirror
    }

    fn lock(&self) -> MutexGuard<'_, Objects> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn now(&self) -> Objects {
        self.lock().clone()
    }
}

/// Applies the FlowSchemas and priority levels to this server, and maintains the default ones, until `stop` says true.
pub async fn follow(state: Arc<State>, mut stop: watch::Receiver<bool>) {
    tokio::select! {
        biased;
        // A sender that is gone means that the server is gone too.
        _ = stop.wait_for(|stopped| *stopped) => {}
        () = follow_forever(&state) => {}
    }
}

async fn follow_forever(state: &Arc<State>) {
    let caller = ApiCaller::new(LocalService::new(state.clone(), User::api_server()));
    let changed = Arc::new(Notify::new());
    let [schemas, levels] = [SCHEMAS, LEVELS].map(|resource| Mirror::follow(state, resource, &changed));
    let mut upkeep = state.env.now() + FLOW_UPKEEP_INTERVAL;
    loop {
        if timeout_at(upkeep, changed.notified()).await.is_ok() {
            // Changes come in groups, above all at the first start.
            sleep(FLOW_CHANGES_PAUSE).await;
        } else {
            upkeep = state.env.now() + FLOW_UPKEEP_INTERVAL;
            if let Err(error) = ensure(&caller).await {
                tracing::info!(%error, "failed to check the default flow schemas and priority levels; will retry");
            }
        }
        let schemas = schemas.now();
        state.flow.adopt(&schemas, &levels.now());
        for schema in schemas.values() {
            update_condition(state, &caller, schema).await;
        }
    }
}

/// Updates a schema's condition `Dangling` if it has changed.
async fn update_condition(state: &State, caller: &ApiCaller, schema: &Value) {
    let level = schema["spec"]["priorityLevelConfiguration"]["name"].as_str().unwrap_or_default();
    let now = meta::rfc3339_from_unix(state.env.unix_time_s());
    let Some(condition) = new_condition(schema, level, state.flow.table().has_level(level), &now) else { return };
    let name = meta::name(schema);
    let configuration = json!({
        "apiVersion": format!("{GROUP}/v1"), "kind": "FlowSchema",
        "metadata": {"name": name, "resourceVersion": meta::resource_version(schema)},
        "status": {"conditions": [condition]},
    });
    match caller.apply(&format!("{}/status", path(SCHEMAS, name)), FLOW_STATUS_MANAGER, &configuration).await {
        // Another master was faster, or the next round does it.
        Err(error) if !error.is_conflict() && !error.is_not_found() => {
            tracing::info!(flow_schema = name, %error, "failed to update the status of a flow schema; will retry");
        }
        _ => {}
    }
}

/// The condition that says whether the schema's level exists; `None` if the schema has it.
fn new_condition(schema: &Value, level: &str, has_level: bool, now: &str) -> Option<Value> {
    let (status, reason, rest) = if has_level {
        ("False", "Found", "and it exists")
    } else {
        ("True", "NotFound", "but there is no such object")
    };
    let message = format!("This FlowSchema references the PriorityLevelConfiguration object named {level:?} {rest}");
    let wanted =
        json!({"type": DANGLING, "status": status, "reason": reason, "message": message, "lastTransitionTime": now});
    let is_said = |old: &Value| ["type", "status", "reason", "message"].iter().all(|part| old[part] == wanted[part]);
    let mut conditions = schema["status"]["conditions"].as_array().into_iter().flatten();
    (!conditions.any(is_said)).then_some(wanted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_schema_says_once_whether_its_level_is_there() {
        let lost = new_condition(&json!({}), "gone", false, "t1").unwrap();
        assert_eq!((&lost["status"], &lost["reason"]), (&"True".into(), &"NotFound".into()));
        let schema = json!({"status": {"conditions": [{"type": "Other", "status": "True"}, lost]}});
        assert_eq!(new_condition(&schema, "gone", false, "t2"), None);
        let found = new_condition(&schema, "gone", true, "t2").unwrap();
        assert_eq!((&found["status"], &found["lastTransitionTime"]), (&"False".into(), &"t2".into()));
    }
}
