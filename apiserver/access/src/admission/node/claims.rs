//! Claims: a node reports the size of the volume, and changes nothing else.

use keelstone_machinery::{meta, status::ApiResult, zeros};
use serde_json::Value;

use super::{Operation, Write};

/// The fields that a node reports in the status of a claim.
const REPORTED: [&str; 4] = ["capacity", "conditions", "allocatedResources", "allocatedResourceStatuses"];

impl Write<'_> {
    pub(super) fn check_claim(&self) -> ApiResult<()> {
        if self.request.subresource != "status" || self.request.operation != Operation::Update {
            return self.refuse("may only update PVC status");
        }
        if rest(self.object) == rest(self.old) {
            return Ok(());
        }
        let text = format!(
            "node {:?} is not allowed to update fields other than status.{}",
            self.node,
            REPORTED.join(", status.")
        );
        self.refuse(&text)
    }
}

/// The claim without what a node reports and what the server itself keeps.
fn rest(claim: &Value) -> Value {
    let mut rest = zeros::as_go(&meta::gvk(claim).into(), claim.clone());
    let mut remove = |part: &str, keys: &[&str]| {
        if let Some(map) = rest.get_mut(part).and_then(Value::as_object_mut) {
            map.retain(|key, _| !keys.contains(&key.as_str()));
        }
    };
    remove("metadata", &["managedFields", "resourceVersion"]);
    remove("status", &REPORTED);
    rest
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_rest_of_a_claim_is_what_a_node_leaves_alone() {
        let claim = |label: &str, size: &str, phase: &str| {
            rest(&json!({
                "metadata": {"labels": {"a": label}, "resourceVersion": size},
                "status": {"capacity": {"storage": size}, "phase": phase},
            }))
        };
        assert_eq!(claim("a", "1Gi", "Bound"), claim("a", "2Gi", "Bound"));
        assert_ne!(claim("a", "1Gi", "Bound"), claim("b", "1Gi", "Bound"));
        assert_ne!(claim("a", "1Gi", "Bound"), claim("a", "1Gi", "Lost"));
    }
}
