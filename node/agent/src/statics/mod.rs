//! Static pods: the pods that the node runs because files of a folder say so, with or without masters. The API shows
//! each as a mirror pod, which changes nothing when it is changed or deleted (document "Create static Pods").

mod file;
mod mirror;
mod state;

use std::{collections::BTreeMap, path::Path, sync::Arc, time::Duration};

use k8s_openapi::api::core::v1::Pod;
use keelstone_client::Object;
use keelstone_env::Env;

use crate::{
    agent::Shared,
    constants::{ORPHANED_MIRRORS_POLL_S, STATIC_POD_BYTES_MAX, STATIC_PODS_MAX, STATIC_PODS_POLL_S},
};

/// The pod comes from a file of the node: nothing of it may wait for the API.
pub fn is_static(pod: &Pod) -> bool {
    // A pod that the API has stored has a version, whatever its annotations say.
    pod.annotation(file::SOURCE).is_some() && pod.resource_version().is_empty()
}

/// The pod only shows in the API what a node runs anyway.
pub fn is_mirror(pod: &Pod) -> bool {
    pod.annotation(mirror::MIRROR).is_some()
}

/// Follows the folder, and deletes mirror pods without a static pod.
pub async fn follow_forever(shared: Arc<Shared>) {
    let mut complained = BTreeMap::new();
    let Some(folder) = shared.config.settings.static_pods.clone() else {
        loop {
            shared.remove_left_mirrors().await;
            tokio::time::sleep(Duration::from_secs(ORPHANED_MIRRORS_POLL_S)).await;
        }
    };
    loop {
        let (env, node, dir) = (shared.env.clone(), shared.config.node_name.clone(), folder.clone());
        let read = shared.env.offload(move || read(&env, &dir, &node)).await;
        match read {
            Ok((pods, wrong)) => {
                for (path, why) in wrong.iter().filter(|(path, why)| complained.get(*path) != Some(*why)) {
                    tracing::warn!(%path, %why, "a file is not a valid static pod manifest");
                }
                complained = wrong;
                shared.set_static_pods(pods);
            }
            // The running pods go on: a folder that cannot be read says nothing of its files.
            Err(error) => tracing::warn!(folder = %folder.display(), %error, "static pods cannot be read"),
        }
        shared.remove_left_mirrors().await;
        tokio::time::sleep(Duration::from_secs(STATIC_PODS_POLL_S)).await;
    }
}

type Wrong = BTreeMap<String, String>;

/// The pods of the folder's files by `namespace/name`, and what is wrong with each file. Hidden files do not count.
fn read(env: &Env, folder: &Path, node: &str) -> std::io::Result<(BTreeMap<String, Pod>, Wrong)> {
    let (mut pods, mut wrong) = (BTreeMap::new(), Wrong::new());
    let mut files = env.disk().list(folder)?;
    files.retain(|file| file.file_name().is_some_and(|name| !name.to_string_lossy().starts_with('.')));
    files.sort();
    for file in files.into_iter().take(STATIC_PODS_MAX) {
        let path = file.display().to_string();
        let pod = match env.disk().read(&file) {
            Ok(text) if text.len() > STATIC_POD_BYTES_MAX => Err(format!("it has over {STATIC_POD_BYTES_MAX} bytes")),
            Ok(text) => {
                let doubts = file::doubts(&text);
                wrong.extend((!doubts.is_empty()).then(|| (path.clone(), doubts.join("; "))));
                file::parse(&text, &path, node).map_err(|why| [&[why][..], &doubts].concat().join("; "))
            }
            Err(error) => Err(error.to_string()),
        };
        match pod {
            Ok(pod) if pods.contains_key(&pod.key()) => {
                wrong.insert(path, format!("there is another file for {}", pod.key()));
            }
            Ok(pod) => {
                pods.insert(pod.key(), pod);
            }
            Err(why) => {
                wrong.insert(path, why);
            }
        }
    }
    Ok((pods, wrong))
}
