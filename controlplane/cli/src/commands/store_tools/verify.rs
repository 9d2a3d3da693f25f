use std::path::{Path, PathBuf};

use clap::Args;
use keelstone_backup::{
    archive::{self, Folder, SegmentReader},
    etcd::{EtcdFile, status},
};
use keelstone_env::Env;
use keelstone_mvcc::{Mvcc, MvccOptions};

use super::trial::temporary_dir;
use crate::{
    commands::{
        backup::{BucketArguments, is_url},
        store::open_engine,
    },
    failure::Failure,
};

#[derive(Args)]
pub struct VerifyArguments {
    /// Snapshot files, log segments, backup directories, backups at s3://bucket/prefix, or data directories of stopped members.
    #[arg(required = true)]
    paths: Vec<PathBuf>,
    #[command(flatten)]
    bucket: BucketArguments,
}

/// Looks at all of them, then fails if anything was wrong.
pub async fn run(arguments: VerifyArguments) -> Result<(), Failure> {
    let env = Env::os();
    let mut faults = 0;
    for path in arguments.paths {
        let name = path.display().to_string();
        if is_url(&name) {
            faults += bucket(&env, &name, &arguments.bucket).await?;
            continue;
        }
        let worker = env.clone();
        faults += tell(&name, env.offload(move || verify(&worker, &path)).await);
    }
    match faults {
        0 => Ok(()),
        faults => Err(Failure::Failed(format!("verification failed; problems found: {faults}"))),
    }
}

/// Prints what was found of one thing; returns the number of its faults.
fn tell(name: &str, found: Result<Vec<String>, Vec<String>>) -> usize {
    found.iter().flatten().for_each(|line| println!("{name}: ok: {line}"));
    let faults = found.err().unwrap_or_default();
    faults.iter().for_each(|fault| println!("{name}: WRONG: {fault}"));
    faults.len()
}

/// Downloads and verifies each master's copy below `url`; returns the number of faults.
async fn bucket(env: &Env, url: &str, flags: &BucketArguments) -> Result<usize, Failure> {
    let remote = flags.remote(url).await?;
    let found = match remote.find().await {
        Ok(found) => found,
        Err(error) => return Ok(tell(url, Err(vec![error.to_string()]))),
    };
    let mut faults = tell(url, Err(found.unreadable.iter().map(ToString::to_string).collect()));
    for copy in &found.backups {
        let (worker, dir) = (env.clone(), temporary_dir(env));
        let verified = match remote.download_all(copy, &dir).await {
            Ok(()) => {
                let verify = move || (backup(&worker, &dir), worker.disk().remove_dir_all(&dir));
                let (verified, removed) = env.offload(verify).await;
                removed.map(|()| verified)?
            }
            Err(error) => Err(vec![error.to_string()]),
        };
        faults += tell(&remote.url_of(copy), verified);
    }
    Ok(faults)
}

/// Lines that describe the data at `path`, or the faults found in it.
fn verify(env: &Env, path: &Path) -> Result<Vec<String>, Vec<String>> {
    let disk = env.disk();
    if !disk.exists(path) {
        return Err(vec!["no such file or directory".into()]);
    }
    let data = [path.to_owned(), path.join("store")].into_iter().find(|dir| disk.exists(&dir.join("wal")));
    if let Some(store_dir) = data {
        return member(env, path, &store_dir);
    }
    let is_segment = path.extension().is_some_and(|extension| extension == "seg" || extension == "part");
    if disk.list(path).is_ok() {
        return backup(env, path);
    }
    let said = if is_segment { segment(env, path) } else { snapshot(env, path) };
    said.map(|line| vec![line]).map_err(|error| vec![error.to_string()])
}

fn snapshot(env: &Env, path: &Path) -> Result<String, keelstone_backup::BackupError> {
    let file = EtcdFile::open(&**env.disk(), path, false)?;
    let found = status(&file)?;
    let mut rows = file.rows();
    while rows.next()?.is_some() {}
    let head = file.head()?;
    Ok(format!("snapshot of revision {}, {} rows, {} leases", head.revision, found.rows, head.leases.len()))
}

fn segment(env: &Env, path: &Path) -> Result<String, keelstone_backup::BackupError> {
    let is_open = path.extension().is_some_and(|extension| extension == "part");
    let mut reader = SegmentReader::open(&**env.disk(), path, is_open)?;
    let first = reader.header().first_revision;
    let (mut frames, mut through) = (0, first - 1);
    while let Some(frame) = reader.next()? {
        (frames, through) = (frames + 1, frame.through);
    }
    Ok(format!("log segment of revisions {first} to {through}, {frames} frames"))
}

fn backup(env: &Env, path: &Path) -> Result<Vec<String>, Vec<String>> {
    let found = archive::verify(&Folder::new(env, path)).map_err(|error| vec![error.to_string()])?;
    if found.fulls == 0 {
        return Err(vec!["neither a member's data directory nor a backup with a full snapshot".into()]);
    }
    if !found.faults.is_empty() {
        return Err(found.faults);
    }
    let ranges: Vec<String> = found.ranges.iter().map(|(first, last)| format!("{first} to {last}")).collect();
    let (fulls, segments) = (found.fulls, found.segments);
    Ok(vec![format!("{fulls} full backups, {segments} log segments; revisions {}", ranges.join(", "))])
}

/// The log by its checksums, the engine by reading all of it.
fn member(env: &Env, data_dir: &Path, store_dir: &Path) -> Result<Vec<String>, Vec<String>> {
    let (mut lines, mut faults) = (Vec::new(), Vec::new());
    match keelstone_wal::verify(env, &store_dir.join("wal")) {
        Ok(log) => lines.push(format!(
            "log: {} segments, entries {} to {}, {} bytes of an incomplete last write",
            log.segments,
            log.first.map_or("-".into(), |first| first.to_string()),
            log.last.map_or("-".into(), |(last, _)| last.to_string()),
            log.torn_bytes
        )),
        Err(error) => faults.push(error.to_string()),
    }
    match engine(data_dir) {
        Ok(line) => lines.push(line),
        Err(error) => faults.push(error),
    }
    if faults.is_empty() { Ok(lines) } else { Err(faults) }
}

fn engine(data_dir: &Path) -> Result<String, String> {
    if !data_dir.join("engine").is_dir() {
        return Err("the engine directory is missing".into());
    }
    let engine = open_engine(data_dir).map_err(|failure| match failure {
        Failure::Usage(text) | Failure::Failed(text) => format!("engine: {text}"),
    })?;
    let mvcc = Mvcc::open(engine, MvccOptions::default()).map_err(|error| format!("engine: {error}"))?;
    let (hash, ..) = mvcc.hash_kv(0).map_err(|error| format!("engine: {error}"))?;
    let (revision, compacted) = (mvcc.revision(), mvcc.compacted_revision());
    Ok(format!("engine: revision {revision}, compacted {compacted}, hash {hash:08x}"))
}
