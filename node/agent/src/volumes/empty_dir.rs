//! Folders that live as long as their pod, on the disk or in memory.
#![allow(clippy::disallowed_methods)]

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    os::unix::fs::{PermissionsExt, chown},
    path::Path,
};

use k8s_openapi::api::core::v1::{EmptyDirVolumeSource, Pod};
use keelstone_machinery::quantity::Quantity;

use super::{content::fs_group, files::make_folders};
use crate::{cgroups::amounts, mounts};

pub(super) const MODE: u32 = 0o777;
/// In memory everybody may write too, but remove only what is his own.
pub(super) const MEMORY_MODE: u32 = 0o1777;
/// New files belong to the folder's group.
const SET_GROUP: u32 = 0o2000;

#[derive(Debug, PartialEq, Eq)]
enum Medium {
    Disk,
    Memory,
    HugePages { page_bytes: u64 },
}

fn medium(pod: &Pod, source: &EmptyDirVolumeSource) -> io::Result<Medium> {
    let page = match source.medium.as_deref().unwrap_or_default() {
        "" => return Ok(Medium::Disk),
        "Memory" => return Ok(Medium::Memory),
        other => other.strip_prefix("HugePages").and_then(|rest| rest.strip_prefix('-')),
    };
    let containers = pod.spec.iter().flat_map(|s| s.containers.iter().chain(s.init_containers.iter().flatten()));
    let resources = containers.map(|c| &c.resources).chain(pod.spec.iter().map(|s| &s.resources));
    let limits = resources.filter_map(|resources| resources.as_ref()?.limits.as_ref());
    let asked: BTreeSet<&str> = limits.flat_map(BTreeMap::keys).filter_map(|r| r.strip_prefix("hugepages-")).collect();
    let page = match (page, asked.len()) {
        (Some(page), _) if asked.contains(page) => Some(page),
        (None, 1) => asked.first().copied(),
        _ => None,
    };
    let page_bytes = page.and_then(|page| u64::try_from(Quantity::parse(page).ok()?.units()).ok());
    let wrong = || io::Error::other("its medium needs containers with a limit for huge pages of its size");
    Ok(Medium::HugePages { page_bytes: page_bytes.ok_or_else(wrong)? })
}

/// Makes the folder unless it is there. In memory it holds at most what the volume, the pod or the node may have.
pub fn make(path: &Path, pod: &Pod, source: &EmptyDirVolumeSource, node_bytes: u64) -> io::Result<()> {
    let medium = medium(pod, source)?;
    // A folder that an older version has put on the disk stays there with its content.
    let is_empty = || fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_none());
    if path.exists() && !(medium != Medium::Disk && !mounts::is_mounted(path)? && is_empty()) {
        return Ok(());
    }
    let group = fs_group(pod);
    let more = if group.is_some() { SET_GROUP } else { 0 };
    if medium != Medium::Disk {
        make_folders(path, 0o700)?;
        let mode = MEMORY_MODE | more;
        match medium {
            Medium::HugePages { page_bytes } => mounts::huge_pages(path, mode, page_bytes)?,
            _ => mounts::memory(path, mode, Some(size_bytes(pod, source, node_bytes)))?,
        }
        return chown(path, None, group);
    }
    // It gets its name once it is whole.
    let part = path.with_extension("part");
    make_folders(&part, 0o700)?;
    chown(&part, None, group)?;
    fs::set_permissions(&part, fs::Permissions::from_mode(MODE | more))?;
    fs::rename(part, path)
}

