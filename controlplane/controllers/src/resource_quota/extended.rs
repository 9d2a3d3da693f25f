//! The usage of extended resources by claims of devices. It also depends on classes and pods, so it is not kept between
//! counts.

use k8s_openapi::api::{
    core::v1::Pod,
    resource::v1::{DeviceClass, ResourceClaim},
};
use keelstone_access::quota::{Amounts, amounts, counts, extended_usage, pod_of_claim};
use keelstone_client::{DynamicObject, Index, Object, Store};
use keelstone_runtime::SharedInformers;
use serde_json::Value;

use crate::common::pods::BY_CONTROLLER;

pub(super) struct Extended {
    pub classes: Store<DeviceClass>,
    claims: Store<ResourceClaim>,
    pub pods: Store<Pod>,
}

impl Extended {
    pub fn new(informers: &SharedInformers) -> Self {
        let claims = informers.store::<ResourceClaim>();
        claims.add_index(Index::controller());
        Self { classes: informers.store(), claims, pods: informers.store() }
    }

    /// The sum of the claims in the quota's namespace; nothing if the quota limits no extended resource.
    pub fn count(&self, quota: &DynamicObject) -> Amounts {
        let mut sum = Amounts::new();
        let mut limited = quota.0["spec"]["hard"].as_object().into_iter().flat_map(|hard| hard.keys());
        if !limited.any(|name| name.starts_with("requests.") && name.contains('/')) {
            return sum;
        }
        let classes: Vec<Value> = self.classes.list().iter().map(|class| json(&**class)).collect();
        let classes: Vec<&Value> = classes.iter().collect();
        for claim in self.claims.list_in(quota.namespace()).iter().map(|claim| json(&**claim)) {
            if !counts(&quota.0, "resource.k8s.io", "resourceclaims", &claim) {
                continue;
            }
            let pod = pod_of_claim(&claim).and_then(|name| self.pods.get_in(quota.namespace(), name));
            let owned = pod.iter().flat_map(|pod| self.claims.by_index(BY_CONTROLLER, pod.uid()));
            let owned: Vec<Value> = owned.map(|claim| json(&*claim)).collect();
            let (pod, owned) = (pod.map(|pod| json(&*pod)), owned.iter().collect::<Vec<_>>());
            amounts::add(&mut sum, extended_usage(&claim, &classes, pod.as_ref(), &owned));
        }
        sum
    }
}

fn json(object: &impl Object) -> Value {
    serde_json::to_value(object).unwrap_or_default()
}
