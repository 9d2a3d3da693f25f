//! A container's termination message: a file that it may write (`terminationMessagePath`), or the end of its log.
#![allow(clippy::disallowed_methods)] // files that containers write

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, Read, Seek, SeekFrom},
    path::{Path, PathBuf},
    sync::Arc,
};

use k8s_openapi::api::core::v1::{Container, Pod};
use keelstone_client::Object;

use crate::{
    agent::Shared,
    constants::{LAST_LOG_BYTES_MAX, LAST_LOG_LINES_MAX, TERMINATION_MESSAGE_BYTES_MAX},
    logs,
    materials::{self, MaterialError},
    pod::container,
    runtime::{ContainerPhase, ContainerState, Mount, SandboxState},
};

/// The folder of the messages, in the pod's folder.
pub const FOLDER: &str = "messages";

/// The file of one run, in the pod's folder.
fn file(container: &str, attempt: u32) -> PathBuf {
    Path::new(FOLDER).join(container).join(attempt.to_string())
}

/// Mounts the file for a container's termination message; empty at each start.
///
/// # Errors
/// If it cannot be made.
pub async fn mount(
    shared: &Shared,
    pod: &Arc<Pod>,
    container: &Container,
    attempt: u32,
) -> Result<Option<Mount>, MaterialError> {
    let path = container.termination_message_path.as_deref().unwrap_or("/dev/termination-log");
    if path.is_empty() || !shared.runtime.has_files() {
        return Ok(None);
    }
    let old = attempt.checked_sub(2).map(|old| file(&container.name, old));
    Ok(Some(Mount {
        host_path: shared.volumes.empty_file(pod, file(&container.name, attempt), old).await?,
        container_path: path.to_owned(),
        relabel: true,
        ..Mount::default()
    }))
}

/// The termination messages of containers that have ended and are not in `known`, by container id.
pub async fn read(
    shared: &Shared,
    pod: &Pod,
    sandboxes: &[SandboxState],
    known: &BTreeMap<String, String>,
) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    let ended = |c: &&ContainerState| matches!(c.phase, ContainerPhase::Exited { .. }) && !known.contains_key(&c.id);
    let ended: Vec<&ContainerState> = sandboxes.iter().flat_map(|s| &s.containers).filter(ended).collect();
    for run in ended {
        let Some(spec) = container(pod, &run.name).filter(|_| shared.runtime.has_files()) else { continue };
        let message = shared.volumes.own_path(pod.uid(), &file(&run.name, run.attempt));
        let log = shared.logs.of_pod(pod).join(materials::log_path(&run.name, run.attempt));
        let log = falls_back(&spec, run).then_some(log);
        let text = shared.env.offload(move || read_message(&message, log.as_deref())).await;
        found.insert(run.id.clone(), text);
    }
    found
}

fn falls_back(spec: &Container, run: &ContainerState) -> bool {
    spec.termination_message_policy.as_deref() == Some("FallbackToLogsOnError") && run.exit_code() != Some(0)
}

fn read_message(message: &Path, log: Option<&Path>) -> String {
    let text = match (end_of(message), log) {
        (Ok(text), _) if !text.is_empty() => text,
        (Err(error), _) if error.kind() != io::ErrorKind::NotFound => {
            return format!("Error on reading termination log: {error}");
        }
        (_, Some(log)) => match logs::last_words(log, LAST_LOG_LINES_MAX, LAST_LOG_BYTES_MAX) {
            Ok(text) => text,
            Err(error) => return format!("Error on reading termination message from logs: {error}"),
        },
        _ => Vec::new(),
    };
    String::from_utf8_lossy(&text).into_owned()
}

/// The last bytes of a file.
fn end_of(path: &Path) -> io::Result<Vec<u8>> {
    let mut file = File::open(path)?;
    let excess = file.metadata()?.len().saturating_sub(TERMINATION_MESSAGE_BYTES_MAX as u64);
    file.seek(SeekFrom::Start(excess))?;
    let mut text = Vec::new();
    file.take(TERMINATION_MESSAGE_BYTES_MAX as u64).read_to_end(&mut text)?;
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_comes_before_the_log_and_both_are_bounded() {
        let dir = tempfile::tempdir().unwrap();
        let (message, log) = (dir.path().join("message"), dir.path().join("log"));
        assert_eq!(read_message(&message, None), "");
        let lines: String = (0..100).map(|n| format!("2026-01-01T00:00:00Z stdout F line {n}\n")).collect();
        std::fs::write(&log, lines).unwrap();
        let last = read_message(&message, Some(&log));
        assert!(last.starts_with("line 20\n") && last.ends_with("line 99\n"), "{last}");
        let long = format!("2026-01-01T00:00:00Z stdout F {}\n", "x".repeat(LAST_LOG_BYTES_MAX));
        std::fs::write(&log, long).unwrap();
        assert_eq!(read_message(&message, Some(&log)).len(), LAST_LOG_BYTES_MAX);
        std::fs::write(&message, format!("a{}", "b".repeat(TERMINATION_MESSAGE_BYTES_MAX))).unwrap();
        assert_eq!(read_message(&message, Some(&log)), "b".repeat(TERMINATION_MESSAGE_BYTES_MAX));
    }
}
