//! The items that a Service needs in the table of a family.
//!
//! A packet for a Service costs two look-ups, however many there are. `service-ips` (`service-nodeports` for node ports)
//! leads from where it goes to a chain for the number of endpoints; this chain draws one of so many numbers, and its map
//! (`endpoints-3`) leads from frontend and number to an endpoint. Services with as many endpoints share chain and map, so
//! changes of endpoints are changes of a few elements.
//!
//! Only a Service whose clients stay with their endpoint (session affinity) has chains of its own, and for each endpoint
//! a set of its clients.

use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use keelstone_client::Object;

use crate::{
    config::ProxyConfig,
    endpoints::Endpoints,
    family::{Family, target},
    frame::{MASQUERADE, REFUSE, numbered},
    objects::{Node, Service, ServicePort, Slice},
    table::{Part, word},
};

pub fn part(service: &Service, slices: &[Arc<Slice>], family: Family, config: &ProxyConfig, here: &Node) -> Part {
    let mut part = Part::default();
    for address in
        service.balancer_ips.iter().filter(|address| family.has(address) && service.announcer == here.meta.name)
    {
        part.member("announced-ips", address.to_string());
    }
    for address in service.cluster_ips.iter().filter(|address| family.has(address)) {
        part.member("cluster-ips", address.to_string());
    }
    let firewall = firewall(service, family, here, &mut part);
    for port in &service.ports {
        let endpoints = Endpoints::of(port, slices, family, here);
        Port { service, port, endpoints, family, config, part: &mut part }.write(firewall.as_deref());
    }
    part
}

/// Makes the chain that drops what others than the Service's source ranges send to its load balancer's addresses; `None` if
/// everybody may.
fn firewall(service: &Service, family: Family, here: &Node, part: &mut Part) -> Option<String> {
    let balancer_ips: Vec<&IpAddr> = service.balancer_ips.iter().filter(|address| family.has(address)).collect();
    let mut allowed: Vec<_> = service.source_ranges.iter().filter(|range| family.has(&range.addr())).copied().collect();
    if balancer_ips.is_empty() || allowed.iter().any(|range| range.prefix_len() == 0) {
        return None;
    }
    if here.addresses.iter().any(|node| allowed.iter().any(|range| range.contains(node))) {
        // A balancer's address may lie on this node, which then comes from there.
        allowed.extend(balancer_ips.into_iter().map(|address| ipnet::IpNet::from(*address)));
    }
    let allowed = family.ranges(&allowed)?;
    let name = format!("firewall-{}", name(service));
    part.chain(&*name, &[format!("{} saddr != {allowed} drop", family.name())]);
    Some(name)
}

/// The maps that serve one kind of frontends, and the part of a packet that names such a frontend.
struct Kind {
    chains: &'static str,
    services: &'static str,
    without_endpoints: &'static str,
    endpoints: &'static str,
    local_endpoints: &'static str,
}

const ADDRESS: Kind = Kind {
    chains: "external",
    services: "service-ips",
    without_endpoints: "no-endpoint-services",
    endpoints: "endpoints",
    local_endpoints: "local-endpoints",
};

const NODE_PORT: Kind = Kind {
    chains: "nodeport",
    services: "service-nodeports",
    without_endpoints: "no-endpoint-nodeports",
    endpoints: "nodeport-endpoints",
    local_endpoints: "nodeport-local-endpoints",
};

/// Where clients find a port of a Service.
struct Frontend {
    kind: &'static Kind,
    key: String,
}

/// The endpoints that traffic may go to.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reach {
    Cluster,
    Local,
}

struct Port<'a> {
    service: &'a Service,
    port: &'a ServicePort,
    endpoints: Endpoints,
    family: Family,
    config: &'a ProxyConfig,
    part: &'a mut Part,
}

