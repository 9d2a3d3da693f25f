use std::{
    fmt,
    path::{Path, PathBuf},
};

use clap::{ArgGroup, Args};
use keelstone_backup::{
    archive::{Target, parse_time},
    etcd::Epoch,
};
use keelstone_env::Env;
use keelstone_store_server::{Restore, StoreConfig, flags::table};

use crate::{
    commands::{
        backup::{BucketArguments, is_url},
        heading,
        store::{initial_members, open_engine},
    },
    failure::Failure,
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
    /// As in etcd; the same for all members. It distinguishes two restores of the same backup.
    #[arg(long)]
    initial_cluster_token: Option<String>,
    /// Accepted for compatibility with etcdctl; must be this member's URL in --initial-cluster.
    #[arg(long)]
    initial_advertise_peer_urls: Option<String>,
    /// Accepts a file without a checksum, such as a copied database.
    #[arg(long)]
    skip_hash_check: bool,
    /// The old members' peer addresses, host:port,... The new members contact them and stop them permanently.
    #[arg(long, value_name = "ADDRESSES", value_delimiter = ',', value_parser = peer_address)]
    old_peers: Vec<String>,
    /// A revision that the old cluster or an earlier restore has reached. The new cluster starts far above it.
    #[arg(long, value_name = "REVISION", conflicts_with_all = ["bump_revision", "keep_revisions"])]
    #[arg(help_heading = heading::REVISIONS)]
    above_revision: Option<i64>,
    /// Restores even if this machine's clock is behind the time of the backup.
    #[arg(long, help_heading = heading::REVISIONS)]
    ignore_clock: bool,
    /// The amount to add to the restored revision [default: the cluster starts at the current time in microseconds].
    #[arg(long, help_heading = heading::REVISIONS)]
    bump_revision: Option<i64>,
    /// Marks all earlier revisions as compacted, so that old watches fail instead of missing changes.
    #[arg(long, help_heading = heading::REVISIONS)]
    mark_compacted: bool,
    /// Keeps the revisions unchanged. Use it only for a store that no client has used.
    #[arg(long, conflicts_with_all = ["bump_revision", "mark_compacted"], help_heading = heading::REVISIONS)]
    keep_revisions: bool,
    #[command(flatten, next_help_heading = heading::S3)]
    bucket: BucketArguments,
}

/// The moment of a backup that is restored.
#[derive(Args)]
pub struct Moment {
    /// The revision to restore [default: the newest one of the backup].
    #[arg(long, conflicts_with = "to_time")]
    to_revision: Option<i64>,
    /// The time to restore, as 2026-01-31T12:00:00Z or "2026-01-31 13:00 +01:00".
    #[arg(long)]
    to_time: Option<String>,
}

impl Moment {
    pub fn target(&self) -> Result<Target, Failure> {
        if let Some(revision) = self.to_revision {
            return Ok(Target::Revision(revision));
        }
        let Some(text) = &self.to_time else { return Ok(Target::Latest) };
        parse_time(text).map(Target::Time).map_err(|why| Failure::Usage(format!("--to-time: {why}")))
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

fn peer_address(text: &str) -> Result<String, String> {
    let address = text.split_once("://").map_or(text, |(_, address)| address);
    match address.rsplit_once(':') {
        Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok() => Ok(address.to_owned()),
        _ => Err("expected host:port".into()),
    }
}

/// The treatment of revisions if no flag chooses one.
#[derive(Clone, Copy)]
pub enum Revisions {
    NewEpoch,
    Kept,
}

impl RestoreArguments {
    /// `None` leaves the revisions to [`Restore`].
    fn epoch(&self, revisions: Revisions) -> Option<Epoch> {
        match (revisions, self.bump_revision, self.mark_compacted) {
            _ if self.keep_revisions => Some(Epoch::default()),
            _ if self.above_revision.is_some() => None,
            (Revisions::NewEpoch, None, _) => None,
            (_, bump, mark_compacted) => Some(Epoch { bump_revisions: bump.unwrap_or(0), mark_compacted }),
        }
    }

    /// `dir` is the backup directory, if the source is one.
    async fn plan(&self, env: &Env, dir: &Path, revisions: Revisions) -> Result<Restore, Failure> {
        let restore = match &self.file {
            Some(path) => Restore::of_file(env, path, self.skip_hash_check).await?,
            None => Restore::plan(env, dir, self.moment.target()?).await?,
        };
        let restore = restore.above(self.above_revision.unwrap_or(0)).old_peers(self.old_peers.iter().cloned());
        match (self.epoch(revisions), restore.check_clock()) {
            (Some(epoch), _) => Ok(restore.with_epoch(epoch)),
            (None, Err(wrong)) if !self.ignore_clock => {
                Err(Failure::Failed(format!("{wrong}; if the time of the backup is wrong, pass --ignore-clock")))
            }
            (None, _) => Ok(restore),
        }
    }

    fn config(&self, store_dir: &Path) -> Result<StoreConfig, Failure> {
        let members = initial_members(&self.initial_cluster)?;
        let own = members.iter().find(|member| member.name == self.name);
        let Some(own) = own else {
            return Err(Failure::Usage(format!("--initial-cluster does not include {}", self.name)));
        };
        if self.initial_advertise_peer_urls.as_ref().is_some_and(|url| *url != own.peer_url) {
            let url = &own.peer_url;
            return Err(Failure::Usage(format!(
                "--initial-advertise-peer-urls must be {url}, as in --initial-cluster"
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
        let restore = arguments.plan(&env, if url.is_some() { &download } else { &from }, revisions).await?;
        if let Some(plan) = restore.files() {
            let (full, segments) = (plan.full.revision, plan.segments.len());
            println!("from the full backup of revision {full} and {segments} log segments");
        }
        let revision = create(&env, data_dir, &config, &restore).await?;
        println!("restored at revision {revision} in {}", data_dir.display());
        if arguments.epoch(revisions).is_none() && revision < restore.start_revision() {
            println!(
                "after the first leader election, the cluster continues at about revision {}",
                restore.start_revision()
            );
        }
        Ok(())
    };
    let restored = restored.await;
    if url.is_some() {
        remove(&env, &download)?;
    }
    restored
}

/// Where the new folder `data_dir` is made; it gets its name once it is whole.
fn part_of(env: &Env, data_dir: &Path) -> Result<PathBuf, Failure> {
    if env.disk().exists(data_dir) {
        return Err(Failure::Usage(format!("{} already exists: move it away first", data_dir.display())));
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

/// Makes `data_dir`, and returns its revision. The folder of `config` lies in [`part_of`] it.
async fn create(env: &Env, data_dir: &Path, config: &StoreConfig, restore: &Restore) -> Result<i64, Failure> {
    let part = part_of(env, data_dir)?;
    remove(env, &part)?;
    let engine = open_engine(&part)?;
    let revision = match restore.run(env, config, engine).await {
        Ok(restored) => restored.revision,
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
