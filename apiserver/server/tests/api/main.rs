//! The API server as its clients see it: one program, as linking each file by itself took most of the time.

#[path = "../support/mod.rs"]
mod support;

mod access_webhooks;
mod aggregated_roles;
mod aggregation;
mod audit;
mod bodies;
mod custom;
mod definition_races;
mod dual_stack;
mod fairness;
mod fence;
mod flow_objects;
mod generated_names;
mod golden;
mod gzip;
mod health;
mod history;
mod ingress_key;
mod issuers;
mod lagging;
mod masters;
mod network;
mod network_view;
mod node_ports;
mod odd_requests;
mod old_grant;
mod perturbation;
mod protobuf;
mod quorum;
mod read_back;
mod recorded;
mod reports;
mod slow_clients;
mod stale_tokens;
mod starting;
mod streams;
mod unreadable;
mod webhooks;
