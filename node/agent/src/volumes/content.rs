//! The content of a volume's files: ConfigMaps, Secrets, the pod's own fields, and tokens.

use std::{collections::BTreeMap, sync::Arc};

use k8s_openapi::api::core::v1::{
    ClusterTrustBundleProjection, ConfigMapVolumeSource, DownwardAPIVolumeFile, KeyToPath, Pod,
    PodCertificateProjection, ProjectedVolumeSource, SecretVolumeSource, ServiceAccountTokenProjection, Volume,
};
use keelstone_client::Object;
use nix::unistd::geteuid;

use super::{
    certificates::Certificates,
    files::{self, File, Files},
    tokens::Tokens,
    trust,
};
use crate::{
    budget::Budget,
    config::AgentConfig,
    constants::FILE_OVERHEAD_BYTES,
    fields,
    materials::{MaterialError, required},
    objects::{Age, Objects},
};

const MODE: u32 = 0o644;
/// A token's, if it belongs to a user or the pod's group.
const TOKEN_MODE: u32 = 0o600;

/// Where the content of a pod's volumes comes from.
pub struct Source<'a> {
    pub config: &'a AgentConfig,
    pub objects: &'a Objects,
    pub tokens: &'a Tokens,
    pub certificates: &'a Certificates,
    pub pod: &'a Arc<Pod>,
    pub pod_ips: &'a [String],
    pub age: Age,
    pub budget: Budget,
}

fn mode(mode: Option<i32>) -> u32 {
    mode.and_then(|m| u32::try_from(m).ok()).unwrap_or(MODE) & 0o777
}

/// A file of the agent's user, with its path. The content is copied only if the budget has room for it.
fn file(budget: &Budget, path: &str, content: &[u8], mode: u32) -> Result<(String, File), MaterialError> {
    let path = files::clean(path);
    budget.spend(content.len() + FILE_OVERHEAD_BYTES * path.split('/').count())?;
    Ok((path, File { content: content.to_vec(), mode, owner: geteuid().as_raw() }))
}

pub fn unknown_type(volume: &Volume) -> MaterialError {
    MaterialError::Missing(format!("volume {} has a type that this node does not support", volume.name))
}

/// The pod's group, which owns its volumes' files.
pub fn fs_group(pod: &Pod) -> Option<u32> {
    let security = pod.spec.as_ref()?.security_context.as_ref()?;
    security.fs_group.and_then(|group| u32::try_from(group).ok())
}

/// The user that all containers of the pod run as, if its spec says so.
fn only_user(pod: &Pod) -> Option<u32> {
    let spec = pod.spec.as_ref()?;
    let of_pod = spec.security_context.as_ref().and_then(|s| s.run_as_user);
    let containers = spec.init_containers.iter().flatten().chain(&spec.containers);
    let mut users = containers.map(|c| c.security_context.as_ref().and_then(|s| s.run_as_user).or(of_pod));
    let first = users.next()??;
    users.all(|user| user == Some(first)).then(|| u32::try_from(first).ok()).flatten()
}

