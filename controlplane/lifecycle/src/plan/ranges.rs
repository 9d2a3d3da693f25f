//! Pure: the address ranges of Services, and the second family of a dual-stack cluster. They are chosen once, by `init`.

use std::net::{IpAddr, Ipv6Addr};

use ipnet::IpNet;
use keelstone_apiserver::constants::DNS_ADDRESS_INDEX;
use serde::{Deserialize, Serialize};

use super::{NODE_PREFIX_V4, NODE_PREFIX_V6, Plan, SERVICE_RANGE, Worker, text};

/// Cluster DNS has the tenth address of the Services' range, so that must not be smaller than this.
const SERVICE_PREFIX_V4_MAX: u8 = 27;
const SERVICE_PREFIX_V4_MIN: u8 = 12;
const SERVICE_PREFIX_V6_MAX: u8 = 123;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Cidr(#[serde(with = "text")] IpNet);

/// Ranges other than the default ones. A machine of 0.2.0 cannot join a cluster that has any.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ranges {
    /// IPv4 first.
    services: Vec<Cidr>,
    pods_ipv6: Option<Cidr>,
}

impl Ranges {
    /// # Errors
    /// Why these ranges cannot work, with the flag of `init`.
    pub fn new(services: &[IpNet], pods_ipv6: Option<IpNet>) -> Result<Self, String> {
        let sizes = SERVICE_PREFIX_V4_MIN..=SERVICE_PREFIX_V4_MAX;
        let wrong = match (services, pods_ipv6) {
            ([IpNet::V4(first), ..], _) if !sizes.contains(&first.prefix_len()) => {
                format!("--service-cluster-ip-range: {first} must be between /{} and /{}", sizes.start(), sizes.end())
            }
            ([_, IpNet::V6(second)], _) if second.prefix_len() > SERVICE_PREFIX_V6_MAX => {
                format!("--service-cluster-ip-range: {second} is too small; take a /112")
            }
            ([] | [IpNet::V4(_)], None) | ([IpNet::V4(_), IpNet::V6(_)], Some(IpNet::V6(_))) => {
                let services = services.iter().map(|range| Cidr(range.trunc())).collect();
                let ranges = Self { services, pods_ipv6: pods_ipv6.map(|range| Cidr(range.trunc())) };
                return Ok(if ranges.services == [Cidr(SERVICE_RANGE)] { Self::default() } else { ranges });
            }
            _ => {
                "--service-cluster-ip-range takes an IPv4 CIDR; a dual-stack cluster needs an IPv6 CIDR after it, and \
                  another one in --cluster-cidr-ipv6"
                    .to_owned()
            }
        };
        Err(wrong)
    }

    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// The address of cluster DNS in a range of Services; kubeadm tells the kubelet the same.
pub fn dns_address_in(services: IpNet) -> Option<IpAddr> {
    // The hosts of an IPv6 range include the network's own address.
    services.hosts().filter(|host| *host != services.network()).nth(DNS_ADDRESS_INDEX as usize)
}

impl Plan {
    pub fn service_cidrs(&self) -> Vec<IpNet> {
        let chosen = self.ranges.services.iter().map(|range| range.0);
        chosen.chain(self.ranges.services.is_empty().then_some(SERVICE_RANGE)).collect()
    }

    /// The ranges of all pods.
    pub fn cluster_cidrs(&self) -> Vec<IpNet> {
        std::iter::once(self.cluster_cidr).chain(self.ranges.pods_ipv6.map(|range| range.0)).collect()
    }

    /// A worker's IPv6 range has the same number as its IPv4 range, so the record need not keep it.
    pub fn pod_cidrs(&self, worker: &Worker) -> Vec<IpNet> {
        let second = || {
            let (IpNet::V4(all), IpNet::V4(own), IpNet::V6(second)) =
                (self.cluster_cidr, worker.pod_cidr, self.ranges.pods_ipv6?.0)
            else {
                return None;
            };
            let number = u32::from(own.network()).checked_sub(all.network().into())? >> (32 - NODE_PREFIX_V4);
            let first = u128::from(second.network()) + (u128::from(number) << (128 - NODE_PREFIX_V6));
            IpNet::new(Ipv6Addr::from(first).into(), NODE_PREFIX_V6).ok()
        };
        std::iter::once(worker.pod_cidr).chain(second()).collect()
    }

    /// The address of the Service `kubernetes`, unless it is the default one.
    pub(crate) fn chosen_api_service_address(&self) -> Option<IpAddr> {
        self.ranges.services.first()?.0.hosts().next()
    }

