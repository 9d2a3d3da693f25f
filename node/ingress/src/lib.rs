//! Serves Ingresses: an HTTP proxy that sends each request to a pod of the Service that a rule names.
//!
//! [`routes`] decides where a request goes, purely, from the API's objects. [`run`] follows the API, accepts connections and
//! says in the API where it can be reached.
//!
//! Invariants: a request is sent to a pod once at the most; what changes in the API holds for the next request, and no
//! connection ends by it; without masters the last state is served; a host leads only to its own namespace and to those
//! that it is shared with.

mod backends;
mod body;
mod certificates;
mod connections;
pub mod constants;
mod follow;
mod forward;
mod headers;
mod hosts;
mod objects;
mod passing;
mod pool;
mod publish;
mod refusal;
pub mod routes;
mod run;
mod secrets;
mod stages;
mod state;
mod status;
mod tunnel;

pub use run::{IngressConfig, IngressError, run};
