//! `/metrics/cadvisor`: under the names and labels that cAdvisor has given them. A pod as a whole has `container=""`.

use keelstone_metrics::Scrape;

use super::{details::NodeDetails, usage::Interface};
use crate::{
    cgroups::{
        details::{Details, Pressure},
        disks::DiskIo,
        usage::Usage,
    },
    disk::Disk,
};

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
const GAUGES: [Count<Usage>; 7] = [
    ("container_memory_usage_bytes", "Memory usage, including reclaimable memory.", |u| u.memory_bytes as f64),
    ("container_memory_working_set_bytes", "Memory working set.", |u| u.working_set_bytes as f64),
    ("container_memory_rss", "Anonymous memory (RSS).", |u| u.rss_bytes as f64),
    ("container_memory_cache", "Page cache memory.", |u| u.cache_bytes as f64),
    ("container_memory_swap", "Memory in swap.", |u| u.swap_bytes as f64),
    ("container_processes", "Processes and threads.", |u| u.processes as f64),
    ("container_threads", "Threads.", |u| u.processes as f64),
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
const DETAIL_COUNTERS: [Count<Details>; 4] = [
    ("container_cpu_user_seconds_total", "CPU time in user mode.", |d| d.cpu_user_ns as f64 / 1e9),
    ("container_cpu_system_seconds_total", "CPU time in the kernel.", |d| d.cpu_system_ns as f64 / 1e9),
    ("container_memory_failcnt", "Times that memory reached its limit.", |d| d.memory_limit_hits as f64),
    ("container_oom_events_total", "Processes killed for lack of memory.", |d| d.oom_kills as f64),
];
const DETAIL_GAUGES: [Count<Details>; 5] = [
    ("container_memory_max_usage_bytes", "The highest memory usage so far.", |d| d.memory_peak_bytes as f64),
    ("container_memory_mapped_file", "Memory of mapped files.", |d| d.mapped_file_bytes as f64),
    ("container_memory_total_active_file_bytes", "Page cache in recent use.", |d| d.active_file_bytes as f64),
    ("container_memory_total_inactive_file_bytes", "Page cache not in recent use.", |d| d.inactive_file_bytes as f64),
    ("container_threads_max", "The limit of threads; 0 for none.", |d| or_zero(d.threads_max)),
];
const SPEC: [Count<Details>; 5] = [
    ("container_spec_cpu_shares", "The CPU weight; 1024 for a core.", |d| d.cpu_shares as f64),
    ("container_spec_cpu_period", "The period of the CPU limit, in microseconds.", |d| d.cpu_period_us as f64),
    ("container_spec_memory_limit_bytes", "The memory limit; 0 for none.", |d| or_zero(d.memory_limit_bytes)),
    ("container_spec_memory_swap_limit_bytes", "The swap limit; 0 for none.", |d| or_zero(d.swap_limit_bytes)),
    ("container_spec_memory_reservation_limit_bytes", "Reserved memory.", |d| or_zero(d.memory_reservation_bytes)),
];
const FILE_SYSTEM: [Count<Disk>; 3] = [
    ("container_fs_limit_bytes", "The size of the file system.", |d| d.bytes as f64),
    ("container_fs_inodes_total", "The inodes of the file system.", |d| d.inodes as f64),
    ("container_fs_inodes_free", "The free inodes of the file system.", |d| d.inodes_free as f64),
];

fn or_zero(limit: Option<u64>) -> f64 {
    limit.unwrap_or(0) as f64
}

/// The samples of one cgroup.
struct Samples<'a> {
    scrape: &'a mut Scrape,
    labels: &'a [(&'a str, &'a str)],
    unix_ms: i64,
}

