//! EndpointSlices for Services with a selector.

pub mod plan;
mod reconcile;
mod topology;

pub(crate) use reconcile::write_slices;
pub use reconcile::EndpointSliceController;
