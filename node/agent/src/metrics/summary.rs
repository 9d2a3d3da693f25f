//! `/stats/summary`: the kubelet's JSON of the same numbers. Pure.

use std::{collections::BTreeMap, sync::Arc};

use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::{
    details::NodeDetails,
    files::PodFiles,
    usage::{ContainerUsage, Interface, PodUsage},
};
use crate::{
    cgroups::{
        details::{Details, Pressure, Stall},
        usage::Usage,
    },
    csi::Mounted,
    disk::{Disk, Size},
};

const NS_PER_S: i64 = 1_000_000_000;
/// The interface that CNI plugins give a pod.
const POD_INTERFACE: &str = "eth0";

fn time(unix_s: i64) -> String {
    Timestamp::from_second(unix_s).unwrap_or_default().to_string()
}

/// The object without its null fields: a kubelet leaves out what it does not know.
fn known(mut object: Value) -> Value {
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|_, value| !value.is_null());
    }
    object
}

fn psi(pressure: Option<Pressure>) -> Option<Value> {
    // A kubelet passes the kernel's microseconds on as they are.
    let stall = |stall: Stall| {
        let [avg10, avg60, avg300] = stall.averages;
        json!({"total": stall.total_us, "avg10": avg10, "avg60": avg60, "avg300": avg300})
    };
    pressure.map(|pressure| json!({"some": stall(pressure.some), "full": stall(pressure.full)}))
}

/// The fields that the node, pods and containers have in common.
fn resources(started_unix_s: i64, usage: &Usage, details: Option<&Details>, at: &str) -> Value {
    let none = Details::default();
    let details = details.unwrap_or(&none);
    let left = |limit: Option<u64>, used: u64| limit.map(|limit| limit.saturating_sub(used));
    known(json!({
        "startTime": time(started_unix_s),
        "cpu": known(json!({
            "time": at, "usageCoreNanoSeconds": usage.cpu_ns, "usageNanoCores": usage.cpu_nano_cores,
            "psi": psi(details.cpu_pressure),
        })),
        "memory": known(json!({
            "time": at, "usageBytes": usage.memory_bytes, "workingSetBytes": usage.working_set_bytes,
            "availableBytes": left(details.memory_limit_bytes, usage.working_set_bytes), "rssBytes": usage.rss_bytes,
            "pageFaults": usage.page_faults, "majorPageFaults": usage.major_page_faults,
            "psi": psi(details.memory_pressure),
        })),
        "swap": known(json!({
            "time": at, "swapUsageBytes": usage.swap_bytes,
            "swapAvailableBytes": left(details.swap_limit_bytes, usage.swap_bytes),
        })),
        "io": psi(details.io_pressure).map(|psi| json!({"time": at, "psi": psi})),
    }))
}

fn file_system(disk: &Disk, used: Size, at: &str) -> Value {
    json!({
        "time": at, "capacityBytes": disk.bytes, "availableBytes": disk.bytes_free, "usedBytes": used.bytes,
        "inodes": disk.inodes, "inodesFree": disk.inodes_free, "inodesUsed": used.inodes,
    })
}

/// The figures of the interface `main`, or else of the first one, with a list of all.
fn network(interfaces: &[Interface], main: Option<&str>, at: &str) -> Option<Value> {
    let figures = |interface: &Interface| {
        json!({
            "name": interface.name, "rxBytes": interface.received_bytes, "rxErrors": interface.received_errors,
            "txBytes": interface.sent_bytes, "txErrors": interface.sent_errors,
        })
    };
    let main = interfaces.iter().find(|interface| Some(interface.name.as_str()) == main);
    let mut network = figures(main.or(interfaces.first())?);
    network["time"] = json!(at);
    network["interfaces"] = interfaces.iter().map(figures).collect();
    Some(network)
}

fn container(node: &NodeDetails, container: &ContainerUsage, at: &str) -> Value {
    let details = node.cgroups.get(&container.cgroup);
    let mut shown = resources(container.started_unix_ns / NS_PER_S, &container.usage, details, at);
    shown["name"] = json!(container.name);
    shown
}

fn volumes(pod: &PodUsage, files: Option<&PodFiles>, of_drivers: &[Mounted], at: &str) -> Vec<Value> {
    let volume = |mut shown: Value, name: &str, claim: &Option<String>| {
        shown["name"] = json!(name);
        shown["pvcRef"] = json!(claim.as_ref().map(|claim| json!({"name": claim, "namespace": pod.pod.namespace})));
        known(shown)
    };
    let mut all = Vec::new();
    if let Some(files) = files {
        for own in &files.volumes {
            let shown = file_system(&own.disk, own.used, &time(files.time_unix_s));
            all.push(volume(shown, &own.place.volume, &own.place.claim));
        }
    }
    for mounted in of_drivers.iter().filter(|mounted| mounted.pod == pod.pod.uid) {
        all.extend(
            mounted.usage.map(|disk| volume(file_system(&disk, disk.used(), at), &mounted.name, &mounted.claim)),
        );
    }
    all
}

