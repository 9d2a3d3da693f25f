//! Who made a change, as far as `managedFields` tell it.

use keelstone_machinery::meta;
use serde_json::Value;

/// The entries of `managedFields` that own a changed value: a write takes over the fields that it changes. A removed field
/// has no owner, but an apply that removes one renews the time of its entry.
pub fn of<'a>(before: &Value, after: &'a Value) -> Vec<&'a Value> {
    let entries = || meta::managed_fields(after).iter();
    let owners = Vec::from_iter(entries().filter(|entry| has_change(&entry["fieldsV1"], before, after)));
    let is_renewed = |entry: &&Value| {
        let is_same = |old: &&Value| ["manager", "operation", "subresource"].iter().all(|key| old[key] == entry[key]);
        meta::managed_fields(before)
            .iter()
            .find(is_same)
            .is_some_and(|old| old["time"].as_str() < entry["time"].as_str())
    };
    if owners.is_empty() {
        return entries().filter(is_renewed).collect();
    }
    owners
}

/// Whether a value in a set of fields is new or has changed. The API server limits the depth of such a set.
fn has_change(fields: &Value, before: &Value, after: &Value) -> bool {
    let Some(fields) = fields.as_object().filter(|_| before != after) else { return false };
    fields.is_empty()
        || fields.iter().any(|(element, inner)| match element.split_once(':') {
            Some(("f", name)) => has_change(inner, &before[name], &after[name]),
            Some((_, identity)) => {
                let identity = serde_json::from_str(identity).unwrap_or_default();
                has_change(inner, item(before, &identity), item(after, &identity))
            }
            // The map or the item itself.
            None => before.is_null(),
        })
}

/// The item of a list that has these keys, or that is this value.
fn item<'a>(list: &'a Value, identity: &Value) -> &'a Value {
    let has_keys =
        |item: &Value| identity.as_object().is_some_and(|keys| keys.iter().all(|(key, own)| item[key] == *own));
    list.as_array().into_iter().flatten().find(|item| *item == identity || has_keys(item)).unwrap_or(&Value::Null)
}
