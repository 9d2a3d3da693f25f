use keelstone_machinery::{ResourceInfo, SubresourceInfo, field::Causes};
use keelstone_registry::Column;
use serde_json::Value;

use crate::address::{self, Cidr};
use crate::check;
use crate::columns::{self, column};
use crate::json::{at, items};
use crate::kind::Kind;
use crate::strategy;

const GROUP: &str = "networking.k8s.io";

static INFO: ResourceInfo = ResourceInfo {
    group: GROUP,
    kind: "ServiceCIDR",
    plural: "servicecidrs",
    singular: "servicecidr",
    subresources: SUBRESOURCES,
    ..strategy::CLUSTER_WIDE
};

static SUBRESOURCES: &[SubresourceInfo] = &[strategy::status(GROUP, "v1", "ServiceCIDR")];

static COLUMNS: &[Column] = &[columns::NAME, column("CIDRs", "string", "The ranges, one of a family."), columns::AGE];

const PATH: &str = "spec.cidrs";

/// ServiceCIDR, networking.k8s.io/v1: a range of addresses for Services.
pub static SERVICE_CIDRS: Kind = Kind {
    has_status: true,
    checked_once: true,
    check,
    check_update,
    ..Kind::new(&INFO, COLUMNS, |object, now| {
        vec![columns::name(object), ranges(object).join(",").into(), columns::age(object, now)]
    })
};

fn ranges(object: &Value) -> Vec<&str> {
    items(object, PATH).iter().filter_map(Value::as_str).collect()
}

fn check(object: &Value, causes: &mut Causes) {
    let ranges = ranges(object);
    if ranges.is_empty() {
        return check::required(causes, PATH, "at least one CIDR required");
    }
    if ranges.len() > 2 {
        return check::invalid(causes, PATH, at(object, PATH), "may only hold up to 2 values");
    }
    for (index, range) in ranges.iter().enumerate() {
        let path = format!("{PATH}[{index}]");
        let canonical =
            address::check_cidr(causes, &path, range).map(|cidr| format!("{}/{}", cidr.address, cidr.prefix_length));
        if let Some(canonical) = canonical.filter(|canonical| canonical != range) {
            check::invalid(causes, &path, &(*range).into(), &format!("must be in canonical form ({canonical:?})"));
        }
    }
    let families: Vec<bool> = ranges.iter().filter_map(|range| Some(Cidr::parse(range)?.address.is_ipv4())).collect();
    if matches!(families[..], [first, second] if first == second) {
        let detail = "may specify no more than one IP for each IP family, i.e 192.168.0.0/24 and 2001:db8::/64";
        check::invalid(causes, PATH, at(object, PATH), detail);
    }
}

/// A range stays. One of the other family can come to it.
fn check_update(new: &Value, old: &Value, causes: &mut Causes) {
    let (now, before) = (ranges(new), ranges(old));
    if now.len() < before.len() || (now.len() > before.len() && before.len() != 1) {
        return check::invalid(causes, PATH, at(new, PATH), "field is immutable");
    }
    for (index, (now, _)) in now.iter().zip(&before).enumerate().filter(|(_, (now, before))| now != before) {
        check::invalid(causes, &format!("{PATH}[{index}]"), &(*now).into(), "field is immutable");
    }
    if now.len() > before.len() {
        check(new, causes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{errors, update_errors};
    use serde_json::json;

    fn of(ranges: &[&str]) -> Value {
        json!({"spec": {"cidrs": ranges}})
    }

    #[test]
    fn rules() {
        for good in [&["10.0.0.0/8"][..], &["2001:db8::/64", "10.0.0.0/32"], &["::/0"]] {
            assert_eq!(errors(&SERVICE_CIDRS, of(good)), [""; 0], "{good:?}");
        }
        for bad in [&[][..], &["x"], &["10.0.0.1/8"], &["10.0.0.0/33"], &["10.0.0.0/08"], &["10.0.0.0/8", "11.0.0.0/8"]]
        {
            assert_eq!(errors(&SERVICE_CIDRS, of(bad)).len(), 1, "{bad:?}");
        }
    }

    #[test]
    fn a_second_family_can_be_added() {
        let change = |new: &[&str], old: &[&str]| update_errors(&SERVICE_CIDRS, of(new), of(old)).len();
        assert_eq!(change(&["10.0.0.0/8", "::/64"], &["10.0.0.0/8"]), 0);
        assert_eq!((change(&["11.0.0.0/8"], &["10.0.0.0/8"]), change(&["::/64"], &["10.0.0.0/8", "::/64"])), (1, 1));
    }
}
