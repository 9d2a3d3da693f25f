//! The group `autoscaling`, v2 and v1.

pub mod horizontal_pod_autoscaler;
mod metrics;
pub mod scale;
pub mod version_1;
