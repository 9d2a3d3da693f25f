//! The parts of a node beside Kubernetes' own: the service proxy beside kube-proxy, cluster DNS beside CoreDNS, and the
//! agent beside the kubelet. The run has a network of its own, so that no rule meets the machine's.

mod agents;
mod names;
mod objects;
mod proxies;

use std::{
    net::Ipv4Addr,
    path::{Path, PathBuf},
};

use http::Method;
use keelstone_bench::{Failure, Outcome, io, load::counted, report::Table};
use keelstone_chaos_bed::shell;

use crate::{
    client::{Client, JSON},
    constants::CLIENTS,
    control_plane::ControlPlane,
};

const MIB: f64 = (1 << 20) as f64;
/// The node's address, on an interface that leads nowhere.
const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 244, 0, 1);
const POD_CIDR: &str = "10.244.0.0/16";
const NODE: &str = "bench";
/// Where `keelstone up` has the sockets of its workers' containerds.
const SOCKETS: &str = "/run/keelstone";

pub struct Programs<'a> {
    pub keelstone: &'a Path,
    pub kube_proxy: &'a Path,
    pub coredns: &'a Path,
    pub kubelet: &'a Path,
}

/// How much is measured.
pub struct Plan {
    pub services: u64,
    /// Endpoints that are changed, one after the other.
    pub changes: u64,
    /// How long each DNS server is asked, in seconds.
    pub asked_s: u64,
    /// Pods that are started one after the other, and pods that are started at once.
    pub single_pods: u64,
    pub pods: u64,
}

/// One of the two programs that are compared.
struct Contestant {
    name: &'static str,
    program: PathBuf,
    is_ours: bool,
}

pub async fn compare(programs: &Programs<'_>, plan: &Plan, dir: &Path) -> Outcome<Table> {
    network()?;
    io(SOCKETS, std::fs::create_dir_all(SOCKETS))?;
    run(&format!("mount -t tmpfs sockets {SOCKETS}"))?;
    let cluster = dir.join("cluster");
    let plane = ControlPlane::keelstone(programs.keelstone, &cluster, 0).await?;
    let kubeconfig = dir.join("kubeconfig");
    let config = plane.kubeconfig(&cluster.join("pki"))?;
    io(kubeconfig.display().to_string(), std::fs::write(&kubeconfig, config))?;
    let listeners = proxies::Listeners::open().await?;
    fill(&plane, plan, &listeners).await?;

    let about = format!(
        "{} Services with {} endpoints each. The figures of our agent contain its service proxy and its DNS.",
        plan.services,
        objects::ENDPOINTS
    );
    let mut table = Table::new(vec!["keelstone", "kube-proxy, CoreDNS or kubelet"], about);
    let against = |name, other: &Path| {
        [("keelstone", programs.keelstone, true), (name, other, false)].map(|(name, program, is_ours)| Contestant {
            name,
            program: program.to_owned(),
            is_ours,
        })
    };
    proxies::compare(&against("kube-proxy", programs.kube_proxy), &plane, &listeners, plan, dir, &mut table).await?;
    names::compare(&against("CoreDNS", programs.coredns), plan, dir, &mut table).await?;
    // The next master needs the processors.
    drop(plane);
    agents::compare(&against("kubelet", programs.kubelet), plan, dir, &mut table).await?;
    Ok(table)
}

/// A way out that leads nowhere: without any, the kernel refuses a Service's address before it is translated.
fn network() -> Outcome<()> {
    let address = format!("{ADDRESS}/16");
    for command in [
        "ip link add bench0 type bridge",
        "ip link set bench0 up",
        &format!("ip address add {address} dev bench0"),
        "ip route add default dev bench0",
    ] {
        run(command)?;
    }
    Ok(())
}

/// Runs a command of words without spaces.
fn run(command: &str) -> Outcome<()> {
    let words: Vec<&str> = command.split(' ').collect();
    shell(&words).map(drop).map_err(|failure| Failure::Failed(failure.text().into()))
}

async fn fill(plane: &ControlPlane, plan: &Plan, listeners: &proxies::Listeners) -> Outcome<()> {
    let clients = Client::open_many(&plane.access, CLIENTS).await?;
    clients[0].send(Method::POST, "/api/v1/nodes", JSON, objects::node(NODE, ADDRESS)).await?;
    let (probes, port) = (objects::probes(plan.services), listeners.ports[0]);
    let senders = clients.iter().cloned().map(|client| {
        let probes = probes.clone();
        async move |number: u64| {
            let service = objects::service(number);
            client.send(Method::POST, &objects::collection("v1", "services"), JSON, service).await?;
            let slice = match probes.contains(&number) {
                true => objects::slice_of_one(number, ADDRESS, port),
                false => objects::slice(number),
            };
            client.send(Method::POST, &objects::collection(objects::SLICES, "endpointslices"), JSON, slice).await?;
            Ok(())
        }
    });
    counted(plane, plan.services, senders.collect()).await.all_created("Services")
}
