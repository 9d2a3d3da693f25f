//! The part of a stored Service that is safe to serve. Validation does not cover it: an earlier release may have stored the
//! Service, and its size depends on its EndpointSlices too.

use std::{net::IpAddr, sync::Arc};

use crate::{
    constants::{AFFINITY_ELEMENTS, SERVICE_ELEMENTS_MAX},
    objects::{Service, Slice, is_special},
    warnings::Warning,
};

pub struct Screened {
    pub service: Arc<Service>,
    /// Says what was left out.
    pub warning: Option<Warning>,
}

/// Leaves out external addresses that are special or, as `is_cluster_ip` says, belong to Services. A Service that is too
/// large loses its ports, so that connections to it are refused.
pub fn screen(mut service: Arc<Service>, slices: &[Arc<Slice>], is_cluster_ip: impl Fn(&IpAddr) -> bool) -> Screened {
    let mut warning = None;
    let is_refused = |address: &IpAddr| is_special(address) || is_cluster_ip(address);
    let refused = service.external_ips.iter().chain(&service.balancer_ips).copied().find(is_refused);
    if let Some(address) = refused {
        let why = if is_special(&address) { "is unspecified, loopback or link-local" } else { "is for cluster IPs" };
        let message = format!("The external address {address} is not served: it {why}. Take it out of the Service.");
        warning = Some(("ExternalIPIgnored", message));
        let service = Arc::make_mut(&mut service);
        service.external_ips.retain(|address| !is_refused(address));
        service.balancer_ips.retain(|address| !is_refused(address));
    }
    let elements = elements(&service, slices);
    if elements > SERVICE_ELEMENTS_MAX {
        let message = format!(
            "The Service is not served: its addresses times ports times endpoints are more than {SERVICE_ELEMENTS_MAX} \
             (with session affinity an endpoint counts {AFFINITY_ELEMENTS} times). Split it into several Services."
        );
        warning = Some(("ServiceTooLarge", message));
        Arc::make_mut(&mut service).ports.clear();
    }
    let warning = warning.map(|(reason, message)| {
        let mut warning = Warning::new(&*service, reason, message);
        warning.object.uid = service.uid.to_string();
        warning
    });
    Screened { service, warning }
}

/// At most so many elements does the Service need in a table. They are counted without making any.
fn elements(service: &Service, slices: &[Arc<Slice>]) -> usize {
    let node_ports = usize::from(service.ports.iter().any(|port| port.node_port.is_some()));
    let addresses = service.cluster_ips.len() + service.external_ips.len() + service.balancer_ips.len() + node_ports;
    let endpoints: usize = slices.iter().map(|slice| slice.ports.len() * slice.endpoints.len()).sum();
    let weight = if service.affinity_s.is_some() { AFFINITY_ELEMENTS } else { 1 };
    addresses.saturating_mul(endpoints.saturating_mul(weight).max(service.ports.len()))
}
