//! The causes of the intended differences, as Kubernetes' state shows them.

use keelstone_machinery::meta;
use serde_json::Value;

use crate::{controllers::state::State, plain::items};

impl State {
    /// kube-apiserver refuses to finish a Job that has no start time.
    pub(super) fn has_stuck_job(&self) -> bool {
        let is_decided =
            |condition: &Value| condition["type"] == "SuccessCriteriaMet" || condition["type"] == "FailureTarget";
        let mut unstarted =
            self.objects("Job").map(|job| &job["status"]).filter(|status| status["startTime"].is_null());
        unstarted.any(|status| items(&status["conditions"]).any(is_decided))
    }

    /// kube-apiserver refuses a status in which an index has both failed and completed.
    pub(super) fn has_uncounted_success(&self) -> bool {
        let is_tracked = |pod: &Value| meta::finalizers(pod).contains(&"batch.kubernetes.io/job-tracking");
        self.objects("Pod").any(|pod| pod["status"]["phase"] == "Succeeded" && is_tracked(pod))
    }

    /// The last change of a pod and the deletion of its ReplicaSet come moments apart.
    pub(super) fn has_terminating_pod_of_lost_set(&self) -> bool {
        let is_lost = |owner: &Value| {
            owner["kind"] == "ReplicaSet" && self.objects("ReplicaSet").all(|set| owner["uid"] != meta::uid(set))
        };
        self.terminating_pods().filter_map(meta::controller_of).any(is_lost)
    }

    pub(super) fn has_terminating_disruption_target(&self) -> bool {
        let mut conditions = self.terminating_pods().flat_map(|pod| items(&pod["status"]["conditions"]));
        conditions.any(|condition| condition["type"] == "DisruptionTarget")
    }

    fn terminating_pods(&self) -> impl Iterator<Item = &Value> {
        self.objects("Pod").filter(|pod| meta::deletion_timestamp(pod).is_some())
    }

    /// Kubernetes stops at the first pod that is not available.
    pub(super) fn has_waiting_set(&self) -> bool {
        self.objects("StatefulSet").any(|set| {
            set["spec"]["podManagementPolicy"] == "OrderedReady"
                && set["status"]["availableReplicas"].as_i64() < set["spec"]["replicas"].as_i64()
        })
    }

    /// The StatefulSet needs this pod, and cannot create it or adopt it. Kubernetes then
    /// may not reach the later ones.
    pub(super) fn waits_for_pod(&self, ordinal: i64) -> bool {
        let is_own = |pod: &Value| ordinal_of(meta::name(pod)) == Some(ordinal) && meta::controller_of(pod).is_some();
        self.needs_pod(ordinal) && !self.objects("Pod").any(is_own)
    }

    /// Kubernetes cleans up the history by the sizes that it had before the scaling.
    pub(super) fn has_lost_history(&self) -> bool {
        let keeps_none = |one: &Value| one["spec"]["paused"] == true && one["spec"]["revisionHistoryLimit"] == 0;
        self.objects("Deployment").any(keeps_none) && self.objects("ReplicaSet").next().is_none()
    }

    /// Kubernetes' second write of the status conflicts with its first, and no pod causes a third.
    pub(super) fn has_unreported_rollout(&self) -> bool {
        let has_reason = |kind, reason: &str| {
            let mut conditions = self.objects(kind).flat_map(|one| items(&one["status"]["conditions"]));
            conditions.any(|condition| condition["reason"] == reason)
        };
        has_reason("Deployment", "DeploymentResumed") && has_reason("ReplicaSet", "FailedCreate")
    }

    /// A DaemonSet that is created again counts its templates from 1.
    pub(super) fn has_mistaken_pod(&self) -> bool {
        let newest = self.objects("ControllerRevision").max_by_key(|one| one["revision"].as_i64());
        self.objects("DaemonSet").zip(newest).any(|(set, newest)| {
            let [generation, hash] = ["pod-template-generation", "controller-revision-hash"];
            self.objects("Pod").any(|pod| {
                meta::label(pod, generation) == meta::annotation(set, "deprecated.daemonset.template.generation")
                    && meta::label(pod, hash) != meta::label(newest, hash)
            })
        })
    }

