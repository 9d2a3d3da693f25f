use std::{net::IpAddr, sync::Arc};

use k8s_openapi::api::core::v1::{Node, Service, ServiceSpec};
use keelstone_client::Object;

use super::{LoadBalancerConfig, Range};
use crate::node_lifecycle::plan::{Ready, ready};

/// An annotation of a Service: the node that announces its addresses.
pub const ANNOUNCED_BY: &str = "keelstone.io/announced-by";
/// A label of nodes whose service proxy announces addresses; its value is `true`.
pub const ANNOUNCES: &str = "keelstone.io/announces-addresses";
/// Kubernetes' label for nodes that no load balancer is to use.
const EXCLUDED: &str = "node.kubernetes.io/exclude-from-external-load-balancers";
/// The addresses that a Service wishes, separated by commas, as users of MetalLB write them.
const WISHES: &str = "metallb.io/loadBalancerIPs";

/// Whether a Service is to get addresses from here.
pub fn is_served(service: &Service, config: &LoadBalancerConfig) -> bool {
    let spec = service.spec.as_ref();
    spec.is_some_and(|spec| spec.type_.as_deref() == Some("LoadBalancer") && spec.load_balancer_class == config.class)
}

/// The addresses that a Service has by its status, whichever controller gave them.
pub fn given(service: &Service) -> Vec<IpAddr> {
    let ingress = service.status.as_ref().and_then(|status| status.load_balancer.as_ref()?.ingress.as_ref());
    ingress.into_iter().flatten().filter_map(|ingress| ingress.ip.as_ref()?.parse().ok()).collect()
}

/// Of two Services with one address the older one keeps it.
pub fn is_older(one: &Service, other: &Service) -> bool {
    let age = |service: &Service| service.metadata.creation_timestamp.as_ref().map(|time| time.0);
    (age(one), one.uid()) < (age(other), other.uid())
}

/// Finds the oldest of the other Services that have an address.
pub type Holder<'a> = &'a dyn Fn(&IpAddr) -> Option<Arc<Service>>;

/// The addresses that a Service is to have: the addresses that it asks for, or has, or the first that are free.
///
/// # Errors
/// Why it gets none, for its user.
pub fn addresses(service: &Service, ranges: &[Range], holder: Holder<'_>) -> Result<Vec<IpAddr>, String> {
    let spec = service.spec.clone().unwrap_or_default();
    let families = families(&spec);
    let wishes = wishes(service, &spec)?;
    if !wishes.is_empty() {
        return wishes.into_iter().map(|wish| wished(service, wish, &families, ranges, holder)).collect();
    }
    let has = given(service);
    let is_free = |address: &IpAddr| holder(address).is_none();
    let mut addresses = Vec::new();
    let mut refusal = None;
    for is_ipv4 in families {
        let own: Vec<&Range> = ranges.iter().filter(|range| range.is_ipv4() == is_ipv4).collect();
        let is_good = |address: &&IpAddr| {
            own.iter().any(|range| range.contains(address))
                && holder(address).is_none_or(|other| is_older(service, &other))
        };
        let kept = has.iter().find(is_good).copied();
        match kept.or_else(|| own.iter().flat_map(|range| range.addresses()).find(is_free)) {
            Some(address) => addresses.push(address),
            None if own.is_empty() => {
                let family = if is_ipv4 { "IPv4" } else { "IPv6" };
                refusal = Some(format!("no {family} address range is configured for load balancers"));
            }
            None => refusal = Some(format!("no address of {} is free", list(&own))),
        }
    }
    let is_content = !addresses.is_empty() && spec.ip_family_policy.as_deref() == Some("PreferDualStack");
    match refusal.filter(|_| !is_content) {
        Some(refusal) => Err(refusal),
        None => Ok(addresses),
    }
}

/// The families of a Service's addresses, the first one first; true: IPv4.
fn families(spec: &ServiceSpec) -> Vec<bool> {
    let named: Vec<bool> = spec.ip_families.iter().flatten().map(|family| family == "IPv4").collect();
    if named.is_empty() {
        return vec![!spec.cluster_ip.as_deref().unwrap_or_default().contains(':')];
    }
    named
}

fn wishes(service: &Service, spec: &ServiceSpec) -> Result<Vec<IpAddr>, String> {
    let wishes = service.annotation(WISHES).or(spec.load_balancer_ip.as_deref()).unwrap_or_default();
    let texts = wishes.split(',').map(str::trim).filter(|text| !text.is_empty());
    texts.map(|text| text.parse().map_err(|_| format!("the requested address {text:?} is not an IP address"))).collect()
}

fn wished(
    service: &Service,
    wish: IpAddr,
    families: &[bool],
    ranges: &[Range],
    holder: Holder<'_>,
) -> Result<IpAddr, String> {
    if !families.contains(&wish.is_ipv4()) {
        return Err(format!("the requested address {wish} does not match the Service's IP families"));
    }
    if !ranges.iter().any(|range| range.contains(&wish)) {
        return Err(format!("the requested address {wish} is not in {}", list(&ranges.iter().collect::<Vec<_>>())));
    }
    let has_it = given(service).contains(&wish);
    match holder(&wish) {
        Some(other) if !has_it || is_older(&other, service) => {
            Err(format!("the requested address {wish} is in use by Service {}", other.key()))
        }
        _ => Ok(wish),
    }
}