/// The least of the volume's limit, the pod's memory limit and the node's memory.
fn size_bytes(pod: &Pod, source: &EmptyDirVolumeSource, node_bytes: u64) -> u64 {
    let bytes = |text: &str| Quantity::parse(text).ok().and_then(|q| u64::try_from(q.milli() / 1000).ok());
    let of_pod = pod.spec.as_ref().and_then(|spec| u64::try_from(amounts::limited(spec, "memory")? / 1000).ok());
    let of_volume = source.size_limit.as_ref().and_then(|q| bytes(&q.0));
    [of_pod, of_volume].into_iter().flatten().filter(|b| *b > 0).fold(node_bytes, u64::min)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_smallest_limit_counts() {
        let pod = |limits: &[&str]| -> Pod {
            let container = |l: &&str| json!({"name": "a", "resources": {"limits": {"memory": l}}});
            let containers: Vec<_> = limits.iter().map(container).collect();
            serde_json::from_value(json!({"spec": {"containers": containers}})).unwrap()
        };
        let source = |limit: Option<&str>| -> EmptyDirVolumeSource {
            serde_json::from_value(json!({"medium": "Memory", "sizeLimit": limit})).unwrap()
        };
        let free: Pod = serde_json::from_value(json!({"spec": {"containers": [{"name": "a"}]}})).unwrap();
        for (pod, limit, size) in [
            (free.clone(), None, 1 << 30),
            (free.clone(), Some("1Mi"), 1 << 20),
            (free, Some("9Ti"), 1 << 30),
            (pod(&["1Mi", "2Mi"]), None, 3 << 20),
            (pod(&["1Mi", "2Mi"]), Some("2Mi"), 2 << 20),
            (pod(&["0"]), Some("0"), 1 << 30),
        ] {
            assert_eq!(size_bytes(&pod, &source(limit), 1 << 30), size, "{limit:?}");
        }
    }

    #[test]
    fn huge_pages_are_of_the_size_that_the_pod_may_have() {
        let pod = |limits: &[&str]| -> Pod {
            let limits: serde_json::Map<_, _> = limits.iter().map(|l| ((*l).to_owned(), json!("4Mi"))).collect();
            serde_json::from_value(json!({"spec": {"containers": [{"name": "a", "resources": {"limits": limits}}]}}))
                .unwrap()
        };
        let of = |pod: &Pod, name: &str| {
            let source = EmptyDirVolumeSource { medium: Some(name.to_owned()), ..EmptyDirVolumeSource::default() };
            medium(pod, &source).ok()
        };
        let (one, both) = (pod(&["hugepages-2Mi", "cpu"]), pod(&["hugepages-2Mi", "hugepages-1Gi"]));
        let pages = |page_bytes| Some(Medium::HugePages { page_bytes });
        assert_eq!((of(&one, "HugePages"), of(&both, "HugePages")), (pages(2 << 20), None));
        assert_eq!((of(&one, "HugePages-1Gi"), of(&both, "HugePages-1Gi")), (None, pages(1 << 30)));
        assert_eq!((of(&one, ""), of(&one, "Memory")), (Some(Medium::Disk), Some(Medium::Memory)));
    }

    #[test]
    fn the_limits_of_sidecars_and_of_the_pod_count() {
        let limits = json!({"limits": {"memory": "2Mi", "hugepages-2Mi": "2Mi"}});
        let main = json!([{"name": "a", "resources": {"limits": {"memory": "1Mi"}}}]);
        let sidecar = json!([{"name": "s", "restartPolicy": "Always", "resources": limits}]);
        let huge = EmptyDirVolumeSource { medium: Some("HugePages".into()), ..EmptyDirVolumeSource::default() };
        for (spec, size) in [
            (json!({"containers": main, "initContainers": sidecar}), 3 << 20),
            (json!({"containers": [{"name": "a"}], "resources": limits}), 2 << 20),
        ] {
            let pod = serde_json::from_value(json!({"spec": spec})).unwrap();
            assert_eq!(size_bytes(&pod, &EmptyDirVolumeSource::default(), 1 << 30), size);
            assert_eq!(medium(&pod, &huge).unwrap(), Medium::HugePages { page_bytes: 2 << 20 });
        }
    }

    #[test]
    fn folders_are_open_to_all_and_made_once() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("volumes/data");
        make(&path, &Pod::default(), &EmptyDirVolumeSource::default(), 0).unwrap();
        let mode = || fs::metadata(&path).unwrap().permissions().mode() & 0o7777;
        assert_eq!(mode(), 0o777);
        // A mode that a container has changed stays.
        fs::set_permissions(&path, fs::Permissions::from_mode(0o750)).unwrap();
        make(&path, &Pod::default(), &EmptyDirVolumeSource::default(), 0).unwrap();
        assert_eq!(mode(), 0o750);
    }
}
