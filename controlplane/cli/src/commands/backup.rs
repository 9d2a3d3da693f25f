//! Backups in an S3 bucket: the flags, a master's uploads, and downloads for a restore.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use clap::{Args, FromArgMatches};
use keelstone_apiserver::machine_authorities;
use keelstone_backup::archive::{RecorderOptions, Target};
use keelstone_engine_rocks::{RocksEngine, RocksOptions};
use keelstone_env::{Env, lower_thread_priority};
use keelstone_master::Master;
use keelstone_offsite::{
    Authorities, CredentialSource, Key, Offsite, OffsiteOptions, Remote, S3Bucket, S3Options, S3Url, Scratch,
    TrialCheck,
    constants::{TRIAL_INTERVAL, UPLOAD_INTERVAL},
};
use nix::sys::statvfs::statvfs;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::{duration, read};
use crate::{config, failure::Failure};

/// How long a master that stops waits for its last upload.
const LAST_UPLOAD_TIME_MAX: Duration = Duration::from_secs(3);
/// The engine of a trial restore keeps this much in its cache, and as much unflushed.
const TRIAL_ENGINE_BYTES: usize = 16 << 20;

/// How a bucket is reached.
#[derive(Args)]
pub struct S3Arguments {
    /// The S3-compatible server, as https://host:port, or as https://{bucket}.host if it wants the bucket in the host
    /// name [default: $AWS_ENDPOINT_URL_S3, $AWS_ENDPOINT_URL, or AWS].
    #[arg(long, value_name = "URL")]
    backup_s3_endpoint: Option<String>,
    /// The bucket's region [default: $AWS_REGION, $AWS_DEFAULT_REGION, or us-east-1].
    #[arg(long, value_name = "REGION")]
    backup_s3_region: Option<String>,
    /// A file in AWS's shared credentials format, read for each request; its profile is $AWS_PROFILE or default
    /// [default: $AWS_ACCESS_KEY_ID and $AWS_SECRET_ACCESS_KEY, or $AWS_SHARED_CREDENTIALS_FILE].
    #[arg(long, value_name = "FILE")]
    backup_s3_credentials_file: Option<PathBuf>,
    /// The CA certificates that verify the S3 server, as PEM [default: this machine's].
    #[arg(long, value_name = "FILE")]
    backup_s3_ca_file: Option<PathBuf>,
}

/// The flags of the store's tools for a backup that is named as s3://bucket/prefix.
#[derive(Args)]
pub struct BucketArguments {
    #[command(flatten)]
    s3: S3Arguments,
    /// The key that the backup in the bucket is encrypted with.
    #[arg(long, value_name = "FILE", default_value = "/etc/keelstone/pki/recovery.key")]
    pub backup_key_file: PathBuf,
}

/// A master's flags for the copy of its backup in a bucket.
#[derive(Args)]
pub struct OffsiteArguments {
    /// Copies --backup-dir, encrypted, to s3://bucket/prefix (docs/guides/backup.md); the same on all masters.
    #[arg(long, value_name = "URL")]
    backup_url: Option<S3Url>,
    #[command(flatten)]
    s3: S3Arguments,
    /// The key that encrypts the backup in the bucket: one line of at least 32 random characters; the same on all
    /// masters [default: recovery.key in --pki-dir].
    #[arg(long, value_name = "FILE")]
    backup_key_file: Option<PathBuf>,
    /// The time between uploads to --backup-url [default: 3s].
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    backup_upload_interval: Option<Duration>,
    /// The time between trial restores from --backup-url; 0 disables them [default: 24h].
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    backup_trial_interval: Option<Duration>,
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

impl S3Arguments {
    /// These flags, and for those that are not given the values that this machine's master would have.
    pub fn or_configured(&self) -> Result<Self, Failure> {
        let mut flags = config::section(Path::new(config::DEFAULT_PATH), "server")?;
        flags.retain(|flag| flag.starts_with("--backup-s3-"));
        let command = Self::augment_args(clap::Command::new("server").no_binary_name(true));
        let configured = Self::from_arg_matches(&command.try_get_matches_from(flags)?)?;
        Ok(Self {
            backup_s3_endpoint: self.backup_s3_endpoint.clone().or(configured.backup_s3_endpoint),
            backup_s3_region: self.backup_s3_region.clone().or(configured.backup_s3_region),
            backup_s3_credentials_file: self
                .backup_s3_credentials_file
                .clone()
                .or(configured.backup_s3_credentials_file),
            backup_s3_ca_file: self.backup_s3_ca_file.clone().or(configured.backup_s3_ca_file),
        })
    }

