//! Tests of access control: each file has the cases of one part.

mod admission;
mod issuers;
mod nodes;
mod pod_security;
mod policies;
mod rbac;
mod token_keys;
mod tokens;
