//! The requests of the claim for a pod's extended resources, and which container gets which of its devices. Pure.

use k8s_openapi::api::{
    core::v1::{Container, ContainerExtendedResourceRequest as Mapping, PodSpec},
    resource::v1::{DeviceRequest, ExactDeviceRequest},
};
use keelstone_machinery::quantity::Quantity;

/// One container's request for one resource.
struct Need<'p> {
    container: &'p str,
    /// Kubernetes' name for it, by the indexes of the container in the pod and of the resource in the container.
    request: String,
    count: i64,
    /// The container ends before the next one begins.
    is_passing: bool,
}

/// In the order in which the containers start.
fn needs<'p>(spec: &'p PodSpec, resource: &str) -> Vec<Need<'p>> {
    let inits = spec.init_containers.as_deref().unwrap_or_default();
    let need = |(index, container): (usize, &'p Container)| {
        let mut asked = container.resources.as_ref()?.requests.as_ref()?.iter().enumerate();
        let (request_index, (_, amount)) = asked.find(|(_, (name, _))| *name == resource)?;
        let count = Quantity::parse(&amount.0).ok()?.units();
        let is_passing = index < inits.len() && container.restart_policy.as_deref() != Some("Always");
        let request = format!("container-{index}-request-{request_index}");
        (count > 0).then_some(Need { container: &container.name, request, count, is_passing })
    };
    inits.iter().chain(&spec.containers).enumerate().filter_map(need).collect()
}

/// Some container of the pod asks for the resource.
pub fn is_asked_for(spec: &PodSpec, resource: &str) -> bool {
    !needs(spec, resource).is_empty()
}

/// The requests for resources, each of which comes with its class. A container that lasts has a request of its own. A passing
/// one borrows the devices of the containers that start after it; all passing ones share one request for the devices
/// that they then lack.
pub fn requests<'c>(
    spec: &PodSpec,
    served: impl Iterator<Item = (&'c String, &'c String)>,
) -> (Vec<DeviceRequest>, Vec<Mapping>) {
    let (mut requests, mut mappings) = (Vec::new(), Vec::new());
    for (resource, class) in served {
        let needs = needs(spec, resource);
        let mut map = |user: &Need, request: &str| {
            let (container_name, request_name) = (user.container.to_owned(), request.to_owned());
            mappings.push(Mapping { container_name, request_name, resource_name: resource.clone() });
        };
        for need in needs.iter().filter(|need| !need.is_passing) {
            requests.push(request(&need.request, class, need.count));
            map(need, &need.request);
        }
        let mut lacking = Vec::new();
        for (index, need) in needs.iter().enumerate().filter(|(_, need)| need.is_passing) {
            let mut lacks = need.count;
            for lender in needs[index..].iter().filter(|later| !later.is_passing) {
                if lacks > 0 {
                    map(need, &lender.request);
                    lacks -= lender.count;
                }
            }
            lacking.extend((lacks > 0).then_some((need, lacks)));
        }
        if let Some((neediest, lacks)) = lacking.iter().min_by_key(|(_, lacks)| -*lacks) {
            requests.push(request(&neediest.request, class, *lacks));
            lacking.iter().for_each(|(need, _)| map(need, &neediest.request));
        }
    }
    requests.sort_by(|a, b| a.name.cmp(&b.name));
    (requests, mappings)
}

fn request(name: &str, class: &str, count: i64) -> DeviceRequest {
    let exactly = ExactDeviceRequest {
        device_class_name: class.to_owned(),
        allocation_mode: Some("ExactCount".into()),
        count: Some(count),
        ..ExactDeviceRequest::default()
    };
    DeviceRequest { name: name.to_owned(), exactly: Some(exactly), first_available: None }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn asks(name: &str, count: u32) -> Value {
        json!({"name": name, "resources": {"requests": {"cpu": "1", "x.io/gpu": count.to_string()}}})
    }

    /// The requests with their counts, and the containers with their requests.
    fn planned(inits: &[Value], containers: &[Value]) -> [String; 2] {
        let spec = serde_json::from_value(json!({"initContainers": inits, "containers": containers})).unwrap();
        let (requests, mappings) = requests(&spec, [(&"x.io/gpu".to_owned(), &"gpu".to_owned())].into_iter());
        let counts =
            requests.iter().map(|one| format!("{}={}", one.name, one.exactly.as_ref().unwrap().count.unwrap()));
        let users = mappings.iter().map(|one| format!("{}:{}", one.container_name, one.request_name));
        [counts.collect::<Vec<_>>(), users.collect()].map(|all| all.join(" ").replace("container-", ""))
    }

    #[test]
    fn containers_that_run_together_share_nothing() {
        assert_eq!(
            planned(&[], &[asks("a", 1), asks("none", 0), asks("b", 2)]),
            ["0-request-1=1 2-request-1=2", "a:0-request-1 b:2-request-1"]
        );
    }

    #[test]
    fn init_containers_borrow_from_those_that_start_later() {
        assert_eq!(
            planned(&[asks("i", 1)], &[asks("a", 1), asks("b", 1)]),
            ["1-request-1=1 2-request-1=1", "a:1-request-1 b:2-request-1 i:1-request-1"]
        );
        let mut sidecar = asks("s", 1);
        sidecar["restartPolicy"] = "Always".into();
        // The sidecar runs beside j, so j lacks 2 and i lacks 1.
        assert_eq!(
            planned(&[asks("i", 3), sidecar, asks("j", 3)], &[asks("a", 1)]),
            [
                "1-request-1=1 2-request-1=2 3-request-1=1",
                "s:1-request-1 a:3-request-1 i:1-request-1 i:3-request-1 j:3-request-1 i:2-request-1 j:2-request-1"
            ]
        );
    }
}
