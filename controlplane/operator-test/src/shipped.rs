//! Adapts the manifests that an operator ships with to a cluster in which the test runs the operator's process.

use std::collections::BTreeSet;

use keelstone_machinery::meta;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The hollow node of the operator's pods.
pub const NODE: &str = "operator";
/// Charts have objects of these groups, whose controllers and definitions are installed separately.
const OPTIONAL_GROUPS: [&str; 2] = ["cert-manager.io", "monitoring.coreos.com"];
/// The volumes whose files come from the API. All others start empty.
pub const FILE_SOURCES: [&str; 4] = ["configMap", "secret", "projected", "downwardAPI"];

/// The operator's Deployment.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Shipped {
    pub namespace: String,
    pub name: String,
    /// Its pods' spec, which has only the operator's container.
    pub pod: Value,
}

impl Shipped {
    /// Makes the Deployment `name` run on [`NODE`], and removes the webhooks that its pods do not serve.
    pub fn adopt(
        manifests: &mut Vec<Value>,
        name: &str,
        container: Option<&str>,
        skipped: &mut Vec<String>,
    ) -> Result<Self, String> {
        let names = deployments(manifests).join(", ");
        let deployment = manifests.iter_mut().find(|object| is_deployment(object) && meta::name(object) == name);
        let deployment = deployment.ok_or_else(|| {
            format!("operator.deployment: the manifests have no Deployment {name}; they have [{names}]")
        })?;
        let template = deployment["spec"]["template"].clone();
        let shipped = Self {
            namespace: namespace(deployment).into(),
            name: name.into(),
            pod: pod_spec(&template, container, skipped)?,
        };
        deployment["spec"]["template"]["spec"] = shipped.pod.clone();
        shipped.remove_foreign_webhooks(manifests, &template, skipped);
        add_namespaces(manifests);
        Ok(shipped)
    }

    pub fn container(&self) -> &Value {
        &self.pod["containers"][0]
    }

    pub fn service_account(&self) -> String {
        let name = self.pod["serviceAccountName"].as_str().or(self.pod["serviceAccount"].as_str());
        format!("{}/{}", self.namespace, name.filter(|name| !name.is_empty()).unwrap_or("default"))
    }

    pub fn listens_on(&self, port: u16) -> bool {
        items(&self.container()["ports"]).any(|own| own["containerPort"] == port)
    }

    /// The pods of other Deployments only pretend to run, so their webhooks would refuse every request.
    fn remove_foreign_webhooks(&self, manifests: &mut [Value], template: &Value, skipped: &mut Vec<String>) {
        let selects = |service: &&Value| {
            let selector = service["spec"]["selector"].as_object();
            meta::kind(service) == "Service"
                && namespace(service) == self.namespace
                && selector
                    .is_some_and(|all| all.iter().all(|(key, value)| meta::label(template, key) == value.as_str()))
        };
        let own: BTreeSet<String> =
            manifests.iter().filter(selects).map(|service| meta::name(service).into()).collect();
        let is_own = |service: &Value| {
            service["namespace"] == *self.namespace && service["name"].as_str().is_some_and(|name| own.contains(name))
        };
        for hooks in manifests.iter_mut().filter_map(|object| object.get_mut("webhooks")?.as_array_mut()) {
            let foreign = hooks.extract_if(.., |hook| !is_own(&hook["clientConfig"]["service"]));
            skipped
                .extend(foreign.map(|hook| format!("the webhook {}: {} does not serve it", hook["name"], self.name)));
        }
    }
}

/// The template's spec with one container, and without what only a real node provides.
fn pod_spec(template: &Value, wanted: Option<&str>, skipped: &mut Vec<String>) -> Result<Value, String> {
    let spec = &template["spec"];
    let named = |name: &str| items(&spec["containers"]).find(|container| container["name"] == name);
    let container = match wanted.or(meta::annotation(template, "kubectl.kubernetes.io/default-container")) {
        Some(name) => {
            named(name).ok_or_else(|| format!("operator.container: the Deployment has no container {name}"))?
        }
        // Older kubebuilder projects list a proxy first.
        None => named("manager").or(spec["containers"].get(0)).ok_or("the Deployment has no container")?,
    };
    let others = items(&spec["initContainers"]).chain(items(&spec["containers"])).filter(|other| *other != container);
    skipped.extend(others.map(|other| format!("the container {}: only {} runs", other["name"], container["name"])));
    let volume = |volume: &Value| match FILE_SOURCES.iter().any(|source| volume[source].is_object()) {
        true => volume.clone(),
        false => json!({"name": volume["name"], "emptyDir": {}}),
    };
    let mut pod = json!({
        "nodeName": NODE,
        // The proxy decides who the operator is.
        "automountServiceAccountToken": false,
        "containers": [container],
        "volumes": items(&spec["volumes"]).map(volume).collect::<Vec<_>>(),
    });
    // Pod Security admission reads the security context.
    for field in
        ["serviceAccount", "serviceAccountName", "securityContext"].into_iter().filter(|at| !spec[at].is_null())
    {
        pod[field] = spec[field].clone();
    }
    Ok(pod)
}

