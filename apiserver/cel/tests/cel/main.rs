//! Expressions as Kubernetes evaluates them.

mod any_text;
mod expressions;
mod policy;
mod rules;
mod shared_parts;