    /// A claim is still to be deleted with a pod that the StatefulSet needs again.
    pub(super) fn has_condemned_claim(&self) -> bool {
        let is_of_pod = |claim: &&Value| claim["metadata"]["ownerReferences"][0]["kind"] == "Pod";
        let claims = self.objects("PersistentVolumeClaim").filter(is_of_pod);
        claims.filter_map(|claim| ordinal_of(meta::name(claim))).any(|ordinal| self.needs_pod(ordinal))
    }

    /// The claim is for a missing pod other than the first one.
    pub(super) fn is_claim_of_later_pod(&self, name: &str) -> bool {
        let is_missing = |ordinal| {
            self.needs_pod(ordinal) && self.objects("Pod").all(|pod| ordinal_of(meta::name(pod)) != Some(ordinal))
        };
        self.events.contains("StatefulSet Warning FailedCreate")
            && self.has_parallel_set()
            && ordinal_of(name).is_some_and(|ordinal| is_missing(ordinal) && (0..ordinal).any(is_missing))
    }

    /// The lowest needed ordinal for which Kubernetes gets an error: an orphan has the pod's name, or the pod has not
    /// started and its claim is terminating.
    pub(super) fn first_blocked_pod(&self) -> Option<i64> {
        let ordinal = |object: &Value| ordinal_of(meta::name(object));
        let has_started = |claim| {
            self.objects("Pod").any(|pod| ordinal(pod) == ordinal(claim) && pod["status"]["phase"] != "Pending")
        };
        let orphans = self.objects("Pod").filter(|pod| meta::controller_of(pod).is_none());
        let claims = self.objects("PersistentVolumeClaim");
        let terminating = claims.filter(|claim| meta::deletion_timestamp(claim).is_some() && !has_started(claim));
        orphans.chain(terminating).filter_map(ordinal).filter(|ordinal| self.needs_pod(*ordinal)).min()
    }

    pub(super) fn has_parallel_set(&self) -> bool {
        self.objects("StatefulSet").any(|set| set["spec"]["podManagementPolicy"] == "Parallel")
    }

    pub(super) fn needs_pod(&self, ordinal: i64) -> bool {
        self.objects("StatefulSet").any(|set| {
            let [start, count] = [&set["spec"]["ordinals"]["start"], &set["spec"]["replicas"]]
                .map(|number| number.as_i64().unwrap_or(0));
            (start..start + count).contains(&ordinal)
        })
    }

    /// Kubernetes confuses the new slice with the one that it reuses, and fails to create it.
    pub(super) fn has_unmirrored_family(&self) -> bool {
        let is_mirror = |slice: &&Value| slice["metadata"]["ownerReferences"][0]["kind"] == "Endpoints";
        let endpoints = self.objects("EndpointSlice").filter(is_mirror).flat_map(|slice| items(&slice["endpoints"]));
        let mirrored: Vec<&Value> = endpoints.flat_map(|endpoint| items(&endpoint["addresses"])).collect();
        self.objects("Endpoints").any(|endpoints| {
            let lists = items(&endpoints["subsets"]).flat_map(|one| [&one["addresses"], &one["notReadyAddresses"]]);
            let ips: Vec<&Value> = lists.flat_map(items).map(|address| &address["ip"]).collect();
            let has_family = |start| ips.iter().filter_map(|ip| ip.as_str()).any(|ip| ip.starts_with(start));
            has_family("10.") && has_family("fd00:") && ips.iter().any(|ip| !mirrored.contains(ip))
        })
    }

    /// Kubernetes has bound a volume with fewer access modes than the reserved one.
    pub(super) fn has_skipped_reservation(&self) -> bool {
        let modes = |phase: &str| {
            let is_such = |one: &&Value| one["spec"]["claimRef"]["name"] == "w" && one["status"]["phase"] == phase;
            self.objects("PersistentVolume")
                .filter(is_such)
                .filter_map(|one| one["spec"]["accessModes"].as_array())
                .map(Vec::len)
                .max()
        };
        modes("Available").zip(modes("Bound")).is_some_and(|(reserved, bound)| reserved > bound)
    }
}

pub(super) fn ordinal_of(name: &str) -> Option<i64> {
    name.rsplit_once('-')?.1.parse().ok()
}
