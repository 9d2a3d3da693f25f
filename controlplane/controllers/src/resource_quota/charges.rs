//! The sum of what a namespace's objects use of one quota. An object is worked out again only after it has changed.

use std::{collections::BTreeMap, sync::Arc};

use keelstone_access::quota::{Amounts, amounts};
use keelstone_client::Object;
use keelstone_env::bug::{self, Bug};
use keelstone_machinery::gvk::GroupVersionResource;
use serde_json::Value;

use super::plan::charge;

/// The charges of the last count, by uid, each with its resourceVersion.
#[derive(Default)]
pub(super) struct Charges {
    /// The quota's spec for which they hold.
    spec: Value,
    by_object: BTreeMap<String, (String, Amounts)>,
    /// The amounts that objects were seen to give back, and that the quota's status still counts.
    pub released: Amounts,
}

/// One count of a namespace.
pub(super) struct Count<'a> {
    quota: &'a Value,
    before: Charges,
    charges: Charges,
    sum: Amounts,
}

impl<'a> Count<'a> {
    pub fn new(quota: &'a Value, before: Option<Charges>) -> Self {
        let before = before.filter(|before| before.spec == quota["spec"]).unwrap_or_default();
        let charges =
            Charges { spec: quota["spec"].clone(), by_object: BTreeMap::new(), released: before.released.clone() };
        Self { quota, before, charges, sum: Amounts::new() }
    }

    pub fn add<T: Object>(&mut self, kind: &GroupVersionResource, objects: &[Arc<T>]) {
        for object in objects {
            let (version, mut used) = self.before.by_object.remove(object.uid()).unwrap_or_default();
            if version != object.resource_version() {
                let now =
                    charge(self.quota, &kind.group, &kind.resource, &serde_json::to_value(object).unwrap_or_default());
                used.retain(|name, _| !now.contains_key(name));
                amounts::add(&mut self.charges.released, std::mem::replace(&mut used, now));
            }
            let is_overlooked = bug::planted(Bug::UncountedObjects) && version == object.resource_version();
            amounts::add(if is_overlooked { &mut self.charges.released } else { &mut self.sum }, used.clone());
            self.charges.by_object.insert(object.uid().to_owned(), (object.resource_version().to_owned(), used));
        }
    }

    /// The sum, and what the next count begins with.
    pub fn finish(mut self) -> (Amounts, Charges) {
        self.before.by_object.into_values().for_each(|(_, gone)| amounts::add(&mut self.charges.released, gone));
        (self.sum, self.charges)
    }
}

#[cfg(test)]
mod tests {
    use keelstone_client::DynamicObject;
    use keelstone_machinery::quantity::Quantity;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_change_of_the_object_or_of_the_quota_is_counted() {
        let mut charges = None;
        for (name, version, phase, used) in
            [("pods", "1", "Running", Some(1)), ("pods", "2", "Failed", None), ("count/pods", "2", "Failed", Some(1))]
        {
            let quota = json!({"spec": {"hard": {name: "5"}}});
            let pod = json!({"metadata": {"uid": "u", "resourceVersion": version}, "status": {"phase": phase}});
            let mut count = Count::new(&quota, charges);
            count.add(&GroupVersionResource::new("", "v1", "pods"), &[Arc::new(DynamicObject(pod))]);
            let (sum, next) = count.finish();
            assert_eq!(next.released.contains_key(name), used.is_none());
            assert_eq!(sum.get(name).copied(), used.map(Quantity::from_units));
            charges = Some(next);
        }
    }
}
