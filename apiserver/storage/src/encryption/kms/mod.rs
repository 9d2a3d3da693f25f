//! The provider `kms`: a key management service holds the key, and a plugin on each master speaks to it.
//!
//! Values are opened without waiting, so whoever gets some from the store first calls [`Kms::fetch`]. If the plugin is
//! down, that fails the read: an outage must not make objects look unreadable, because lists leave those out. Only a seed
//! that a healthy plugin refuses does that, until [`Kms::refresh`] gets it after all.

pub(super) mod format;
mod plugin;
mod seeds;
#[cfg(test)]
mod tests;

use std::{
    fmt,
    future::Future,
    path::PathBuf,
    sync::{Mutex, MutexGuard, OnceLock, PoisonError},
    time::Duration,
};

use base64::{Engine, engine::general_purpose::STANDARD};
use keelstone_env::{Env, duration};
use ring::digest;
use serde::Deserialize;
use tokio::time::Instant;

use self::{
    format::{EncryptedSeed, Seed},
    plugin::{Plugin, SocketPlugin},
    seeds::Seeds,
};
use crate::{
    EnvelopeError,
    constants::{KMS_CALL_TIMEOUT_DEFAULT, KMS_WRITE_TIME_MAX},
};

/// The provider's entry in an `EncryptionConfiguration`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct KmsConfig {
    #[serde(default)]
    api_version: String,
    pub name: String,
    endpoint: String,
    timeout: Option<String>,
    /// Of KMS v1, so that the error names the version.
    cachesize: Option<i64>,
}

pub struct Kms {
    pub(super) config: KmsConfig,
    socket: PathBuf,
    timeout: Duration,
    link: OnceLock<(Env, Box<dyn Plugin>)>,
    state: Mutex<State>,
    /// Held while a seed is made or fetched, so that many readers of one seed cause one call.
    turn: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct State {
    seeds: Seeds,
    writer: Option<Writer>,
    /// Why the last check of the plugin has failed.
    failure: Option<String>,
}

/// The seed of new values.
#[derive(Clone)]
struct Writer {
    seed: Seed,
    encrypted: EncryptedSeed,
    /// When the plugin last named its key as the current one.
    confirmed: Instant,
}

impl fmt::Debug for Kms {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Kms({})", self.name())
    }
}

impl Kms {
    /// # Errors
    /// What is wrong with the entry.
    pub fn new(config: KmsConfig) -> Result<Self, String> {
        let wrong = |why: &str| format!("the kms provider {:?}: {why}", config.name);
        if config.api_version != "v2" || config.cachesize.is_some() {
            return Err(wrong("KMS v1 is not supported: set apiVersion to v2, without cachesize"));
        }
        if config.name.is_empty() || config.name.contains(':') {
            return Err(wrong("the name must not be empty or contain a colon"));
        }
        let path = config.endpoint.strip_prefix("unix://").filter(|path| path.starts_with('/'));
        let path = path.ok_or_else(|| wrong("the endpoint must have the form unix:///run/kms.sock"))?;
        let socket = path.strip_prefix("/@").map_or_else(|| path.to_owned(), |name| format!("\0{name}")).into();
        let timeout = config.timeout.as_deref().map_or(Some(KMS_CALL_TIMEOUT_DEFAULT), duration::parse);
        let timeout = timeout.filter(|time| !time.is_zero()).ok_or_else(|| wrong("the timeout must be like 3s"))?;
        Ok(Self { config, socket, timeout, link: OnceLock::new(), state: Mutex::default(), turn: Default::default() })
    }

    pub fn name(&self) -> &str {
        &self.config.name
    }

