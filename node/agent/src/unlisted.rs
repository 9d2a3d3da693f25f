//! Pods that a list of the API lacks. Most were deleted, but a master also leaves out a pod that it cannot read. That one must
//! keep its containers and its files.

use std::{sync::Arc, time::Duration};

use http::{Method, header::WARNING};
use http_body_util::BodyExt;
use k8s_openapi::api::core::v1::Pod;
use keelstone_client::{Object, Store};
use serde_json::Value;
use tokio::sync::Notify;

use crate::{agent::Shared, checkpoint::Part, constants::UNLISTED_RETRY_S, statics::is_static};

const RETRY: Duration = Duration::from_secs(UNLISTED_RETRY_S);

/// Drops the node's pods that `listed` lacks, once they are known to be gone. `relisted` tells when there may be new ones.
pub async fn drop_forever(shared: &Arc<Shared>, listed: &Store<Pod>, relisted: &Notify) {
    loop {
        relisted.notified().await;
        let is_unlisted = |pod: &Pod| !is_static(pod) && !is_listed(listed, pod);
        for pod in shared.pods().iter().filter(|pod| is_unlisted(pod)) {
            if is_gone(shared, pod).await && is_unlisted(pod) {
                shared.state().pods.remove(pod.uid());
                shared.wake(&[pod.uid().to_owned()]);
            }
        }
        if shared.pods().iter().any(|pod| is_unlisted(pod)) {
            let _ = tokio::time::timeout(RETRY, relisted.notified()).await;
            relisted.notify_one();
        }
    }
}

/// Takes over the pods of an earlier agent that the first list lacks, unless they are known to be gone.
pub async fn keep_from_checkpoints(shared: &Shared, listed: &Store<Pod>) {
    let uids = shared.checkpoints.uids();
    let pods = uids.iter().filter_map(|uid| shared.checkpoints.get::<Pod>(uid, Part::Pod));
    let keep = |pod: Pod| async move {
        if !is_gone(shared, &pod).await {
            shared.state().pods.insert(pod.uid().to_owned(), Arc::new(pod));
        }
    };
    let unlisted: Vec<_> = pods.filter(|pod| listed.get(&pod.key()).is_none()).map(keep).collect();
    futures::future::join_all(unlisted).await;
}

fn is_listed(listed: &Store<Pod>, pod: &Pod) -> bool {
    listed.get(&pod.key()).is_some_and(|listed| listed.uid() == pod.uid())
}

/// True if a list of the pod's namespace lacks the pod, and does not warn that objects are left out. A GET would not tell: a
/// node gets 403 for a deleted pod and for an unreadable one.
async fn is_gone(shared: &Shared, pod: &Pod) -> bool {
    let (client, namespace, node) = (&shared.client, pod.namespace(), &shared.config.node_name);
    let path = format!("/api/v1/namespaces/{namespace}/pods?fieldSelector=spec.nodeName%3D{node}");
    let whole_list = async {
        let response = client.stream(client.request(Method::GET, &path, None).ok()?).await.ok()?;
        let (head, body) = response.into_parts();
        let body = body.collect().await.ok()?.to_bytes();
        serde_json::from_slice::<Value>(&body).ok().filter(|_| !head.headers.contains_key(WARNING))
    };
    let Ok(Some(list)) = tokio::time::timeout(RETRY, whole_list).await else { return false };
    !list["items"].as_array().into_iter().flatten().any(|item| item["metadata"]["uid"] == pod.uid())
}
