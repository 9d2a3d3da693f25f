//! `/metrics/cadvisor`: under the names and labels that cAdvisor has given them. A pod as a whole has `container=""`.

use keelstone_metrics::Scrape;

use super::usage::{Interface, NodeUsage};
use crate::cgroups::{disks::DiskIo, usage::Usage};

/// Name, help, value.
type Count<T> = (&'static str, &'static str, fn(&T) -> f64);

const COUNTERS: [Count<Usage>; 6] = [
    ("container_cpu_usage_seconds_total", "CPU time used, in core-seconds.", |u| u.cpu_ns as f64 / 1e9),
    ("container_cpu_cfs_periods_total", "Elapsed CPU enforcement periods.", |u| u.cpu_periods as f64),
    ("container_cpu_cfs_throttled_periods_total", "Periods in which the container was throttled.", |u| {
        u.cpu_throttled_periods as f64
    }),
    ("container_cpu_cfs_throttled_seconds_total", "Time for which the container was throttled.", |u| {
        u.cpu_throttled_ns as f64 / 1e9
    }),
    ("container_page_faults_total", "Page faults.", |u| u.page_faults as f64),
    ("container_major_page_faults_total", "Major page faults.", |u| u.major_page_faults as f64),
];
const GAUGES: [Count<Usage>; 6] = [
    ("container_memory_usage_bytes", "Memory usage, including reclaimable memory.", |u| u.memory_bytes as f64),
    ("container_memory_working_set_bytes", "Memory working set.", |u| u.working_set_bytes as f64),
    ("container_memory_rss", "Anonymous memory (RSS).", |u| u.rss_bytes as f64),
    ("container_memory_cache", "Page cache memory.", |u| u.cache_bytes as f64),
    ("container_memory_swap", "Memory in swap.", |u| u.swap_bytes as f64),
    ("container_processes", "Processes and threads.", |u| u.processes as f64),
];
const NETWORK: [Count<Interface>; 8] = [
    ("container_network_receive_bytes_total", "Bytes received.", |i| i.received_bytes as f64),
    ("container_network_receive_packets_total", "Packets received.", |i| i.received_packets as f64),
    ("container_network_receive_errors_total", "Errors while receiving.", |i| i.received_errors as f64),
    ("container_network_receive_packets_dropped_total", "Packets dropped while receiving.", |i| {
        i.received_drops as f64
    }),
    ("container_network_transmit_bytes_total", "Bytes sent.", |i| i.sent_bytes as f64),
    ("container_network_transmit_packets_total", "Packets sent.", |i| i.sent_packets as f64),
    ("container_network_transmit_errors_total", "Errors while sending.", |i| i.sent_errors as f64),
    ("container_network_transmit_packets_dropped_total", "Packets dropped while sending.", |i| i.sent_drops as f64),
];
const DISKS: [Count<DiskIo>; 4] = [
    ("container_fs_reads_total", "Reads from a device.", |d| d.reads as f64),
    ("container_fs_reads_bytes_total", "Bytes read from a device.", |d| d.read_bytes as f64),
    ("container_fs_writes_total", "Writes to a device.", |d| d.writes as f64),
    ("container_fs_writes_bytes_total", "Bytes written to a device.", |d| d.written_bytes as f64),
];

fn add(scrape: &mut Scrape, labels: &[(&str, &str)], usage: &Usage, unix_ms: i64) {
    for (name, help, value) in COUNTERS {
        scrape.counter(name, help).sample_at(labels, value(usage), unix_ms);
    }
    for (name, help, value) in GAUGES {
        scrape.gauge(name, help).sample_at(labels, value(usage), unix_ms);
    }
}

pub fn scrape(node: &NodeUsage) -> Scrape {
    let (mut scrape, unix_ms) = (Scrape::default(), node.time_unix_ns / 1_000_000);
    scrape.gauge("machine_cpu_cores", "CPU cores of the machine.").value(node.cores);
    let total = node.memory_total_bytes as f64;
    scrape.gauge("machine_memory_bytes", "Memory of the machine.").value(total);
    let none = [("container", ""), ("id", "/"), ("image", ""), ("name", ""), ("namespace", ""), ("pod", "")];
    add(&mut scrape, &none, &node.usage, unix_ms);
    for pod in &node.pods {
        let (namespace, name) = (("namespace", pod.pod.namespace.as_str()), ("pod", pod.pod.name.as_str()));
        let id = ("id", pod.cgroup.as_str());
        let whole = [("container", ""), id, ("image", ""), ("name", ""), namespace, name];
        add(&mut scrape, &whole, &pod.usage, unix_ms);
        for interface in &pod.interfaces {
            let labels = [&whole[..], &[("interface", interface.name.as_str())]].concat();
            for (name, help, value) in NETWORK {
                scrape.counter(name, help).sample_at(&labels, value(interface), unix_ms);
            }
        }
        for container in &pod.containers {
            let labels = [
                ("container", container.name.as_str()),
                ("id", container.cgroup.as_str()),
                ("image", container.image.as_str()),
                ("name", container.id.as_str()),
                namespace,
                name,
            ];
            add(&mut scrape, &labels, &container.usage, unix_ms);
            for (device, io) in &container.disks {
                let labels = [&labels[..], &[("device", device.as_str())]].concat();
                for (name, help, value) in DISKS {
                    scrape.counter(name, help).sample_at(&labels, value(io), unix_ms);
                }
            }
            let help = "Bytes used in the container's writable layer.";
            scrape.gauge("container_fs_usage_bytes", help).sample_at(&labels, container.layer_bytes, unix_ms);
            let help = "When the container started, in seconds since 1970.";
            let started = container.started_unix_ns as f64 / 1e9;
            scrape.gauge("container_start_time_seconds", help).sample(&labels, started);
        }
    }
    scrape
}
