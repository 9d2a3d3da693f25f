//! `/metrics/resource`. Samples carry the time of their measurement: a rate is the difference of two.

use keelstone_metrics::Scrape;

use super::usage::NodeUsage;
use crate::cgroups::usage::Usage;

fn seconds(ns: u64) -> f64 {
    ns as f64 / 1e9
}

/// Names and helps of processor time, working set and swap.
type Names = [(&'static str, &'static str); 3];

const NODE: Names = [
    ("node_cpu_usage_seconds_total", "CPU time used by the node, in core-seconds."),
    ("node_memory_working_set_bytes", "Memory working set of the node."),
    ("node_swap_usage_bytes", "Swap that the node uses."),
];
const POD: Names = [
    ("pod_cpu_usage_seconds_total", "CPU time used by the pod, in core-seconds."),
    ("pod_memory_working_set_bytes", "Memory working set of the pod."),
    ("pod_swap_usage_bytes", "Swap that the pod uses."),
];
const CONTAINER: Names = [
    ("container_cpu_usage_seconds_total", "CPU time used by the container, in core-seconds."),
    ("container_memory_working_set_bytes", "Memory working set of the container."),
    ("container_swap_usage_bytes", "Swap that the container uses."),
];

fn add(scrape: &mut Scrape, [cpu, memory, swap]: Names, labels: &[(&str, &str)], usage: &Usage, unix_ms: i64) {
    scrape.counter(cpu.0, cpu.1).sample_at(labels, seconds(usage.cpu_ns), unix_ms);
    scrape.gauge(memory.0, memory.1).sample_at(labels, usage.working_set_bytes, unix_ms);
    scrape.gauge(swap.0, swap.1).sample_at(labels, usage.swap_bytes, unix_ms);
}

/// `None`: nothing has been measured.
pub fn scrape(node: Option<&NodeUsage>) -> Scrape {
    let mut scrape = Scrape::default();
    if let Some(node) = node {
        add_node(&mut scrape, node);
    }
    let missing = f64::from(u8::from(node.is_none()));
    scrape.gauge("resource_scrape_error", "1 if something could not be measured.").value(missing);
    scrape
}

fn add_node(scrape: &mut Scrape, node: &NodeUsage) {
    let unix_ms = node.time_unix_ns / 1_000_000;
    add(scrape, NODE, &[], &node.usage, unix_ms);
    for pod in &node.pods {
        let of_pod = [("namespace", pod.pod.namespace.as_str()), ("pod", pod.pod.name.as_str())];
        add(scrape, POD, &of_pod, &pod.usage, unix_ms);
        for container in &pod.containers {
            let labels = [("container", container.name.as_str()), of_pod[0], of_pod[1]];
            add(scrape, CONTAINER, &labels, &container.usage, unix_ms);
            let help = "When the container started, in seconds since 1970.";
            let started = container.started_unix_ns as f64 / 1e9;
            scrape.gauge("container_start_time_seconds", help).sample(&labels, started);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        metrics::usage::{ContainerUsage, PodUsage},
        runtime::PodIdentity,
    };

    #[test]
    fn what_metrics_server_reads_is_there() {
        let usage = Usage { cpu_ns: 1_500_000_000, working_set_bytes: 42, ..Usage::default() };
        let container = ContainerUsage {
            name: "c".into(),
            started_unix_ns: 3_000_000_000,
            usage: usage.clone(),
            ..ContainerUsage::default()
        };
        let pod = PodUsage {
            pod: PodIdentity { uid: "u".into(), namespace: "ns".into(), name: "web".into() },
            usage: usage.clone(),
            containers: vec![container],
            ..PodUsage::default()
        };
        let node = NodeUsage { time_unix_ns: 7_000_000, usage, pods: vec![pod], ..NodeUsage::default() };
        let none = scrape(None).finish();
        assert!(none.ends_with("resource_scrape_error 1\n"), "{none}");
        let text = scrape(Some(&node)).finish();
        for line in [
            "node_cpu_usage_seconds_total 1.5 7",
            "node_memory_working_set_bytes 42 7",
            "pod_cpu_usage_seconds_total{namespace=\"ns\",pod=\"web\"} 1.5 7",
            "container_cpu_usage_seconds_total{container=\"c\",namespace=\"ns\",pod=\"web\"} 1.5 7",
            "container_memory_working_set_bytes{container=\"c\",namespace=\"ns\",pod=\"web\"} 42 7",
            "container_start_time_seconds{container=\"c\",namespace=\"ns\",pod=\"web\"} 3",
            "resource_scrape_error 0",
        ] {
            assert!(text.lines().any(|l| l == line), "{line} not in:\n{text}");
        }
    }
}
