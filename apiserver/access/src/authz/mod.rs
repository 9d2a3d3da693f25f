//! Authorization: nodes by what their pods use, everybody by roles and bindings, both in memory; and by webhooks, if the
//! configuration names any.

mod aggregation;
mod authorizer;
mod binding_index;
mod bootstrap;
mod certificates;
mod config;
mod decision;
mod escalation;
pub(crate) mod node;
mod rbac;
pub mod removed;
mod rule;
mod webhook;

pub use authorizer::{Authorize, Authorizer, Rights};
pub use binding_index::BindingIndex;
pub use bootstrap::{BootstrapObject, bootstrap_objects};
pub use config::{AuthorizationConfig, AuthorizerConfig, WebhookConfig, WebhookFlags};
pub use decision::Decision;
pub(crate) use escalation::is_only_for_collector;
pub use node::{NodeAuthorizer, references::secrets as secrets_of_pod};
pub use rbac::Rbac;
pub use rule::PolicyRule;
