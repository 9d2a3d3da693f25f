//! Pulls from a mirror with containerd's own tool, `ctr`.
//!
//! CRI cannot name a mirror. containerd's own list of them needs a restart in version 1, and sends a pull's password to
//! every server on it. `ctr` takes a list for one pull, which here has one server and that server's credential.

use std::{io, path::Path, time::Duration};

use super::CriRuntime;
use crate::{
    constants::{MIRROR_NOTED_TIME_MAX, MIRROR_PULL_TIME_MAX},
    images::{Credential, Mirror, Program},
};

const NOTED_POLL: Duration = Duration::from_millis(50);

impl CriRuntime {
    /// `dir` is for this pull alone, and is removed by the caller.
    pub(super) async fn pull_with_ctr(
        &self,
        reference: &str,
        (mirror, credential): (&Mirror, Option<&Credential>),
        dir: &Path,
    ) -> Result<(), String> {
        let (disk, own, text) = (self.env.disk().clone(), dir.join(mirror.registry()), mirror.hosts_file(credential));
        let write = move || -> io::Result<()> {
            disk.create_dir_all(&own)?;
            disk.write_atomically(&own.join("hosts.toml"), text.as_bytes())
        };
        self.env.offload(write).await.map_err(|error| format!("{}: {error}", dir.display()))?;
        self.ctr(&["pull", "--hosts-dir", &dir.to_string_lossy(), reference], MIRROR_PULL_TIME_MAX).await?;
        // containerd's CRI side learns of the image by an event, and then labels it.
        let filter = format!("name=={reference:?},labels.\"io.cri-containerd.image\"==managed");
        let noted = async {
            while self.ctr(&["list", "--quiet", &filter], MIRROR_NOTED_TIME_MAX).await?.is_empty() {
                tokio::time::sleep(NOTED_POLL).await;
            }
            Ok(())
        };
        let noted = tokio::time::timeout(MIRROR_NOTED_TIME_MAX, noted).await;
        noted.unwrap_or_else(|_| Err("it was pulled, but containerd does not offer it to pods".into()))
    }

    async fn ctr(&self, command: &[&str], time_max: Duration) -> Result<Vec<u8>, String> {
        let socket = self.options.socket.to_string_lossy();
        let arguments = [&["--address", &socket, "--namespace", "k8s.io", "images"], command].concat();
        Program { path: "ctr".as_ref(), arguments: &arguments, variables: &[], time_max }.run(b"").await
    }
}
