//! The API server: connections, filter chain, routes, handlers, discovery, and what a cluster has from its
//! first start on.
//!
//! A request passes authentication, impersonation, authorization, priority and fairness, and admission, then the
//! registry. Discovery, authentication, authorization and reads at resourceVersion 0 are
//! answered from memory, also while the store has no quorum.

mod aggregation;
mod allocate;
pub mod audit;
mod authentication;
mod authorization;
mod backend;
mod body;
mod bootstrap;
mod cluster_uid;
mod companions;
mod config;
mod connections;
pub mod constants;
mod context;
mod custom;
mod discovery;
mod documents;
mod drain;
mod fence;
mod files;
mod filters;
mod flow;
mod gzip;
mod handlers;
mod health;
mod history;
mod issuer_client;
mod list_body;
mod listener;
mod lister;
mod local;
mod memory;
mod metrics;
mod negotiate;
mod network_view;
mod node_client;
mod openapi;
mod options;
mod paths;
pub mod perturb;
mod query;
mod request_info;
mod request_log;
mod required_caches;
mod respond;
mod server;
mod service_endpoints;
mod state;
mod table;
mod unread;
mod usage;
mod version;
mod virtual_resources;
mod webhook;
mod websocket;
mod zpages;

pub use authentication::TokenWebhookConfig;
pub use body::{Body, BoxError};
pub use companions::{Companions, ControlPlane};
pub use config::{ApiServerConfig, ServiceCidr};
pub use history::{Archive, KeyFilter, StoredChanges};
pub use issuer_client::HttpsProxy;
pub use keelstone_access::admission::OptionalPlugins;
pub use keelstone_storage::{Encryption, PastState};
pub use local::LocalService;
pub use node_client::KubeletTrust;
pub use query::Query;
pub use request_info::RequestInfo;
pub use server::{ApiServer, RunningApiServer, StartError};
pub use version::BuildInfo;
pub use webhook::authorities::of_this_machine as machine_authorities;

/// Parsers that `sim-tests/fuzz` calls. They are no part of the crate's interface.
#[doc(hidden)]
pub mod parsers {
    pub use keelstone_machinery::percent::encode as percent_encode;

    pub use crate::handlers::proxy::{html, urls};
    pub use crate::negotiate::{Encoding, Form, negotiate};
    pub use crate::query::Query;
    pub use crate::request_info::RequestInfo;
}
