//! What only collectors need in addition to a measurement. It is read at their first request, so that a node that
//! nobody scrapes does not pay for it.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    machine::{self, Processes},
    usage::{Interface, NodeUsage, interfaces},
};
use crate::{
    agent::Shared,
    cgroups::details::{self, Details},
    disk::Disk,
};

/// The node's ends of containers' links, which cAdvisor leaves out too.
const OF_CONTAINERS: [&str; 3] = ["veth", "docker", "nerdctl"];

#[derive(Debug, Default)]
pub struct NodeDetails {
    pub usage: Arc<NodeUsage>,
    pub node: Details,
    /// Of pods, containers and system containers, by path.
    pub cgroups: BTreeMap<String, Details>,
    pub interfaces: Vec<Interface>,
    /// The interface of the default route.
    pub uplink: Option<String>,
    pub processes: Processes,
    pub own_disk: Disk,
    pub image_disk: Disk,
}

impl NodeDetails {
    pub async fn measure(shared: &Shared, usage: Arc<NodeUsage>) -> Self {
        let ([own_disk, image_disk], env) = (machine::disks(shared).await, shared.env.clone());
        let read = move || {
            let containers = usage.pods.iter().flat_map(|pod| &pod.containers).chain(&usage.system);
            let paths = usage.pods.iter().map(|pod| &pod.cgroup).chain(containers.map(|c| &c.cgroup));
            let cgroups = paths.filter(|path| !path.is_empty()).map(|path| (path.clone(), details::of(path))).collect();
            let mut interfaces = interfaces(&machine::read(&env, "/proc/net/dev"));
            interfaces.retain(|interface| !OF_CONTAINERS.iter().any(|prefix| interface.name.starts_with(prefix)));
            let (uplink, processes) = (uplink(&machine::read(&env, "/proc/net/route")), Processes::read(&env));
            let node = details::of(&usage.cgroup);
            Self { usage, node, cgroups, interfaces, uplink, processes, own_disk, image_disk }
        };
        shared.env.offload(read).await
    }
}

/// A line of the table has the interface first, and the mask of the destination in its eighth column.
fn uplink(routes: &str) -> Option<String> {
    let is_default = |line: &&str| line.split_whitespace().nth(7) == Some("00000000");
    routes.lines().find(is_default)?.split_whitespace().next().map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_uplink_has_the_default_route() {
        let routes = "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\n\
                      tun0\t00000000\t0100080A\t0003\t0\t0\t0\t00000080\n\
                      ens3\t00000000\t010200C0\t0003\t0\t0\t0\t00000000\n";
        assert_eq!([uplink(routes), uplink("")], [Some("ens3".into()), None]);
    }
}
