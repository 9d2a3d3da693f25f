//! A master's part: it keeps its directory of keys as the record wants it, takes rotations further and runs the join service.

mod clients;
mod configurator;
mod follower;
mod upgrade;

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::Path,
    sync::Arc,
};

use keelstone_client::{Client, TcpOptions};
use keelstone_env::{Env, ServerTls, TlsFiles, bug::LifecycleBug, following_acceptor};
use keelstone_master::Master;
use tokio::sync::watch;

pub use self::configurator::{ConfigOptions, ConfigReader, Configurator};
use self::follower::Follower;
use crate::{
    Error, Identity, JOIN_PORT, Role,
    kubeadm::approver::Approver,
    kubeconfig::Kubeconfig,
    layout::{BACKUP_KEYS, ENCRYPTION, KUBELET_CA, RECOVERY_KEY},
    pki::{self, Authority, Pki},
    plan::{API_PORT, Machine},
    record::{
        Issued, Record,
        store::{RecordStore, Seal},
    },
    service::JoinService,
    tunnel::Tunnels,
};

/// The keys of a master of the record.
#[derive(Clone)]
#[non_exhaustive]
pub struct MasterKeys {
    pub pki: Pki,
    pub machine: Machine,
    pub seal: Seal,
    /// The newest record that the master has seen.
    pub record: Record,
    tunnels: Tunnels,
}

impl MasterKeys {
    pub(crate) fn new(pki: Pki, machine: Machine, seal: Seal, record: Record) -> Self {
        Self { pki, machine, seal, record, tunnels: Tunnels::default() }
    }

    /// `None` for the directory of a master that has no record.
    pub fn open(env: &Env, pki_dir: &Path) -> Result<Option<Self>, Error> {
        let pki = Pki::at(env, pki_dir);
        let Some(Identity { machine, .. }) = Identity::read(&pki)? else { return Ok(None) };
        let seal = Seal::of(&pki)?;
        let record = seal.read(&pki)?;
        Ok(Some(Self::new(pki, machine, seal, record)))
    }

    /// The keys of this machine's master.
    pub fn installed(env: &Env) -> Result<Self, Error> {
        let missing = "run this command on a master. If the master was installed with `keelstone machines` 0.2.0 or earlier, \
             first reinstall it from a directory that this release generated (docs/guides/upgrade.md)";
        Self::open(env, &Role::Master.pki_dir())?.ok_or_else(|| Error::Usage(missing.into()))
    }

    /// Fills the directory of a new master.
    pub(crate) fn create(env: &Env, pki_dir: &Path, who: &Identity, seal: Seal, record: Record) -> Result<Self, Error> {
        let pki = Pki::create(env, pki_dir)?;
        who.write(&pki)?;
        pki.write(RECOVERY_KEY, &seal.text)?;
        pki.write(ENCRYPTION, &record.encryption)?;
        let keys = Self::new(pki, who.machine.clone(), seal, record);
        keys.write_files(env.unix_time_s())?;
        Ok(keys)
    }

    /// Whether the master has been given another address than the one in its copy of the record.
    pub(crate) fn has_moved(&self) -> bool {
        self.record.find(&self.machine.name).is_some_and(|(listed, _)| listed != self.machine)
    }

    /// The API servers of all masters.
    pub fn masters(&self) -> Vec<String> {
        self.record.settings.plan.masters.iter().map(|master| master.at(API_PORT)).collect()
    }

    /// `env` for the API server and the controllers: it reaches workers that cannot be dialled through their tunnels.
    pub fn with_tunnels(&self, env: &Env) -> Env {
        self.tunnels.env(env)
    }