    fn credentials(&self) -> Result<CredentialSource, Failure> {
        let file = |path| CredentialSource::File { path, profile: variable("AWS_PROFILE").unwrap_or("default".into()) };
        let fixed = || {
            Some(CredentialSource::Fixed {
                access_key_id: variable("AWS_ACCESS_KEY_ID")?,
                secret_access_key: variable("AWS_SECRET_ACCESS_KEY")?,
                session_token: variable("AWS_SESSION_TOKEN"),
            })
        };
        let shared = || Some(file(variable("AWS_SHARED_CREDENTIALS_FILE")?.into()));
        let hint = "S3 needs --backup-s3-credentials-file, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";
        self.backup_s3_credentials_file
            .clone()
            .map(file)
            .or_else(fixed)
            .or_else(shared)
            .ok_or(Failure::Usage(hint.into()))
    }

    /// The backups at a URL as it was typed.
    pub async fn remote_at(&self, url: &str, key: Key) -> Result<Remote, Failure> {
        self.remote(&parse_url(url)?, key).await
    }

    async fn remote(&self, url: &S3Url, key: Key) -> Result<Remote, Failure> {
        let env = Env::os();
        let given =
            |flag: &Option<String>, names: [&str; 2]| flag.clone().or_else(|| names.into_iter().find_map(variable));
        let endpoint = given(&self.backup_s3_endpoint, ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]);
        let authorities = match &self.backup_s3_ca_file {
            Some(path) => Authorities::File(path.clone()),
            None => Authorities::Pem(machine_authorities(&env).await),
        };
        let region = given(&self.backup_s3_region, ["AWS_REGION", "AWS_DEFAULT_REGION"]).unwrap_or("us-east-1".into());
        let options = S3Options { endpoint, region, credentials: self.credentials()?, authorities };
        let bucket = S3Bucket::new(&env, &url.bucket, options).map_err(|error| Failure::Usage(error.to_string()))?;
        Ok(Remote::new(&env, Arc::new(bucket), &url.prefix, key))
    }
}

impl BucketArguments {
    pub async fn remote(&self, url: &str) -> Result<Remote, Failure> {
        self.s3.or_configured()?.remote(&parse_url(url)?, read_key(&self.backup_key_file)?).await
    }

    /// Makes the backup directory `into`, with `keys/` and all that a restore to `target` needs. Tells its progress on stderr.
    pub async fn download(&self, url: &str, target: Target, into: &Path) -> Result<(), Failure> {
        Ok(self.remote(url).await?.download(target, into, &|line| eprintln!("{line}")).await?)
    }
}

/// Whether a backup is named by a URL, and not by its folder.
pub fn is_url(from: &str) -> bool {
    from.contains("://")
}

fn parse_url(url: &str) -> Result<S3Url, Failure> {
    url.parse().map_err(|wrong| Failure::Usage(format!("{url}: {wrong}")))
}

fn read_key(path: &Path) -> Result<Key, Failure> {
    let text = read(path).map_err(|(Failure::Usage(said) | Failure::Failed(said))| {
        Failure::Usage(format!("{said}; a backup in S3 is encrypted: pass its key with --backup-key-file"))
    })?;
    Key::parse(&text).map_err(|error| Failure::Usage(format!("{}: {error}", path.display())))
}

