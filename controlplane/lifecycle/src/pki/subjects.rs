//! Pure: which certificates a cluster has.

use std::net::IpAddr;

use keelstone_access::authz::removed::{INGRESS_USER_PREFIX, WORKER_GROUP_PREFIX};

use super::{Authority, Subject, first_certificate, hosts_of};

/// The organization of the masters' server certificates.
pub const MASTERS_GROUP: &str = "keelstone:masters";

/// The files of a worker's certificate for Services, DNS and network policies. No machine's name has a dot.
pub fn services_file(worker: &str) -> String {
    format!("{worker}.services")
}

/// The files of the certificate of a worker's ingress proxy.
pub fn ingress_file(worker: &str) -> String {
    format!("{worker}.ingress")
}

/// The names that all masters share. `hosts`: how else clients reach them.
pub fn api_names(hosts: &[String]) -> Vec<String> {
    let in_cluster =
        ["", ".default", ".default.svc", ".default.svc.cluster.local"].map(|end| format!("kubernetes{end}"));
    [hosts, &["localhost".to_owned(), "10.96.0.1".to_owned()], &in_cluster].concat()
}

/// The names and addresses in the first certificate of a PEM text.
pub fn names_in(pem: &str) -> Vec<String> {
    first_certificate(pem).map(|certificate| hosts_of(&certificate.alt_names).collect()).unwrap_or_default()
}

/// A master's certificates as a server of the API and as a member of the store.
pub fn master(name: &str, address: IpAddr, hosts: &[String]) -> Vec<Subject> {
    let alt_names = [api_names(hosts), vec![name.to_owned(), address.to_string()]].concat();
    let server = |authority, file: &str| Subject {
        alt_names: alt_names.clone(),
        ..client(authority, file, name, MASTERS_GROUP)
    };
    vec![server(Authority::Api, name), server(Authority::Store, &format!("{name}-store"))]
}

pub fn node(name: &str) -> Subject {
    client(Authority::Api, name, &format!("system:node:{name}"), "system:nodes")
}

pub fn worker(name: &str, address: IpAddr) -> Vec<Subject> {
    vec![
        Subject { alt_names: vec![address.to_string(), name.to_owned()], ..node(name) },
        client(Authority::Api, &services_file(name), "system:kube-proxy", &format!("{WORKER_GROUP_PREFIX}{name}")),
        client(Authority::Api, &ingress_file(name), &format!("{INGRESS_USER_PREFIX}{name}"), "keelstone:ingress"),
    ]
}

/// The administrators, and the clients within a master.
pub fn clients() -> Vec<Subject> {
    vec![
        client(Authority::Api, "admin", "kubernetes-admin", "keelstone:cluster-admins"),
        // For emergencies: no binding takes its rights back, and no flow control holds it up.
        client(Authority::Api, "super-admin", "kubernetes-super-admin", "system:masters"),
        client(Authority::Api, "kubelet-client", "kube-apiserver-kubelet-client", ""),
        client(Authority::FrontProxy, "front-proxy-client", "front-proxy-client", ""),
        client(Authority::Api, "scheduler", "system:kube-scheduler", ""),
        client(Authority::Api, "controller-manager", "system:kube-controller-manager", ""),
        // For etcdctl against the store.
        client(Authority::Store, "store-client", "store-client", ""),
    ]
}

/// The certificates of a whole cluster.
pub fn all(hosts: &[String], masters: &[(&str, IpAddr)], workers: &[(&str, IpAddr)]) -> Vec<Subject> {
    let masters = masters.iter().flat_map(|(name, address)| master(name, *address, hosts));
    masters.chain(workers.iter().flat_map(|(name, address)| worker(name, *address))).chain(clients()).collect()
}

fn client(authority: Authority, file: &str, common_name: &str, group: &str) -> Subject {
    let organization = (!group.is_empty()).then(|| group.to_owned());
    Subject {
        authority,
        file: file.to_owned(),
        common_name: common_name.to_owned(),
        organization,
        alt_names: Vec::new(),
    }
}