fn pod(node: &NodeDetails, pod: &PodUsage, files: Option<&PodFiles>, of_drivers: &[Mounted], at: &str) -> Value {
    let on_own_disk = |used: Size, files: &PodFiles| file_system(&node.own_disk, used, &time(files.time_unix_s));
    let containers = pod.containers.iter().map(|usage| {
        let mut shown = container(node, usage, at);
        shown["rootfs"] = file_system(&node.image_disk, usage.layer, at);
        shown["logs"] = json!(files.and_then(|files| Some(on_own_disk(*files.logs.get(&usage.name)?, files))));
        known(shown)
    });
    let mut shown = resources(pod.started_unix_ns / NS_PER_S, &pod.usage, node.cgroups.get(&pod.cgroup), at);
    shown["podRef"] = json!({"name": pod.pod.name, "namespace": pod.pod.namespace, "uid": pod.pod.uid});
    shown["containers"] = containers.collect();
    shown["process_stats"] = json!({"process_count": pod.usage.processes});
    shown["network"] = json!(network(&pod.interfaces, Some(POD_INTERFACE), at));
    shown["volume"] = json!(Some(volumes(pod, files, of_drivers, at)).filter(|all| !all.is_empty()));
    shown["ephemeral-storage"] = json!(files.map(|files| on_own_disk(files.ephemeral(pod), files)));
    known(shown)
}

/// `files` are by the pod's uid.
pub fn of(name: &str, node: &NodeDetails, files: &BTreeMap<String, Arc<PodFiles>>, of_drivers: &[Mounted]) -> Value {
    let (usage, at) = (&node.usage, &time(node.usage.time_unix_ns / NS_PER_S));
    let [own, of_images] = [node.own_disk, node.image_disk].map(|disk| file_system(&disk, disk.used(), at));
    let mut shown = resources(usage.booted_unix_s, &usage.usage, Some(&node.node), at);
    shown["nodeName"] = json!(name);
    let taken_bytes = usage.usage.working_set_bytes.saturating_add(usage.huge_pages_bytes);
    shown["memory"]["availableBytes"] = json!(usage.memory_total_bytes.saturating_sub(taken_bytes));
    shown["swap"]["swapAvailableBytes"] = json!(usage.swap_free_bytes);
    shown["systemContainers"] = usage.system.iter().map(|system| container(node, system, at)).collect();
    shown["network"] = json!(network(&node.interfaces, node.uplink.as_deref(), at));
    shown["fs"] = own;
    shown["runtime"] = json!({"imageFs": of_images, "containerFs": of_images});
    shown["rlimit"] = json!({"time": at, "maxpid": node.processes.max, "curproc": node.processes.count});
    let pods =
        usage.pods.iter().map(|usage| pod(node, usage, files.get(&usage.pod.uid).map(Arc::as_ref), of_drivers, at));
    json!({"node": known(shown), "pods": pods.collect::<Vec<_>>()})
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::metrics::usage::NodeUsage;

    #[test]
    fn huge_pages_are_not_available_memory() {
        let usage = Usage { working_set_bytes: 30, ..Usage::default() };
        let usage =
            Arc::new(NodeUsage { usage, memory_total_bytes: 100, huge_pages_bytes: 20, ..NodeUsage::default() });
        let summary = of("n1", &NodeDetails { usage, ..NodeDetails::default() }, &BTreeMap::new(), &[]);
        assert_eq!(summary["node"]["memory"]["availableBytes"], 50);
    }

    proptest! {
        #[test]
        fn what_is_unknown_is_left_out_and_what_is_known_adds_up(
            limit in prop::option::of(any::<u64>()),
            [working_set_bytes, layer_bytes, log_bytes] in any::<[u64; 3]>(),
            [has_files, has_pressure] in any::<[bool; 2]>(),
        ) {
            let (usage, size) = (Usage { working_set_bytes, ..Usage::default() }, |bytes| Size { bytes, inodes: 1 });
            let (name, cgroup, layer) = ("c".to_owned(), "/c".to_owned(), size(layer_bytes));
            let containers = vec![ContainerUsage { name, cgroup, usage, layer, ..ContainerUsage::default() }];
            let interfaces = ["tunl0", "eth0"].map(|name| Interface { name: name.into(), ..Interface::default() });
            let pods = vec![PodUsage { containers, interfaces: interfaces.into(), ..PodUsage::default() }];
            let io_pressure = has_pressure.then(Pressure::default);
            let details = Details { memory_limit_bytes: limit, io_pressure, ..Details::default() };
            let node = NodeDetails {
                usage: Arc::new(NodeUsage { pods, ..NodeUsage::default() }),
                cgroups: [("/c".into(), details)].into(),
                ..NodeDetails::default()
            };
            let files = PodFiles { logs: [("c".into(), size(log_bytes))].into(), ..PodFiles::default() };
            let files = BTreeMap::from_iter(has_files.then(|| (String::new(), Arc::new(files))));
            let summary = of("n1", &node, &files, &[]);
            prop_assert!(!summary.to_string().contains("null"), "{}", summary);
            let (pod, container) = (&summary["pods"][0], &summary["pods"][0]["containers"][0]);
            let available = limit.map(|limit| limit.saturating_sub(working_set_bytes));
            prop_assert_eq!(container["memory"]["availableBytes"].as_u64(), available);
            prop_assert_eq!(container["io"]["psi"]["some"]["total"].is_u64(), has_pressure);
            let written = has_files.then(|| layer_bytes.saturating_add(log_bytes));
            prop_assert_eq!(pod["ephemeral-storage"]["usedBytes"].as_u64(), written);
            prop_assert_eq!(&pod["network"]["name"], "eth0");
        }
    }
}
