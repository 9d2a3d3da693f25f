//! Tests of access control: each file has the cases of one part.

mod issuers;
mod pod_security;
mod policies;
mod rbac;
mod tokens;
