//! Folders of this node that the provisioner of local volumes hands out, one a claim: `<root>/claims/pvc-<uid>`.
#![allow(clippy::disallowed_methods)] // these folders, and who has them mounted, are the machine's

use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
};

use http::{Response, StatusCode};

use crate::{
    config::AgentConfig,
    server::{Body, Call, text},
    tree,
};

const NAME_PREFIX: &str = "pvc-";
/// Lengths of the parts of a uid.
const UID_PARTS: [usize; 5] = [8, 4, 4, 4, 12];

/// In the agent's root folder.
pub const FOLDER: &str = "claims";

pub fn folder(config: &AgentConfig) -> PathBuf {
    config.root_dir.join(FOLDER)
}

/// Whether the directory was provisioned for another claim than the one with this uid.
pub fn is_of_other_claim(path: &Path, claim_uid: &str) -> bool {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    is_claims(name) && name.strip_prefix(NAME_PREFIX) != Some(claim_uid)
}

/// `DELETE /volumes/<name>`: forgets the data of a claim that is gone. Idempotent.
pub async fn remove(call: Call) -> Response<Body> {
    let name = call.part(1).to_owned();
    if call.path.len() != 2 || !is_claims(&name) {
        return text(StatusCode::BAD_REQUEST, format!("{name:?} is not pvc- and the uid of a claim"));
    }
    let path = folder(&call.shared.config).join(&name);
    let removed = call.shared.env.offload(move || {
        if is_mounted(Path::new("/proc"), &name)? {
            return Ok(false);
        }
        match tree::remove(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(true),
        }
    });
    match removed.await {
        Ok(true) => text(StatusCode::OK, ""),
        Ok(false) => text(StatusCode::CONFLICT, "a pod of this node has the volume mounted"),
        Err(error) => text(StatusCode::INTERNAL_SERVER_ERROR, format!("the volume cannot be removed: {error}")),
    }
}

fn is_claims(name: &str) -> bool {
    let Some(uid) = name.strip_prefix(NAME_PREFIX) else { return false };
    let lengths = uid.split('-').map(str::len);
    lengths.eq(UID_PARTS) && uid.bytes().all(|b| b == b'-' || b.is_ascii_digit() || (b'a'..=b'f').contains(&b))
}

/// Whether any process of the node sees a mount of this folder, or of one below it. Containers have mounts of their own,
/// which only their processes' tables show.
fn is_mounted(processes: &Path, name: &str) -> io::Result<bool> {
    let is_of = |line: &str| line.split(' ').nth(3).is_some_and(|root| root.split('/').any(|part| part == name));
    let mut seen = BTreeSet::new();
    for process in fs::read_dir(processes)?.flatten() {
        // Most processes share a table with others.
        let namespace = fs::read_link(process.path().join("ns/mnt"));
        if namespace.is_ok_and(|namespace| !seen.insert(namespace)) {
            continue;
        }
        // A process that ends meanwhile has no mounts.
        let table = fs::read_to_string(process.path().join("mountinfo")).unwrap_or_default();
        if table.lines().any(is_of) {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAME: &str = "pvc-0a1b2c3d-0000-4000-8000-0123456789ab";

    #[test]
    fn only_uids_are_names() {
        assert!(is_claims(NAME));
        assert_eq!([&NAME[4..], "other"].map(|uid| is_of_other_claim(Path::new(NAME), uid)), [false, true]);
        for wrong in [
            "",
            "pvc-",
            "pvc-..",
            "0a1b2c3d-0000-4000-8000-0123456789ab",
            &NAME[..39],
            "pvc-0A1b2c3d-0000-4000-8000-0123456789ab",
            "pvc-0a1b2c3d-0000-4000-8000-0123456789/b",
        ] {
            assert!(!is_claims(wrong), "{wrong}");
        }
    }

    #[test]
    fn a_mount_in_any_process_counts() {
        let proc = tempfile::tempdir().unwrap();
        let process = proc.path().join("42");
        fs::create_dir_all(&process).unwrap();
        let table =
            |root: &str| format!("22 1 0:5 / /proc rw - proc proc rw\n30 22 8:1 {root} /data rw - ext4 /dev/sda rw\n");
        for (root, mounted) in
            [("/var/claims/other", false), (&format!("/var/claims/{NAME}"), true), (&format!("/{NAME}/sub"), true)]
        {
            fs::write(process.join("mountinfo"), table(root)).unwrap();
            assert_eq!(is_mounted(proc.path(), NAME).unwrap(), mounted, "{root}");
        }
    }
}