/// The place of a trial restore, in the folder `dir`.
pub fn scratch(dir: PathBuf) -> Scratch {
    Scratch {
        dir,
        engine: |dir| {
            let (cache_bytes, write_buffer_bytes) = (TRIAL_ENGINE_BYTES, TRIAL_ENGINE_BYTES);
            let engine = RocksEngine::open(dir, RocksOptions { cache_bytes, write_buffer_bytes, ..Default::default() });
            Ok(Arc::new(engine.map_err(|error| error.to_string())?))
        },
        free_bytes: |dir| {
            let disk = dir.ancestors().find_map(|path| statvfs(path).ok())?;
            Some(disk.blocks_available().saturating_mul(disk.fragment_size()))
        },
    }
}

/// A master's off-site backup before the master runs: its settings are known to be usable.
pub struct Prepared<'a> {
    arguments: &'a OffsiteArguments,
    remote: Remote,
    backup: RecorderOptions,
}

/// A master's off-site backup at work.
pub struct Uploading {
    pub offsite: Arc<Offsite>,
    stop: CancellationToken,
    task: JoinHandle<()>,
}

impl OffsiteArguments {
    /// `None` without `--backup-url`. Does not ask the bucket: a master must start without it.
    pub async fn prepare(
        &self,
        backup: Option<&RecorderOptions>,
        pki_dir: &Path,
    ) -> Result<Option<Prepared<'_>>, Failure> {
        let Some(url) = &self.backup_url else { return Ok(None) };
        let backup = backup.cloned().ok_or(Failure::Usage("--backup-url needs --backup-dir".into()))?;
        if self.backup_upload_interval.is_some_and(|interval| interval < Duration::from_millis(100)) {
            return Err(Failure::Usage("--backup-upload-interval must be at least 100ms".into()));
        }
        let key = read_key(&self.backup_key_file.clone().unwrap_or_else(|| pki_dir.join("recovery.key")))?;
        Ok(Some(Prepared { arguments: self, remote: self.s3.remote(url, key).await?, backup }))
    }
}

impl Prepared<'_> {
    /// The same backup, whose trial restores must also pass `check`.
    pub fn with_trial_check(self, check: Arc<dyn TrialCheck>) -> Self {
        Self { remote: self.remote.with_trial_check(check), ..self }
    }

    pub fn start(self, name: &str, master: &Master) -> Result<Uploading, Failure> {
        let options = OffsiteOptions {
            name: name.to_owned(),
            cluster_id: master.store().cluster_id(),
            upload_interval: self.arguments.backup_upload_interval.unwrap_or(UPLOAD_INTERVAL),
            trial_interval: self.arguments.backup_trial_interval.unwrap_or(TRIAL_INTERVAL),
            scratch: scratch(self.backup.dir.join("trial")),
            backup: self.backup,
        };
        let raft = master.store().raft().clone();
        let masters = move || raft.status().members.values().map(|member| member.name.clone()).collect();
        let offsite =
            Arc::new(Offsite::new(self.remote, Arc::clone(master.store().mvcc()), options).with_masters(masters));
        let reported = Arc::clone(&offsite);
        master.api().report(move || reported.metrics());
        let stop = CancellationToken::new();
        let stopped = stop.clone().cancelled_owned();
        Ok(Uploading {
            offsite: Arc::clone(&offsite),
            stop,
            task: background_threads()?.spawn(async move { offsite.run(stopped).await }),
        })
    }
}

impl Uploading {
    /// Uploads what the stopped master has left in its folder, if that is quick.
    pub async fn finish(self) {
        self.stop.cancel();
        if tokio::time::timeout(LAST_UPLOAD_TIME_MAX, self.task).await.is_err() {
            tracing::warn!("timed out uploading the last changes to the bucket at shutdown");
        }
    }
}

/// Threads that give way to the master's, for as long as the process lives.
fn background_threads() -> std::io::Result<&'static tokio::runtime::Runtime> {
    let runtime = crate::runtime::builder()
        .worker_threads(1)
        .thread_name("backup")
        .on_thread_start(lower_thread_priority)
        .build()?;
    Ok(Box::leak(Box::new(runtime)))
}
