use keelstone_machinery::{ResourceInfo, SubresourceInfo, field::Causes, meta};
use keelstone_registry::Column;
use serde_json::Value;

use super::{defaults, flow_schema};
use crate::check;
use crate::columns::{self, column};
use crate::json::{at, default_if_absent, default_if_zero, get_mut, has, int, is_empty, remove, text};
use crate::kind::Kind;
use crate::strategy;

const GROUP: &str = "flowcontrol.apiserver.k8s.io";

static INFO: ResourceInfo = ResourceInfo {
    group: GROUP,
    kind: "PriorityLevelConfiguration",
    plural: "prioritylevelconfigurations",
    singular: "prioritylevelconfiguration",
    subresources: SUBRESOURCES,
    ..strategy::CLUSTER_WIDE
};

static SUBRESOURCES: &[SubresourceInfo] = &[strategy::status(GROUP, "v1", "PriorityLevelConfiguration")];

static COLUMNS: &[Column] = &[
    columns::NAME,
    column("Type", "string", "Whether requests of this level are limited."),
    column("NominalConcurrencyShares", "string", "The level's part of the server's seats is this part of all shares."),
    column("Queues", "string", "The number of queues."),
    column("HandSize", "string", "In how many of the queues one flow may stand."),
    column("QueueLengthLimit", "string", "How many requests wait in one queue."),
    columns::AGE,
];

/// What an earlier version of the API could not say otherwise.
const ZERO_SHARES: &str = "flowcontrol.k8s.io/v1beta3-preserve-zero-concurrency-shares";
const SHARES: i64 = 30;
const QUEUES: i64 = 64;
const HAND: i64 = 8;
const QUEUE_LENGTH: i64 = 50;
const QUEUES_MAX: i64 = 10_000_000;
/// The bits of a flow's number, of which its hand is dealt.
const HASH_BITS_MAX: u32 = 60;

/// PriorityLevelConfiguration, flowcontrol.apiserver.k8s.io/v1.
pub static PRIORITY_LEVEL_CONFIGURATIONS: Kind = Kind {
    has_status: true,
    revised: Some("spec"),
    default,
    prepare_update: super::keep_metadata,
    check,
    ..Kind::new(&INFO, COLUMNS, |object, now| {
        let limited = at(object, "spec.limited");
        let cell = |path: &str| match at(limited, path) {
            Value::Null => columns::NONE.into(),
            value => value.clone(),
        };
        vec![
            columns::name(object),
            columns::cell(object, "spec.type"),
            cell("nominalConcurrencyShares"),
            cell("limitResponse.queuing.queues"),
            cell("limitResponse.queuing.handSize"),
            cell("limitResponse.queuing.queueLengthLimit"),
            columns::age(object, now),
        ]
    })
};

fn default(object: &mut Value) {
    let Some(spec) = get_mut(object, "spec") else { return };
    for (field, shares) in [("exempt", 0), ("limited", SHARES)] {
        if let Some(level) = get_mut(spec, field).filter(|level| level.is_object()) {
            default_if_absent(level, "nominalConcurrencyShares", shares);
            default_if_absent(level, "lendablePercent", 0);
        }
    }
    let response = get_mut(spec, "limited").and_then(|limited| get_mut(limited, "limitResponse"));
    let queuing = response.and_then(|response| get_mut(response, "queuing"));
    if let Some(queuing) = queuing.filter(|queuing| queuing.is_object()) {
        default_if_zero(queuing, "handSize", HAND);
        default_if_zero(queuing, "queues", QUEUES);
        default_if_zero(queuing, "queueLengthLimit", QUEUE_LENGTH);
    }
}

fn check(object: &Value, causes: &mut Causes) {
    let (name, spec, kind) = (text(object, "metadata.name"), at(object, "spec"), text(object, "spec.type"));
    if (name == "exempt") != (kind == "Exempt") {
        let detail = "must be 'Exempt' if and only if `name` is 'exempt'";
        check::invalid(causes, "spec.type", &kind.into(), detail);
    }
    check::required_one_of(causes, "spec.type", kind, &["Exempt", "Limited"]);
    match kind {
        "Exempt" => {
            if has(spec, "limited") {
                check::forbidden(causes, "spec.limited", "must be nil if the type is not Limited");
            }
            check_shares(at(spec, "exempt"), "spec.exempt", causes);
        }
        "Limited" => {
            if has(spec, "exempt") {
                check::forbidden(causes, "spec.exempt", "must be nil if the type is Limited");
            }
            if has(spec, "limited") {
                check_limited(at(spec, "limited"), "spec.limited", causes);
            } else {
                check::required(causes, "spec.limited", "");
            }
        }
        _ => {
            for level in ["exempt", "limited"].iter().filter(|level| has(spec, level)) {
                let detail = "may only be set for its own type";
                check::forbidden(causes, &format!("spec.{level}"), detail);
            }
            if has(spec, "limited") && is_empty(spec, "limited.limitResponse.type") {
                check::required(causes, "spec.limited.limitResponse.type", "");
            }
        }
    }
    if meta::annotation(object, ZERO_SHARES).is_some() {
        check::forbidden(causes, "metadata.annotations", &format!("annotation '{ZERO_SHARES}' is forbidden"));
    }
    check_fixed(name, spec, causes);
    flow_schema::check_conditions(object, causes);
}

