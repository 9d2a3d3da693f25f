//! Where the logs of containers lie, in the kubelet's layout, on which log collectors rely:
//!
//! ```text
//! PODS/<namespace>_<pod>_<uid>/<container>/<run>.log
//! LINKS/<pod>_<namespace>_<container>-<id>.log          a link to such a file
//! ```
//!
//! Other agents may use the same folders, so an agent touches only what has the uid of one of its pods.
#![allow(clippy::disallowed_methods)] // links and modes are beyond what Env's disk offers

use std::{
    fs::{self, DirBuilder},
    io,
    os::unix::fs::{DirBuilderExt, symlink},
    path::{Path, PathBuf},
};

use k8s_openapi::api::core::v1::Pod;
use keelstone_client::Object;

use crate::{constants::FILE_NAME_BYTES_MAX, options::NodeOptions, tree};

const SUFFIX: &str = ".log";

#[derive(Clone, Debug)]
pub struct Folders {
    /// `logs` in the agent's own folder, where earlier releases kept all logs.
    own: PathBuf,
    pods: PathBuf,
    links: Option<PathBuf>,
}

impl Folders {
    /// All logs are in the agent's own folder.
    pub fn within(root: &Path) -> Self {
        Self { own: root.join("logs"), pods: root.join("logs"), links: None }
    }

    /// Makes the folders that the options name. An agent that may not write there keeps its logs to itself. Blocks.
    pub fn make(root: &Path, options: &NodeOptions) -> Self {
        let made = |dir: &Option<PathBuf>, mode| {
            let dir = dir.as_ref()?;
            // The runtime is told of this path, and has another working directory.
            let made = DirBuilder::new().recursive(true).mode(mode).create(dir).and_then(|()| std::path::absolute(dir));
            let warn = |error: &io::Error| {
                tracing::warn!(folder = %dir.display(), %error, "log collectors will find no logs of containers here");
            };
            made.inspect_err(warn).ok()
        };
        let own = Self::within(root);
        let pods = made(&options.pod_logs_dir, 0o750).unwrap_or(own.pods);
        Self { pods, links: made(&options.container_logs_dir, 0o755), own: own.own }
    }

    /// The folder of a pod's logs. A pod that has begun in the agent's own folder stays there: the runtime has its files
    /// open, and knows them by that path.
    pub fn of_pod(&self, pod: &Pod) -> PathBuf {
        let name = format!("{}_{}_{}", pod.namespace(), pod.name(), pod.uid());
        let own = self.own.join(&name);
        match self.own == self.pods || own.exists() {
            true => own,
            false => self.pods.join(name),
        }
    }

    pub fn has_links(&self) -> bool {
        self.links.is_some()
    }

    /// Gives a container's log its link, unless it has one. Blocks.
    pub fn link(&self, pod: &Pod, container: &str, id: &str, log: &Path) {
        // The pod may have been removed meanwhile.
        let Some(links) = self.links.as_ref().filter(|_| log.parent().is_some_and(Path::exists)) else { return };
        let link = links.join(link_name(pod, container, id));
        if fs::read_link(&link).is_ok_and(|target| target == log) {
            return;
        }
        // With two links to one log a collector would ship each line twice. A name that is cut may be an earlier run's.
        let is_stale = |target: &Path| target == log || (target.parent() == log.parent() && !target.exists());
        let _ = fs::remove_file(&link);
        if let Err(error) = self.unlink(is_stale).and_then(|()| symlink(log, &link)) {
            tracing::warn!(link = %link.display(), %error, "log collectors will not find the log of a container");
        }
    }

    /// Removes the logs of a pod, and their links. Blocks.
    ///
    /// # Errors
    /// If one cannot be removed.
    pub fn remove(&self, uid: &str) -> io::Result<()> {
        let suffix = format!("_{uid}");
        let is_its = |folder: &Path| folder.to_string_lossy().ends_with(&suffix);
        self.unlink(|target| target.ancestors().nth(2).is_some_and(is_its))?;
        let mut folders = entries(&self.own).chain(entries(&self.pods).filter(|_| self.own != self.pods));
        folders.try_for_each(|folder| if is_its(&folder) { tree::remove(&folder) } else { Ok(()) })
    }

    /// Removes links by their targets.
    fn unlink(&self, goes: impl Fn(&Path) -> bool) -> io::Result<()> {
        let links = self.links.iter().flat_map(|links| entries(links));
        links.filter(|link| fs::read_link(link).is_ok_and(|target| goes(&target))).try_for_each(fs::remove_file)
    }
}

fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn link_name(pod: &Pod, container: &str, id: &str) -> String {
    let id = id.rsplit('/').next().unwrap_or(id);
    let mut name = format!("{}_{}_{container}-{id}", pod.name(), pod.namespace());
    while name.len() + SUFFIX.len() > FILE_NAME_BYTES_MAX {
        name.pop();
    }
    name + SUFFIX
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn pod(name: &str, uid: &str) -> Pod {
        serde_json::from_value(json!({"metadata": {"namespace": "ns", "name": name, "uid": uid}})).unwrap()
    }

    fn names(folder: &Path) -> Vec<String> {
        let mut names: Vec<_> =
            entries(folder).map(|e| e.file_name().unwrap().to_string_lossy().into_owned()).collect();
        names.sort();
        names
    }

    #[test]
    fn agents_that_share_folders_leave_each_others_logs_and_no_stale_links() {
        let dir = tempfile::tempdir().unwrap();
        let (pods, links) = (dir.path().join("pods"), dir.path().join("containers"));
        let options = NodeOptions {
            pod_logs_dir: Some(pods.clone()),
            container_logs_dir: Some(links.clone()),
            ..NodeOptions::default()
        };
        let [one, other] = ["w1", "w2"].map(|root| Folders::make(&dir.path().join(root), &options));
        let run = |folders: &Folders, uid: &str, run: u32, id: &str| {
            let pod = pod("web", uid);
            let log = folders.of_pod(&pod).join(format!("main/{run}.log"));
            fs::create_dir_all(log.parent().unwrap()).unwrap();
            fs::write(&log, id).unwrap();
            folders.link(&pod, "main", &format!("containerd://{id}"), &log);
            log
        };
        // The other's log is being rotated: its link leads nowhere for a moment.
        fs::remove_file(run(&other, "21", 0, "x")).unwrap();
        fs::remove_file(run(&one, "1", 0, "a")).unwrap();
        run(&one, "1", 1, "b");
        run(&one, "1", 2, "lost");
        run(&one, "1", 2, "c");
        assert_eq!(names(&links), ["web_ns_main-b.log", "web_ns_main-c.log", "web_ns_main-x.log"]);
        one.remove("1").unwrap();
        assert_eq!([names(&pods), names(&links)], [["ns_web_21"], ["web_ns_main-x.log"]]);
    }

    #[test]
    fn an_agent_that_cannot_make_the_folder_keeps_its_logs_to_itself() {
        let options = NodeOptions { pod_logs_dir: Some("/dev/null/pods".into()), ..NodeOptions::default() };
        assert_eq!(Folders::make("/w1".as_ref(), &options).of_pod(&pod("web", "1")), Path::new("/w1/logs/ns_web_1"));
    }

    #[test]
    fn the_name_of_a_link_is_cut_to_what_file_systems_take() {
        let name = |letters: usize| link_name(&pod(&"p".repeat(letters), "1"), "c", "containerd://id");
        assert!(name(243).ends_with("p_ns_c-id.log") && name(244).ends_with("p_ns_c-i.log"));
        assert_eq!([name(243).len(), name(244).len()], [FILE_NAME_BYTES_MAX; 2]);
    }
}
