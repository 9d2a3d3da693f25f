//! Processor time of the scheduler for each pod, in the shapes of Kubernetes' own benchmark (`scheduler_perf`):
//!
//!     cargo run --release -p keelstone-scheduler --example speed -- 5000 1000
//!
//! The numbers are nodes and pods; a third word is the only workload to run. `tests/upstream` measures Kubernetes' scheduler
//! in the same way: the decision and the memory of it, without an API server.
#![allow(clippy::disallowed_methods)] // It asks the kernel for its processor time.

use std::sync::Arc;

use k8s_openapi::api::core::v1::{Node, Pod};
use keelstone_scheduler::{Decision, PodInfo, Preemption, Rankings, Snapshot, default_plugins};
use serde_json::{Value, json};

const HOSTNAME: &str = "kubernetes.io/hostname";
const ZONE: &str = "topology.kubernetes.io/zone";

struct Workload {
    name: &'static str,
    /// Zones that the nodes are in.
    zones: usize,
    /// Running pods for each node, before it begins.
    running: usize,
    before: fn(usize) -> Value,
    pod: fn(usize) -> Value,
    /// Every 100 pods a node goes and another comes.
    churn: bool,
}

const WORKLOADS: [Workload; 9] = [
    Workload { name: "SchedulingBasic", zones: 0, running: 1, before: plain, pod: plain, churn: false },
    Workload { name: "SchedulingPodAntiAffinity", zones: 0, running: 0, before: plain, pod: apart, churn: false },
    Workload { name: "SchedulingPodAffinity", zones: 1, running: 1, before: together, pod: together, churn: false },
    Workload { name: "TopologySpreading", zones: 3, running: 1, before: plain, pod: spread, churn: false },
    Workload { name: "PreemptionAsync", zones: 0, running: 4, before: cheap, pod: mixed, churn: false },
    Workload { name: "Preemption", zones: 0, running: 4, before: cheap, pod: important, churn: false },
    Workload { name: "Unschedulable", zones: 0, running: 1, before: plain, pod: large, churn: false },
    Workload { name: "SchedulingWithMixedChurn", zones: 0, running: 1, before: plain, pod: plain, churn: true },
    Workload { name: "SchedulingDaemonset", zones: 0, running: 1, before: plain, pod: pinned, churn: false },
];

fn sized(i: usize, cpu: &str, memory: &str) -> Value {
    let container = json!({"name": "pause", "image": "registry.k8s.io/pause:3.10.2", "ports": [{"containerPort": 80}],
        "resources": {"requests": {"cpu": cpu, "memory": memory}}});
    let name = format!("pod-{i}");
    json!({"metadata": {"name": name, "uid": name, "namespace": "sched-1"}, "spec": {"containers": [container]}})
}

fn plain(i: usize) -> Value {
    sized(i, "100m", "500Mi")
}

/// A pod with a colour, and a term that means all of that colour.
fn coloured(i: usize, key: &str) -> (Value, Value) {
    let mut pod = plain(i);
    pod["metadata"]["labels"] = json!({"color": "blue"});
    let selector = json!({"matchLabels": {"color": "blue"}});
    (pod, json!({"labelSelector": selector, "topologyKey": key, "namespaces": ["sched-1", "sched-0"]}))
}

