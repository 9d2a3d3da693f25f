//! The response to an apply that changes the fields of other managers.

use super::{fields::FieldSet, managed::Entry};
use crate::constants::CONFLICT_PATHS_BYTES_MAX;
use crate::status::{ApiStatus, Cause};

pub fn conflict(entries: &[Entry], conflicts: &[(usize, FieldSet)]) -> ApiStatus {
    let mut causes = Vec::new();
    let mut lines = Vec::new();
    let mut sorted: Vec<(String, Vec<String>)> =
        conflicts.iter().map(|(at, set)| (entries[*at].shown(), set.first_paths(CONFLICT_PATHS_BYTES_MAX))).collect();
    sorted.sort();
    for (owner, paths) in &sorted {
        lines.push(format!("conflicts with {owner}:"));
        for path in paths {
            lines.push(format!("- {path}"));
            causes.push(Cause {
                reason: "FieldManagerConflict".into(),
                message: format!("conflict with {owner}"),
                field: path.clone(),
            });
        }
    }
    let count: usize = conflicts.iter().map(|(_, set)| set.count()).sum();
    if count > causes.len() {
        lines.push(format!("and {} more", count - causes.len()));
    }
    let message = match causes.as_slice() {
        [one] if count == 1 => format!("Apply failed with 1 conflict: {}: {}", one.message, one.field),
        _ => format!("Apply failed with {count} conflicts: {}", lines.join("\n")),
    };
    ApiStatus::apply_conflict(causes, message)
}
