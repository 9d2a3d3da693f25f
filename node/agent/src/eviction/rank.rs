//! The choice of the pod to evict when a resource runs short. Pure.

use std::cmp::Reverse;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    pub uid: String,
    pub priority: i32,
    pub used: u64,
    /// 0 where nothing can be asked for.
    pub requested: u64,
}

/// Pods that use more than they asked for go first, then pods of lower priority, then pods that use most beyond their
/// request.
pub fn first(candidates: &[Candidate]) -> Option<&Candidate> {
    let order = |pod: &&Candidate| {
        let beyond = pod.used.saturating_sub(pod.requested);
        (beyond == 0, pod.priority, Reverse(beyond), pod.uid.clone())
    };
    candidates.iter().min_by_key(order)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_exceeds_his_request_goes_before_who_counts_less() {
        let pod = |uid: &str, priority, used, requested| Candidate { uid: uid.into(), priority, used, requested };
        let mut pods = vec![
            pod("modest", -10, 90, 100),
            pod("important", 1000, 500, 100),
            pod("greedy", 0, 300, 100),
            pod("greedier", 0, 400, 100),
        ];
        let mut order = Vec::new();
        while let Some(uid) = first(&pods).map(|pod| pod.uid.clone()) {
            pods.retain(|pod| pod.uid != uid);
            order.push(uid);
        }
        assert_eq!(order, ["greedier", "greedy", "important", "modest"]);
    }
}
