//! The reports of chaos runs and of the comparison under [`partitions`], each as one HTML file.

pub mod partitions;

pub use keelstone_consistency::report::{About, Extra, page};