impl Source<'_> {
    /// The files of a volume.
    ///
    /// # Errors
    /// If something that is not optional is missing, or the files outgrow the budget.
    pub async fn files(&self, volume: &Volume) -> Result<Files, MaterialError> {
        if let Some(source) = &volume.config_map {
            return self.config_map(source).await;
        }
        if let Some(source) = &volume.secret {
            return self.secret(source).await;
        }
        if let Some(source) = &volume.downward_api {
            return self.downward(source.items.as_deref().unwrap_or_default(), mode(source.default_mode));
        }
        match &volume.projected {
            Some(source) => self.projected(&volume.name, source).await,
            None => Err(unknown_type(volume)),
        }
    }

    async fn config_map(&self, source: &ConfigMapVolumeSource) -> Result<Files, MaterialError> {
        let found = self.objects.config_map(self.pod.namespace(), &source.name, self.age).await?;
        let map = required(found, source.optional, || format!("configmap \"{}\" not found", source.name))?;
        let mut data: BTreeMap<String, Vec<u8>> = BTreeMap::new();
        if let Some(map) = map {
            data.extend(map.data.iter().flatten().map(|(k, v)| (k.clone(), v.clone().into_bytes())));
            data.extend(map.binary_data.iter().flatten().map(|(k, v)| (k.clone(), v.0.clone())));
        }
        pick(data, source.items.as_deref(), mode(source.default_mode), source.optional, "config", &self.budget)
    }

    async fn secret(&self, source: &SecretVolumeSource) -> Result<Files, MaterialError> {
        let name = source.secret_name.clone().unwrap_or_default();
        let found = self.objects.secret(self.pod.namespace(), &name, self.age).await?;
        let secret = required(found, source.optional, || format!("secret \"{name}\" not found"))?;
        let data = secret.iter().flat_map(|s| s.data.iter().flatten()).map(|(k, v)| (k.clone(), v.0.clone())).collect();
        pick(data, source.items.as_deref(), mode(source.default_mode), source.optional, "secret", &self.budget)
    }

    fn downward(&self, items: &[DownwardAPIVolumeFile], mode: u32) -> Result<Files, MaterialError> {
        let mut files = Files::new();
        let first = self.pod.spec.as_ref().and_then(|s| s.containers.first());
        for item in items {
            let text = if let Some(field) = &item.field_ref {
                fields::pod_field(self.config, self.pod, &field.field_path, self.pod_ips)?
            } else if let (Some(resource), Some(first)) = (&item.resource_field_ref, first) {
                fields::resource_field(self.config, self.pod, first, resource)?
            } else {
                continue;
            };
            let mode = item.mode.map_or(mode, |m| self::mode(Some(m)));
            files.extend([file(&self.budget, &item.path, text.as_bytes(), mode)?]);
        }
        Ok(files)
    }

    async fn projected(&self, volume: &str, source: &ProjectedVolumeSource) -> Result<Files, MaterialError> {
        let default_mode = source.default_mode;
        let mut files = Files::new();
        for (index, part) in source.sources.iter().flatten().enumerate() {
            if let Some(map) = &part.config_map {
                let whole = ConfigMapVolumeSource {
                    name: map.name.clone(),
                    items: map.items.clone(),
                    optional: map.optional,
                    default_mode,
                    ..ConfigMapVolumeSource::default()
                };
                files.extend(self.config_map(&whole).await?);
            }
            if let Some(secret) = &part.secret {
                let whole = SecretVolumeSource {
                    secret_name: Some(secret.name.clone()),
                    items: secret.items.clone(),
                    optional: secret.optional,
                    default_mode,
                    ..SecretVolumeSource::default()
                };
                files.extend(self.secret(&whole).await?);
            }
            if let Some(downward) = &part.downward_api {
                let items = downward.items.as_deref().unwrap_or_default();
                files.extend(self.downward(items, mode(default_mode))?);
            }
            if let Some(token) = &part.service_account_token {
                files.extend([self.own(&token.path, &self.token(token).await?, mode(default_mode))?]);
            }
            if let Some(bundle) = &part.cluster_trust_bundle {
                files.extend([self.own(&bundle.path, &self.trusted(bundle).await?, mode(default_mode))?]);
            }
            if let Some(wanted) = &part.pod_certificate {
                files.extend(self.certificate(volume, index, wanted, mode(default_mode)).await?);
            }
        }
        Ok(files)
    }

    async fn token(&self, wanted: &ServiceAccountTokenProjection) -> Result<String, MaterialError> {
        Ok(self.tokens.get(self.objects, self.pod, wanted).await?.text)
    }

    async fn trusted(&self, wanted: &ClusterTrustBundleProjection) -> Result<String, MaterialError> {
        let known = self.objects.trust_bundles().await;
        let known = known.ok_or_else(|| MaterialError::Missing("the clustertrustbundles are not known yet".into()))?;
        trust::anchors(&known, wanted)
    }

    async fn certificate(
        &self,
        volume: &str,
        index: usize,
        wanted: &PodCertificateProjection,
        mode: u32,
    ) -> Result<Files, MaterialError> {
        let found = self.certificates.get(self.objects, self.pod, volume, index, wanted).await?;
        let both = format!("{}{}", found.key, found.chain);
        let texts = [
            (&wanted.credential_bundle_path, both),
            (&wanted.key_path, found.key),
            (&wanted.certificate_chain_path, found.chain),
        ];
        let mut files = Files::new();
        for (path, text) in texts {
            if let Some(path) = path.as_deref().filter(|path| !path.is_empty()) {
                files.extend([self.own(path, &text, mode)?]);
            }
        }
        Ok(files)
    }

    /// A file for the pod's user and group alone, if it has them.
    fn own(&self, path: &str, text: &str, mode: u32) -> Result<(String, File), MaterialError> {
        let owner = only_user(self.pod);
        let mode = if owner.is_some() || fs_group(self.pod).is_some() { TOKEN_MODE } else { mode };
        let (path, file) = file(&self.budget, path, text.as_bytes(), mode)?;
        Ok((path, File { owner: owner.unwrap_or(file.owner), ..file }))
    }
}