/// The mandatory levels stay as they are, but for the shares of the exempt one.
fn check_fixed(name: &str, spec: &Value, causes: &mut Causes) {
    let Some(mut fixed) = defaults::fixed_spec(INFO.plural, name) else { return };
    let (mut given, mut detail) = (spec.clone(), format!("spec of '{name}' must equal the fixed value"));
    if name == "exempt" {
        remove(&mut fixed, "exempt");
        remove(&mut given, "exempt");
        detail = format!("spec of '{name}' except the 'spec.exempt' field must equal the fixed value");
    }
    if !check::same(&fixed, &given) {
        check::invalid(causes, "spec", spec, &detail);
    }
}

fn check_shares(level: &Value, path: &str, causes: &mut Causes) {
    if let Some(shares) = int(level, "nominalConcurrencyShares").filter(|shares| *shares < 0) {
        let path = format!("{path}.nominalConcurrencyShares");
        check::invalid(causes, &path, &shares.into(), "must be a non-negative integer");
    }
    if let Some(percent) = int(level, "lendablePercent").filter(|percent| !(0..=100).contains(percent)) {
        let path = format!("{path}.lendablePercent");
        check::invalid(causes, &path, &percent.into(), "must be between 0 and 100, inclusive");
    }
}

fn check_limited(limited: &Value, path: &str, causes: &mut Causes) {
    check_shares(limited, path, causes);
    if let Some(percent) = int(limited, "borrowingLimitPercent").filter(|percent| *percent < 0) {
        let path = format!("{path}.borrowingLimitPercent");
        check::invalid(causes, &path, &percent.into(), "if specified, must be a non-negative integer");
    }
    let (response, path) = (at(limited, "limitResponse"), format!("{path}.limitResponse"));
    let (kind, queuing) = (text(response, "type"), format!("{path}.queuing"));
    check::required_one_of(causes, &format!("{path}.type"), kind, &["Queue", "Reject"]);
    match (kind, has(response, "queuing")) {
        (_, true) if kind != "Queue" => {
            check::forbidden(causes, &queuing, "must be nil if limited.limitResponse.type is not Limited");
        }
        ("Queue", false) => {
            check::required(causes, &queuing, "must not be empty if limited.limitResponse.type is Limited");
        }
        ("Queue", true) => check_queuing(at(response, "queuing"), &queuing, causes),
        _ => {}
    }
}

fn check_queuing(queuing: &Value, path: &str, causes: &mut Causes) {
    let of = |field: &str| int(queuing, field).unwrap_or(0);
    let (queues, hand) = (of("queues"), of("handSize"));
    let mut refuse = |field: &str, detail: &str| {
        check::invalid(causes, &format!("{path}.{field}"), &of(field).into(), detail);
    };
    for field in ["queueLengthLimit", "queues", "handSize"].into_iter().filter(|field| of(field) <= 0) {
        refuse(field, "must be positive");
    }
    if queues > QUEUES_MAX {
        refuse("queues", &format!("must not be greater than {QUEUES_MAX}"));
    }
    if hand > queues {
        refuse("handSize", &format!("should not be greater than queues ({queues})"));
    } else if hand > 0 && !can_be_dealt(queues, hand) {
        let detail = format!(
            "required entropy bits of deckSize {queues} and handSize {hand} should not be greater than {HASH_BITS_MAX}"
        );
        refuse("handSize", &detail);
    }
}

/// Whether a flow's number has enough bits to choose `hand` queues.
fn can_be_dealt(queues: i64, hand: i64) -> bool {
    let hands = (0..hand).try_fold(1_u128, |hands, _| hands.checked_mul(u128::from(queues.unsigned_abs())));
    hands.is_some_and(|hands| hands <= 1 << HASH_BITS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cells, errors};
    use serde_json::json;

    fn level(queuing: Value) -> Value {
        let limited = json!({"limitResponse": {"type": "Queue", "queuing": queuing}});
        json!({"metadata": {"name": "a"}, "spec": {"type": "Limited", "limited": limited}})
    }

    #[test]
    fn queues_at_their_bounds() {
        let with = |queuing: Value| errors(&PRIORITY_LEVEL_CONFIGURATIONS, level(queuing)).len();
        assert_eq!(with(json!({})), 0);
        assert_eq!(
            (with(json!({"queues": 1024, "handSize": 6})), with(json!({"queues": 1025, "handSize": 6}))),
            (0, 1)
        );
        assert_eq!((with(json!({"queues": 7})), with(json!({"queues": -1}))), (1, 2));
        assert_eq!(with(json!({"queues": QUEUES_MAX, "handSize": 1})), 0);
        assert_eq!(with(json!({"queues": QUEUES_MAX + 1, "handSize": 1})), 1);
    }

    #[test]
    fn the_mandatory_levels_are_fixed() {
        let with = |name: &str, spec: Value| {
            errors(&PRIORITY_LEVEL_CONFIGURATIONS, json!({"metadata": {"name": name}, "spec": spec})).len()
        };
        assert_eq!(with("exempt", json!({"type": "Exempt", "exempt": {"nominalConcurrencyShares": 9}})), 0);
        assert_eq!(with("a", json!({"type": "Exempt"})), 1);
        assert_eq!(with("catch-all", level(json!({}))["spec"].clone()), 1);
    }

    #[test]
    fn row() {
        let exempt = json!({"metadata": {"name": "exempt"}, "spec": {"type": "Exempt"}});
        assert_eq!(cells(&PRIORITY_LEVEL_CONFIGURATIONS, &exempt, 0)[1..3], ["Exempt", "<none>"]);
    }
}
