//! Fills each Secret of type `kubernetes.io/service-account-token` with a token of the account that it names, and deletes it
//! when that account is gone. It also removes the tokens that old versions of Kubernetes made, once nobody uses them.

mod plan;
mod reconcile;
mod unused;

pub use reconcile::TokenSecrets;
