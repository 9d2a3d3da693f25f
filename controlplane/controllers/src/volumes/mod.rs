//! Gives claims their volumes, and frees volumes whose claims are gone. Volumes of the built-in class are folders on the
//! node that the scheduler has chosen; the agent there makes and removes them.

mod attributes_class;
mod binder;
pub mod claim;
mod ephemeral;
mod folder;
mod keeper;
mod protect;
mod recycler;
mod unused;
pub mod volume;

pub use attributes_class::AttributesClassKeeper;
pub use binder::ClaimBinder;
pub use ephemeral::EphemeralVolumes;
pub use keeper::VolumeKeeper;
pub use recycler::VolumeRecycler;
pub use unused::UnusedClaims;
