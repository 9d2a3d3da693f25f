//! Events about objects that are not served as they ask.

use std::{collections::BTreeMap, time::Duration};

use k8s_openapi::Resource;
use keelstone_client::{Client, EventRecorder, EventType, Object, ObjectRef};
use keelstone_env::Env;
use tokio_util::task::AbortOnDropHandle;

use crate::constants::WARNING_REPEAT_S;

/// What is wrong with an object, and what its owner can do about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning {
    pub object: ObjectRef,
    pub reason: &'static str,
    pub message: String,
}

impl Warning {
    pub fn new<T: Object + Resource>(object: &T, reason: &'static str, message: String) -> Self {
        // A new version of the object is no new warning.
        Self { object: ObjectRef { resource_version: String::new(), ..ObjectRef::of(object) }, reason, message }
    }
}

/// `kubectl describe node` finds events whose uid is the node's name, as a kubelet writes them.
pub(crate) fn node_reference(name: &str) -> ObjectRef {
    let (api_version, kind) = ("v1".to_owned(), "Node".to_owned());
    ObjectRef { api_version, kind, name: name.into(), uid: name.into(), ..ObjectRef::default() }
}

/// The warnings that hold now, by the key of their object. Each is recorded at once and then repeated, because Events expire.
pub struct Warnings {
    env: Env,
    recorder: EventRecorder,
    current: BTreeMap<String, (Warning, AbortOnDropHandle<()>)>,
}

impl Warnings {
    pub fn new(client: &Client, component: &str, node: &str) -> Self {
        let recorder = EventRecorder::new(client, component, node);
        Self { env: client.env().clone(), recorder, current: BTreeMap::new() }
    }

    /// Sets or ends the warning about one object.
    pub fn set(&mut self, key: &str, warning: Option<Warning>) {
        if self.current.get(key).map(|(known, _)| known) == warning.as_ref() {
            return;
        }
        self.current.remove(key);
        let Some(warning) = warning else { return };
        let (recorder, Warning { object, reason, message }) = (self.recorder.clone(), warning.clone());
        tracing::warn!(kind = object.kind, key, "{message}");
        let task = self.env.spawn(async move {
            loop {
                recorder.event(&object, EventType::Warning, reason, &message);
                tokio::time::sleep(Duration::from_secs(WARNING_REPEAT_S)).await;
            }
        });
        self.current.insert(key.to_owned(), (warning, AbortOnDropHandle::new(task)));
    }

    /// Sets these warnings and ends all others.
    pub fn replace(&mut self, all: &BTreeMap<String, Warning>) {
        self.current.retain(|key, _| all.contains_key(key));
        all.iter().for_each(|(key, warning)| self.set(key, Some(warning.clone())));
    }
}
