//! A master's part: it keeps its folder of keys as the record wants it, takes rotations further and runs the join service.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use keelstone_client::{Client, TcpOptions};
use keelstone_env::{following_acceptor, Env, ServerTls, TlsFiles};
use keelstone_master::Master;
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use super::{
    identity::Identity,
    keys::Issued,
    kubeadm::approver::Approver,
    record::{Record, Settings},
    service::JoinService,
    store::{RecordStore, Seal, RECOVERY_KEY},
    Error, FAILURES_PER_WARNING, FOLLOW_TIME, JOIN_PORT, RETRY_PAUSE,
};
use crate::{
    commands::PkiFolder,
    host::Role,
    kubeconfig::Kubeconfig,
    machines::{plan::API_PORT, Machine, ENCRYPTION},
    pki::{Authority, Pki},
    Failure,
};

/// The administrator's kubeconfig, beside the folder of keys.
pub const ADMIN_KUBECONFIG: &str = "admin.kubeconfig";
/// The folder of a backup that has the record's copy.
pub const BACKUP_KEYS: &str = "keys";
const RENEWAL_PERIOD_S_MAX: u64 = 3_600;

/// How often a machine checks whether its certificates are due.
pub(super) fn renewal_period(settings: &Settings) -> Duration {
    Duration::from_secs((settings.certificate_lifetime_s.unsigned_abs() / 10).clamp(1, RENEWAL_PERIOD_S_MAX))
}

/// The keys of a master that `init`, `join` or `restore` has installed.
#[derive(Clone)]
pub struct MasterKeys {
    pub(super) pki: Pki,
    pub(super) machine: Machine,
    pub(super) seal: Seal,
    /// The newest record that the master has seen.
    pub(super) record: Record,
}

impl MasterKeys {
    /// `None` for the folder of a master that was installed in another way.
    pub fn open(pki_dir: &Path) -> Result<Option<Self>, Failure> {
        let pki = Pki::at(pki_dir);
        let Some(Identity { machine, .. }) = Identity::read(&pki)? else { return Ok(None) };
        let seal = Seal::of(&pki)?;
        Ok(Some(Self { record: seal.read(pki_dir)?, pki, machine, seal }))
    }

    /// Fills the folder of a new master.
    pub(super) fn create(who: &Identity, seal: Seal, record: Record) -> Result<Self, Failure> {
        let pki = who.write()?;
        pki.write(RECOVERY_KEY, &seal.text)?;
        pki.write(ENCRYPTION, &record.encryption)?;
        let keys = Self { pki, machine: who.machine.clone(), seal, record };
        keys.write_files(Env::os().unix_time_s())?;
        Ok(keys)
    }

    /// The API servers of all masters.
    pub fn masters(&self) -> Vec<String> {
        self.record.settings.plan.masters.iter().map(|master| master.at(API_PORT)).collect()
    }

    /// Writes what differs from the record, and renews the certificates that are due; that needs no quorum. Returns the
    /// master's certificates.
    pub fn write_files(&self, now: i64) -> Result<Vec<Issued>, Error> {
        let (pki, Record { keys, settings, .. }) = (&self.pki, &self.record);
        // First, so that the start after a crash writes the rest.
        self.seal.write(pki.dir(), &self.record)?;
        for authority in Authority::ALL {
            pki.write(&format!("{}.crt", authority.file()), &keys.bundle(authority))?;
            pki.write_or_remove(&format!("{}.crl", authority.file()), &keys.crls(authority))?;
        }
        pki.write("ca.key", &keys.signer(Authority::Api).key)?;
        pki.write("sa.pub", &keys.token_public_keys())?;
        pki.write("sa.key", keys.token_key())?;
        let mut certificates = Vec::new();
        for subject in settings.subjects(&self.machine, Role::Master) {
            let (crt, key) = (format!("{}.crt", subject.file), format!("{}.key", subject.file));
            let pair = pki.read(&crt).ok().zip(pki.read(&key).ok()).filter(|(crt, key)| crate::pki::is_pair(crt, key));
            let known = pair.and_then(|(crt, _)| Issued::of(&crt));
            let current = known.filter(|issued| !issued.is_due(&keys.signer(subject.authority).name, now));
            if current.is_none() {
                let (new_key, request) = subject.new_request()?;
                let chain = keys.sign(&subject, &request, now, settings.certificate_lifetime_s)?;
                pki.write(&key, &new_key)?;
                pki.write(&crt, &chain)?;
                certificates.extend(Issued::of(&chain));
                tracing::debug!(file = crt, "made a certificate");
            }
            certificates.extend(current);
        }
        self.write_kubeconfigs()?;
        Ok(certificates)
    }

