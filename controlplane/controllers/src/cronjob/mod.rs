//! Makes the jobs of CronJobs when their time has come, and removes old ones.

pub mod plan;
mod reconcile;
mod times;
#[cfg(test)]
mod upstream;

pub use reconcile::CronJobController;
