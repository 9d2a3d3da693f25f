//! The credentials of a pod's pull secrets. Even an image that is on the node needs them: they show that the pod may use it.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::{LocalObjectReference, Pod};
use keelstone_client::Object;

use super::{Credential, ImageName, credentials::Credentials};
use crate::{agent::Shared, checkpoint::Part, objects::Age};

fn references(pod: &Pod) -> &[LocalObjectReference] {
    pod.spec.as_ref().and_then(|spec| spec.image_pull_secrets.as_deref()).unwrap_or_default()
}

/// The pod's credentials for a repository, and why the other secrets cannot be used. The credentials of a secret that
/// cannot be read now come from the pod's checkpoint.
pub async fn credentials(shared: &Shared, pod: &Pod, repository: &str) -> (Vec<Credential>, Vec<String>) {
    if references(pod).is_empty() {
        return Default::default();
    }
    let (checkpoints, part) = (&shared.checkpoints, Part::Credentials(repository));
    let last: Option<Vec<Credential>> = checkpoints.get(pod.uid(), part);
    let (mut fresh, mut failed, mut causes) = (Credentials::default(), BTreeSet::new(), Vec::new());
    let mut is_complete = true;
    for LocalObjectReference { name } in references(pod) {
        let request = Box::pin(shared.objects.secret(pod.namespace(), name, Age::Recent));
        let answer = match last.is_some() {
            true => checkpoints.in_time(pod.uid(), request).await,
            false => request.await.map_err(|error| error.to_string()),
        };
        is_complete &= answer.is_ok() || last.is_some();
        if let Err(why) = answer.and_then(|found| fresh.add_secret(&*found.ok_or("not found")?)) {
            failed.insert(name);
            causes.push(format!("{name} ({why})"));
        }
    }
    let mut all = fresh.of(repository);
    let has_failed = |last: &Credential| last.secret.as_ref().is_some_and(|secret| failed.contains(&secret.name));
    let kept: Vec<Credential> = last.into_iter().flatten().filter(|c| has_failed(c) && !all.contains(c)).collect();
    all.extend(kept);
    if is_complete {
        checkpoints.put(pod.uid(), part, &all).await;
    }
    (all, causes)
}

/// Saves the credentials for all images of a running pod, as far as its checkpoint lacks them.
pub async fn complete_checkpoint(shared: &Shared, pod: &Pod) {
    let Some(spec) = pod.spec.as_ref().filter(|_| shared.runtime.images().is_some()) else { return };
    let of_containers = spec.init_containers.iter().flatten().chain(&spec.containers).map(|c| c.image.as_deref());
    let of_volumes = spec.volumes.iter().flatten().map(|volume| volume.image.as_ref()?.reference.as_deref());
    let names: Vec<ImageName> = of_containers.chain(of_volumes).flatten().filter_map(ImageName::parse).collect();
    for name in names {
        if !shared.checkpoints.has(pod.uid(), Part::Credentials(&name.repository)) {
            credentials(shared, pod, &name.repository).await;
        }
    }
}
