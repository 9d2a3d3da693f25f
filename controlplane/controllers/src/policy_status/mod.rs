//! Tells the writers of ValidatingAdmissionPolicies which of their expressions do not fit the kinds that they are about.

mod custom;
pub mod plan;
mod reconcile;

pub use reconcile::PolicyStatus;
