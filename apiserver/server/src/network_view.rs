//! Pods as network policies need them. Every worker reads all pods for that, and must not see their variables, commands or
//! annotations. A role grants this view as the subresource `pods/network`, which no path serves.

use keelstone_access::{Attributes, authz::Decision};
use keelstone_storage::{StoredObject, WatchEvent};
use serde_json::{Value, json};

use crate::state::State;

pub const RESOURCE: &str = "pods/network";

/// The decision that allows a list or watch of pods in this view, if there is one. `refused` is that on the whole pods.
pub async fn grant(state: &State, asked: &Attributes, refused: &Decision) -> Option<Decision> {
    let reads_pods = (&*asked.group, &*asked.resource, &*asked.subresource) == ("", "pods", "")
        && matches!(&*asked.verb, "list" | "watch");
    if refused.allowed || refused.denied || !reads_pods {
        return None;
    }
    let subresource = RESOURCE.trim_start_matches("pods/").to_owned();
    Some(state.authorizer.decide(&Attributes { subresource, ..asked.clone() }).await)
        .filter(|decision| decision.allowed)
}

pub fn of(pod: &StoredObject) -> StoredObject {
    pod.reduced(reduce)
}

pub fn of_event(event: WatchEvent) -> WatchEvent {
    match event {
        WatchEvent::Added(pod) => WatchEvent::Added(of(&pod)),
        WatchEvent::Modified(pod) => WatchEvent::Modified(of(&pod)),
        WatchEvent::Deleted(pod) => WatchEvent::Deleted(of(&pod)),
        WatchEvent::Bookmark { .. } | WatchEvent::Error(_) => event,
    }
}

fn reduce(pod: &Value) -> Value {
    let mut spec = only(&pod["spec"], &["nodeName", "hostNetwork"]);
    for list in ["containers", "initContainers"] {
        if let Some(containers) = pod["spec"][list].as_array() {
            spec[list] =
                containers.iter().map(|container| only(container, &["name", "ports", "restartPolicy"])).collect();
        }
    }
    json!({
        "apiVersion": "v1", "kind": "Pod", "spec": spec,
        "metadata": only(&pod["metadata"], &["name", "namespace", "uid", "labels", "creationTimestamp", "deletionTimestamp"]),
        "status": only(&pod["status"], &["phase", "podIP", "podIPs", "hostIP", "hostIPs"]),
    })
}

fn only(value: &Value, fields: &[&str]) -> Value {
    Value::Object(fields.iter().filter_map(|field| Some(((*field).to_owned(), value.get(*field)?.clone()))).collect())
}
