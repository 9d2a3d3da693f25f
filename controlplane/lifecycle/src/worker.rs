//! A worker's part: it asks the masters for news, renews its certificates and writes its kubeconfigs.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use keelstone_env::{Env, bug::LifecycleBug};
use tokio::{sync::watch, time::sleep};

use crate::{
    Error, FAILURES_PER_WARNING, FOLLOW_TIME, Identity, RETRY_PAUSE, Role,
    config::ClusterConfig,
    kubeconfig, new_secret,
    pki::{Pki, Subject, subjects},
    plan::API_PORT,
    protocol::{self, Call, Sync, Update, View},
    record::{Issued, Settings},
    tunnel::keep_tunnels,
};

/// The file of the worker's [`View`].
const VIEW: &str = "cluster.json";

/// The keys of a worker of the record.
pub(crate) struct WorkerKeys {
    pki: Pki,
    who: Identity,
}

/// If the worker of this kubeconfig is one of the record, starts the task that keeps its files current. It counts
/// in `renew_errors` the attempts that fail while a certificate is due.
pub fn start(env: &Env, kubeconfig: &Path, renew_errors: Arc<AtomicU64>) -> Result<(), Error> {
    Member::start(env, kubeconfig, renew_errors).map(drop)
}

/// The cluster's configuration as the worker of this kubeconfig last received it.
pub fn config(env: &Env, kubeconfig: &Path) -> Result<ClusterConfig, Error> {
    ClusterConfig::read(&keys_beside(env, kubeconfig))
}

fn keys_beside(env: &Env, kubeconfig: &Path) -> Pki {
    Pki::at(env, &kubeconfig.with_file_name(Role::Worker.pki_name()))
}

/// What a worker's files say.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Known {
    pub who: Identity,
    pub view: View,
    pub config: ClusterConfig,
}

/// A worker of the record, whose files are being kept current.
#[derive(Clone)]
pub struct Member {
    env: Env,
    known: watch::Receiver<Known>,
}

impl Member {
    /// As [`start`]; `None` for a worker without a record.
    pub fn start(env: &Env, kubeconfig: &Path, renew_errors: Arc<AtomicU64>) -> Result<Option<Self>, Error> {
        let pki = keys_beside(env, kubeconfig);
        let Some(who) = Identity::read(&pki)? else { return Ok(None) };
        let keys = WorkerKeys { pki, who };
        let (sender, known) = watch::channel(keys.read_known()?);
        env.spawn(keys.follow(sender, renew_errors));
        Ok(Some(Self { env: env.clone(), known }))
    }

    /// Opens tunnels to the masters that cannot dial the agent, which must already listen on `port`.
    pub fn open_tunnels(&self, port: u16) {
        self.env.spawn(keep_tunnels(self.env.clone(), self.known.clone(), port));
    }

    pub fn identity(&self) -> Identity {
        self.known.borrow().who.clone()
    }

    pub fn settings(&self) -> Settings {
        self.known.borrow().view.settings.clone()
    }

    /// Returns the cluster's configuration once it is `wanted`, and in the worker's files.
    pub async fn wait_for_config(&self, wanted: impl Fn(&ClusterConfig) -> bool) -> ClusterConfig {
        let mut known = self.known.clone();
        let found = known.wait_for(|known| wanted(&known.config)).await.map(|known| known.config.clone());
        match found {
            Ok(config) => config,
            Err(_) => std::future::pending().await,
        }
    }
}

impl WorkerKeys {
    pub(crate) fn new(pki: Pki, who: Identity) -> Self {
        Self { pki, who }
    }

    async fn follow(mut self, known: watch::Sender<Known>, renew_errors: Arc<AtomicU64>) {
        let (mut step, mut turn, mut failures, mut view) = (0, 0, 0, known.borrow().view.clone());
        loop {
            let hosts = hosts(&view);
            let round = self.round(&hosts[turn % hosts.len()].1.to_string(), &view, step).await;
            if let Some(newer) = self.read_known().ok().filter(|newer| *newer != *known.borrow()) {
                known.send_replace(newer);
            }
            match round {
                Ok(newer) => {
                    if newer.step != step {
                        sleep(FOLLOW_TIME).await;
                        tracing::info!(step = newer.step, "this worker uses the cluster's current keys");
                    }
                    (step, view, failures) = (newer.step, newer, 0);
                }
                Err(error) => {
                    (turn, failures) = (turn + 1, failures + 1);
                    let is_due = self.due(&view, self.pki.env().unix_time_s(), None).next().is_some();
                    renew_errors.fetch_add(is_due.into(), Relaxed);
                    if failures % FAILURES_PER_WARNING == 0 {
                        tracing::warn!(%error, "this worker cannot check its certificates; it keeps trying");
                    }
                    sleep(RETRY_PAUSE).await;
                    // A repeated `keelstone join` may have found masters that this task does not know.
                    view = self.read_view().unwrap_or(view);
                }
            }
        }
    }

    /// Reports `step`. The call that reports the step to a new CA also replaces the secret, so no rotation ends before that.
    async fn round(&mut self, host: &str, view: &View, step: u64) -> Result<View, Error> {
        if self.who.secret_signer.as_ref() != Some(&view.signer) && !LifecycleBug::LastingSecret.is_planted() {
            let new = || self.who.secret_signer.is_some().then(|| new_secret(self.pki.env().random()));
            let next_secret = self.who.next_secret.clone().or_else(new);
            self.save(Identity { next_secret, secret_signer: Some(view.signer.clone()), ..self.who.clone() })?;
        }
        // The first call returns at once: certificates may have expired while the machine was off.
        let digest = if step == 0 { String::new() } else { view.digest() };
        let update = self.sync(host, &view.authorities, step, digest).await?;
        if let Some(secret) = self.who.next_secret.clone().filter(|_| update.has_next_secret) {
            self.save(Identity { secret, next_secret: None, ..self.who.clone() })?;
        }
        Ok(update.view)
    }

