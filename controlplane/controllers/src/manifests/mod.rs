//! Keeps the manifests of a directory applied. It never deletes an object.

mod apply;
mod directory;
mod plan;
mod run;

pub use directory::digest_of;
pub use run::keep_applied;
