use std::{
    fmt,
    path::{Path, PathBuf},
};

use clap::{ArgGroup, Args};
use keelstone_backup::{
    archive::{self, Folder, Plan, Target},
    constants::EPOCH_REVISIONS,
    etcd::{import, Epoch, EtcdFile, ImportPlace},
    BackupError,
};
use keelstone_env::Env;
use keelstone_mvcc::{Applied, Mvcc};
use keelstone_store_server::{flags::table, restore_member, StoreConfig};
use time::{format_description::well_known::Rfc3339, OffsetDateTime};

use crate::{
    commands::{
        backup::{is_url, BucketArguments},
        store::{initial_members, open_engine},
    },
    Failure,
};

#[derive(Args)]
#[command(group(ArgGroup::new("source").required(true).args(["file", "from"])))]
pub struct RestoreArguments {
    /// A snapshot file of this store or of etcd 3.4 or later.
    #[arg(conflicts_with_all = ["to_revision", "to_time"])]
    file: Option<PathBuf>,
    /// A backup directory, or s3://bucket/prefix.
    #[arg(long)]
    from: Option<PathBuf>,
    #[command(flatten)]
    moment: Moment,
    /// The data directory to create; must not exist.
    #[arg(long, default_value = "default.etcd")]
    data_dir: PathBuf,
    /// Uses the directory layout of `keelstone server`, which accepts either layout.
    #[arg(long)]
    for_server: bool,
    /// This member's name; one of --initial-cluster.
    #[arg(long, default_value = "default")]
    name: String,
    /// All members of the new cluster: name=url,name=url,...; for masters name=host:port,...
    #[arg(long, default_value = "default=http://localhost:2380")]
    initial_cluster: String,
    /// As etcd's; the same for all members. It tells two restores of one backup apart.
    #[arg(long)]
    initial_cluster_token: Option<String>,
    /// Accepted for compatibility with etcdctl; must be this member's URL in --initial-cluster.
    #[arg(long)]
    initial_advertise_peer_urls: Option<String>,
    /// Accepts a file without a checksum, such as a copied database.
    #[arg(long)]
    skip_hash_check: bool,
    /// How much to add to the restored revision, so that no client sees a revision twice.
    #[arg(long)]
    bump_revision: Option<i64>,
    /// Marks all earlier revisions as compacted, so that old watches end instead of missing changes.
    #[arg(long)]
    mark_compacted: bool,
    /// Keeps the revisions as they are: for a store that no client has seen.
    #[arg(long, conflicts_with_all = ["bump_revision", "mark_compacted"])]
    keep_revisions: bool,
    #[command(flatten)]
    bucket: BucketArguments,
}

/// The moment of a backup that is restored.
#[derive(Args)]
pub struct Moment {
    /// The revision to restore [default: the newest one of the backup].
    #[arg(long, conflicts_with = "to_time")]
    to_revision: Option<i64>,
    /// The time to restore, as 2026-01-31T12:00:00Z.
    #[arg(long)]
    to_time: Option<String>,
}

impl Moment {
    pub fn target(&self) -> Result<Target, Failure> {
        if let Some(revision) = self.to_revision {
            return Ok(Target::Revision(revision));
        }
        let Some(text) = &self.to_time else { return Ok(Target::Latest) };
        let time = OffsetDateTime::parse(text, &Rfc3339).map_err(|e| Failure::Usage(format!("--to-time: {e}")))?;
        let unix_ms = time.unix_timestamp_nanos() / 1_000_000;
        u64::try_from(unix_ms).map(Target::Time).map_err(|_| Failure::Usage("--to-time: before 1970".into()))
    }
}

impl fmt::Display for Moment {
    /// The flag as it was typed; nothing if there is none.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.to_revision, &self.to_time) {
            (Some(revision), _) => write!(f, "--to-revision {revision}"),
            (None, Some(time)) => write!(f, "--to-time {time}"),
            (None, None) => Ok(()),
        }
    }
}

/// No client meets a revision twice.
const NEW_EPOCH: Epoch = Epoch { bump_revisions: EPOCH_REVISIONS, mark_compacted: true };

/// The treatment of revisions if no flag chooses one.
#[derive(Clone, Copy)]
pub enum Revisions {
    NewEpoch,
    Kept,
}

/// The source of a restore.
enum Source {
    File { path: PathBuf, skip_hash_check: bool },
    Moment { folder: Folder, plan: Plan },
}

impl RestoreArguments {
    fn epoch(&self, revisions: Revisions) -> Epoch {
        match (revisions, self.bump_revision, self.mark_compacted) {
            _ if self.keep_revisions => Epoch::default(),
            (Revisions::NewEpoch, None, _) => NEW_EPOCH,
            (_, bump, mark_compacted) => Epoch { bump_revisions: bump.unwrap_or(0), mark_compacted },
        }
    }

