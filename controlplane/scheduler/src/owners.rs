use std::collections::BTreeMap;

use k8s_openapi::api::{
    apps::v1::{ReplicaSet, StatefulSet},
    core::v1::{Pod, ReplicationController, Service},
};
use keelstone_client::{Object, Subscription, object_key};
use keelstone_machinery::selector::LabelSelector;
use keelstone_runtime::SharedInformers;

use crate::{
    selectors::{PodSelector, label_selector},
    storage::Objects,
};

/// The objects that tell which pods belong together: services and controllers.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Owners {
    pub services: Objects<Service>,
    pub replica_sets: Objects<ReplicaSet>,
    pub stateful_sets: Objects<StatefulSet>,
    pub controllers: Objects<ReplicationController>,
}

impl Owners {
    /// Selects the pods that have all services and the controller of this pod in common with it; `None` if there are none.
    pub fn companions(&self, pod: &Pod) -> Option<PodSelector> {
        let (mut same, mut selector) = (BTreeMap::new(), LabelSelector::everything());
        for service in self.services.in_namespace(pod.namespace()) {
            let wanted = service.spec.as_ref().and_then(|spec| spec.selector.as_ref());
            if let Some(wanted) =
                wanted.filter(|wanted| wanted.iter().all(|(key, value)| pod.label(key) == Some(value)))
            {
                same.extend(wanted.clone());
            }
        }
        let mut owners = pod.metadata.owner_references.iter().flatten();
        if let Some(owner) = owners.find(|owner| owner.controller == Some(true)) {
            let key = object_key(pod.namespace(), &owner.name);
            let of_controller = match (owner.api_version.as_str(), owner.kind.as_str()) {
                ("apps/v1", "ReplicaSet") => self.replica_sets.get(&key).map(|set| &set.spec.selector),
                ("apps/v1", "StatefulSet") => self.stateful_sets.get(&key).map(|set| &set.spec.selector),
                ("v1", "ReplicationController") => {
                    let controller = self.controllers.get(&key).and_then(|controller| controller.spec.as_ref());
                    same.extend(controller.and_then(|spec| spec.selector.clone()).unwrap_or_default());
                    None
                }
                _ => None,
            };
            if let Some(of_controller) = of_controller {
                selector = label_selector(Some(of_controller));
            }
        }
        let companions = PodSelector::with(selector, same);
        (!companions.is_everything()).then_some(companions)
    }
}

/// Where the changes of [`Owners`] come from. They only make nodes better or worse, so that nobody waits for them.
pub struct OwnerChanges {
    services: Subscription<Service>,
    replica_sets: Subscription<ReplicaSet>,
    stateful_sets: Subscription<StatefulSet>,
    controllers: Subscription<ReplicationController>,
}

impl OwnerChanges {
    pub fn of(informers: &SharedInformers) -> Self {
        Self {
            services: informers.store().subscribe(),
            replica_sets: informers.store().subscribe(),
            stateful_sets: informers.store().subscribe(),
            controllers: informers.store().subscribe(),
        }
    }

    pub async fn wait_synced(&self) {
        let (services, replica_sets) = (self.services.store(), self.replica_sets.store());
        let (stateful_sets, controllers) = (self.stateful_sets.store(), self.controllers.store());
        tokio::join!(
            services.wait_synced(),
            replica_sets.wait_synced(),
            stateful_sets.wait_synced(),
            controllers.wait_synced()
        );
    }

    pub fn take(&mut self, owners: &mut Owners) {
        owners.services.follow(&mut self.services);
        owners.replica_sets.follow(&mut self.replica_sets);
        owners.stateful_sets.follow(&mut self.stateful_sets);
        owners.controllers.follow(&mut self.controllers);
    }
}
