//! Counts what the objects of a namespace use of its ResourceQuotas. Admission has counted each write before it was made;
//! this finds what was deleted, or counted and never written.

mod charges;
mod extended;
mod overdue;
pub mod plan;
mod reconcile;

pub use reconcile::ResourceQuotaController;