impl Samples<'_> {
    /// With `more` labels.
    fn counters<T>(&mut self, counts: &[Count<T>], of: &T, more: &[(&str, &str)]) {
        let labels = [self.labels, more].concat();
        for (name, help, value) in counts {
            self.scrape.counter(name, help).sample_at(&labels, value(of), self.unix_ms);
        }
    }

    fn gauges<T>(&mut self, counts: &[Count<T>], of: &T) {
        counts.iter().for_each(|(name, help, value)| self.gauge(name, help, value(of)));
    }

    fn gauge(&mut self, name: &'static str, help: &str, value: f64) {
        self.scrape.gauge(name, help).sample_at(self.labels, value, self.unix_ms);
    }

    fn cgroup(&mut self, started_unix_s: f64, usage: &Usage, details: Option<&Details>) {
        self.counters(&COUNTERS, usage, &[]);
        self.gauges(&GAUGES, usage);
        for (kind, count) in [("pgfault", usage.page_faults), ("pgmajfault", usage.major_page_faults)] {
            for scope in ["container", "hierarchy"] {
                let faults: Count<u64> = ("container_memory_failures_total", "Page faults.", |count| *count as f64);
                self.counters(&[faults], &count, &[("failure_type", kind), ("scope", scope)]);
            }
        }
        self.gauge(
            "container_last_seen",
            "When it was last measured, in seconds since 1970.",
            (self.unix_ms / 1000) as f64,
        );
        let help = "When the container started, in seconds since 1970.";
        self.scrape.gauge("container_start_time_seconds", help).sample(self.labels, started_unix_s);
        details.into_iter().for_each(|details| self.details(details));
    }

    fn details(&mut self, details: &Details) {
        self.counters(&DETAIL_COUNTERS, details, &[]);
        self.gauges(&DETAIL_GAUGES, details);
        for (name, help, value) in SPEC {
            self.scrape.gauge(name, help).sample(self.labels, value(details));
        }
        // Queries divide by it, so there is no sample without a limit.
        if let Some(quota_us) = details.cpu_quota_us {
            let help = "CPU time in each period, in microseconds.";
            self.scrape.gauge("container_spec_cpu_quota", help).sample(self.labels, quota_us);
        }
        for (pressure, some, full) in [
            (
                details.cpu_pressure,
                "container_pressure_cpu_waiting_seconds_total",
                "container_pressure_cpu_stalled_seconds_total",
            ),
            (
                details.memory_pressure,
                "container_pressure_memory_waiting_seconds_total",
                "container_pressure_memory_stalled_seconds_total",
            ),
            (
                details.io_pressure,
                "container_pressure_io_waiting_seconds_total",
                "container_pressure_io_stalled_seconds_total",
            ),
        ] {
            let counts: [Count<Pressure>; 2] = [
                (some, "Time in which some tasks waited.", |p| p.some.total_us as f64 / 1e6),
                (full, "Time in which all tasks waited.", |p| p.full.total_us as f64 / 1e6),
            ];
            pressure.iter().for_each(|pressure| self.counters(&counts, pressure, &[]));
        }
    }

    fn network(&mut self, interfaces: &[Interface]) {
        interfaces.iter().for_each(|interface| self.counters(&NETWORK, interface, &[("interface", &interface.name)]));
    }

    fn file_system(&mut self, disk: &Disk, used_bytes: u64) {
        self.gauges(&FILE_SYSTEM, disk);
        let help = "Bytes used in the container's writable layer, or on the node's disk.";
        self.gauge("container_fs_usage_bytes", help, used_bytes as f64);
    }
}

pub fn scrape(details: &NodeDetails) -> Scrape {
    let (node, mut all) = (&details.usage, Scrape::default());
    let (scrape, unix_ms) = (&mut all, node.time_unix_ns / 1_000_000);
    scrape.gauge("machine_cpu_cores", "CPU cores of the machine.").value(node.cores);
    scrape.gauge("machine_memory_bytes", "Memory of the machine.").value(node.memory_total_bytes as f64);
    let labels = &[("container", ""), ("id", "/"), ("image", ""), ("name", ""), ("namespace", ""), ("pod", "")];
    let mut samples = Samples { scrape, labels, unix_ms };
    samples.cgroup(node.booted_unix_s as f64, &node.usage, Some(&details.node));
    samples.network(&details.interfaces);
    samples.file_system(&details.own_disk, details.own_disk.used().bytes);
    for pod in &node.pods {
        let (namespace, name) = (("namespace", pod.pod.namespace.as_str()), ("pod", pod.pod.name.as_str()));
        let labels = &[("container", ""), ("id", pod.cgroup.as_str()), ("image", ""), ("name", ""), namespace, name];
        let mut samples = Samples { scrape, labels, unix_ms };
        samples.cgroup(pod.started_unix_ns as f64 / 1e9, &pod.usage, details.cgroups.get(&pod.cgroup));
        samples.network(&pod.interfaces);
        for container in &pod.containers {
            let labels = &[
                ("container", container.name.as_str()),
                ("id", container.cgroup.as_str()),
                ("image", container.image.as_str()),
                ("name", container.id.as_str()),
                namespace,
                name,
            ];
            let mut samples = Samples { scrape, labels, unix_ms };
            let started_unix_s = container.started_unix_ns as f64 / 1e9;
            samples.cgroup(started_unix_s, &container.usage, details.cgroups.get(&container.cgroup));
            container.disks.iter().for_each(|(device, io)| samples.counters(&DISKS, io, &[("device", device)]));
            samples.file_system(&details.image_disk, container.layer.bytes);
        }
    }
    all
}
