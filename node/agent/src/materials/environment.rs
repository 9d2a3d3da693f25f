//! The variables of a container. A later source counts more: services, `envFrom`, `env`; the runtime puts the image's
//! own before all of them.

use std::{borrow::Cow, collections::BTreeMap};

use k8s_openapi::api::core::v1::{Container, EnvVarSource, FileKeySelector, Pod};

use super::{MaterialError, env_file, from_api::FromApi, required};
use crate::{agent::Shared, budget::Budget, checkpoint::Part, expand::expand, fields, volumes::Root};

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
    /// If the variables are too large; at a container's first start also if something that is not optional is missing, or
    /// the cluster's services are not known yet.
    pub async fn variables(&self, attempt: u32) -> Result<Variables, MaterialError> {
        let Self { shared, pod, container, .. } = *self;
        let request = Box::pin(FromApi::request(shared, pod, container));
        let part = Part::Variables(&container.name);
        let FromApi { services, env_from, mut keys } = match attempt {
            // The saved values may be older than what an init container has written since.
            0 => shared.checkpoints.fresh_unless_failed(pod, part, request).await?,
            _ => shared.checkpoints.fresh_or_last(pod, part, request).await?,
        };
        let budget = Budget::of_variables();
        let mut all = services;
        all.extend(env_from);
        budget.spend(all.iter().map(|(name, value)| name.len() + value.len()).sum())?;
        for (index, variable) in container.env.iter().flatten().enumerate() {
            let value = match (variable.value.as_deref().unwrap_or_default(), &variable.value_from) {
                ("", Some(source)) => self.of_node(source).await?.or_else(|| keys.remove(&index)),
                (pattern, _) => {
                    let expanded = expand(pattern, budget.left(), |name| all.get(name).map(Cow::from));
                    Some(expanded.ok_or_else(|| budget.exceeded())?)
                }
            };
            if let Some(value) = value {
                budget.spend(variable.name.len() + value.len())?;
                all.insert(variable.name.clone(), value);
            }
        }
        Ok(all)
    }

    /// The value of a source that needs no API.
    async fn of_node(&self, source: &EnvVarSource) -> Result<Option<String>, MaterialError> {
        let (config, pod) = (&self.shared.config, self.pod);
        if let Some(field) = &source.field_ref {
            return Ok(Some(fields::pod_field(config, pod, &field.field_path, self.pod_ips)?));
        }
        if let Some(resource) = &source.resource_field_ref {
            return Ok(Some(fields::resource_field(config, pod, self.container, resource)?));
        }
        let Some(r) = &source.file_key_ref else { return Ok(None) };
        let missing = || format!("volume {} has no file {} with the key {}", r.volume_name, r.path, r.key);
        required(self.file_key(r).await?, r.optional, missing)
    }

    async fn file_key(&self, reference: &FileKeySelector) -> Result<Option<String>, MaterialError> {
        let FileKeySelector { key, path, volume_name, .. } = reference;
        let wrong = |said: String| MaterialError::Missing(format!("file {path} of volume {volume_name}: {said}"));
        let volume = self.volumes.get(volume_name).ok_or_else(|| wrong("there is no such volume".into()))?;
        let text = self.shared.volumes.read(volume, path).await.map_err(|error| wrong(error.to_string()))?;
        text.map_or(Ok(None), |text| env_file::value(&text, key).map_err(wrong))
    }
}

/// A command or its arguments, with variables in place of their names.
///
/// # Errors
/// If the words outgrow the budget.
pub fn expand_words(words: &[String], env: &Variables, budget: &Budget) -> Result<Vec<String>, MaterialError> {
    let expanded = |word: &String| {
        let word = expand(word, budget.left(), |name| env.get(name).map(Cow::from)).ok_or_else(|| budget.exceeded())?;
        budget.spend(word.len()).map(|()| word)
    };
    words.iter().map(expanded).collect()
}
