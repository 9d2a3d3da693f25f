//! The code that pods and pod templates share: defaults, validation, images, quality of service.

pub mod annotations;
pub mod app_armor;
pub mod defaults;
pub mod image;
pub mod label_keys;
mod overlaps;
pub mod qos;
pub mod totals;
pub mod validate;
pub mod warnings;

use serde_json::Value;

use crate::json::items;

/// The lists of containers, in the order in which they start.
const CONTAINER_LISTS: [&str; 3] = ["initContainers", "containers", "ephemeralContainers"];

/// All containers of the specification at `path`, each with its own path.
pub fn containers<'a>(spec: &'a Value, path: &'a str) -> impl Iterator<Item = (String, &'a Value)> {
    CONTAINER_LISTS.into_iter().flat_map(move |list| {
        let numbered = items(spec, list).iter().enumerate();
        numbered.map(move |(index, container)| (format!("{path}.{list}[{index}]"), container))
    })
}