fn list(ranges: &[&Range]) -> String {
    ranges.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// Whether addresses may be announced by this node now.
pub fn can_announce(node: &Node) -> bool {
    node.label(ANNOUNCES) == Some("true")
        && node.label(EXCLUDED).is_none()
        && !node.is_terminating()
        && ready(node) == Ready::True
}

/// The node that is to announce a Service's addresses: the one that does, or the one that announces least. `able` are nodes
/// with the number of Services that each announces.
pub fn announcer<'a>(current: Option<&str>, able: &[(&'a str, usize)]) -> Option<&'a str> {
    let stays = able.iter().find(|(name, _)| Some(*name) == current);
    stays.or_else(|| able.iter().min_by_key(|(name, count)| (*count, *name))).map(|(name, _)| *name)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn service(name: &str, has: &[&str], spec: Value) -> Service {
        let ingress: Vec<Value> = has.iter().map(|ip| json!({"ip": ip})).collect();
        let mut spec = spec;
        spec["type"] = "LoadBalancer".into();
        let time = "2026-01-01T00:00:00Z";
        serde_json::from_value(json!({
            "metadata": {"namespace": "n", "name": name, "uid": name, "creationTimestamp": time},
            "spec": spec, "status": {"loadBalancer": {"ingress": ingress}}}))
        .unwrap()
    }

    /// The addresses that a Service gets when `others` are there.
    fn get(service: &Service, ranges: &[&str], others: &[&Service]) -> Result<Vec<String>, String> {
        let ranges: Vec<Range> = ranges.iter().map(|range| range.parse().unwrap()).collect();
        let holder = |address: &IpAddr| {
            others.iter().find(|other| given(other).contains(address)).map(|other| Arc::new((*other).clone()))
        };
        let addresses = addresses(service, &ranges, &holder)?;
        Ok(addresses.iter().map(ToString::to_string).collect())
    }

    fn ok(addresses: &[&str]) -> Result<Vec<String>, String> {
        Ok(addresses.iter().map(|a| (*a).to_owned()).collect())
    }

    #[test]
    fn each_service_gets_the_first_free_address_and_keeps_it() {
        let range = &["10.0.0.0/31"];
        let (a, b) = (service("a", &["10.0.0.0"], json!({})), service("b", &["10.0.0.1"], json!({})));
        let new = service("c", &[], json!({}));
        assert_eq!(get(&new, range, &[&a]), ok(&["10.0.0.1"]));
        assert_eq!(get(&new, range, &[&a, &b]), Err("no address of 10.0.0.0/31 is free".into()));
        assert_eq!(get(&b, range, &[]), ok(&["10.0.0.1"]));
        // The ranges were changed.
        assert_eq!(get(&b, &["10.0.0.8/31"], &[]), ok(&["10.0.0.8"]));
    }

    #[test]
    fn of_two_with_one_address_the_older_keeps_it() {
        let (a, b) = (service("a", &["10.0.0.0"], json!({})), service("b", &["10.0.0.0"], json!({})));
        assert_eq!(get(&a, &["10.0.0.0/31"], &[&b]), ok(&["10.0.0.0"]));
        assert_eq!(get(&b, &["10.0.0.0/31"], &[&a]), ok(&["10.0.0.1"]));
    }

    #[test]
    fn wishes_are_met_or_refused_with_the_cause() {
        let range = &["10.0.0.0/24"];
        let taken = service("a", &["10.0.0.9"], json!({}));
        let wish = |ip: &str| service("b", &["10.0.0.1"], json!({"loadBalancerIP": ip}));
        assert_eq!(get(&wish("10.0.0.7"), range, &[&taken]), ok(&["10.0.0.7"]));
        for (ip, cause) in [
            ("10.0.0.9", "the requested address 10.0.0.9 is in use by Service n/a"),
            ("10.0.1.9", "the requested address 10.0.1.9 is not in 10.0.0.0/24"),
            ("fd00::1", "the requested address fd00::1 does not match the Service's IP families"),
            ("x", "the requested address \"x\" is not an IP address"),
        ] {
            assert_eq!(get(&wish(ip), range, &[&taken]), Err(cause.into()));
        }
        let mut annotated = wish("10.0.0.7");
        annotated.metadata.annotations = Some([(WISHES.to_owned(), "10.0.0.8".to_owned())].into());
        assert_eq!(get(&annotated, range, &[]), ok(&["10.0.0.8"]), "the annotation counts more");
    }

    #[test]
    fn a_service_gets_an_address_of_each_of_its_families() {
        let both = |policy: &str| service("a", &[], json!({"ipFamilies": ["IPv6", "IPv4"], "ipFamilyPolicy": policy}));
        let ranges = &["10.0.0.0/31", "fd00::/64"];
        assert_eq!(get(&both("RequireDualStack"), ranges, &[]), ok(&["fd00::", "10.0.0.0"]));
        assert_eq!(get(&both("PreferDualStack"), &ranges[..1], &[]), ok(&["10.0.0.0"]));
        let refused = Err("no IPv6 address range is configured for load balancers".into());
        assert_eq!(get(&both("RequireDualStack"), &ranges[..1], &[]), refused);
    }

    #[test]
    fn an_announcer_stays_while_it_can() {
        let able = [("w1", 2), ("w2", 1), ("w3", 1)];
        assert_eq!(announcer(Some("w1"), &able), Some("w1"));
        assert_eq!(announcer(Some("gone"), &able), Some("w2"));
        assert_eq!(announcer(Some("gone"), &[]), None);
    }

    #[test]
    fn the_class_decides_who_is_served() {
        let config = |class: Option<&str>| LoadBalancerConfig { ranges: Vec::new(), class: class.map(str::to_owned) };
        let plain = service("a", &[], json!({}));
        let other = service("a", &[], json!({"loadBalancerClass": "example.com/other"}));
        assert!(is_served(&plain, &config(None)) && !is_served(&other, &config(None)));
        assert!(!is_served(&plain, &config(Some("example.com/other"))));
        assert!(is_served(&other, &config(Some("example.com/other"))));
    }
}