impl Port<'_> {
    fn write(&mut self, firewall: Option<&str>) {
        let own = |addresses: &[IpAddr]| -> Vec<IpAddr> {
            addresses.iter().filter(|address| self.family.has(address)).copied().collect()
        };
        let (cluster, external, balancer) =
            (own(&self.service.cluster_ips), own(&self.service.external_ips), own(&self.service.balancer_ips));
        for address in cluster {
            let frontend = self.at(address);
            self.internal(&frontend);
        }
        for address in external.iter().chain(&balancer) {
            let frontend = self.at(*address);
            self.external(&frontend);
        }
        if let Some(chain) = firewall {
            for address in &balancer {
                let frontend = self.at(*address);
                self.part.lead("firewall-ips", frontend.key, &format!("goto {chain}"));
            }
        }
        if let Some(number) = self.port.node_port.filter(|_| self.is_in_family()) {
            let key = format!("{} . {number}", self.port.protocol);
            self.external(&Frontend { kind: &NODE_PORT, key });
        }
        for pod in &self.endpoints.neighbours {
            self.part.member("hairpin", format!("{pod} . {pod}"));
        }
    }

    /// Node ports have no address that says so.
    fn is_in_family(&self) -> bool {
        self.service.cluster_ips.iter().any(|address| self.family.has(address))
    }

    fn at(&self, address: IpAddr) -> Frontend {
        Frontend { kind: &ADDRESS, key: format!("{address} . {} . {}", self.port.protocol, self.port.port) }
    }

    /// Traffic that is for the cluster's own clients.
    fn internal(&mut self, frontend: &Frontend) {
        let reach = if self.service.is_internal_local { Reach::Local } else { Reach::Cluster };
        match self.spread(frontend, frontend.kind.endpoints, reach) {
            Some(chain) => self.part.lead(frontend.kind.services, &*frontend.key, &format!("goto {chain}")),
            None => self.refuse(frontend),
        }
    }

    /// Traffic from outside, or that would come back from there.
    fn external(&mut self, frontend: &Frontend) {
        let everywhere = self.spread(frontend, frontend.kind.endpoints, Reach::Cluster);
        let mut rules = Vec::new();
        let mut name = format!("{}-{}", frontend.kind.chains, self.endpoints.cluster.len());
        if let (Some(everywhere), false) = (&everywhere, self.service.is_external_local) {
            // The endpoint may be on another node, and must answer through this one.
            rules = vec![MASQUERADE.to_owned(), format!("goto {everywhere}")];
        } else if let Some(everywhere) = &everywhere {
            // Pods and the node itself are treated as if their traffic came back from the load balancer.
            rules.extend(self.config.pods.rule(self.family, "").map(|pods| format!("{pods} goto {everywhere}")));
            rules.push(format!("fib saddr type local {MASQUERADE} goto {everywhere}"));
            let near = self.spread(frontend, frontend.kind.local_endpoints, Reach::Local);
            rules.extend(near.map(|near| format!("goto {near}")));
            name += &format!("-{}", self.endpoints.local.len());
        }
        if !rules.is_empty() {
            if self.service.affinity_s.is_some() {
                name = format!("external-{}", self.path());
            }
            self.part.chain(&*name, &rules);
            self.part.lead(frontend.kind.services, &*frontend.key, &format!("goto {name}"));
        }
        if everywhere.is_none() || (self.service.is_external_local && self.endpoints.local.is_empty()) {
            self.refuse(frontend);
        }
    }

    /// Answers for missing endpoints: with a refusal if there are none at all, by silence if there are some elsewhere, so
    /// that load balancers turn to another node.
    fn refuse(&mut self, frontend: &Frontend) {
        let verdict = if self.endpoints.is_empty() { REFUSE } else { "drop" };
        self.part.lead(frontend.kind.without_endpoints, &*frontend.key, verdict);
    }

    /// Makes the chain that sends each connection to one of the endpoints; `None` if there are none.
    fn spread(&mut self, frontend: &Frontend, map: &'static str, reach: Reach) -> Option<String> {
        let endpoints = match reach {
            Reach::Cluster => &self.endpoints.cluster,
            Reach::Local => &self.endpoints.local,
        };
        if endpoints.is_empty() {
            return None;
        }
        if let Some(affinity_s) = self.service.affinity_s {
            let endpoints = endpoints.clone();
            return Some(self.stick(&endpoints, reach, affinity_s));
        }
        let name = format!("{map}-{}", endpoints.len());
        let targets: Vec<String> = endpoints.iter().map(target).collect();
        let (declaration, rule) = numbered(self.family, map, endpoints.len());
        self.part.map(&*name, &declaration);
        self.part.chain(&*name, &[rule]);
        self.part.numbered(name.clone(), &*frontend.key, &targets);
        Some(name)
    }

    /// Makes the chain that sends a client to where it was sent last.
    fn stick(&mut self, endpoints: &[SocketAddr], reach: Reach, affinity_s: u32) -> String {
        let (ip, path) = (self.family.name(), self.path());
        let mut rules = Vec::new();
        let mut draws = Vec::new();
        for (number, endpoint) in endpoints.iter().enumerate() {
            // Names have no colons.
            let address = endpoint.ip().to_string().replace(':', ".");
            let own = format!("{path}/{address}/{}", endpoint.port());
            let declaration = format!("type {}; flags dynamic,timeout;", self.family.address_type());
            self.part.set(format!("affinity-{own}"), &declaration);
            // Two rules: a set that is full ends only the first.
            let note = format!("update @affinity-{own} {{ {ip} saddr timeout {affinity_s}s }}");
            let send = format!("meta l4proto {} dnat to {endpoint}", self.port.protocol);
            self.part.chain(format!("endpoint-{own}"), &[note, send]);
            rules.push(format!("{ip} saddr @affinity-{own} goto endpoint-{own}"));
            draws.push(format!("{number} : goto endpoint-{own}"));
        }
        rules.push(format!("numgen random mod {} vmap {{ {} }}", draws.len(), draws.join(", ")));
        let name = format!("{}-{path}", if reach == Reach::Local { "local" } else { "service" });
        self.part.chain(&*name, &rules);
        name
    }

    /// Names this port in the names of chains and sets, which hold 255 letters: enough for the longest.
    fn path(&self) -> String {
        format!("{}/{}/{}", name(self.service), self.port.protocol, word(&self.port.name))
    }
}

fn name(service: &Service) -> String {
    format!("{}/{}", word(service.namespace()), word(service.name()))
}
