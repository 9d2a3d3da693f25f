//! The values of a container's variables that come from the API: services, ConfigMaps and Secrets.

use std::{collections::BTreeMap, sync::Arc};

use k8s_openapi::api::core::v1::{ConfigMap, Container, EnvFromSource, EnvVarSource, Pod, Secret};
use keelstone_client::Object;
use serde::{Deserialize, Serialize};

use super::{MaterialError, environment::Variables, required, service_variables::service_variables};
use crate::{agent::Shared, budget::Budget, objects::Age, statics::is_static};

/// A part of the pod's checkpoint.
#[derive(Serialize, Deserialize)]
pub struct FromApi {
    pub services: Variables,
    pub env_from: Variables,
    /// The keys of ConfigMaps and Secrets, by their variable's place in `env`.
    pub keys: BTreeMap<usize, String>,
}

impl FromApi {
    /// # Errors
    /// If something that is not optional is missing, the cluster's services are not known yet, or the values are too large.
    pub async fn request(shared: &Shared, pod: &Pod, container: &Container) -> Result<Self, MaterialError> {
        let services = services(shared, pod).await?;
        let mut sources = Sources { shared, namespace: pod.namespace(), config_map: None, secret: None };
        let (budget, mut env_from, mut keys) = (Budget::of_variables(), Variables::new(), BTreeMap::new());
        for source in container.env_from.iter().flatten() {
            let prefix = source.prefix.as_deref().unwrap_or_default();
            for (key, value) in sources.all_keys(source).await? {
                budget.spend(prefix.len() + key.len() + value.len())?;
                env_from.insert(format!("{prefix}{key}"), value);
            }
        }
        for (index, variable) in container.env.iter().flatten().enumerate() {
            let has_value = variable.value.as_ref().is_some_and(|value| !value.is_empty());
            let Some(source) = variable.value_from.as_ref().filter(|_| !has_value) else { continue };
            if let Some(value) = sources.one_key(source).await? {
                budget.spend(value.len())?;
                keys.insert(index, value);
            }
        }
        Ok(Self { services, env_from, keys })
    }
}

async fn services(shared: &Shared, pod: &Pod) -> Result<Variables, MaterialError> {
    // A static pod runs without masters.
    if !shared.runtime.has_files() || is_static(pod) {
        return Ok(Variables::new());
    }
    let known = shared.objects.services().await;
    // They stay as they are at the start: a container that began without the API server's would never find it.
    let services = known.ok_or_else(|| MaterialError::Missing("the cluster's services are not known yet".into()))?;
    let links = pod.spec.as_ref().and_then(|s| s.enable_service_links).unwrap_or(true);
    Ok(service_variables(&services, pod.namespace(), links))
}

/// Reads ConfigMaps and Secrets. It keeps the last of each kind: variables in a row mostly name the same one.
struct Sources<'a> {
    shared: &'a Shared,
    namespace: &'a str,
    config_map: Option<Arc<ConfigMap>>,
    secret: Option<Arc<Secret>>,
}

impl Sources<'_> {
    async fn all_keys(&mut self, source: &EnvFromSource) -> Result<Variables, MaterialError> {
        if let Some(r) = &source.config_map_ref {
            return Ok(self.config_map(&r.name, r.optional).await?.and_then(|m| m.data.clone()).unwrap_or_default());
        }
        let Some(r) = &source.secret_ref else { return Ok(Variables::new()) };
        let secret = self.secret(&r.name, r.optional).await?;
        let data = secret.iter().flat_map(|secret| secret.data.iter().flatten());
        Ok(data.map(|(key, value)| (key.clone(), text(&value.0))).collect())
    }

    async fn one_key(&mut self, source: &EnvVarSource) -> Result<Option<String>, MaterialError> {
        let (value, optional, kind, name, key) = if let Some(r) = &source.config_map_key_ref {
            let map = self.config_map(&r.name, r.optional).await?;
            (map.and_then(|m| m.data.as_ref()?.get(&r.key).cloned()), r.optional, "ConfigMap", &r.name, &r.key)
        } else if let Some(r) = &source.secret_key_ref {
            let secret = self.secret(&r.name, r.optional).await?;
            (secret.and_then(|s| Some(text(&s.data.as_ref()?.get(&r.key)?.0))), r.optional, "Secret", &r.name, &r.key)
        } else {
            return Ok(None);
        };
        required(value, optional, || format!("couldn't find key {key} in {kind} {}/{name}", self.namespace))
    }

    async fn config_map(
        &mut self,
        name: &str,
        optional: Option<bool>,
    ) -> Result<Option<Arc<ConfigMap>>, MaterialError> {
        if self.config_map.as_ref().is_none_or(|last| last.name() != name) {
            self.config_map = self.shared.objects.config_map(self.namespace, name, Age::New).await?;
        }
        required(self.config_map.clone(), optional, || format!("configmap \"{name}\" not found"))
    }

    async fn secret(&mut self, name: &str, optional: Option<bool>) -> Result<Option<Arc<Secret>>, MaterialError> {
        if self.secret.as_ref().is_none_or(|last| last.name() != name) {
            self.secret = self.shared.objects.secret(self.namespace, name, Age::New).await?;
        }
        required(self.secret.clone(), optional, || format!("secret \"{name}\" not found"))
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
