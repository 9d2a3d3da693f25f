//! Makes a master's report of itself.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
    time::Duration,
};

use keelstone_env::{Disk, Env, bug::LifecycleBug};
use keelstone_etcd_api::pb;
use keelstone_master::Master;
use keelstone_raft::RaftNode;
use keelstone_status::{Backup, Certificate, Pace, Report, WriteTest};
use keelstone_store_client::{EtcdKv, KvError};
use keelstone_store_server::StoreGauges;
use tokio::time::Instant;

use crate::{Options, check::Check};

pub struct Reporter {
    pub env: Env,
    pub options: Options,
    pub store: StoreGauges,
    pub raft: RaftNode,
    pub readiness: Check,
    pub writes: Check,
    address: String,
    cluster_id: u64,
    started: Instant,
    leadership: Box<dyn Fn() -> [bool; 2] + Send + Sync>,
    /// Read in the background, because a report must not wait for a disk.
    files: Mutex<Files>,
}

#[derive(Clone, Default)]
struct Files {
    disk_free_bytes: Option<u64>,
    /// The certificate that expires first: the end and the start of its validity in seconds since 1970, and its file.
    certificate: Option<(i64, i64, String)>,
    settings: BTreeMap<String, String>,
}

impl Reporter {
    pub fn new(env: &Env, options: Options, master: &Master) -> Self {
        let port = master.api().address().and_then(|address| address.rsplit(':').next()).unwrap_or_default();
        let host = &options.advertise_host;
        let is_bare_ipv6 = host.contains(':') && !host.starts_with('[');
        let address = if is_bare_ipv6 { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
        Self {
            env: env.clone(),
            options,
            store: master.store().gauges(),
            raft: master.store().raft().clone(),
            readiness: Check::default(),
            writes: Check::default(),
            address,
            cluster_id: master.store().cluster_id(),
            started: env.now(),
            leadership: Box::new(master.leadership()),
            files: Mutex::default(),
        }
    }

    pub async fn read_files(&self) {
        let (disk, pki_dir) = (self.env.disk().clone(), self.options.pki_dir.clone());
        let (free_bytes, settings) = (self.options.disk_free_bytes.clone(), self.options.followed_settings.clone());
        let read = move || Files {
            disk_free_bytes: free_bytes(),
            settings: settings(),
            certificate: pki_dir.and_then(|dir| first_to_expire(&*disk, &dir)),
        };
        let files = self.env.offload(read).await;
        *self.files.lock().unwrap_or_else(PoisonError::into_inner) = files;
    }

    pub fn unix_ms(&self) -> i64 {
        i64::try_from(self.env.unix_time_ms()).unwrap_or(i64::MAX)
    }

    pub fn report(&self) -> Report {
        let files = self.files.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let now_s = self.env.unix_time_s();
        let (mut report, (writes, write_time)) = (Report::default(), self.store.proposals());
        report.version = env!("CARGO_PKG_VERSION").into();
        report.address.clone_from(&self.address);
        report.uptime_seconds = self.started.elapsed().as_secs();
        [report.leads_scheduler, report.leads_controllers] = (self.leadership)();
        (report.store_bytes, report.quota_bytes) = self.store.space();
        report.disk_free_bytes = files.disk_free_bytes;
        (report.writes, report.write_seconds) = (writes, write_time.as_secs_f64());
        report.certificate = files.certificate.map(|(end_s, start_s, file)| Certificate {
            file,
            left_seconds: end_s - now_s,
            lifetime_seconds: end_s - start_s,
        });
        report.backup = self.store.backup().map(|progress| Backup::new(progress.unix_ms, now_s, progress.error));
        report.upload = (self.options.upload)();
        report.cluster_id = Some(format!("{:x}", self.cluster_id));
        report.unix_ms = (!LifecycleBug::UncomparedClocks.is_planted()).then(|| self.unix_ms());
        report.not_ready = self.readiness.outcome().0;
        report.write_test = (!LifecycleBug::UntestedWrites.is_planted()).then_some(write_test(self.writes.outcome()));
        if !LifecycleBug::UncomparedSettings.is_planted() {
            report.settings.clone_from(&self.options.settings);
            report.settings.extend(files.settings);
        }
        report.cluster_flags.clone_from(&self.options.cluster_flags);
        report.token_keys = self.token_key_ids();
        report.pace = self.pace();
        report.notices = (self.options.notices)();
        report
    }

    fn pace(&self) -> Pace {
        let (mut pace, slowness, members) = (Pace::default(), self.store.slowness(), self.raft.status().members);
        let name = |id| members.get(&id).map(|member| member.name.clone());
        (pace.sync_ms, pace.slack_ms) = (millis(self.raft.pace().sync), millis(self.store.slack()));
        pace.slow_sync_ms = slowness.sync.map(millis);
        pace.slow_round_trips_ms =
            slowness.round_trips.into_iter().filter_map(|(id, took)| Some((name(id)?, millis(took)))).collect();
        pace.lags = slowness.lags.into_iter().filter_map(|(id, entries)| Some((name(id)?, entries))).collect();
        pace
    }

    fn token_key_ids(&self) -> Vec<String> {
        let set = self.options.token_keys.as_ref().map(|keys| keys.borrow().jwks()).unwrap_or_default();
        set["keys"].as_array().into_iter().flatten().filter_map(|key| key["kid"].as_str().map(str::to_owned)).collect()
    }
}

fn write_test((error, waiting): (Option<String>, Duration)) -> WriteTest {
    let mut test = WriteTest::default();
    test.error = error;
    test.waiting_ms = millis(waiting);
    test
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Takes the whole path of a write: quota, log, quorum and state machine. It changes no key and makes no revision, because
/// a transaction without comparisons never takes its failure branch.
pub async fn test_write(kv: &dyn EtcdKv) -> Result<(), KvError> {
    let put = pb::PutRequest { key: "/keelstone/write-test".into(), ..Default::default() };
    let failure = vec![pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put)) }];
    kv.txn(pb::TxnRequest { failure, ..Default::default() }).await.map(drop)
}

fn first_to_expire(disk: &dyn Disk, pki_dir: &Path) -> Option<(i64, i64, String)> {
    let of_file = |path: PathBuf| {
        let name = path.file_name()?.to_str().filter(|name| name.ends_with(".crt"))?.to_owned();
        let text = disk.read(&path).ok()?;
        let mut all = keelstone_pki::certificates(&text).into_iter().flatten();
        // A bundle of CAs is good for as long as its last one.
        let first = all.next()?;
        let last = if first.is_authority { all.chain([first]).max_by_key(|one| one.not_after_unix_s)? } else { first };
        Some((last.not_after_unix_s, last.not_before_unix_s, name))
    };
    disk.list(pki_dir).ok()?.into_iter().filter_map(of_file).min()
}