    /// Only the first call counts.
    pub fn connect(&self, env: &Env) {
        self.link
            .get_or_init(|| (env.clone(), Box::new(SocketPlugin { env: env.clone(), socket: self.socket.clone() })));
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn failed(&self, why: &str) -> String {
        format!("the KMS plugin {} at {} is not available: {why}", self.name(), self.config.endpoint)
    }

    fn link(&self) -> Result<(&Env, &dyn Plugin), String> {
        self.link.get().map(|(env, plugin)| (env, &**plugin)).ok_or_else(|| self.failed("it is not connected"))
    }

    async fn limited<T>(&self, call: impl Future<Output = Result<T, String>>) -> Result<T, String> {
        let answer = tokio::time::timeout(self.timeout, call).await;
        answer.unwrap_or_else(|_| Err(format!("no answer within {:?}", self.timeout))).map_err(|why| self.failed(&why))
    }

    /// Identifies the key of new values without revealing its ID, which may be an account's name.
    pub fn write_key_id(&self) -> String {
        let key_id = self.key_id().unwrap_or_default();
        let hash = digest::digest(&digest::SHA256, key_id.as_bytes());
        format!("kms:{}:{}", self.name(), STANDARD.encode(&hash.as_ref()[..6]))
    }

    fn key_id(&self) -> Option<String> {
        self.state().writer.as_ref().map(|writer| writer.encrypted.key_id.clone())
    }

    /// # Errors
    /// If the plugin has not answered its last check.
    pub fn check_health(&self) -> Result<(), String> {
        let state = self.state();
        match (&state.failure, &state.writer) {
            (Some(why), _) => Err(why.clone()),
            (None, None) => Err(self.failed("it has not answered yet")),
            (None, Some(_)) => Ok(()),
        }
    }

    /// # Errors
    /// Unless the plugin says now that new values have its current key.
    pub async fn check_key_is_current(&self) -> Result<(), String> {
        let now = self.limited(self.link()?.1.key_id()).await?;
        match self.key_id() == Some(now) {
            true => Ok(()),
            false => Err(format!("the KMS plugin {} has a new key, which is not in use yet", self.name())),
        }
    }

    /// Asks a provider that `writes` for its key, and any provider for the seeds that were missing. Returns whether values
    /// that were read earlier would be read differently now: as stale, or at all.
    pub async fn refresh(&self, writes: bool) -> bool {
        let (missing, mut is_changed) = (self.state().seeds.missing(), false);
        for encrypted in missing {
            is_changed |= self.decrypt(&encrypted).await.is_ok();
        }
        if writes {
            let _turn = self.turn.lock().await;
            is_changed |= self.follow_key().await.unwrap_or(false);
        }
        is_changed
    }

    /// Confirms the seed of new values, or makes another one. Returns whether one was replaced.
    async fn follow_key(&self) -> Result<bool, String> {
        let next = self.next_writer().await;
        let mut state = self.state();
        let failure = next.as_ref().err().cloned();
        match (&failure, &state.failure) {
            (Some(error), None) => tracing::warn!(error, "the KMS plugin has failed its health check"),
            (None, Some(_)) => tracing::info!(provider = self.name(), "the KMS plugin is healthy"),
            _ => {}
        }
        state.failure = failure;
        let next = next?;
        state.seeds.add(&next.encrypted, next.seed);
        let is_replaced = state.writer.as_ref().is_some_and(|last| last.encrypted != next.encrypted);
        if is_replaced {
            tracing::info!(provider = self.name(), "the KMS plugin has a new key, which new values get");
        }
        state.writer = Some(next);
        Ok(is_replaced)
    }

    async fn next_writer(&self) -> Result<Writer, String> {
        let (env, plugin) = self.link()?;
        let confirmed = env.now();
        let key_id = self.limited(plugin.key_id()).await?;
        let last = self.state().writer.clone();
        if let Some(last) = last.filter(|last| last.encrypted.key_id == key_id) {
            return Ok(Writer { confirmed, ..last });
        }
        let mut seed = Seed::default();
        env.random().fill(&mut seed);
        let encrypted = self.limited(plugin.encrypt(&seed)).await?;
        if encrypted.key_id != key_id {
            return Err(self.failed("it encrypts with another key than it reports"));
        }
        // A plugin that may encrypt but not decrypt would be noticed only after a restart, with all data behind it.
        match self.limited(plugin.decrypt(&encrypted)).await? == seed {
            true => Ok(Writer { seed, encrypted, confirmed }),
            false => Err(self.failed("it does not decrypt what it has encrypted")),
        }
    }

    async fn decrypt(&self, encrypted: &EncryptedSeed) -> Result<(), String> {
        let seed = self.limited(self.link()?.1.decrypt(encrypted)).await?;
        self.state().seeds.add(encrypted, seed);
        Ok(())
    }

    /// Gets the seed of an `EncryptedObject` for [`Kms::open`]. A provider that `writes` first learns its key, which decides
    /// whether the value is stale.
    ///
    /// # Errors
    /// If the plugin is needed and not healthy.
    pub async fn fetch(&self, object: &[u8], writes: bool) -> Result<(), String> {
        let is_new = |encrypted: &EncryptedSeed| self.state().seeds.is_new(encrypted);
        let Some(encrypted) = format::seed_of(object).filter(is_new) else { return Ok(()) };
        let _turn = self.turn.lock().await;
        if writes && self.key_id().is_none() {
            self.follow_key().await?;
        }
        if !is_new(&encrypted) || self.decrypt(&encrypted).await.is_ok() {
            return Ok(());
        }
        // A refusal counts only between two signs of health.
        let plugin = self.link()?.1;
        self.limited(plugin.key_id()).await?;
        if let Err(error) = self.decrypt(&encrypted).await {
            self.limited(plugin.key_id()).await?;
            tracing::error!(error, "the KMS plugin does not decrypt the key of a stored object");
            self.state().seeds.get_or_miss(&encrypted);
        }
        Ok(())
    }

    /// The text in an `EncryptedObject`, and whether it has the key of new values.
    ///
    /// # Errors
    /// If its seed is not known, or it was changed.
    pub fn open(&self, store_key: &str, object: &[u8]) -> Result<(Vec<u8>, bool), EnvelopeError> {
        let encrypted = format::seed_of(object).ok_or(EnvelopeError::Damaged)?;
        let seed = self.state().seeds.get_or_miss(&encrypted);
        let seed = seed.ok_or_else(|| EnvelopeError::Key(format!("kms:{}", self.name())))?;
        let text = format::open((&seed, &encrypted), store_key, object).ok_or(EnvelopeError::Damaged)?;
        Ok((text, self.key_id() == Some(encrypted.key_id)))
    }

    /// # Errors
    /// If the plugin has not confirmed its key for [`KMS_WRITE_TIME_MAX`]: that key may have been given up.
    pub fn seal(&self, store_key: &str, plain: &[u8]) -> Result<Vec<u8>, String> {
        let (env, writer) = (self.link()?.0, self.state().writer.clone());
        let writer = writer.filter(|writer| env.now() - writer.confirmed <= KMS_WRITE_TIME_MAX);
        let unconfirmed = || self.check_health().err().unwrap_or_else(|| self.failed("it has not confirmed its key"));
        let Writer { seed, encrypted, .. } = writer.ok_or_else(unconfirmed)?;
        let sealed = format::seal(self.name(), (&seed, &encrypted), env.random(), store_key, plain);
        sealed.ok_or_else(|| "the object is too large to encrypt".to_owned())
    }
}
