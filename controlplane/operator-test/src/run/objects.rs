//! Applies, patches and deletes the user's objects.

use http::Method;
use keelstone_client::{ClientError, ClientResult};
use keelstone_machinery::{gvk::GroupResource, meta, percent, status::ApiStatus};
use keelstone_runtime::claims::NODE_FOLDERS;
use serde_json::{Value, json};

use super::Run;
use crate::{
    constants::POLL_INTERVAL,
    recording::key,
    shipped::{is_certificate, is_defined, is_operator},
    spec::Action,
};

/// controller-runtime's default.
const WEBHOOK_PORT: u16 = 9443;
const AGGREGATED: &str = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";

pub fn describe(action: Action, object: &Value) -> String {
    format!("{} {} {}", format!("{action:?}").to_lowercase(), meta::kind(object), meta::name(object))
}

impl Run {
    /// Applies the manifests, with the calls of their webhooks directed to the operator's process.
    pub async fn install(&self) -> Result<(), String> {
        let mut manifests = self.job.spec.manifests.clone();
        manifests.sort_by_key(|object| match meta::kind(object) {
            "Namespace" | "CustomResourceDefinition" => 0,
            // Nobody answers them yet.
            "MutatingWebhookConfiguration" | "ValidatingWebhookConfiguration" => 2,
            _ => 1,
        });
        for mut object in manifests {
            let failure = format!("manifests: {}", describe(Action::Apply, &object));
            if is_certificate(&object) && !is_defined(&self.job.spec.manifests, &object) {
                object = self.cluster.ca.secret_for(&object).map_err(|error| format!("{failure}: {error}"))?;
            } else if is_operator(&object) {
                object["spec"]["replicas"] = self.pod_count().into();
            }
            self.direct_webhooks(&mut object);
            self.act_with_retries(Action::Apply, &object).await.map_err(|error| format!("{failure}: {error}"))?;
        }
        Ok(())
    }

    /// Lets the class `local` bind claims on the hollow nodes, which have no folders.
    pub async fn offer_volumes(&self) -> Result<(), String> {
        for number in 0..self.job.spec.nodes {
            let metadata = json!({"name": format!("hollow-{number}"), "annotations": {NODE_FOLDERS: "/volumes"}});
            let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": metadata});
            self.act_with_retries(Action::Patch, &node).await.map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    /// Returns the object's key. A webhook may be down, and the object or its definition may be still to come.
    pub async fn act_with_retries(&self, action: Action, object: &Value) -> ClientResult<String> {
        let deadline = self.journal().clock.now() + self.job.spec.timeout;
        let is_in_time = || self.journal().clock.now() < deadline;
        loop {
            match self.act(action, object).await {
                Err(error) if (error.code() >= 500 || error.is_not_found()) && is_in_time() => self.heal(),
                result => return result,
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// With a Deployment, calls take their real way through its Service, and only cert-manager's part is missing.
    fn direct_webhooks(&self, object: &mut Value) {
        let wants_ca = meta::annotations(object).any(|(key, _)| key.starts_with("cert-manager.io/inject-ca-from"));
        let hooks: Vec<_> = match meta::kind(object) {
            "CustomResourceDefinition" => object.pointer_mut("/spec/conversion/webhook").into_iter().collect(),
            _ => object.get_mut("webhooks").and_then(Value::as_array_mut).into_iter().flatten().collect(),
        };
        let port = self.job.spec.operator.webhook_port.unwrap_or(WEBHOOK_PORT);
        for config in hooks.into_iter().filter_map(|hook| hook.get_mut("clientConfig")) {
            let url = format!("https://127.0.0.1:{port}{}", config["service"]["path"].as_str().unwrap_or_default());
            if config["service"].is_object() && self.job.spec.operator.shipped.is_none() {
                *config = json!({"url": url, "caBundle": self.cluster.ca.bundle()});
            } else if config["service"].is_object() && wants_ca {
                config["caBundle"] = self.cluster.ca.bundle().into();
            }
        }
    }

    async fn act(&self, action: Action, object: &Value) -> ClientResult<String> {
        let (path, key) = self.locate(object).await?;
        let (method, path, body) = match action {
            Action::Apply => {
                let path = format!("{path}?fieldManager=keelstone-test&force=true&fieldValidation=Strict");
                (Method::PATCH, path, Some(("application/apply-patch+yaml", object)))
            }
            Action::Patch => (
                Method::PATCH,
                format!("{path}?fieldValidation=Strict"),
                Some(("application/merge-patch+json", object)),
            ),
            Action::Delete => (Method::DELETE, format!("{path}?propagationPolicy=Background"), None),
        };
        self.admin.call::<Value>(method, &path, body).await.map(|_| key)
    }

    /// An object's path and key.
    async fn locate(&self, object: &Value) -> ClientResult<(String, String)> {
        let (version, kind, name) = (meta::api_version(object), meta::kind(object), meta::name(object));
        let root = format!("{}/{version}", if version.contains('/') { "/apis" } else { "/api" });
        let served: Value = self.admin.call(Method::GET, &root, None).await.unwrap_or_default();
        let mut resources = served["resources"].as_array().into_iter().flatten();
        let is_wanted = |resource: &&Value| {
            resource["kind"] == kind && resource["name"].as_str().is_some_and(|name| !name.contains('/'))
        };
        let Some(resource) = resources.find(is_wanted) else {
            let text = format!("the cluster has no {kind} in {version}: list its definition under manifests");
            return Err(ClientError::Status(ApiStatus::service_unavailable(text)));
        };
        let plural = resource["name"].as_str().unwrap_or_default();
        let namespace = match meta::namespace(object) {
            _ if resource["namespaced"] != true => "",
            "" => "default",
            given => given,
        };
        let scope =
            if namespace.is_empty() { String::new() } else { format!("/namespaces/{}", percent::encode(namespace)) };
        let resource = GroupResource { group: meta::gvk(object).group, resource: plural.into() }.to_string();
        Ok((format!("{root}{scope}/{plural}/{}", percent::encode(name)), key(&resource, namespace, name)))
    }

    /// The plurals of all resources that are served.
    pub async fn plurals(&self) -> ClientResult<Vec<String>> {
        let items = |parent: &Value, field: &str| parent[field].as_array().cloned().unwrap_or_default();
        let mut plurals = Vec::new();
        for root in ["/api", "/apis"] {
            let mut request = self.admin.request(Method::GET, root, None)?;
            request.headers_mut().insert(http::header::ACCEPT, http::HeaderValue::from_static(AGGREGATED));
            let groups: Value = serde_json::from_slice(&self.admin.bytes(request).await?).unwrap_or_default();
            let versions = items(&groups, "items").into_iter().flat_map(|group| items(&group, "versions"));
            let resources = versions.flat_map(|version| items(&version, "resources"));
            plurals.extend(resources.filter_map(|resource| resource["resource"].as_str().map(str::to_owned)));
        }
        Ok(plurals)
    }
}
