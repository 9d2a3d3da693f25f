//! Removes images that no container uses, the longest unused first, when their disk fills.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use keelstone_client::EventType;
use tokio::time::Instant;

use super::{Image, ImageStore};
use crate::{
    agent::Shared,
    constants::{IMAGE_AGE_S_MIN, IMAGE_COLLECT_S},
    disk::{self, Disk},
    node_events::note_incident,
    runtime::RuntimeError,
};

/// Images that `keelstone up` makes on the machine: no registry has them.
const OWN_IMAGES: &str = "keelstone.local/";

/// When images were seen first, and in use last.
#[derive(Default)]
pub struct ImageTimes(BTreeMap<String, (Instant, Option<Instant>)>);

impl ImageTimes {
    /// Notes what is there and used now.
    fn note(&mut self, images: &[Image], used: &BTreeSet<String>, now: Instant) {
        self.0.retain(|id, _| images.iter().any(|image| image.id == *id));
        for image in images {
            let (_, last) = self.0.entry(image.id.clone()).or_insert((now, None));
            if is_used(image, used) {
                *last = Some(now);
            }
        }
    }

    /// Images to remove until so many bytes are free, the longest unused first.
    fn plan(&self, images: &[Image], bytes: u64, now: Instant) -> Vec<Image> {
        let mut unused: Vec<(Option<Instant>, Instant, &Image)> = images
            .iter()
            .filter(|image| !is_kept(image))
            .filter_map(|image| self.0.get(&image.id).map(|(first, last)| (*last, *first, image)))
            .filter(|(last, first, _)| *last != Some(now) && now.duration_since(*first).as_secs() >= IMAGE_AGE_S_MIN)
            .collect();
        unused.sort_by_key(|(last, first, image)| (*last, *first, image.id.clone()));
        let mut left = bytes;
        let mut removed = Vec::new();
        for (_, _, image) in unused {
            if left == 0 {
                break;
            }
            left = left.saturating_sub(image.bytes);
            removed.push(image.clone());
        }
        removed
    }
}

fn is_used(image: &Image, used: &BTreeSet<String>) -> bool {
    used.contains(&image.id) || image.names.iter().any(|name| used.contains(name))
}

/// Sandboxes are made of `pause`, which not every runtime marks; the agent's own images are in no registry.
fn is_kept(image: &Image) -> bool {
    let named = |name: &String| name.starts_with(OWN_IMAGES) || name.split([':', '@']).any(|n| n.ends_with("/pause"));
    image.pinned || image.names.iter().any(named)
}

/// How much is to be freed: nothing below the upper mark, else as much as leads to the lower one. An upper mark of 100 is
/// never reached.
fn excess_bytes(disk: &Disk, high_percent: u64, low_percent: u64) -> u64 {
    let used = disk.bytes.saturating_sub(disk.bytes_free);
    let mark = |percent: u64| disk.bytes / 100 * percent;
    match high_percent < 100 && used >= mark(high_percent) {
        true => used.saturating_sub(mark(low_percent)),
        false => 0,
    }
}

/// Image garbage collection: checks the images' disk for as long as the agent runs.
pub async fn collect_forever(shared: Arc<Shared>) {
    loop {
        tokio::time::sleep(Duration::from_secs(IMAGE_COLLECT_S)).await;
        let Some(store) = shared.runtime.images() else { return };
        if let Err(error) = collect(&shared, store).await {
            tracing::info!(%error, "image garbage collection failed");
            note_incident(&shared, EventType::Warning, "ImageGCFailed", error.to_string());
        }
    }
}

