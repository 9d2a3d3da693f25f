use std::sync::Arc;

use async_trait::async_trait;
use k8s_openapi::{
    api::certificates::v1::{ClusterTrustBundle, ClusterTrustBundleSpec},
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use keelstone_client::{Client, DeleteOptions, Object, Store};
use keelstone_runtime::{Action, Controller, ReconcileError, Reconciler, SharedInformers};
use sha2::{Digest, Sha256};

const SIGNER: &str = "kubernetes.io/kube-apiserver-serving";
const PREFIX: &str = "kubernetes.io:kube-apiserver-serving:";
/// Bytes of the certificates' digest that are part of the bundle's name.
const DIGEST_BYTES: usize = 12;

/// Publishes the certificates that verify the API servers as a ClusterTrustBundle, for pods that mount it.
pub struct AnchorPublisher {
    client: Client,
    bundles: Store<ClusterTrustBundle>,
    wanted: ClusterTrustBundle,
}

impl AnchorPublisher {
    /// `None` if `root_ca` has no certificate.
    pub fn controller(client: &Client, informers: &SharedInformers, root_ca: &str) -> Option<Controller> {
        if !keelstone_pki::certificates(root_ca.as_bytes()).first().is_some_and(Result::is_ok) {
            return None;
        }
        let client = client.named("kube-apiserver-serving-clustertrustbundle-publisher");
        let bundles = informers.store::<ClusterTrustBundle>();
        let env = client.env().clone();
        let this = Self { client, bundles: bundles.clone(), wanted: bundle(root_ca) };
        // The one key is that of the bundle that is to be there.
        let key = this.wanted.name().to_owned();
        let controller = Controller::new(&env, Arc::new(this));
        let queue = keelstone_runtime::WorkQueue::new(&env);
        queue.add(key.clone());
        Some(controller.queue(queue).watch_mapped(&bundles, move |bundle: &ClusterTrustBundle| {
            if is_ours(bundle) { vec![key.clone()] } else { Vec::new() }
        }))
    }
}

fn is_ours(bundle: &ClusterTrustBundle) -> bool {
    bundle.spec.signer_name.as_deref() == Some(SIGNER)
}

fn bundle(root_ca: &str) -> ClusterTrustBundle {
    let digest = base16ct::lower::encode_string(&Sha256::digest(root_ca)[..DIGEST_BYTES]);
    ClusterTrustBundle {
        metadata: ObjectMeta { name: Some(format!("{PREFIX}{digest}")), ..ObjectMeta::default() },
        spec: ClusterTrustBundleSpec { signer_name: Some(SIGNER.to_owned()), trust_bundle: root_ca.to_owned() },
    }
}

#[async_trait]
impl Reconciler for AnchorPublisher {
    fn name(&self) -> &'static str {
        "kube-apiserver-serving-clustertrustbundle-publisher"
    }

    async fn reconcile(&self, key: &str) -> Result<Action, ReconcileError> {
        let api = self.client.resource::<ClusterTrustBundle>();
        match self.bundles.get(key) {
            None => match api.create(&self.wanted).await {
                Err(error) if !error.is_already_exists() => return Err(error.into()),
                _ => {}
            },
            Some(found) if found.spec != self.wanted.spec => {
                let changed = ClusterTrustBundle { spec: self.wanted.spec.clone(), ..(*found).clone() };
                api.update(&changed).await?;
            }
            Some(_) => {}
        }
        for old in self.bundles.list().iter().filter(|bundle| is_ours(bundle) && bundle.name() != key) {
            match api.delete(old.name(), &DeleteOptions::uid(old.uid())).await {
                Err(error) if !error.is_not_found() => return Err(error.into()),
                _ => {}
            }
        }
        Ok(Action::Done)
    }
}
