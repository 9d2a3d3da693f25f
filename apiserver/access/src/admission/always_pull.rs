//! AlwaysPullImages: the registry is asked at each start of a container, so a pod gets a private image only with
//! credentials that are valid now.

use keelstone_machinery::status::ApiResult;
use serde_json::{Value, json};

use super::{Operation, Request};
use crate::authz::node::references::items;

const LISTS: [&str; 3] = ["/spec/initContainers", "/spec/containers", "/spec/ephemeralContainers"];
const EPHEMERAL: &str = LISTS[2];

/// The pull policies that this write must set, each as a pointer to its object and the name of its field.
fn policies(request: &Request, pod: &Value, old: Option<&Value>) -> Vec<(String, &'static str)> {
    let is_write = matches!(request.operation, Operation::Create | Operation::Update);
    if !is_write || !request.group.is_empty() || request.resource != "pods" {
        return Vec::new();
    }
    let containers = |list: &'static str, from: usize| {
        (from..items(pod, list).count()).map(move |at| (format!("{list}/{at}"), "imagePullPolicy"))
    };
    let has_new_image = |old: &Value| images(pod).any(|image| images(old).all(|known| known != image));
    match (request.subresource.as_str(), old) {
        // Such a container can only be appended.
        ("ephemeralcontainers", Some(old)) => containers(EPHEMERAL, items(old, EPHEMERAL).count()).collect(),
        // A pod from before the plugin can still get labels and lose finalizers.
        ("", old) if old.is_none_or(has_new_image) => {
            let volumes = items(pod, "/spec/volumes").enumerate().filter(|(_, volume)| volume["image"].is_object());
            let volumes = volumes.map(|(at, _)| (format!("/spec/volumes/{at}/image"), "pullPolicy"));
            LISTS.into_iter().flat_map(|list| containers(list, 0)).chain(volumes).collect()
        }
        _ => Vec::new(),
    }
}

fn images(pod: &Value) -> impl Iterator<Item = &Value> {
    LISTS.into_iter().flat_map(|list| items(pod, list)).map(|container| &container["image"])
}

pub(super) fn set(request: &Request, pod: &mut Value, old: Option<&Value>) {
    for (place, field) in policies(request, pod, old) {
        if let Some(owner) = pod.pointer_mut(&place).and_then(Value::as_object_mut) {
            owner.insert(field.into(), json!("Always"));
        }
    }
}

/// A webhook or a policy may have changed what [`set`] has set.
pub(super) fn check(request: &Request, pod: &Value, old: Option<&Value>) -> ApiResult<()> {
    for (place, field) in policies(request, pod, old) {
        let policy = pod.pointer(&place).map_or(&Value::Null, |owner| &owner[field]);
        if policy != "Always" {
            let step =
                |part: &str| if part.parse::<usize>().is_ok() { format!("[{part}]") } else { format!(".{part}") };
            let path: String = place.split('/').skip(2).map(step).collect();
            let said = format!("spec{path}.{field}: Unsupported value: {policy}: supported values: \"Always\"");
            return Err(request.forbidden(&said));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{super::testing::request, *};

    fn pod(policy: &str) -> Value {
        let containers = json!([{"image": "a", "imagePullPolicy": policy}]);
        let volumes = json!([{"emptyDir": {}}, {"image": {"pullPolicy": policy}}]);
        json!({"spec": {"initContainers": containers, "containers": containers, "volumes": volumes}})
    }

    fn updated(subresource: &str, mut new: Value, old: &Value) -> Value {
        let update = Request { operation: Operation::Update, subresource: subresource.into(), ..request("pods", "p") };
        set(&update, &mut new, Some(old));
        check(&update, &new, Some(old)).unwrap();
        new
    }

    #[test]
    fn a_new_pod_pulls_all_its_images() {
        let (create, mut new) = (request("pods", "p"), pod("Never"));
        set(&request("podtemplates", "p"), &mut new, None);
        assert_eq!(new, pod("Never"));
        set(&create, &mut new, None);
        assert_eq!(new, pod("Always"));
        new["spec"]["volumes"][1]["image"]["pullPolicy"] = json!("Never");
        let said = check(&create, &new, None).unwrap_err().message;
        assert!(said.contains(r#"forbidden: spec.volumes[1].image.pullPolicy: Unsupported value: "Never""#), "{said}");
    }

    #[test]
    fn an_older_pod_is_left_alone_until_it_gets_a_new_image() {
        let (old, mut new) = (pod("Never"), pod("Never"));
        assert_eq!(updated("", new.clone(), &old), old);
        new["spec"]["containers"][0]["image"] = json!("b");
        assert_eq!(updated("status", new.clone(), &old), new);
        assert_eq!(updated("", new, &old)["spec"]["containers"][0]["imagePullPolicy"], "Always");

        let mut debugged = old.clone();
        debugged["spec"]["ephemeralContainers"] = old["spec"]["containers"].clone();
        let spec = updated("ephemeralcontainers", debugged, &old)["spec"].take();
        let policy = |list: &str| spec[list][0]["imagePullPolicy"].as_str();
        assert_eq!([policy("containers"), policy("ephemeralContainers")], [Some("Never"), Some("Always")]);
    }
}
