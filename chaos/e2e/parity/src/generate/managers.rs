//! The `managedFields` that a client writes itself, as backup tools and migrations to server-side apply do.

use keelstone_machinery::constants::UPDATE_MANAGERS_MAX;
use rand::{Rng, rngs::StdRng};
use serde_json::{Value, json};

use super::{
    Kind,
    steps::MANAGERS,
    template::{Extent, sample},
};

/// A list that clears the managers, names a few that may be malformed, or names so many that the oldest are merged.
pub(super) fn list(random: &mut StdRng, kind: &Kind) -> Value {
    let few = json!({"manager!": {"any": MANAGERS}, "operation!": {"any": ["Apply", "Update"]}});
    let odd = json!({"any": [
        {"operation!": "Patch"}, {"apiVersion!": ""}, {"fieldsType!": {"any": ["", "FieldsV2"]}}, {"fieldsV1!": null},
        {"manager!": {"any": ["a\tb", "m".repeat(129)]}}, {"subresource!": "s".repeat(257)},
    ]});
    let old = |index| json!({"manager!": format!("old-{index}"), "subresource": "status"});
    let changes = match random.random_range(0..4) {
        0 => return json!([{}]),
        1 => (0..UPDATE_MANAGERS_MAX + random.random_range(0..3)).map(old).collect(),
        2 => vec![few, odd],
        _ => vec![few; 3],
    };
    changes.iter().map(|change| entry(random, kind, change)).collect()
}

/// A valid entry, with the fields of the template `change` instead of its own.
fn entry(random: &mut StdRng, kind: &Kind, change: &Value) -> Value {
    let fields = json!({"f:labels!": {"f:tier!": {}, "f:team": {}, ".": {}}, "f:annotations": {"f:note!": {}}});
    let valid = json!({
        "manager!": "old", "operation!": "Update", "apiVersion!": {"any": kind.versions.keys().collect::<Vec<_>>()},
        "time!": {"any": ["2001-01-01T00:00:00Z", "2002-01-01T00:00:00Z"]},
        "fieldsType!": "FieldsV1", "fieldsV1!": {"f:metadata!": fields},
    });
    let mut entry = sample(random, &valid, Extent::Whole);
    for (name, value) in sample(random, change, Extent::Whole).as_object().into_iter().flatten() {
        entry[name] = value.clone();
    }
    entry
}