    pub fn dns_address(&self) -> Option<IpAddr> {
        dns_address_in(*self.service_cidrs().first()?)
    }

    /// Refuses a second family that has no range for each worker.
    pub(super) fn check_families(&self) -> Result<(), String> {
        let Some(Cidr(second)) = self.ranges.pods_ipv6 else { return Ok(()) };
        if !self.cluster_cidr.addr().is_ipv4() {
            return Err("--cluster-cidr must be an IPv4 CIDR in a dual-stack cluster".into());
        }
        let prefix_max = NODE_PREFIX_V6 - NODE_PREFIX_V4.saturating_sub(self.cluster_cidr.prefix_len());
        match second.prefix_len() <= prefix_max {
            true => Ok(()),
            false => Err(format!("--cluster-cidr-ipv6 {second} has no /64 for each worker: take a /{prefix_max}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::plan::{Machine, PlanRequest, join};

    fn plan(services: &str, pods: &str, workers: u8) -> Result<Plan, String> {
        let parse = |text: &str| text.split_terminator(',').map(|one| one.parse().unwrap()).collect::<Vec<IpNet>>();
        let (pods, machine) = (parse(pods), |name: &str, last| Machine::new(name, [192, 0, 2, last].into()));
        let request = PlanRequest {
            masters: vec![machine("m1", 1)],
            workers: (1..=workers).map(|number| machine(&format!("w{number}"), number)).collect(),
            cluster_cidr: pods.first().copied(),
            ranges: Ranges::new(&parse(services), pods.get(1).copied())?,
            ..PlanRequest::default()
        };
        Ok(join(None, request)?.plan)
    }

    #[test]
    fn the_default_range_leaves_the_plan_as_earlier_releases_wrote_it() {
        assert_eq!(plan("10.96.0.0/16", "", 1).unwrap().to_json(), plan("", "", 1).unwrap().to_json());
        assert!(!plan("", "", 1).unwrap().to_json().contains("ranges"));
    }

    #[test]
    fn the_api_and_dns_have_their_addresses_in_the_chosen_range() {
        let plan = Plan::parse(&plan("172.30.0.9/24", "", 1).unwrap().to_json()).unwrap();
        let addresses = [plan.chosen_api_service_address(), plan.dns_address()].map(|one| one.unwrap().to_string());
        assert_eq!(addresses, ["172.30.0.1", "172.30.0.10"]);
        assert_eq!(dns_address_in("fd00::/112".parse().unwrap()), "fd00::a".parse().ok());
    }

    #[test]
    fn ranges_that_cannot_work_are_refused_with_their_flag() {
        for (services, pods, said) in [
            ("10.0.0.0/28", "", "between /12 and /27"),
            ("10.0.0.0/11", "", "between /12 and /27"),
            ("fd00::/112", "", "takes an IPv4 CIDR"),
            ("10.0.0.0/16,fd00::/112", "", "--cluster-cidr-ipv6"),
            ("", "10.88.0.0/16,fd01::/56", "--cluster-cidr-ipv6"),
            ("10.0.0.0/16,fd00::/124", "10.88.0.0/16,fd01::/56", "too small"),
            ("10.0.0.0/16,fd00::/112", "10.88.0.0/16,fd01::/57", "take a /56"),
            ("10.0.0.0/16,fd01::/112", "10.88.0.0/16,fd01::/56", "overlaps"),
            ("10.88.0.0/20", "", "overlaps"),
            ("192.0.2.0/24", "", "is in the Services' range"),
        ] {
            let refusal = plan(services, pods, 1).unwrap_err();
            assert!(refusal.contains(said), "{services} {pods}: {refusal}");
        }
    }

    proptest! {
        #[test]
        fn each_worker_has_an_ipv6_range_of_its_own(prefix in 14..=20_u8, spare in 0..8_u8, workers in 1..15_u8) {
            let pods = format!("10.88.0.0/{prefix},fd01::/{}", 40 + prefix - spare);
            let plan = plan("10.0.0.0/16,fd00::/112", &pods, workers).unwrap();
            let mut own: Vec<IpNet> = plan.nodes.iter().map(|worker| plan.pod_cidrs(worker)[1]).collect();
            prop_assert!(own.iter().all(|range| plan.cluster_cidrs()[1].contains(range)));
            own.dedup();
            prop_assert_eq!(own.len(), usize::from(workers));
        }
    }
}
