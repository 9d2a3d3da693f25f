//! The usage that objects count against the ResourceQuotas of their namespace. Pure: admission counts the usage that a
//! write adds, and a controller recounts the existing objects.

mod charge;
mod devices;
mod scope;
mod usage;

pub use keelstone_machinery::amounts::{self, Amounts};

pub use charge::{charge, charge_to, growth, growth_in};
pub use devices::{extended_usage, pod_of_claim};
pub use scope::counts;
pub use usage::{COUNTED, can_grow, usage};
