//! Gives a master's monitor what only a real machine has.

use std::{path::Path, sync::Arc};

use keelstone_env::Env;
use keelstone_lifecycle::master::Configurator;
use keelstone_local::fault::FollowedFaults;
use keelstone_master::MasterConfig;
use keelstone_monitor::Options;
use keelstone_offsite::Offsite;
use keelstone_status::{Backup, Installation};
use nix::sys::statvfs::statvfs;

/// For a master without a record and without a bucket.
pub fn options(config: &MasterConfig, data_dir: &Path, pki_dir: &Path, faults: FollowedFaults) -> Options {
    let mut options = Options::new(config);
    if let Some(dir) = data_dir.parent().filter(|dir| keelstone_local::has_cluster(dir)) {
        options.installation = Installation::Up(dir.display().to_string());
    }
    options.pki_dir = Some(pki_dir.to_owned());
    let data_dir = data_dir.to_owned();
    options.disk_free_bytes = Arc::new(move || {
        let disk = statvfs(&data_dir).ok()?;
        Some(disk.blocks_available().saturating_mul(disk.fragment_size()))
    });
    options.faults = Arc::new(move || faults.borrow().iter().map(ToString::to_string).collect());
    options
}

pub fn add_record(options: &mut Options, configurator: &Configurator) {
    let (record, notices) = (configurator.records(), configurator.notices());
    options.notices = Arc::new(move || notices.borrow().clone());
    (options.installation, options.cluster_flags) = (Installation::Init, configurator.running());
    options.machines = Arc::new(move || {
        let record = record.borrow();
        // The kubelets of an imported cluster are not in the record.
        record.settings.plan.imported.is_none().then(|| record.machine_names())
    });
}

pub fn add_upload(options: &mut Options, offsite: Arc<Offsite>) {
    options.upload = Arc::new(move || {
        let status = offsite.status();
        let of_trial = status.trial_error.map(|error| format!("the trial restore: {error}"));
        Some(Backup::new(status.complete_unix_ms, Env::os().unix_time_s(), status.error.or(of_trial)))
    });
}
