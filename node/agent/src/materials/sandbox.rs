//! The sandbox that the containers of a pod share.

use k8s_openapi::api::core::v1::{Container, ContainerPort, Pod};
use keelstone_client::Object;

use super::{MaterialError, names::PodNames, resolver, security};
use crate::{
    agent::Shared,
    cgroups::PodCgroup,
    runtime::{PodIdentity, PortMapping, SandboxSpec},
};

/// The spec of a pod's sandbox. What its owner should know of its DNS becomes an event.
///
/// # Errors
/// If the pod's host name cannot be one.
pub fn sandbox_spec(shared: &Shared, pod: &Pod, attempt: u32) -> Result<SandboxSpec, MaterialError> {
    let config = &shared.config;
    let spec = pod.spec.clone().unwrap_or_default();
    let (resolver, warnings) = match shared.runtime.has_files() {
        true => resolver::of_pod(config, pod, resolver::of_machine(&shared.env, config)),
        false => Default::default(),
    };
    let security = security::of_pod(pod);
    for (reason, message) in warnings {
        shared.events.warning(pod, reason, message);
    }
    Ok(SandboxSpec {
        pod: PodIdentity { uid: pod.uid().into(), namespace: pod.namespace().into(), name: pod.name().into() },
        attempt,
        hostname: PodNames::of(pod, &config.cluster_domain).of_machine(pod)?,
        host_network: spec.host_network.unwrap_or(false),
        host_pid: spec.host_pid.unwrap_or(false),
        host_ipc: spec.host_ipc.unwrap_or(false),
        own_users: spec.host_users == Some(false),
        share_process_namespace: spec.share_process_namespace.unwrap_or(false),
        privileged: spec.init_containers.iter().flatten().chain(&spec.containers).any(is_privileged),
        dns_servers: resolver.servers,
        dns_searches: resolver.searches,
        dns_options: resolver.options,
        sysctls: security.sysctls.unwrap_or_default().into_iter().map(|s| (s.name, s.value)).collect(),
        labels: pod.metadata.labels.clone().unwrap_or_default(),
        annotations: pod.metadata.annotations.clone().unwrap_or_default(),
        log_dir: shared.logs.of_pod(pod),
        port_mappings: port_mappings(&spec.containers),
        cgroup: PodCgroup::of(pod),
        se_linux: security.se_linux_options,
        handler: String::new(),
    })
}

fn is_privileged(container: &Container) -> bool {
    container.security_context.as_ref().and_then(|s| s.privileged).unwrap_or(false)
}

fn port_mappings(containers: &[Container]) -> Vec<PortMapping> {
    let ports = containers.iter().flat_map(|c| c.ports.iter().flatten());
    let mapping = |port: &ContainerPort| {
        Some(PortMapping {
            protocol: port.protocol.clone().unwrap_or_else(|| "TCP".into()),
            container_port: u16::try_from(port.container_port).ok()?,
            host_port: u16::try_from(port.host_port?).ok().filter(|p| *p != 0)?,
            host_ip: port.host_ip.clone().unwrap_or_default(),
        })
    };
    ports.filter_map(mapping).collect()
}
