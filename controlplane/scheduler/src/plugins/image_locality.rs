use std::sync::Arc;

use crate::{
    constants::{IMAGE_LOCALITY_WEIGHT, SCORE_MAX},
    framework::{Group, Judge, Plugin},
    images::images_of,
    node_info::NodeInfo,
    pod_info::PodInfo,
    snapshot::Snapshot,
};

/// Prefers nodes that have the pod's images, the more of them the more other nodes have them, too: or else one node would
/// get all pods.
pub struct ImageLocality;

/// The range of image bytes, for each container, over which the score rises from 0 to its maximum.
const BYTES_MIN: i64 = 23 << 20;
const BYTES_MAX: i64 = 1000 << 20;
/// Marks an image that the node does not have.
const MISSING: i64 = -1;

struct ImageLocalityState {
    images: Vec<String>,
}

impl Plugin for ImageLocality {
    fn name(&self) -> &'static str {
        "ImageLocality"
    }

    fn weight(&self) -> i64 {
        IMAGE_LOCALITY_WEIGHT
    }

    fn prepare(&self, pod: &Arc<PodInfo>, _: &Snapshot) -> Result<Option<Box<dyn Judge>>, String> {
        let spec = pod.spec();
        let containers = spec.init_containers.iter().flatten().chain(&spec.containers);
        let images = containers.map(|container| container.image.as_deref().unwrap_or_default());
        let volumes = spec.volumes.iter().flatten().filter_map(|volume| volume.image.as_ref());
        let volumes = volumes.map(|image| image.reference.as_deref().unwrap_or_default());
        let images: Vec<String> = images.chain(volumes).map(with_tag).collect();
        Ok((!images.is_empty()).then(|| Box::new(ImageLocalityState { images }) as Box<dyn Judge>))
    }
}

/// The image's name as nodes list it, with the default tag `latest`.
fn with_tag(image: &str) -> String {
    if image.rfind(':') > image.rfind('/') { image.to_owned() } else { format!("{image}:latest") }
}

impl Judge for ImageLocalityState {
    /// The size of each image.
    fn marks(&self, node: &NodeInfo, marks: &mut Vec<i64>) {
        let there = images_of(node.node.as_deref());
        marks.extend(self.images.iter().map(|wanted| {
            let image = there.iter().rev().find(|image| image.names.iter().flatten().any(|name| name == wanted));
            image.map_or(MISSING, |image| image.size_bytes.unwrap_or(0))
        }));
    }

    fn compare(&self, groups: &[Group<'_>], snapshot: &Snapshot) -> Vec<i64> {
        let nodes = snapshot.len() as f64;
        let spread: Vec<f64> = self.images.iter().map(|i| snapshot.images.nodes_with(i) as f64 / nodes).collect();
        let most = BYTES_MAX * i64::try_from(self.images.len()).unwrap_or(1);
        let score = |group: &Group<'_>| {
            let there = group.marks.iter().zip(&spread).filter(|(size, _)| **size != MISSING);
            let bytes: i64 = there.map(|(size, spread)| (*size as f64 * spread) as i64).sum();
            SCORE_MAX * (bytes.clamp(BYTES_MIN, most) - BYTES_MIN) / (most - BYTES_MIN)
        };
        groups.iter().map(score).collect()
    }
}