    fn config(&self, store_dir: &Path) -> Result<StoreConfig, Failure> {
        let members = initial_members(&self.initial_cluster)?;
        let own = members.iter().find(|member| member.name == self.name);
        let Some(own) = own else {
            return Err(Failure::Usage(format!("--initial-cluster does not name {}", self.name)));
        };
        if self.initial_advertise_peer_urls.as_ref().is_some_and(|url| *url != own.peer_url) {
            let url = &own.peer_url;
            return Err(Failure::Usage(format!(
                "--initial-advertise-peer-urls is not {url}, as --initial-cluster says"
            )));
        }
        let mut config = StoreConfig::new(&self.name, members, store_dir);
        match (&self.initial_cluster_token, self.for_server) {
            (Some(token), _) => config.cluster_token.clone_from(token),
            (None, true) => {}
            (None, false) => config.cluster_token = default_of("initial-cluster-token").to_owned(),
        }
        Ok(config)
    }
}

/// The value that `keelstone store` takes if the flag is not given.
fn default_of(flag: &str) -> &'static str {
    table::find(flag).map_or("", |flag| flag.default)
}

pub async fn run(arguments: RestoreArguments, revisions: Revisions) -> Result<(), Failure> {
    let (env, data_dir) = (Env::os(), &arguments.data_dir);
    let (target, part) = (arguments.moment.target()?, part_of(&env, data_dir)?);
    let config = arguments.config(&if arguments.for_server { part.join("store") } else { part })?;
    let (from, download) = (arguments.from.clone().unwrap_or_default(), beside(data_dir, ".download"));
    let url = from.to_str().filter(|from| is_url(from));
    if let Some(url) = url {
        remove(&env, &download)?;
        arguments.bucket.download(url, target, &download).await?;
    }
    let restored = async {
        let source = match arguments.file.clone() {
            Some(path) => Source::File { path, skip_hash_check: arguments.skip_hash_check },
            None => planned(&env, if url.is_some() { &download } else { &from }, target).await?,
        };
        if let Source::Moment { plan, .. } = &source {
            println!(
                "from the full backup of revision {} and {} log segments",
                plan.full.revision,
                plan.segments.len()
            );
        }
        create(&env, data_dir, &config, source, arguments.epoch(revisions)).await
    };
    let restored = restored.await;
    if url.is_some() {
        remove(&env, &download)?;
    }
    println!("restored at revision {} in {}", restored?, data_dir.display());
    Ok(())
}

/// Does what `keelstone store restore --from FOLDER --for-server` does, in silence. Returns the new revision.
pub async fn for_server(
    from: &Path,
    target: Target,
    data_dir: &Path,
    name: &str,
    initial_cluster: &str,
    token: &str,
) -> Result<i64, Failure> {
    let env = Env::os();
    let mut config = StoreConfig::new(name, initial_members(initial_cluster)?, part_of(&env, data_dir)?.join("store"));
    token.clone_into(&mut config.cluster_token);
    create(&env, data_dir, &config, planned(&env, from, target).await?, NEW_EPOCH).await
}

/// Where the new folder `data_dir` is made; it gets its name once it is whole.
fn part_of(env: &Env, data_dir: &Path) -> Result<PathBuf, Failure> {
    if env.disk().exists(data_dir) {
        return Err(Failure::Usage(format!("{} is there already: move it away first", data_dir.display())));
    }
    Ok(beside(data_dir, ".part"))
}

fn beside(dir: &Path, ending: &str) -> PathBuf {
    // Without the `/` that may end it.
    let mut path = dir.components().collect::<PathBuf>().into_os_string();
    path.push(ending);
    path.into()
}

fn remove(env: &Env, dir: &Path) -> Result<(), Failure> {
    if env.disk().exists(dir) {
        env.disk().remove_dir_all(dir)?;
    }
    Ok(())
}

async fn planned(env: &Env, dir: &Path, target: Target) -> Result<Source, Failure> {
    let folder = Folder::new(env, dir);
    Ok(env.offload(move || archive::plan(&folder, target).map(|plan| Source::Moment { folder, plan })).await?)
}

/// Makes `data_dir`, and returns its revision. The folder of `config` lies in [`part_of`] it.
async fn create(
    env: &Env,
    data_dir: &Path,
    config: &StoreConfig,
    source: Source,
    epoch: Epoch,
) -> Result<i64, Failure> {
    let part = part_of(env, data_dir)?;
    remove(env, &part)?;
    let engine = open_engine(&part)?;
    let fill = move |mvcc: &Mvcc, applied: Applied| source.fill(mvcc, ImportPlace { applied, epoch });
    let revision = match restore_member(env, config, engine, fill).await {
        Ok(revision) => revision,
        Err(error) => {
            remove(env, &part)?;
            return Err(error.into());
        }
    };
    env.disk().rename(&part, data_dir)?;
    if let Some(parent) = data_dir.parent().filter(|parent| !parent.as_os_str().is_empty()) {
        env.disk().sync_dir(parent)?;
    }
    Ok(revision)
}

impl Source {
    fn fill(&self, mvcc: &Mvcc, place: ImportPlace) -> Result<i64, BackupError> {
        match self {
            Self::File { path, skip_hash_check } => {
                let file = EtcdFile::open(&**Env::os().disk(), path, *skip_hash_check)?;
                import(&file, mvcc, place)
            }
            Self::Moment { folder, plan } => archive::restore(folder, plan, mvcc, place),
        }
    }
}
