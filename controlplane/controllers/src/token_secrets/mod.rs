//! Fills each Secret of type `kubernetes.io/service-account-token` with a token of the account that it names, and deletes it
//! when that account is gone.

mod plan;
mod reconcile;

pub use reconcile::TokenSecrets;
