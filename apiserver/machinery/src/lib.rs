//! The Kubernetes API's rules, pure: names, metadata, selectors, quantities, schema facts, codecs, patches,
//! server-side apply, Status errors. No clock, no randomness, and no I/O but the files that a kubeconfig names.
//!
//! Objects are `serde_json::Value` maps; what a field is and may be comes from one table of facts.

pub mod amounts;
pub mod apply;
pub mod cluster_header;
pub mod codec;
pub mod constants;
pub mod facts;
pub mod fence;
pub mod field;
pub mod gvk;
pub mod history_header;
pub mod kept;
pub mod keyed_items;
pub mod kubeconfig;
pub mod lookup;
pub mod meta;
pub mod names;
pub mod node_features;
pub mod openapi;
pub mod patch;
pub mod percent;
pub mod quantity;
pub mod raw;
pub mod readable;
mod resource_info;
pub mod schema;
pub mod selector;
pub mod status;
pub mod testing;
pub mod validation;
pub mod zeros;

pub use meta::Object;
pub use resource_info::{ResourceInfo, SubresourceInfo};
pub use status::{ApiResult, ApiStatus};
