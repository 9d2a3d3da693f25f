//! A master's task for the nodes of kubeadm: it approves their requests for certificates, gives their Nodes a pod CIDR and
//! keeps `cluster-info` current. All masters do the same; each write is a compare-and-set or gives the same result.

use std::{collections::BTreeSet, future::Future, sync::Arc};

use k8s_openapi::api::{
    certificates::v1::{CertificateSigningRequest, CertificateSigningRequestCondition},
    core::v1::Node,
};
use keelstone_client::{Client, EventRecorder, Informer, InformerOptions, Object, Patch, PatchOptions, Store};
use serde_json::json;
use tokio::{sync::watch, time::sleep};

use super::{
    kubelets::{Purpose, Request},
    objects,
};
use crate::{
    Error, FAILURES_PER_WARNING, RETRY_PAUSE,
    record::{Issued, Record, store::RecordStore},
};

/// The reason of the conditions that this task adds to requests.
const REASON: &str = "KubeadmNode";

pub struct Approver {
    /// An administrator's.
    pub client: Client,
    pub store: Arc<RecordStore>,
    pub records: watch::Receiver<Record>,
}

impl Approver {
    /// Works while the record allows nodes of kubeadm, and only then lets `accept_tokens` switch bootstrap tokens on.
    pub async fn run(self, accept_tokens: impl Fn(bool)) {
        let mut records = self.records.clone();
        while records.wait_for(|record| record.kubelets.is_some()).await.is_ok() {
            accept_tokens(true);
            tokio::select! {
                () = async { drop(records.wait_for(|record| record.kubelets.is_none()).await) } => {}
                () = self.serve() => {}
            }
            accept_tokens(false);
        }
    }

    async fn serve(&self) {
        let requests = Informer::spawn(self.client.resource::<CertificateSigningRequest>(), InformerOptions::default());
        let nodes = Informer::spawn(self.client.resource::<Node>(), InformerOptions::default());
        let info = objects::cluster_info_informer(&self.client);
        let events = EventRecorder::new(&self.client, "kubeadm-approver", "");
        tokio::join!(
            self.follow(requests.store(), || self.decide_all(requests.store(), &events)),
            self.follow(nodes.store(), || self.give_ranges(nodes.store())),
            self.follow(info.store(), || objects::refresh_cluster_info(&self.client, info.store(), &self.store)),
        );
    }

    /// Runs `round` after each change of these objects or of the record, until it succeeds.
    async fn follow<T: Object, F: Future<Output = Result<(), Error>>>(&self, all: &Store<T>, round: impl Fn() -> F) {
        all.wait_synced().await;
        let (mut events, mut records, mut failures) = (all.subscribe(), self.records.clone(), 0);
        loop {
            if let Err(error) = round().await {
                failures += 1;
                if failures % FAILURES_PER_WARNING == 0 {
                    tracing::warn!(%error, "this master cannot serve the nodes of kubeadm; it keeps trying");
                }
                sleep(RETRY_PAUSE).await;
                continue;
            }
            failures = 0;
            tokio::select! {
                _ = events.next() => while events.try_next().is_some() {},
                Ok(()) = records.changed() => {}
            }
        }
    }

    async fn decide_all(&self, all: &Store<CertificateSigningRequest>, events: &EventRecorder) -> Result<(), Error> {
        let (mut open, mut signed, mut unsigned) = (Vec::new(), Vec::new(), BTreeSet::new());
        for object in all.list() {
            let Some(request) = Request::of(&object) else { continue };
            // An administrator may have approved what this task would not.
            let is_ours = conditions(&object).iter().any(|condition| condition.reason.as_deref() == Some(REASON));
            let is_kubelets = is_ours || self.records.borrow().kubelet(&request.node).is_some();
            match (certificate(&object), conditions(&object)) {
                (Some(issued), _) => signed.extend(is_kubelets.then_some((request.node, issued))),
                (None, []) if is_kubelets || matches!(request.purpose, Purpose::Join(_)) => {
                    open.push((object, request))
                }
                (None, [only]) if only.type_ == "Approved" => unsigned.extend([request.node]),
                (None, _) => {}
            }
        }
        let now = self.client.env().unix_time_s();
        let note = |record: &mut Record| {
            signed.iter().try_for_each(|(node, issued)| record.note_kubelet_certificate(node, issued, now))
        };
        self.store.update(note).await?;
        let mut outcome = Ok(());
        for (object, request) in open {
            // One at a time for each node, so that the bound on its certificates counts them all.
            if !unsigned.contains(&request.node) {
                match self.decide(object.name(), &request, events).await {
                    Ok(is_approved) => unsigned.extend(is_approved.then_some(request.node)),
                    Err(error) => outcome = Err(error),
                }
            }
        }
        outcome
    }

    /// Returns whether the request was approved. One of a token is denied otherwise: it must not succeed long after,
    /// when the name has become free. Those of nodes are left to an administrator.
    async fn decide(&self, name: &str, request: &Request, events: &EventRecorder) -> Result<bool, Error> {
        let api = self.client.resource::<CertificateSigningRequest>();
        let is_open = |object: &_| conditions(object).is_empty() && Request::of(object).as_ref() == Some(request);
        let Some(mut object) = api.get_opt(name).await?.filter(is_open) else { return Ok(false) };
        let has_node = self.client.resource::<Node>().get_opt(&request.node).await?.is_some();
        let now = self.client.env().unix_time_s();
        let (verdict, message) = match self.store.update(|record| record.approve(request, has_node, now)).await {
            Ok(_) => ("Approved", "The cluster's record knows this node.".to_owned()),
            Err(Error::Refused(why)) if matches!(request.purpose, Purpose::Join(_)) => ("Denied", why),
            Err(Error::Refused(why)) => {
                events.warning(&object, "NotApproved", format!("{why}: an administrator must decide"));
                return Ok(false);
            }
            Err(error) => return Err(error),
        };
        object.status.get_or_insert_default().conditions = Some(vec![CertificateSigningRequestCondition {
            type_: verdict.to_owned(),
            status: "True".to_owned(),
            reason: Some(REASON.to_owned()),
            message: Some(message),
            ..Default::default()
        }]);
        let _: CertificateSigningRequest = api.update_subresource(name, "approval", &object).await?;
        Ok(verdict == "Approved")
    }

    async fn give_ranges(&self, nodes: &Store<Node>) -> Result<(), Error> {
        let has_none = |node: &Arc<Node>| node.spec.as_ref().is_none_or(|spec| spec.pod_cidr.is_none());
        let waiting: Vec<_> = (self.records.borrow().all_kubelets())
            .filter_map(|(name, kubelet)| Some((nodes.get(name).filter(has_none)?, kubelet.pod_cidr.to_string())))
            .collect();
        let (api, mut outcome) = (self.client.resource::<Node>(), Ok(()));
        for (node, range) in waiting {
            let change = json!({"metadata": {"uid": node.uid()}, "spec": {"podCIDR": range, "podCIDRs": [range]}});
            // A node that a webhook refuses does not hold up the others.
            if let Err(error) = api.patch(node.name(), &Patch::Merge(change), &PatchOptions::default()).await {
                outcome = Err(error.into());
            }
        }
        outcome
    }
}

fn conditions(request: &CertificateSigningRequest) -> &[CertificateSigningRequestCondition] {
    request.status.as_ref().and_then(|status| status.conditions.as_deref()).unwrap_or_default()
}

fn certificate(request: &CertificateSigningRequest) -> Option<Issued> {
    Issued::of(std::str::from_utf8(&request.status.as_ref()?.certificate.as_ref()?.0).ok()?)
}
