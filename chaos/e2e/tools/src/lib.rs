//! What end-to-end tests and benchmarks share. Scripts use it through the program `keelstone-e2e`, which depends on
//! little of the product and so builds quickly.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // a leaf: it starts processes and reads files

pub mod guide;
pub mod kube_apiserver;