    /// Writes what differs from the record, and renews the certificates that are due; that needs no quorum. Returns the
    /// master's certificates.
    pub fn write_files(&self, now: i64) -> Result<Vec<Issued>, Error> {
        let (pki, Record { keys, settings, .. }) = (&self.pki, &self.record);
        // First, so that the start after a crash writes the rest.
        self.seal.write(pki, &self.record)?;
        for authority in Authority::ALL {
            let has_all = || {
                pki.read(&format!("{}.crt", authority.file())).is_ok_and(|old| old.contains(&keys.bundle(authority)))
            };
            if LifecycleBug::LastingCa.is_planted() && has_all() {
                continue;
            }
            pki.write(&format!("{}.crt", authority.file()), &keys.bundle(authority))?;
            pki.write_or_remove(&format!("{}.crl", authority.file()), &keys.crls(authority))?;
        }
        self.record.config().write(pki)?;
        pki.write("ca.key", &keys.signer(Authority::Api).key)?;
        pki.write("sa.pub", &keys.token_public_keys())?;
        pki.write("sa.key", keys.token_key())?;
        settings.plan.kubelet_ca().map_or(Ok(()), |ca| pki.write(KUBELET_CA, ca))?;
        let mut certificates = Vec::new();
        for subject in settings.subjects(&self.machine, Role::Master) {
            let (crt, key) = (format!("{}.crt", subject.file), format!("{}.key", subject.file));
            let pair = pki.read(&crt).ok().zip(pki.read(&key).ok()).filter(|(crt, key)| pki::is_pair(crt, key));
            let known = pair.filter(|(crt, _)| subject.is_named_in(crt)).and_then(|(crt, _)| Issued::of(&crt));
            let current = known.filter(|issued| !issued.is_due(&keys.signer(subject.authority).name, now));
            if current.is_none() {
                let (new_key, request) = subject.new_request(pki.env().random())?;
                let chain = keys.sign(&subject, &request, pki.env().random(), now, settings.certificate_lifetime_s)?;
                pki.write(&key, &new_key)?;
                pki.write(&crt, &chain)?;
                certificates.extend(Issued::of(&chain));
                tracing::debug!(file = crt, "issued a certificate");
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
        for (user, dir) in [("admin", &pki.parent()), ("super-admin", pki)] {
            let (certificate, key) = (pki.read(&format!("{user}.crt"))?, pki.read(&format!("{user}.key"))?);
            let kubeconfig = Kubeconfig { ca: &ca, user, certificate: &certificate, key: &key, contexts: &contexts };
            dir.write(&format!("{user}.kubeconfig"), &kubeconfig.to_yaml())?;
        }
        Ok(())
    }

    /// Starts the join service, the task that follows the record and the one for nodes of kubeadm. `encryption` is the
    /// master's EncryptionConfiguration: the administrator may have changed it, and new masters and restores need it. Returns
    /// the newest record that the master has seen. The other masters take such a master for one of 0.2.0.
    pub async fn start(
        self,
        env: &Env,
        master: &Master,
        backup_dir: Option<&Path>,
        encryption: Option<String>,
    ) -> Result<watch::Receiver<Record>, Error> {
        Ok(self.start_tasks(env, master, backup_dir, encryption, false).await?.1)
    }

    /// As [`Self::start`], for a master that follows the cluster's configuration. The caller runs the result.
    pub async fn start_configured(
        self,
        env: &Env,
        master: &Master,
        backup_dir: Option<&Path>,
        encryption: Option<String>,
        options: ConfigOptions,
    ) -> Result<Configurator, Error> {
        let (store, records) = self.clone().start_tasks(env, master, backup_dir, encryption, true).await?;
        Ok(Configurator::new(self, store, records, options))
    }

    async fn start_tasks(
        self,
        env: &Env,
        master: &Master,
        backup_dir: Option<&Path>,
        encryption: Option<String>,
        follows_config: bool,
    ) -> Result<(Arc<RecordStore>, watch::Receiver<Record>), Error> {
        let everywhere: IpAddr =
            if self.machine.address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
        let listener = env.net().bind(&SocketAddr::new(everywhere, JOIN_PORT).to_string()).await;
        let listener =
            listener.map_err(|error| Error::Refused(format!("the join service's port {JOIN_PORT}: {error}")))?;
        let files = TlsFiles { ca: None, ..self.pki.files(&self.machine.name, "ca") };
        let tls = following_acceptor(env, &ServerTls::default(), Some(&files)).map_err(Error::of)?;
        let store = Arc::new(RecordStore::new(env, master.store().kv(), self.seal.clone(), self.record.clone()));
        let (seen, records) = watch::channel(self.record.clone());
        let own = TcpOptions::new(vec![self.machine.at(API_PORT)]).tls(self.pki.client("admin", "ca")?);
        let client = Client::tcp(&env.with_tls_files(Some(&self.pki.files("admin", "ca"))), own);
        let client = client.map_err(Error::of)?.named("keelstone");
        let approver = Approver { client: client.clone(), store: Arc::clone(&store), records: records.clone() };
        env.spawn(approver.run(master.api().bootstrap_token_switch()));
        let tunnels = self.tunnels.clone();
        tunnels.follow(records.clone());
        let service = JoinService {
            env: env.clone(),
            client,
            store: Arc::clone(&store),
            records: records.clone(),
            tunnels,
            follows_config,
        };
        env.spawn(service.serve(listener, tls));
        let backup_keys = backup_dir.map(|dir| Pki::at(self.pki.env(), &dir.join(BACKUP_KEYS)));
        let follower = Follower {
            env: env.clone(),
            keys: self,
            store: Arc::clone(&store),
            seen,
            backup_keys,
            encryption,
            step: 0,
        };
        env.spawn(follower.run());
        Ok((store, records))
    }
}