/// `helm template` prints no Namespace.
fn add_namespaces(manifests: &mut Vec<Value>) {
    let mut used: BTreeSet<String> = manifests.iter().map(|object| namespace(object).into()).collect();
    used.retain(|name| !manifests.iter().any(|object| meta::kind(object) == "Namespace" && meta::name(object) == name));
    used.retain(|name| name != "default" && !name.starts_with("kube-"));
    manifests.extend(
        used.into_iter().map(|name| json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})),
    );
}

/// Removes what an installation does not apply or the operator does not need, and says what that was.
pub fn remove_unneeded(manifests: &mut Vec<Value>) -> Vec<String> {
    let all = manifests.clone();
    let why = |object: &Value| {
        let group = meta::gvk(object).group;
        if meta::annotation(object, "helm.sh/hook").is_some_and(|when| !when.contains("-install")) {
            return Some("it is a Helm hook that an installation does not run".to_owned());
        }
        let is_optional = OPTIONAL_GROUPS.contains(&group.as_str()) && !is_certificate(object);
        (is_optional && !is_defined(&all, object)).then(|| format!("the manifests do not define {group}"))
    };
    manifests.retain(|object| why(object).is_none());
    all.iter()
        .filter_map(|object| Some(format!("{} {}: {}", meta::kind(object), meta::name(object), why(object)?)))
        .collect()
}

/// Whether the manifests have the definition of this custom object.
pub fn is_defined(manifests: &[Value], object: &Value) -> bool {
    definition(manifests, object).is_some()
}

pub fn definition<'a>(manifests: &'a [Value], object: &Value) -> Option<&'a Value> {
    let group = meta::gvk(object).group;
    manifests.iter().find(|one| one["spec"]["group"] == *group && one["spec"]["names"]["kind"] == meta::kind(object))
}

pub fn is_certificate(object: &Value) -> bool {
    meta::kind(object) == "Certificate" && meta::gvk(object).group == "cert-manager.io"
}

/// Whether this is the operator's Deployment or one of its pods.
pub fn is_operator(object: &Value) -> bool {
    [&object["spec"], &object["spec"]["template"]["spec"]].iter().any(|spec| spec["nodeName"] == NODE)
}

pub fn deployments(manifests: &[Value]) -> Vec<&str> {
    manifests.iter().filter(|object| is_deployment(object)).map(meta::name).collect()
}

fn is_deployment(object: &Value) -> bool {
    meta::kind(object) == "Deployment" && meta::api_version(object) == "apps/v1"
}

fn namespace(object: &Value) -> &str {
    Some(meta::namespace(object)).filter(|name| !name.is_empty()).unwrap_or("default")
}

pub fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHART: &str = "
apiVersion: apps/v1
kind: Deployment
metadata: {name: shop, namespace: system}
spec:
  template:
    metadata: {labels: {app: shop}}
    spec:
      serviceAccountName: robot
      nodeSelector: {disk: fast}
      containers: [{name: proxy}, {name: manager}]
      volumes: [{name: a, hostPath: {path: /}}, {name: b, secret: {secretName: b}}]
---
{apiVersion: v1, kind: Service, metadata: {name: own, namespace: system}, spec: {selector: {app: shop}}}
---
{apiVersion: v1, kind: Service, metadata: {name: other, namespace: system}, spec: {selector: {app: other}}}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: hooks}
webhooks:
- {name: own, clientConfig: {service: {namespace: system, name: own}}}
- {name: other, clientConfig: {service: {namespace: system, name: other}}}
---
{apiVersion: cert-manager.io/v1, kind: Issuer, metadata: {name: self}}
---
{apiVersion: cert-manager.io/v1, kind: Certificate, metadata: {name: serving}}
---
{apiVersion: batch/v1, kind: Job, metadata: {name: cleanup, annotations: {helm.sh/hook: pre-delete}}}
---
{apiVersion: v1, kind: Secret, metadata: {name: b, annotations: {helm.sh/hook: 'pre-install,pre-upgrade'}}}
";

    #[test]
    fn a_chart_keeps_what_the_operator_needs_and_the_rest_is_named() {
        let mut manifests = keelstone_machinery::codec::decode_manifests(CHART.as_bytes()).unwrap();
        let mut skipped = remove_unneeded(&mut manifests);
        let shipped = Shipped::adopt(&mut manifests, "shop", None, &mut skipped).unwrap();
        let expected = [
            "Issuer self: the manifests do not define cert-manager.io",
            "Job cleanup: it is a Helm hook that an installation does not run",
            r#"the container "proxy": only "manager" runs"#,
            r#"the webhook "other": shop does not serve it"#,
        ];
        assert_eq!(skipped, expected);
        let names: Vec<_> = manifests.iter().map(meta::name).collect();
        assert_eq!(names, ["shop", "own", "other", "hooks", "serving", "b", "system"]);
        assert!(is_operator(&manifests[0]) && shipped.pod["nodeSelector"].is_null());
        assert_eq!(shipped.pod["volumes"][0], json!({"name": "a", "emptyDir": {}}));
        assert_eq!(shipped.service_account(), "system/robot");
    }
}