/// The keys that are asked for, under the paths that are asked for; all of them without `items`.
fn pick(
    data: BTreeMap<String, Vec<u8>>,
    items: Option<&[KeyToPath]>,
    default_mode: u32,
    optional: Option<bool>,
    kind: &str,
    budget: &Budget,
) -> Result<Files, MaterialError> {
    let Some(items) = items.filter(|i| !i.is_empty()) else {
        return data.iter().map(|(key, value)| file(budget, key, value, default_mode)).collect();
    };
    let mut files = Files::new();
    for item in items {
        // The same key may be asked for under several paths.
        match data.get(&item.key) {
            Some(value) => {
                let mode = item.mode.map_or(default_mode, |m| mode(Some(m)));
                files.extend([file(budget, &item.path, value, mode)?]);
            }
            None if optional == Some(true) => {}
            None => {
                return Err(MaterialError::Missing(format!("references non-existent {kind} key: {}", item.key)));
            }
        }
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_missing_key_is_named_unless_it_is_optional() {
        let items = [KeyToPath { key: "k".into(), path: "p".into(), ..KeyToPath::default() }];
        let picked = |optional| pick(BTreeMap::new(), Some(&items), 0o644, optional, "config", &Budget::of_files(0));
        assert_eq!(picked(None).unwrap_err().to_string(), "references non-existent config key: k");
        assert!(picked(Some(true)).unwrap().is_empty());
    }

    #[test]
    fn a_user_counts_only_if_all_containers_run_as_it() {
        let pod = |of_pod, own| -> Pod {
            let containers = json!([{"name": "a"}, {"name": "b", "securityContext": {"runAsUser": own}}]);
            serde_json::from_value(
                json!({"spec": {"securityContext": {"runAsUser": of_pod}, "containers": containers}}),
            )
            .unwrap()
        };
        assert_eq!(only_user(&pod(json!(7), json!(null))), Some(7));
        assert_eq!(only_user(&pod(json!(7), json!(7))), Some(7));
        assert_eq!(only_user(&pod(json!(7), json!(8))), None);
        assert_eq!(only_user(&pod(json!(null), json!(8))), None);
    }

    /// The paths that the API server accepts for an item: relative, without `..` as a part or at the start.
    fn valid_path() -> impl Strategy<Value = String> {
        let part = prop::sample::select(&[".", "", "z", "a b", ".a", "a..", "..a", "...", "..data", "..data_tmp"][..]);
        let path = prop::collection::vec(part, 1..5).prop_map(|parts| parts.join("/"));
        // A kubelet cannot write a path that names the volume itself, either.
        let names_a_file = |path: &str| path.split('/').any(|part| !matches!(part, "" | "."));
        path.prop_filter("invalid", move |path| !path.starts_with('/') && !path.starts_with("..") && names_a_file(path))
    }

    proptest! {
        #[test]
        fn every_valid_path_of_an_item_is_written_once_and_removed_with_its_key(path in valid_path()) {
            let dir = tempfile::tempdir().unwrap();
            let items = [KeyToPath { key: "k".into(), path: path.clone(), ..KeyToPath::default() }];
            let data = BTreeMap::from([("k".to_owned(), b"text".to_vec())]);
            let picked = pick(data, Some(&items), MODE, None, "config", &Budget::of_files(0)).unwrap();
            files::write(dir.path(), &picked, None, "1").unwrap();
            files::write(dir.path(), &picked, None, "2").unwrap();
            let parts: Vec<&str> = path.split('/').filter(|part| !matches!(*part, "" | ".")).collect();
            // The name of the link to the files is taken.
            let top = dir.path().join(if parts[0] == files::DATA { files::DATA } else { "" });
            prop_assert_eq!(std::fs::read(top.join(parts.join("/"))).unwrap(), b"text");
            prop_assert!(dir.path().join("..1").exists(), "unchanged files were written again");
            files::write(dir.path(), &Files::new(), None, "3").unwrap();
            prop_assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 2);
        }
    }
}
