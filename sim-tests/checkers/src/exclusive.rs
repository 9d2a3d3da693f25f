//! An allocated resource has one holder at a time: a volume, a device, a range of addresses.

use serde_json::Value;

use crate::{
    Violation,
    objects::{Change, Write, replay, text},
};

/// A kind of allocation.
pub struct Allocation {
    pub invariant: &'static str,
    /// The resource of the holders.
    pub holders: &'static str,
    /// The names of what one of them holds.
    pub held: fn(&Value) -> Vec<String>,
}

pub const VOLUMES: Allocation = Allocation {
    invariant: "one claim for a volume",
    holders: "persistentvolumeclaims",
    held: |claim| one(&claim["spec"]["volumeName"]),
};

/// For volumes that one node at a time may have. An attachment that is being deleted still holds its volume.
pub const ATTACHMENTS: Allocation = Allocation {
    invariant: "one node for a volume",
    holders: "volumeattachments",
    held: |attachment| one(&attachment["spec"]["source"]["persistentVolumeName"]),
};

/// For ranges of one size, which overlap only if they are equal.
pub const POD_RANGES: Allocation =
    Allocation { invariant: "one node for a range", holders: "nodes", held: |node| one(&node["spec"]["podCIDR"]) };

/// For devices that are not shared.
pub const DEVICES: Allocation = Allocation {
    invariant: "one claim for a device",
    holders: "resourceclaims",
    held: |claim| {
        let results = claim["status"]["allocation"]["devices"]["results"].as_array().into_iter().flatten();
        results.map(|result| format!("{}/{}", text(&result["pool"]), text(&result["device"]))).collect()
    },
};

fn one(name: &Value) -> Vec<String> {
    name.as_str().map(str::to_owned).into_iter().collect()
}

impl Allocation {
    /// # Errors
    /// The first write that gives something a second holder.
    pub fn check(&self, changes: &[&Change]) -> Result<(), Violation> {
        replay(changes, self.invariant, |Write { resource, new, .. }, state| {
            let held = if resource == self.holders { (self.held)(new) } else { Vec::new() };
            let holders = |name: &String| state.of(self.holders).filter(|of| (self.held)(of).contains(name)).count();
            held.into_iter().find(|name| holders(name) > 1).map(|name| format!("{name} has another holder"))
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::objects::tests::{gone, set};

    #[test]
    fn a_second_holder_is_found_unless_the_first_is_gone() {
        let device = json!({"devices": {"results": [{"pool": "p", "device": "d"}]}});
        for (allocation, holder) in [
            (VOLUMES, json!({"spec": {"volumeName": "v"}})),
            (ATTACHMENTS, json!({"spec": {"source": {"persistentVolumeName": "v"}}})),
            (POD_RANGES, json!({"spec": {"podCIDR": "10.0.0.0/24"}})),
            (DEVICES, json!({"status": {"allocation": device}})),
        ] {
            let [a, b] = ["a", "b"].map(|name| set(1, allocation.holders, name, holder.clone()));
            let [c, d] = ["c", "d"].map(|name| set(1, allocation.holders, name, json!({})));
            assert_eq!(allocation.check(&[&c, &d, &a, &a, &gone(2, allocation.holders, "a"), &b]), Ok(()));
            assert!(allocation.check(&[&a, &b]).is_err(), "{}", allocation.invariant);
        }
    }
}