    fn save(&mut self, who: Identity) -> Result<(), Error> {
        who.write(&self.pki)?;
        self.who = who;
        Ok(())
    }

    /// The subjects whose certificates are missing, have to be renewed or are not `listed` in the record.
    fn due<'a>(
        &'a self,
        view: &'a View,
        now_unix_s: i64,
        listed: Option<&'a BTreeSet<String>>,
    ) -> impl Iterator<Item = Subject> + 'a {
        view.settings.subjects(&self.who.machine, Role::Worker).into_iter().filter(move |subject| {
            let known = self.pki.read(&pem(&subject.file)).ok().and_then(|text| Issued::of(&text));
            let known = known.filter(|issued| listed.is_none_or(|listed| listed.contains(&issued.serial)));
            known.is_none_or(|issued| issued.is_due(&view.signer, now_unix_s))
        })
    }

    /// Asks one master for its view, once that differs from `digest` or after a while. Returns when the files fit that
    /// view and no certificate is due.
    pub(crate) async fn sync(&self, host: &str, authorities: &str, step: u64, digest: String) -> Result<Update, Error> {
        let env = self.pki.env();
        let config_digest = Some(ClusterConfig::read(&self.pki).unwrap_or_default().digest());
        let ask = |digest, requests| {
            Call::Sync(Sync { who: self.who.clone(), step, digest, requests, config_digest: config_digest.clone() })
        };
        let first: Update = protocol::call(env, host, Some(authorities), &ask(digest, BTreeMap::new())).await?;
        let view = &first.view;
        self.write_view(view)?;
        let (mut keys, mut requests) = (BTreeMap::new(), BTreeMap::new());
        for subject in self.due(view, first.now_unix_s, first.listed.as_ref()) {
            let (key, request) = subject.new_request(env.random())?;
            // Before the request, so that a full disk wastes no certificate.
            self.pki.write("next.key", &key)?;
            keys.insert(subject.file.clone(), key);
            requests.insert(subject.file, request);
        }
        if !requests.is_empty() {
            let signed: Update =
                protocol::call(env, host, Some(&view.authorities), &ask(String::new(), requests)).await?;
            self.pki.remove("next.key")?;
            for (file, key) in keys {
                let chain = signed.certificates.get(&file);
                let chain = chain.ok_or_else(|| Error::Unavailable(format!("{host} has not signed {file}")))?;
                // One file, so that no crash parts a key from its certificate.
                self.pki.write(&pem(&file), &format!("{chain}{key}"))?;
                tracing::debug!(file, "received a certificate");
            }
        }
        self.write_kubeconfigs(view)?;
        let name = &self.who.machine.name;
        if !view.settings.plan.serves_ingresses(name) {
            // It is no longer renewed, and until it expires it can read the private keys of all Ingresses.
            self.pki.remove(&pem(&subjects::ingress_file(name)))?;
        }
        // Last, because the agent restarts for it.
        first.config.iter().try_for_each(|config| config.write(&self.pki))?;
        Ok(first)
    }

    /// Writes what a master would give: the view, and each certificate with its key.
    pub(crate) fn write_all(&self, view: &View, certificates: &BTreeMap<String, String>) -> Result<(), Error> {
        self.write_view(view)?;
        certificates.iter().try_for_each(|(file, text)| self.pki.write(&pem(file), text))?;
        self.write_kubeconfigs(view)
    }

    fn read_known(&self) -> Result<Known, Error> {
        Ok(Known { who: self.who.clone(), view: self.read_view()?, config: ClusterConfig::read(&self.pki)? })
    }

    pub(crate) fn read_view(&self) -> Result<View, Error> {
        let parsed = serde_json::from_str(&self.pki.read(VIEW)?);
        parsed.map_err(|error| Error::Refused(format!("{}: {error}", self.pki.path(VIEW).display())))
    }

    fn write_view(&self, view: &View) -> Result<(), Error> {
        self.pki.write("ca.crt", &view.authorities)?;
        self.pki.write_or_remove("ca.crl", &view.crls)?;
        Ok(self.pki.write(VIEW, &serde_json::to_string_pretty(view).unwrap_or_default())?)
    }

    fn write_kubeconfigs(&self, view: &View) -> Result<(), Error> {
        let name = &self.who.machine.name;
        let mut users = vec![("node", name.clone()), ("services", subjects::services_file(name))];
        users.extend(view.settings.plan.serves_ingresses(name).then(|| ("ingress", subjects::ingress_file(name))));
        let context = |(name, address)| (name, SocketAddr::new(address, API_PORT).to_string());
        let contexts: Vec<_> = hosts(view).into_iter().map(context).collect();
        for (user, file) in users {
            let text = kubeconfig::with_files(&contexts, &self.pki.path("ca.crt"), user, &self.pki.path(&pem(&file)));
            self.pki.parent().write(&format!("{user}.kubeconfig"), &text)?;
        }
        Ok(())
    }
}

fn pem(file: &str) -> String {
    format!("{file}.pem")
}

/// The masters by name, and last the virtual IP, which also leads to masters that a restore has made.
fn hosts(view: &View) -> Vec<(String, IpAddr)> {
    let masters = view.settings.plan.masters.iter().map(|master| (master.name.clone(), master.address));
    masters.chain(view.settings.virtual_ip.map(|address| ("virtual.ip".to_owned(), address))).collect()
}
