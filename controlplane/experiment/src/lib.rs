//! `keelstone experiment`: clients use ConfigMaps as registers while faults hit the masters of a local cluster. Their
//! history is then checked, exported and drawn.

mod api;
mod arguments;
mod client;
mod constants;
mod faults;
mod record;
mod results;
mod run;
mod stale;

pub use arguments::ExperimentArguments;
pub use run::run;
