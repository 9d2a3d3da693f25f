//! The code that pods and pod templates share: defaults, validation, images, quality of service.

pub mod app_armor;
pub mod defaults;
pub mod image;
pub mod label_keys;
mod overlaps;
pub mod qos;
pub mod totals;
pub mod validate;
pub mod warnings;
