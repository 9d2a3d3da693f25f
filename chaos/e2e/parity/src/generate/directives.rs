//! The directives of strategic merge patches.

use rand::{
    Rng,
    rngs::StdRng,
    seq::{IndexedRandom, SliceRandom},
};
use serde_json::{Value, json};

use super::odd::pointers;
use crate::plain::items;

/// The ends of pointers to lists that are merged in every kind.
const MERGED: [&str; 7] =
    ["/containers", "/initContainers", "/env", "/volumes", "/volumeMounts", "/ownerReferences", "/metadata/finalizers"];

/// Adds one of the directives of a strategic merge patch.
pub(super) fn add_one(random: &mut StdRng, patch: &mut Value) {
    let mut maps = pointers(patch);
    maps.retain(|pointer| patch.pointer(pointer).is_some_and(Value::is_object));
    maps.push("/metadata".into());
    let Some(pointer) = maps.choose(random) else { return };
    let Some(Value::Object(map)) = patch.pointer_mut(pointer) else { return };
    let list = map.iter().find_map(|(name, value)| Some((name.clone(), value.as_array()?.clone())));
    match (random.random_range(0..6), list) {
        (0..=1, Some((name, list))) if list.iter().all(Value::is_string) => {
            map.remove(&name);
            map.insert(format!("$deleteFromPrimitiveList/{name}"), list.into());
        }
        (0..=2, Some((name, list))) => drop(map.insert(format!("$setElementOrder/{name}"), list.into())),
        _ if pointer == "/metadata" => {}
        (3, _) => drop(map.insert("$retainKeys".into(), map.keys().cloned().collect())),
        (4, _) => drop(map.insert("$patch".into(), "replace".into())),
        _ => drop(map.insert("$patch".into(), "delete".into())),
    }
}

/// Writes the merged lists as `kubectl apply` does: with the deletion of some items of `last`, and with an order, which
/// is sometimes wrong.
pub(super) fn add_orders(random: &mut StdRng, patch: &mut Value, last: &Value) {
    for pointer in pointers(patch).iter().filter(|pointer| MERGED.iter().any(|end| pointer.ends_with(end))) {
        let Some((parent, name)) = pointer.rsplit_once('/') else { continue };
        let Some(Value::Object(map)) = patch.pointer_mut(parent) else { continue };
        let Some(Value::Array(sent)) = map.get_mut(name) else { continue };
        let (mut order, mut deleted) = (sent.clone(), Vec::new());
        for mut item in last.pointer(pointer).into_iter().flat_map(items).cloned() {
            match random.random_range(0..3) {
                0 => order.insert(random.random_range(0..=order.len()), item),
                1 if item.is_object() => {
                    item["$patch"] = json!("delete");
                    sent.push(item);
                }
                1 => deleted.push(item),
                _ => {}
            }
        }
        if random.random_bool(0.1) {
            order.shuffle(random);
        }
        map.insert(format!("$setElementOrder/{name}"), order.into());
        map.extend((!deleted.is_empty()).then(|| (format!("$deleteFromPrimitiveList/{name}"), deleted.into())));
    }
}
