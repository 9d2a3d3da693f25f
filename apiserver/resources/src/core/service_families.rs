//! The address families that a Service gets: `ipFamilyPolicy`, `ipFamilies` and `clusterIPs` constrain each other, and
//! the cluster constrains all three. A cluster's first family is IPv4.

use std::net::IpAddr;

use keelstone_machinery::field::Causes;
use serde_json::{Value, json};

use super::service::{is_headless, is_unmanaged, join_cluster_ips};
use super::service_validation::check_families;
use crate::check;
use crate::json::{at, copy, default_if_zero, has, is_empty, items, set, text};

const POLICY: &str = "ipFamilyPolicy";
const FAMILIES: &str = "ipFamilies";
const ADDRESSES: &str = "clusterIPs";
const SINGLE: &str = "SingleStack";
const PREFER: &str = "PreferDualStack";
const REQUIRE: &str = "RequireDualStack";
/// The lists with an item for each family, and what messages call one item and several.
const LISTS: [(&str, &str, &str); 2] =
    [(ADDRESSES, "cluster IP", "cluster IPs"), (FAMILIES, "IP family", "IP families")];

/// Completes the families of a Service's `spec`, before it gets an address for each of them. Neither `spec` nor `old` is of type
/// ExternalName. Returns what cannot be had.
pub fn settle_families(spec: &mut Value, old: Option<&Value>, has_ipv6: bool) -> Causes {
    let mut causes = Causes::new();
    if let Some(old) = old {
        let is_same = |spec: &Value, keys: &[&str]| keys.iter().all(|key| at(spec, key) == at(old, key));
        let repeats_preference = text(spec, POLICY) == PREFER && is_same(spec, &[POLICY, FAMILIES]);
        carry_over(spec, old, has_ipv6);
        // A Service that keeps its type stays as it is when the cluster gains or loses a family.
        let may_stay = repeats_preference || !may_have_foreign_family(old);
        if may_stay && is_same(spec, &[POLICY, FAMILIES, "clusterIP", ADDRESSES, "type"]) {
            return causes;
        }
    }
    join_cluster_ips(spec);
    check_families(spec, &mut causes);
    if !causes.is_empty() {
        return causes;
    }
    if let Some(old) = old {
        release_second(spec, old, &mut causes);
    }
    let is_unmanaged = is_unmanaged(spec);
    default_if_zero(spec, POLICY, if is_unmanaged { REQUIRE } else { SINGLE });
    let served: &[&str] = if has_ipv6 || is_unmanaged { &["IPv4", "IPv6"] } else { &["IPv4"] };
    check_policy(spec, served, &mut causes);
    let mut families = named_families(spec, served, &mut causes);
    let wanted = if text(spec, POLICY) == SINGLE { 1 } else { served.len() };
    for family in served {
        if families.len() < wanted && !families.iter().any(|named| named == family) {
            families.push(json!(family));
        }
    }
    set(spec, FAMILIES, families);
    causes
}

/// An unmanaged Service may have a family that the cluster never had. It keeps that family when it gets a selector, if
/// the update repeats PreferDualStack.
fn may_have_foreign_family(spec: &Value) -> bool {
    is_unmanaged(spec) || (is_headless(spec) && text(spec, POLICY) == PREFER)
}

/// An update keeps the fields that it leaves out. A client that knows only `clusterIP` changes the list with it.
fn carry_over(spec: &mut Value, old: &Value, has_ipv6: bool) {
    // This default of an unmanaged Service would be refused with a selector.
    let is_refused = !has_ipv6 && is_unmanaged(old) && text(old, POLICY) == REQUIRE && !is_empty(spec, "selector");
    // An empty policy is invalid, not absent.
    let keeps_policy = !is_refused && !has(spec, POLICY);
    // No address ties a headless Service to its families, so it gets the default ones.
    for (key, is_kept) in
        [("clusterIP", true), (ADDRESSES, true), (POLICY, keeps_policy), (FAMILIES, !is_headless(old))]
    {
        if is_kept && is_empty(spec, key) {
            copy(spec, old, key);
        }
    }
    if at(spec, "clusterIP") != at(old, "clusterIP") && at(spec, ADDRESSES) == at(old, ADDRESSES) {
        set(spec, ADDRESSES, json!([at(spec, "clusterIP")]));
    }
}

/// The second family goes when the policy becomes SingleStack, and in no other way.
fn release_second(spec: &mut Value, old: &Value, causes: &mut Causes) {
    for (key, item, _) in LISTS {
        let [first, _] = items(old, key) else { continue };
        if text(spec, POLICY) == SINGLE && at(spec, key) == at(old, key) {
            set(spec, key, json!([first]));
        } else if text(spec, POLICY) != SINGLE && items(spec, key).len() == 1 {
            refuse_policy(spec, &format!("must be 'SingleStack' to release the secondary {item}"), causes);
        }
    }
}

fn check_policy(spec: &Value, served: &[&str], causes: &mut Causes) {
    for (_, _, several) in LISTS.iter().filter(|(key, ..)| text(spec, POLICY) == SINGLE && items(spec, key).len() > 1) {
        refuse_policy(
            spec,
            &format!("must be 'RequireDualStack' or 'PreferDualStack' when multiple {several} are specified"),
            causes,
        );
    }
    if text(spec, POLICY) == REQUIRE && served.len() < 2 {
        refuse_policy(spec, "this cluster is not configured for dual-stack services", causes);
    }
}

fn refuse_policy(spec: &Value, why: &str, causes: &mut Causes) {
    check::invalid(causes, "spec.ipFamilyPolicy", at(spec, POLICY), why);
}

/// The families that the Service names, followed by the families of its further addresses.
fn named_families(spec: &Value, served: &[&str], causes: &mut Causes) -> Vec<Value> {
    let mut families = items(spec, FAMILIES).to_vec();
    if let Some(index) = families.iter().position(|family| family == "IPv6").filter(|_| !served.contains(&"IPv6")) {
        check::invalid(
            causes,
            &format!("spec.ipFamilies[{index}]"),
            &families[index],
            "not configured on this cluster",
        );
    }
    let addresses = items(spec, ADDRESSES).iter().filter_map(|address| address.as_str()?.parse::<IpAddr>().ok());
    for (index, address) in addresses.enumerate().skip(families.len()) {
        let family = if address.is_ipv4() { "IPv4" } else { "IPv6" };
        if served.contains(&family) {
            families.push(json!(family));
        } else {
            let why = format!("{family} is not configured on this cluster");
            check::invalid(causes, &format!("spec.clusterIPs[{index}]"), at(spec, ADDRESSES), &why);
        }
    }
    families
}