async fn collect(shared: &Shared, store: &dyn ImageStore) -> Result<(), RuntimeError> {
    let folder = store.folder().await?.unwrap_or_else(|| shared.config.root_dir.clone());
    let settings = &shared.config.settings;
    let excess = match disk::of(&shared.env, &folder).await {
        Ok(disk) => excess_bytes(&disk, settings.image_disk_percent_high, settings.image_disk_percent_low),
        Err(error) => return Err(RuntimeError::Failed(format!("{}: {error}", folder.display()))),
    };
    let removed_bytes = remove_unused(shared, store, excess).await?;
    if removed_bytes < excess {
        tracing::warn!(removed_bytes, wanted_bytes = excess, "image disk usage is still above the threshold");
        let said =
            format!("Unused images freed {removed_bytes} of {excess} bytes: find what else fills the images' disk");
        note_incident(shared, EventType::Warning, "FreeDiskSpaceFailed", said);
    }
    Ok(())
}

/// Removes unused images until so many bytes are free; returns how many that were.
///
/// # Errors
/// If the runtime does not tell what it has.
pub async fn remove_unused(shared: &Shared, store: &dyn ImageStore, bytes: u64) -> Result<u64, RuntimeError> {
    let images = store.images().await?;
    let used: BTreeSet<String> = store.used().await?.into_iter().collect();
    let now = shared.env.now();
    let plan = {
        let mut times = shared.images.times();
        times.note(&images, &used, now);
        times.plan(&images, bytes, now)
    };
    let ids = images.iter().map(|image| image.id.clone()).collect();
    shared.images.records().retain(&ids);
    let mut removed = 0_u64;
    for image in plan {
        match store.remove(&image.id).await {
            Ok(()) => {
                tracing::info!(id = %image.id, names = ?image.names, bytes = image.bytes, "an unused image was removed");
                removed = removed.saturating_add(image.bytes);
            }
            Err(error) => tracing::info!(id = %image.id, %error, "failed to remove an unused image"),
        }
    }
    shared.images.write().await;
    Ok(removed)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn image(id: &str, name: &str) -> Image {
        Image { id: id.into(), names: vec![name.into()], bytes: 100, pinned: false }
    }

    #[test]
    fn the_longest_unused_goes_first_and_no_more_than_needed() {
        let images = [
            image("old", "r/old:1"),
            image("used", "r/used:1"),
            image("late", "r/late:1"),
            image("pause", "registry.k8s.io/pause:3.9"),
            Image { pinned: true, ..image("pinned", "r/pinned:1") },
        ];
        let used = |names: &[&str]| names.iter().map(|n| (*n).to_owned()).collect::<BTreeSet<_>>();
        let begin = Instant::now();
        let after = |s: u64| begin + Duration::from_secs(s);
        let mut times = ImageTimes::default();
        times.note(&images, &used(&["r/late:1", "used"]), begin);
        times.note(&images, &used(&["r/used:1"]), after(IMAGE_AGE_S_MIN));
        let plan = |bytes: u64, now: Instant| -> Vec<String> {
            times.plan(&images, bytes, now).into_iter().map(|i| i.id).collect()
        };
        assert_eq!(plan(0, after(IMAGE_AGE_S_MIN)), Vec::<String>::new());
        assert_eq!(plan(100, after(IMAGE_AGE_S_MIN)), ["old"]);
        assert_eq!(plan(101, after(IMAGE_AGE_S_MIN)), ["old", "late"]);
        assert_eq!(plan(u64::MAX, after(IMAGE_AGE_S_MIN)), ["old", "late"]);
        let mut young = ImageTimes::default();
        young.note(&images, &used(&[]), begin);
        assert!(young.plan(&images, 100, after(IMAGE_AGE_S_MIN - 1)).is_empty());
    }

    #[test]
    fn the_disk_is_freed_from_the_upper_mark_to_the_lower() {
        let disk = |free: u64| Disk { bytes: 1000, bytes_free: free, ..Disk::default() };
        assert_eq!([151, 150, 0].map(|free| excess_bytes(&disk(free), 85, 80)), [0, 50, 200]);
        assert_eq!(excess_bytes(&disk(0), 100, 80), 0);
    }
}
