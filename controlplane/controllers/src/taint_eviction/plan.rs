use std::time::Duration;

use k8s_openapi::api::core::v1::{Taint, Toleration};
use keelstone_runtime::placement::tolerates;

use crate::{common::clock, node_lifecycle::plan::NO_EXECUTE};

/// How long a pod may stay on its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stay {
    Forever,
    /// From the moment on at which the taints were seen.
    For(Duration),
}

pub fn evicts(taint: &Taint) -> bool {
    taint.effect == NO_EXECUTE
}

/// The stay that a pod's tolerations allow under a node's taints. Only NoExecute taints count. A pod that does not
/// tolerate one of them must go; else each taint has the first toleration that fits it, and the shortest of these counts.
pub fn stay(taints: &[Taint], tolerations: &[Toleration]) -> Stay {
    let mut shortest: Option<Duration> = None;
    for taint in taints.iter().filter(|taint| evicts(taint)) {
        let Some(used) = tolerations.iter().find(|toleration| tolerates(toleration, taint)) else {
            return Stay::For(Duration::ZERO);
        };
        if let Some(limit) = used.toleration_seconds {
            let limit = clock::seconds(limit);
            shortest = Some(shortest.map_or(limit, |shortest| shortest.min(limit)));
        }
    }
    shortest.map_or(Stay::Forever, Stay::For)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::{Value, json};

    fn stays(taints: Value, tolerations: Value) -> Stay {
        let taints: Vec<Taint> = serde_json::from_value(taints).unwrap();
        let tolerations: Vec<Toleration> = serde_json::from_value(tolerations).unwrap();
        stay(&taints, &tolerations)
    }

    #[test]
    fn the_first_toleration_of_a_taint_counts() {
        let lost = json!([{"key": "k", "effect": "NoExecute"}, {"key": "soft", "effect": "NoSchedule"}]);
        assert_eq!(stays(json!([]), json!([])), Stay::Forever);
        assert_eq!(stays(json!([{"key": "soft", "effect": "NoSchedule"}]), json!([])), Stay::Forever);
        assert_eq!(stays(lost.clone(), json!([])), Stay::For(Duration::ZERO));
        assert_eq!(stays(lost.clone(), json!([{"operator": "Exists"}])), Stay::Forever);
        let two = json!([{"key": "k", "operator": "Exists", "tolerationSeconds": 300},
            {"key": "k", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 20}]);
        assert_eq!(stays(lost.clone(), two), Stay::For(Duration::from_secs(300)));
        let negative = json!([{"key": "k", "operator": "Exists", "tolerationSeconds": -5}]);
        assert_eq!(stays(lost.clone(), negative), Stay::For(Duration::ZERO));
        let other = json!([{"key": "k", "operator": "Equal", "value": "x"}]);
        assert_eq!(stays(lost, other), Stay::For(Duration::ZERO));
    }

    fn taint() -> impl Strategy<Value = Taint> {
        ("[a-b]", proptest::option::of("[x-y]"), "NoExecute|NoSchedule").prop_map(|(key, value, effect)| Taint {
            key,
            value,
            effect,
            ..Taint::default()
        })
    }

    fn toleration() -> impl Strategy<Value = Toleration> {
        let text = |pattern| proptest::option::of(pattern);
        (
            text("[a-b]?"),
            text("[x-y]?"),
            text("NoExecute|NoSchedule"),
            text("Exists|Equal|Odd"),
            proptest::option::of(-5..50i64),
        )
            .prop_map(|(key, value, effect, operator, toleration_seconds)| Toleration {
                key,
                value,
                effect,
                operator,
                toleration_seconds,
            })
    }

    proptest! {
        #[test]
        fn another_taint_never_lengthens_the_stay(
            taints in proptest::collection::vec(taint(), 0..4),
            more in taint(),
            tolerations in proptest::collection::vec(toleration(), 0..4),
        ) {
            let length = |stay| match stay {
                Stay::Forever => Duration::MAX,
                Stay::For(time) => time,
            };
            let before = length(stay(&taints, &tolerations));
            let with_more = [taints, vec![more.clone()]].concat();
            let after = length(stay(&with_more, &tolerations));
            prop_assert!(after <= before);
            prop_assert!(after == before || more.effect == "NoExecute");
        }
    }
}
