//! The variables of a container. A later source counts more: services, `envFrom`, `env`; the runtime puts the image's
//! own before all of them.

use std::{borrow::Cow, collections::BTreeMap, sync::Arc};

use k8s_openapi::api::core::v1::{ConfigMap, Container, EnvVarSource, FileKeySelector, Pod, Secret};
use keelstone_client::Object;

use super::{env_file, required, service_variables::service_variables, MaterialError};
use crate::{agent::Shared, expand::expand, fields, objects::Age, statics::is_static, volumes::Root};

pub type Variables = BTreeMap<String, String>;

/// Where the values come from.
pub struct Environment<'a> {
    pub shared: &'a Shared,
    pub pod: &'a Pod,
    pub container: &'a Container,
    pub pod_ips: &'a [String],
    pub volumes: &'a BTreeMap<String, Root>,
}

impl Environment<'_> {
    /// # Errors
    /// If something that is not optional is missing, or the cluster's services are not known yet.
    pub async fn variables(&self) -> Result<Variables, MaterialError> {
        let services = self.services().await?;
        let mut declared = Variables::new();
        for source in self.container.env_from.iter().flatten() {
            let prefix = source.prefix.as_deref().unwrap_or_default();
            let data = if let Some(reference) = &source.config_map_ref {
                let map = self.config_map(&reference.name, reference.optional).await?;
                map.map(|m| m.data.clone().unwrap_or_default())
            } else if let Some(reference) = &source.secret_ref {
                self.secret(&reference.name, reference.optional).await?.map(|s| text_of(&s))
            } else {
                None
            };
            declared.extend(data.into_iter().flatten().map(|(key, value)| (format!("{prefix}{key}"), value)));
        }
        for variable in self.container.env.iter().flatten() {
            let value = match (variable.value.as_deref().unwrap_or_default(), &variable.value_from) {
                ("", Some(source)) => self.referred(source).await?,
                (pattern, _) => {
                    let known = |name: &str| declared.get(name).or_else(|| services.get(name)).map(Cow::from);
                    Some(expand(pattern, known))
                }
            };
            if let Some(value) = value {
                declared.insert(variable.name.clone(), value);
            }
        }
        let mut all = services;
        all.extend(declared);
        Ok(all)
    }

    async fn services(&self) -> Result<Variables, MaterialError> {
        if !self.shared.runtime.has_files() {
            return Ok(Variables::new());
        }
        if is_static(self.pod) {
            // It runs without masters.
            return Ok(Variables::new());
        }
        let known = self.shared.objects.services().await;
        // They stay as they are at the start: a container that began without the API server's would never find it.
        let services =
            known.ok_or_else(|| MaterialError::Missing("the cluster's services are not known yet".into()))?;
        let links = self.pod.spec.as_ref().and_then(|s| s.enable_service_links).unwrap_or(true);
        Ok(service_variables(&services, self.pod.namespace(), links))
    }

    async fn referred(&self, source: &EnvVarSource) -> Result<Option<String>, MaterialError> {
        let (config, pod) = (&self.shared.config, self.pod);
        if let Some(field) = &source.field_ref {
            return Ok(Some(fields::pod_field(config, pod, &field.field_path, self.pod_ips)?));
        }
        if let Some(resource) = &source.resource_field_ref {
            return Ok(Some(fields::resource_field(config, pod, self.container, resource)?));
        }
        let (value, optional, described) = if let Some(r) = &source.config_map_key_ref {
            let map = self.config_map(&r.name, r.optional).await?;
            let value = map.and_then(|m| m.data.as_ref()?.get(&r.key).cloned());
            (value, r.optional, format!("key {} in ConfigMap {}/{}", r.key, pod.namespace(), r.name))
        } else if let Some(r) = &source.secret_key_ref {
            let secret = self.secret(&r.name, r.optional).await?;
            let value = secret.and_then(|s| text_of(&s).remove(&r.key));
            (value, r.optional, format!("key {} in Secret {}/{}", r.key, pod.namespace(), r.name))
        } else if let Some(r) = &source.file_key_ref {
            let described = format!("key {} in file {} of volume {}", r.key, r.path, r.volume_name);
            (self.file_key(r).await?, r.optional, described)
        } else {
            return Ok(None);
        };
        required(value, optional, || format!("couldn't find {described}"))
    }

    async fn file_key(&self, reference: &FileKeySelector) -> Result<Option<String>, MaterialError> {
        let FileKeySelector { key, path, volume_name, .. } = reference;
        let wrong = |said: String| MaterialError::Missing(format!("file {path} of volume {volume_name}: {said}"));
        let volume = self.volumes.get(volume_name).ok_or_else(|| wrong("there is no such volume".into()))?;
        let text = self.shared.volumes.read(volume, path).await.map_err(|error| wrong(error.to_string()))?;
        text.map_or(Ok(None), |text| env_file::value(&text, key).map_err(wrong))
    }

    async fn config_map(&self, name: &str, optional: Option<bool>) -> Result<Option<Arc<ConfigMap>>, MaterialError> {
        let found = self.shared.objects.config_map(self.pod.namespace(), name, Age::New).await?;
        required(found, optional, || format!("configmap \"{name}\" not found"))
    }

    async fn secret(&self, name: &str, optional: Option<bool>) -> Result<Option<Arc<Secret>>, MaterialError> {
        let found = self.shared.objects.secret(self.pod.namespace(), name, Age::New).await?;
        required(found, optional, || format!("secret \"{name}\" not found"))
    }
}

fn text_of(secret: &Secret) -> Variables {
    let data = secret.data.iter().flatten();
    data.map(|(key, value)| (key.clone(), String::from_utf8_lossy(&value.0).into_owned())).collect()
}
