//! Repairs the owners of an object and of its fields, which old controllers and webhooks damage.

use std::collections::BTreeSet;

use keelstone_machinery::{apply::check_managers, meta};
use serde_json::Value;

/// For the body of a create or an update. Returns the warning if there were duplicates.
pub(super) fn dedup_sent(object: &mut Value) -> Option<String> {
    dedup(object, "")
}

/// For the result of a patch or of mutating admission.
pub(super) fn dedup_admitted(object: &mut Value) -> Option<String> {
    dedup(object, " after mutating admission happens")
}

/// Restores the managedFields that mutating admission has made unreadable, and returns the warning about it.
pub(super) fn restore_managers(object: &mut Value, original: &Value) -> Option<String> {
    let mutated = Some(meta::managed_fields(object)).filter(|mutated| *mutated != meta::managed_fields(original))?;
    let fault = check_managers(mutated).err()?;
    meta::set(object, "managedFields", original["metadata"]["managedFields"].clone());
    Some(format!(
        ".metadata.managedFields was in an invalid state after admission; this could be caused by an outdated \
         mutating admission controller; please fix your requests: {fault}"
    ))
}

fn dedup(object: &mut Value, when: &str) -> Option<String> {
    let owners = meta::metadata_mut(object)?.get_mut("ownerReferences")?.as_array_mut().filter(|all| all.len() > 1)?;
    let (mut seen, mut uids) = (BTreeSet::new(), Vec::new());
    owners.retain(|owner| {
        let is_new = seen.insert(owner.to_string());
        uids.extend((!is_new).then(|| owner["uid"].as_str().unwrap_or_default().to_owned()));
        is_new
    });
    (!uids.is_empty()).then(|| {
        format!(
            ".metadata.ownerReferences contains duplicate entries{when}; API server dedups owner references in 1.20+, \
             and may reject such requests as early as 1.24; please fix your requests; duplicate UID(s) observed: {}",
            uids.join(", ")
        )
    })
}