    fn write_kubeconfigs(&self) -> Result<(), Error> {
        let mut contexts = self.record.settings.plan.contexts();
        contexts.sort_by_key(|(name, _)| *name != self.machine.name);
        let shared = self.record.settings.shared_endpoint();
        contexts.splice(0..0, shared.map(|address| ("keelstone".to_owned(), address)));
        let (pki, ca) = (&self.pki, self.record.keys.bundle(Authority::Api));
        for (user, folder) in [("admin", &pki.parent()), ("super-admin", pki)] {
            let (certificate, key) = (pki.read(&format!("{user}.crt"))?, pki.read(&format!("{user}.key"))?);
            let kubeconfig = Kubeconfig { ca: &ca, user, certificate: &certificate, key: &key, contexts: &contexts };
            folder.write(&format!("{user}.kubeconfig"), &kubeconfig.to_yaml())?;
        }
        Ok(())
    }

    /// Starts the join service, the task that follows the record and the one for nodes of kubeadm. `encryption` is the
    /// master's EncryptionConfiguration: the administrator may have changed it, and new masters and restores need it.
    pub async fn start(
        self,
        env: &Env,
        master: &Master,
        backup_dir: Option<&Path>,
        encryption: Option<String>,
    ) -> Result<(), Failure> {
        let everywhere: IpAddr =
            if self.machine.address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
        let listener = env.net().bind(&SocketAddr::new(everywhere, JOIN_PORT).to_string()).await;
        let listener =
            listener.map_err(|error| Failure::Failed(format!("the join service's port {JOIN_PORT}: {error}")))?;
        let files = TlsFiles { ca: None, ..PkiFolder(self.pki.dir()).files(&self.machine.name, "ca") };
        let tls = following_acceptor(env, &ServerTls::default(), Some(&files))?;
        let store = Arc::new(RecordStore::new(master.store().kv(), self.seal.clone(), self.record.clone()));
        let (seen, records) = watch::channel(self.record.clone());
        let own = TcpOptions::new(vec![self.machine.at(API_PORT)]).tls(self.tls("admin", "ca")?);
        let client = Client::tcp(&env.with_tls_files(Some(&PkiFolder(self.pki.dir()).files("admin", "ca"))), own)?;
        let approver =
            Approver { client: client.named("keelstone"), store: Arc::clone(&store), records: records.clone() };
        env.spawn(approver.run(master.api().bootstrap_token_switch()));
        env.spawn(JoinService { env: env.clone(), store: Arc::clone(&store), records }.serve(listener, tls));
        let backup_keys = backup_dir.map(|dir| dir.join(BACKUP_KEYS));
        env.spawn(Follower { env: env.clone(), keys: self, store, seen, backup_keys, encryption, step: 0 }.run());
        Ok(())
    }
}

/// The task that follows the record.
struct Follower {
    env: Env,
    keys: MasterKeys,
    store: Arc<RecordStore>,
    seen: watch::Sender<Record>,
    backup_keys: Option<PathBuf>,
    /// Until it is in the record.
    encryption: Option<String>,
    /// The last step of the keys that all parts of the master follow.
    step: u64,
}

impl Follower {
    async fn run(mut self) {
        let mut failures = 0;
        loop {
            let Err(error) = self.round().await else {
                failures = 0;
                continue;
            };
            failures += 1;
            if failures % FAILURES_PER_WARNING == 0 {
                tracing::warn!(%error, "this master cannot follow the cluster's record; it keeps trying");
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Writes the files, reports them, and waits for a reason to do so again.
    async fn round(&mut self) -> Result<(), Error> {
        let (keys, now) = (self.keys.clone(), self.env.unix_time_s());
        let certificates = self.env.offload(move || keys.write_files(now)).await?;
        let (name, written) = (&self.keys.machine.name, self.keys.record.keys.step);
        let report = |record: &mut Record| {
            record.report(name, self.step, certificates.iter().cloned());
            record.encryption = self.encryption.clone().unwrap_or_else(|| record.encryption.clone());
            record.advance(now)
        };
        let updated = self.store.update(report).await?;
        self.encryption = None;
        if updated.record != self.keys.record {
            self.seen.send_replace(updated.record.clone());
            self.keys.record = updated.record;
            return Ok(());
        }
        self.back_up().await;
        if self.step < written {
            sleep(FOLLOW_TIME).await;
            self.step = written;
            tracing::info!(step = written, "this master uses the cluster's current keys");
            return Ok(());
        }
        // A time-out is a reason too.
        let _ = timeout(renewal_period(&self.keys.record.settings), self.store.changed(updated.revision)).await;
        Ok(())
    }

    /// A backup that fails must not keep the master's certificates from their renewal.
    async fn back_up(&self) {
        let Some(folder) = self.backup_keys.clone() else { return };
        let MasterKeys { seal, record, .. } = self.keys.clone();
        if let Err(error) = self.env.offload(move || seal.write(&folder, &record)).await {
            tracing::warn!(%error, "the backup lacks the cluster's current keys");
        }
    }
}
