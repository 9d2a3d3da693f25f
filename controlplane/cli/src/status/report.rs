//! Makes a master's report of itself.

use std::{
    path::Path,
    sync::{Arc, Mutex, PoisonError},
    time::Instant,
};

use keelstone_env::Env;
use keelstone_master::Master;
use keelstone_offsite::Offsite;
use keelstone_raft::RaftNode;
use keelstone_status::{Backup, Certificate, Report};
use keelstone_store_server::StoreGauges;
use nix::sys::statvfs::statvfs;

use super::monitor::Settings;
use crate::host;

pub struct Reporter {
    settings: Settings,
    started: Instant,
    store: StoreGauges,
    raft: RaftNode,
    leadership: Box<dyn Fn() -> [bool; 2] + Send + Sync>,
    offsite: Option<Arc<Offsite>>,
    /// Read beside the reports, which must not wait for a disk.
    files: Mutex<Files>,
}

#[derive(Clone, Default)]
struct Files {
    disk_free_bytes: Option<u64>,
    /// The certificate that ends first: its end and its begin in seconds since 1970, and its file.
    certificate: Option<(i64, i64, String)>,
}

impl Reporter {
    pub fn new(settings: Settings, master: &Master, offsite: Option<Arc<Offsite>>) -> Self {
        let (store, leadership) = (master.store().gauges(), Box::new(master.leadership()));
        let raft = master.store().raft().clone();
        Self { settings, started: Instant::now(), store, raft, leadership, offsite, files: Mutex::default() }
    }

    pub async fn read_files(&self) {
        let (data_dir, pki_dir) = (self.settings.data_dir.clone(), self.settings.pki_dir.clone());
        let read = move || Files { disk_free_bytes: free_bytes(&data_dir), certificate: first_to_end(&pki_dir) };
        let files = Env::os().offload(read).await;
        *self.files.lock().unwrap_or_else(PoisonError::into_inner) = files;
    }

    pub fn report(&self) -> Report {
        let (files, now_s) =
            (self.files.lock().unwrap_or_else(PoisonError::into_inner).clone(), Env::os().unix_time_s());
        let backup = |complete_unix_ms: u64, error| Backup {
            age_seconds: (complete_unix_ms > 0).then(|| now_s.unsigned_abs().saturating_sub(complete_unix_ms / 1_000)),
            error,
        };
        let (mut report, (writes, write_time)) = (Report::default(), self.store.proposals());
        report.version = env!("CARGO_PKG_VERSION").into();
        report.address.clone_from(&self.settings.address);
        report.uptime_seconds = self.started.elapsed().as_secs();
        [report.leads_scheduler, report.leads_controllers] = (self.leadership)();
        report.too_distant = self.raft.is_too_distant();
        (report.store_bytes, report.quota_bytes) = self.store.space();
        report.disk_free_bytes = files.disk_free_bytes;
        (report.writes, report.write_seconds) = (writes, write_time.as_secs_f64());
        report.certificate = files.certificate.map(|(end_s, begin_s, file)| Certificate {
            file,
            left_seconds: end_s - now_s,
            lifetime_seconds: end_s - begin_s,
        });
        report.backup = self.store.backup().map(|progress| backup(progress.unix_ms, progress.error));
        report.upload = self.offsite.as_ref().map(|offsite| offsite.status()).map(|status| {
            let of_trial = status.trial_error.map(|error| format!("the trial restore: {error}"));
            backup(status.complete_unix_ms, status.error.or(of_trial))
        });
        report
    }
}

fn free_bytes(dir: &Path) -> Option<u64> {
    statvfs(dir).ok().map(|disk| disk.blocks_available().saturating_mul(disk.fragment_size()))
}

fn first_to_end(pki_dir: &Path) -> Option<(i64, i64, String)> {
    let of_file = |name: String| {
        let text = std::fs::read(pki_dir.join(&name)).ok()?;
        let mut all = keelstone_pki::certificates(&text).into_iter().flatten();
        // A bundle of authorities is good for as long as its last one.
        let first = all.next()?;
        let last = if first.is_authority { all.chain([first]).max_by_key(|one| one.not_after_unix_s)? } else { first };
        Some((last.not_after_unix_s, last.not_before_unix_s, name))
    };
    host::names_in(pki_dir).into_iter().filter(|name| name.ends_with(".crt")).filter_map(of_file).min()
}
