//! The identity of a StatefulSet's pod: its number, and with it name, host name and volumes.

use std::collections::BTreeMap;

use k8s_openapi::api::{
    apps::v1::StatefulSet,
    core::v1::{PersistentVolumeClaimVolumeSource, Pod, PodTemplateSpec, Volume},
};
use keelstone_client::Object;

use super::claims;
use crate::common::{history::REVISION_LABEL, owned_pods};

const NAME_LABEL: &str = "statefulset.kubernetes.io/pod-name";
const INDEX_LABEL: &str = "apps.kubernetes.io/pod-index";

/// The number of a pod of the set; `None` if its name is not one that the set gives.
pub fn ordinal(set: &StatefulSet, pod: &Pod) -> Option<i32> {
    parse_ordinal(pod.name().strip_prefix(set.name())?.strip_prefix('-')?)
}

/// The number at the end of a name, if it is written as a set writes it.
pub fn parse_ordinal(number: &str) -> Option<i32> {
    let ordinal: i32 = number.parse().ok()?;
    (ordinal >= 0 && ordinal.to_string() == number).then_some(ordinal)
}

pub fn name(set: &StatefulSet, ordinal: i32) -> String {
    format!("{}-{ordinal}", set.name())
}

/// The labels by which a Service can select the pod with this number.
pub fn labels(set: &StatefulSet, ordinal: i32) -> BTreeMap<String, String> {
    BTreeMap::from([(NAME_LABEL.to_owned(), name(set, ordinal)), (INDEX_LABEL.to_owned(), ordinal.to_string())])
}

/// As in Kubernetes, a wrong index alone does not count.
pub fn is_mislabeled(pod: &Pod) -> bool {
    pod.label(NAME_LABEL) != Some(pod.name())
}

/// The pod with this number, made from the template of `revision`.
pub fn new_pod(set: &StatefulSet, ordinal: i32, revision: &str, template: &PodTemplateSpec) -> Pod {
    let mut pod = owned_pods::from_template(set, template);
    let name = name(set, ordinal);
    pod.metadata.name = Some(name.clone());
    let all = pod.metadata.labels.get_or_insert_default();
    all.extend(labels(set, ordinal));
    all.insert(REVISION_LABEL.to_owned(), revision.to_owned());
    let spec = pod.spec.get_or_insert_default();
    spec.hostname = Some(name);
    spec.subdomain = set.spec.service_name.clone().filter(|service| !service.is_empty());
    let volumes = spec.volumes.get_or_insert_default();
    for claim in set.spec.volume_claim_templates.iter().flatten() {
        volumes.retain(|volume| volume.name != claim.name());
        volumes.push(Volume {
            name: claim.name().to_owned(),
            persistent_volume_claim: Some(PersistentVolumeClaimVolumeSource {
                claim_name: claims::name(set, claim, ordinal),
                read_only: None,
            }),
            ..Volume::default()
        });
    }
    spec.volumes = spec.volumes.take().filter(|volumes| !volumes.is_empty());
    pod
}
