//! Compares Keelstone's API server, [`controllers`] and [`node`] agent with those of Kubernetes (docs/contributing/parity.md).
//!
//! A [`script::Script`] is a list of requests. People write scripts, and [`generate`] makes them from seeds. The program
//! `keelstone-parity` sends generated ones to both servers. The API server's tests replay those with recorded responses.

pub mod alike;
pub mod compare;
pub mod controllers;
mod events;
pub mod generate;
pub mod intended;
pub mod level;
pub mod node;
mod openapi;
mod plain;
pub mod program;
mod rest;
pub mod script;
pub mod search;
pub mod server;
mod shrink;
mod steps;
pub mod webhook;

/// Empty for any other value than a string.
fn text(value: &serde_json::Value) -> &str {
    value.as_str().unwrap_or_default()
}