fn apart(i: usize) -> Value {
    let (mut pod, term) = coloured(i, HOSTNAME);
    pod["spec"]["affinity"] = json!({"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}});
    pod
}

fn together(i: usize) -> Value {
    let (mut pod, term) = coloured(i, ZONE);
    pod["spec"]["affinity"] = json!({"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}});
    pod
}

fn spread(i: usize) -> Value {
    let (mut pod, term) = coloured(i, ZONE);
    let selector = &term["labelSelector"];
    pod["spec"]["topologySpreadConstraints"] = json!([
        {"maxSkew": 5, "topologyKey": ZONE, "whenUnsatisfiable": "DoNotSchedule", "labelSelector": selector}]);
    pod
}

fn cheap(i: usize) -> Value {
    sized(i, "900m", "500Mi")
}

fn important(i: usize) -> Value {
    let mut pod = sized(i, "3", "500Mi");
    pod["spec"]["priority"] = 10.into();
    pod
}

fn mixed(i: usize) -> Value {
    if i.is_multiple_of(100) { important(i) } else { plain(i) }
}

fn large(i: usize) -> Value {
    sized(i, "9", "500Mi")
}

fn pinned(i: usize) -> Value {
    let mut pod = sized(i, "1m", "1Mi");
    let term = json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["node-0"]}]});
    let required = json!({"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}});
    pod["spec"]["affinity"] = json!({"nodeAffinity": required});
    pod
}

fn read(pod: Value) -> Arc<Pod> {
    Arc::new(serde_json::from_value(pod).expect("it is a pod"))
}

fn node(i: usize, zones: usize) -> Arc<Node> {
    let name = format!("node-{i}");
    let mut labels = json!({HOSTNAME: name});
    if zones > 0 {
        labels[ZONE] = format!("zone-{}", i % zones).into();
    }
    let pods = if i == 0 { "100000" } else { "110" };
    let allocatable = json!({"pods": pods, "cpu": "4", "memory": "32Gi"});
    let node = json!({"metadata": {"name": name, "labels": labels}, "status": {"allocatable": allocatable}});
    Arc::new(serde_json::from_value(node).expect("it is a node"))
}

impl Workload {
    /// Places the pods one after the other: the processor time that it took, and how many have a node now or soon.
    fn run(&self, nodes: usize, pods: usize) -> (u64, usize) {
        let (plugins, mut snapshot, mut rankings) = (default_plugins(), Snapshot::default(), Rankings::default());
        (0..nodes).for_each(|i| snapshot.set_node(node(i, self.zones)));
        for i in 0..nodes * self.running {
            let mut pod = (self.before)(i);
            pod["metadata"]["name"] = format!("before-{i}").into();
            pod["metadata"]["uid"] = format!("before-{i}").into();
            pod["spec"]["nodeName"] = format!("node-{}", i % nodes).into();
            snapshot.set_pod(read(pod));
        }
        let waiting: Vec<Arc<Pod>> = (0..pods).map(|i| read((self.pod)(i))).collect();
        let (began, mut placed) = (processor_time_ns(), 0);
        for (i, pod) in waiting.into_iter().enumerate() {
            if self.churn && i % 100 == 99 {
                snapshot.remove_node(&format!("node-{}", nodes - 1));
                snapshot.set_node(node(nodes - 1, self.zones));
            }
            let pod = PodInfo::new(pod);
            match rankings.schedule(&plugins, &snapshot, &pod) {
                Decision::Node(node) => snapshot.place(Arc::new(pod.assigned_to(&node))),
                Decision::Nowhere(_, Preemption::Evict { node, .. }) => snapshot.nominate(Arc::new(pod), &node),
                Decision::Nowhere(..) => continue,
            }
            placed += 1;
        }
        (processor_time_ns() - began, placed)
    }
}

fn processor_time_ns() -> u64 {
    let text = std::fs::read_to_string("/proc/self/schedstat").expect("the kernel tells processor time");
    text.split(' ').next().and_then(|ns| ns.parse().ok()).expect("it begins with a number")
}

fn main() {
    let mut arguments = std::env::args().skip(1);
    let mut number = |default| arguments.next().map_or(default, |text| text.parse().expect("a number"));
    let (nodes, pods): (usize, usize) = (number(5000), number(1000));
    let only = arguments.next();
    for workload in WORKLOADS.iter().filter(|workload| only.as_ref().is_none_or(|only| workload.name == only)) {
        let (took_ns, placed) = workload.run(nodes, pods);
        let each_us = took_ns as f64 / 1e3 / pods as f64;
        let speed = 1e6 / each_us;
        println!("{:<26} {nodes:>5} nodes {each_us:>9.1} us a pod {speed:>9.0} pods/s, {placed} placed", workload.name);
    }
}
