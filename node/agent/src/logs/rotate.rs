//! Keeps containers' logs from growing without end: a log that has become too large gets the time into its name, and
//! the runtime begins a new one. Names are as the kubelet's: `0.log`, `0.log.20260101-120000`.
#![allow(clippy::disallowed_methods)] // log files are renamed where the runtimes write them

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use k8s_openapi::jiff::Timestamp;
use keelstone_client::Object;

use crate::{
    agent::Shared,
    constants::{LOG_BYTES_MAX, LOG_FILES_MAX, LOG_POLL_S},
    materials,
    runtime::ContainerPhase,
};

/// How large a log may become, and how many files of one run are kept with the one that is written.
#[derive(Clone, Copy, Debug)]
pub struct Rotation {
    pub bytes_max: u64,
    pub files_max: usize,
}

impl Default for Rotation {
    fn default() -> Self {
        Self { bytes_max: LOG_BYTES_MAX, files_max: LOG_FILES_MAX }
    }
}

impl Rotation {
    /// Renames a log that is too large, and removes the oldest ones; returns its new name. The runtime has to begin a
    /// new file then.
    ///
    /// # Errors
    /// If a file cannot be renamed or removed.
    pub fn rename(&self, log: &Path, now: Timestamp) -> io::Result<Option<PathBuf>> {
        if fs::metadata(log).map_or(0, |m| m.len()) < self.bytes_max {
            return Ok(None);
        }
        let mut rotated = files_of(log)?;
        // Beside these there will be the log that is renamed now, and the new one.
        let excess = (rotated.len() + 2).saturating_sub(self.files_max);
        rotated.drain(..excess.min(rotated.len())).try_for_each(fs::remove_file)?;
        let mut name = log.as_os_str().to_owned();
        name.push(now.strftime(".%Y%m%d-%H%M%S").to_string());
        fs::rename(log, &name)?;
        Ok(Some(name.into()))
    }
}

/// The renamed logs of the same run, the oldest first.
fn files_of(log: &Path) -> io::Result<Vec<PathBuf>> {
    let (dir, name) = (log.parent().unwrap_or(log), log.file_name().unwrap_or_default().to_string_lossy());
    let prefix = format!("{name}.");
    let entries = fs::read_dir(dir)?.flatten().map(|e| e.path());
    let of_log = |p: &PathBuf| p.file_name().is_some_and(|n| n.to_string_lossy().starts_with(&prefix));
    let mut files: Vec<PathBuf> = entries.filter(of_log).collect();
    files.sort();
    Ok(files)
}

/// The log files of a container, with the number of the run that wrote each.
fn runs(dir: &Path) -> impl Iterator<Item = (u32, PathBuf)> + use<> {
    fs::read_dir(dir).into_iter().flatten().flatten().filter_map(|entry| {
        let name = entry.file_name().to_string_lossy().into_owned();
        let run = name.split_once(".log").and_then(|(run, _)| run.parse::<u32>().ok())?;
        Some((run, entry.path()))
    })
}

/// Removes the logs of a container's runs before this one.
pub fn forget_runs(dir: &Path, before: u32) {
    for (_, log) in runs(dir).filter(|(run, _)| *run < before) {
        let _ = fs::remove_file(log);
    }
}

/// The container's last run of which there is a log.
pub fn newest_run(dir: &Path) -> Option<u32> {
    runs(dir).map(|(run, _)| run).max()
}

/// Checks the logs of all running containers for rotation, at intervals. It also makes the links that an earlier agent has
/// not made.
pub async fn rotate_forever(shared: Arc<Shared>) {
    loop {
        tokio::time::sleep(Duration::from_secs(LOG_POLL_S)).await;
        for pod in shared.pods() {
            let dir = shared.logs.of_pod(&pod);
            let sandboxes = shared.sandboxes_of(pod.uid());
            let containers = sandboxes.iter().flat_map(|s| &s.containers);
            let running: Vec<_> = containers.filter(|c| c.phase == ContainerPhase::Running).collect();
            for container in running {
                let log = dir.join(materials::log_path(&container.name, container.attempt));
                if let Err(error) = rotate(&shared, &log, &container.id).await {
                    tracing::info!(log = %log.display(), %error, "a log was not rotated");
                }
                super::link(&shared, &pod, &container.name, &container.id, log).await;
            }
        }
    }
}

async fn rotate(shared: &Shared, log: &Path, container: &str) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let now = Timestamp::from_second(shared.now_unix_s())?;
    let (from, env) = (log.to_owned(), &shared.env);
    let Some(renamed) = env.offload(move || Rotation::default().rename(&from, now)).await? else { return Ok(()) };
    if let Err(error) = shared.runtime.reopen_log(container).await {
        // The runtime goes on in the old file, which gets its name back.
        let to = log.to_owned();
        env.offload(move || fs::rename(renamed, to)).await?;
        return Err(error.into());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_log_is_renamed_and_the_oldest_goes() {
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("0.log");
        let rotation = Rotation { bytes_max: 10, files_max: 3 };
        let names = || -> Vec<String> {
            let mut names: Vec<_> =
                fs::read_dir(dir.path()).unwrap().map(|e| e.unwrap().file_name().into_string().unwrap()).collect();
            names.sort();
            names
        };
        for second in 0..4 {
            fs::write(&log, "too short").unwrap();
            let now = Timestamp::from_second(second).unwrap();
            assert_eq!(rotation.rename(&log, now).unwrap(), None);
            fs::write(&log, format!("long text {second}")).unwrap();
            assert!(rotation.rename(&log, now).unwrap().is_some());
        }
        fs::write(&log, "").unwrap();
        assert_eq!(names(), ["0.log", "0.log.19700101-000002", "0.log.19700101-000003"]);
        fs::write(dir.path().join("10.log"), "").unwrap();
        assert_eq!(newest_run(dir.path()), Some(10));
        forget_runs(dir.path(), 10);
        assert_eq!(names(), ["10.log"]);
    }
}
