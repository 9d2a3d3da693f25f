use std::{net::IpAddr, path::Path, sync::Arc};

use async_trait::async_trait;
use keelstone_engine::Engine;
use keelstone_env::Env;

use crate::{Error, Identity, Role, record::Settings};

/// The machine on which a command runs: its addresses and its services. Its files are reached through [`Host::env`].
#[async_trait(?Send)]
pub trait Host: Sync {
    fn env(&self) -> &Env;

    /// Shows a line of progress.
    fn say(&self, line: &str);

    /// The machine's name in the cluster, unless the command gives one.
    fn default_name(&self) -> Result<String, Error>;

    /// The address at which other machines reach this one, unless the command gives one.
    fn default_address(&self) -> Result<IpAddr, Error>;

    fn has_address(&self, address: IpAddr) -> bool;

    /// Checks that the machine can run this role. With the cluster's `ca` it also asks the masters for their releases.
    async fn check(&self, settings: &Settings, who: &Identity, ca: Option<&str>) -> Result<(), Error>;

    fn is_installed(&self, role: Role) -> Result<bool, Error>;

    /// Sets the role's services up for their next start.
    fn install(&self, settings: &Settings, who: &Identity) -> Result<(), Error>;

    /// Starts the role's services unless they run, now and at every boot. A service that exits is started again.
    fn start(&self, role: Role) -> Result<(), Error>;

    /// Stops the role's services, if they are installed. They stay stopped after a reboot.
    fn stop(&self, role: Role) -> Result<(), Error>;

    /// As [`Self::start`], but also if the services run.
    fn restart(&self, role: Role) -> Result<(), Error> {
        self.stop(role)?;
        self.start(role)
    }

    /// The role's running process. Each start has another number.
    fn process(&self, role: Role) -> Option<u32>;

    /// Shows the last lines of the role's log.
    fn show_log(&self, role: Role);

    async fn agent_listens(&self) -> bool;

    /// Opens a new engine in a master's data directory.
    fn open_engine(&self, data_dir: &Path) -> Result<Arc<dyn Engine>, Error>;
}
