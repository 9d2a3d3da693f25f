//! How full the volumes of running pods are: as their driver counts, or as the file system says.

use std::{path::PathBuf, sync::Arc, time::Duration};

use keelstone_client::Object;
use keelstone_plugin_api::csi::{VolumeUsage, volume_usage::Unit};

use super::{Csi, Wish};
use crate::{
    agent::Shared,
    constants::VOLUME_USAGE_POLL_S,
    disk::{self, Disk},
};

/// A volume in a pod.
#[derive(Clone, Debug)]
pub struct Mounted {
    pub pod: String,
    pub namespace: String,
    /// The volume's name in the pod.
    pub name: String,
    /// None if it is the pod's own.
    pub claim: Option<String>,
    pub driver: String,
    handle: String,
    target: PathBuf,
    pub usage: Option<Disk>,
}

fn counted(usage: &[VolumeUsage]) -> Disk {
    let of = |unit: Unit| {
        let found = usage.iter().find(|u| u.unit == unit as i32);
        let number = |value: i64| u64::try_from(value).unwrap_or(0);
        found.map_or((0, 0), |u| (number(u.total), number(u.available)))
    };
    let ((bytes, bytes_free), (inodes, inodes_free)) = (of(Unit::Bytes), of(Unit::Inodes));
    Disk { bytes, bytes_free, inodes, inodes_free }
}

impl Csi {
    /// The pod has this volume under this name.
    pub fn note(&self, pod: &k8s_openapi::api::core::v1::Pod, name: &str, wish: &Wish) {
        let mounted = Mounted {
            pod: pod.uid().to_owned(),
            namespace: pod.namespace().to_owned(),
            name: name.to_owned(),
            claim: wish.claim.clone(),
            driver: wish.driver.clone(),
            handle: wish.handle.clone(),
            target: wish.target(pod.uid()),
            usage: None,
        };
        let mut all = self.mounted.lock().expect("no panic under this lock");
        if !all.iter().any(|old| old.pod == mounted.pod && old.name == mounted.name) {
            all.push(mounted);
        }
    }

    /// Volumes of pods that are here, with the last measurement.
    pub fn usages(&self) -> Vec<Mounted> {
        self.mounted.lock().expect("no panic under this lock").clone()
    }

    async fn usage_of(&self, volume: &Mounted) -> Option<Disk> {
        let driver = self.driver(&volume.driver).ok()?;
        match driver.can.counts {
            true => driver.usage(&volume.handle, &volume.target).await.ok().map(|usage| counted(&usage)),
            false => disk::of(&self.env, &self.paths.own(&volume.target)).await.ok(),
        }
    }
}

pub async fn measure_forever(shared: Arc<Shared>) {
    loop {
        tokio::time::sleep(Duration::from_secs(VOLUME_USAGE_POLL_S)).await;
        let here = shared.csi.pods();
        for volume in shared.csi.usages() {
            let usage = if here.contains(&volume.pod) { shared.csi.usage_of(&volume).await } else { None };
            let mut all = shared.csi.mounted.lock().expect("no panic under this lock");
            all.retain(|old| here.contains(&old.pod));
            if let Some(old) = all.iter_mut().find(|old| old.pod == volume.pod && old.name == volume.name) {
                old.usage = usage;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_driver_counts_what_it_can() {
        let usage =
            |unit: Unit, total, available| VolumeUsage { available, total, used: total - available, unit: unit as i32 };
        let disk = counted(&[usage(Unit::Inodes, 9, 4), usage(Unit::Bytes, 100, 60)]);
        assert_eq!(disk, Disk { bytes: 100, bytes_free: 60, inodes: 9, inodes_free: 4 });
        assert_eq!(counted(&[]), Disk::default());
    }
}
