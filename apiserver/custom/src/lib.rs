//! Custom resources: what a CustomResourceDefinition may say, and what its schema then says of objects. Pure: values in, values
//! or errors out.
//!
//! `definition` checks definitions and decides on their names and conditions. [`Version`] is one version that is served, with
//! all that its requests need, read once.

mod columns;
mod configuration;
pub mod constants;
mod defaults;
pub mod definition;
mod embedded;
mod json_path;
mod lists;
mod openapi;
mod ownership;
mod prune;
mod scale;
mod schema;
mod values;
mod version;

pub use scale::Scale;
pub use schema::Schema;
pub use version::{Version, is_terminating, served, stored};

/// Parsers that `sim-tests/fuzz` calls. They are no part of the crate's interface.
#[doc(hidden)]
pub mod parsers {
    pub use keelstone_cel::formats::has as has_format;

    pub use crate::json_path::JsonPath;
}
