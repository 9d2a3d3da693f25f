//! The workloads of users on the API. A workload is one file: tasks that act, and the invariants of the changes that
//! the store's log then has. To add one, write the file and add it to [`all`].

pub mod addresses;
mod applies;
mod attachments;
pub mod configs;
mod devices;
mod drains;
pub mod garbage;
mod identities;
mod jobs;
mod joins;
pub mod namespaces;
pub mod odd;
mod quotas;
mod restarts;
pub mod rivals;
pub mod sets;
pub mod tenant;
mod tokens;
mod upkeep;
pub mod web;

use async_trait::async_trait;
use keelstone_checkers::{Violation, objects::Change};
use keelstone_client::ClientResult;
use tokio::task::JoinHandle;

use super::Scenario;

#[async_trait]
pub trait Workload: Sync {
    fn name(&self) -> &'static str;

    /// Starts the users; the load has ended when all tasks have.
    fn start(&self, scenario: &Scenario) -> Vec<JoinHandle<()>>;

    /// Checks the invariants that must hold of the log, and of each prefix of it.
    ///
    /// # Errors
    /// The invariant that does not hold.
    fn check(&self, _changes: &[Change]) -> Result<(), Violation> {
        Ok(())
    }

    /// Describes the state that is not yet as it has to be once the faults have ended, if there is any.
    async fn unsettled(&self, _scenario: &Scenario) -> ClientResult<Option<String>> {
        Ok(None)
    }
}

/// By its pods the end is judged: it runs whatever was drawn.
pub const ALWAYS: &str = "web";

/// These are drawn half as often as the others, so that a run with its many pods stays short.
pub const RARE: [&str; 11] = [
    jobs::NAME,
    sets::NAME,
    drains::NAME,
    quotas::NAME,
    tokens::NAME,
    addresses::NAME,
    attachments::NAME,
    devices::NAME,
    upkeep::NAME,
    joins::NAME,
    rivals::NAME,
];

/// Only these run on slow hardware.
pub const SLOW: [&str; 4] = ["configs", ALWAYS, jobs::NAME, rivals::NAME];

/// Every workload; the first one says the most and is always drawn.
pub fn all() -> Vec<Box<dyn Workload>> {
    vec![
        Box::new(configs::Configs),
        Box::new(web::Web),
        Box::new(garbage::Garbage),
        Box::new(namespaces::Namespaces),
        Box::new(applies::Applies),
        Box::new(identities::Identities),
        Box::new(odd::Odd),
        Box::new(jobs::Jobs),
        Box::new(sets::Sets),
        Box::new(drains::Drains),
        Box::new(quotas::Quotas),
        Box::new(tokens::Tokens),
        Box::new(addresses::Addresses),
        Box::new(attachments::Attachments),
        Box::new(devices::Devices),
        Box::new(upkeep::Upkeep),
        Box::new(joins::Joins),
        Box::new(rivals::Rivals),
    ]
}
