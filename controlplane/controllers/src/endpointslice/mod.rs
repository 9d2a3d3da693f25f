//! EndpointSlices for Services with a selector.

pub mod plan;
mod reconcile;
mod topology;

pub use reconcile::EndpointSliceController;
pub(crate) use reconcile::write_slices;
