//! Compares Keelstone's API server with kube-apiserver (docs/contributing/parity.md).
//!
//! A [`script::Script`] is a list of requests. People write scripts, and [`generate`] makes them from seeds. The program
//! `keelstone-parity` sends generated ones to both servers. The API server's tests replay those with recorded responses.

pub mod alike;
pub mod compare;
pub mod generate;
mod plain;
pub mod program;
pub mod script;
pub mod server;
pub mod shrink;
pub mod webhook;
