//! The options of a node that depend on where it stands: on a machine of its own, or in a cloud.

use std::path::PathBuf;

use k8s_openapi::api::core::v1::Taint;
use keelstone_env::TlsFiles;
use keelstone_machinery::validation::{label_value, qualified_name};

use crate::images::{CredentialProviders, Mirror};

/// The options that [`crate::Agent::start_with`] takes beside its configuration. With the defaults the agent keeps its
/// logs to itself and registers a plain Node.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct NodeOptions {
    /// The folder of the pods' logs, the kubelet's `podLogsDir`; `None`: `logs` in the agent's own folder.
    pub pod_logs_dir: Option<PathBuf>,
    /// The folder that gets a link to each container's log, for log collectors; `None`: there are no links.
    pub container_logs_dir: Option<PathBuf>,
    /// A cloud controller manager initialises the Node and owns its addresses.
    pub external_cloud_provider: bool,
    /// The machine's name at its cloud provider, for a new Node.
    pub provider_id: Option<String>,
    /// The taints of a new Node. One that exists keeps its own: a node may not change them.
    pub taints: Vec<Taint>,
    /// The files that `server_tls` comes from. They are read again when they change, and the agent then expects the
    /// pods' tokens and root certificates to change too.
    pub tls_files: Option<TlsFiles>,
    /// Containers that name no seccomp profile get the runtime's default one.
    pub seccomp_default: bool,
    /// They are asked in this order.
    pub registry_mirrors: Vec<Mirror>,
    pub credential_providers: CredentialProviders,
    /// The first list of the node's pods may be stale, so the agent may start a pod that has moved to another node. Only
    /// to demonstrate Kubernetes issue 59848.
    pub unsafe_cached_pod_list: bool,
}

/// Reads a taint as `kubectl taint` takes it: `key=value:effect` or `key:effect`.
///
/// # Errors
/// If the API would refuse it.
pub fn parse_taint(text: &str) -> Result<Taint, String> {
    const EFFECTS: [&str; 3] = ["NoSchedule", "PreferNoSchedule", "NoExecute"];
    let parts = text.split_once(':').filter(|(_, effect)| EFFECTS.contains(effect));
    let (pair, effect) =
        parts.ok_or_else(|| format!("a taint is key=value:effect, with one of the effects {}", EFFECTS.join(", ")))?;
    let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
    if let Some(fault) = qualified_name(key).first() {
        return Err(format!("the key {key:?}: {fault}"));
    }
    if let Some(fault) = label_value(value).first() {
        return Err(format!("the value {value:?}: {fault}"));
    }
    let value = (!value.is_empty()).then(|| value.to_owned());
    Ok(Taint { key: key.into(), value, effect: effect.into(), time_added: None })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn taints_are_read_as_kubectl_takes_them() {
        let read = |text| json!(parse_taint(text).unwrap());
        assert_eq!(read("a.io/gpu=big:NoExecute"), json!({"key": "a.io/gpu", "value": "big", "effect": "NoExecute"}));
        assert_eq!(read("gpu:NoSchedule"), json!({"key": "gpu", "effect": "NoSchedule"}));
        for (text, said) in [
            ("gpu=big", "key=value:effect"),
            ("gpu:noschedule", "NoSchedule"),
            ("=big:NoSchedule", "the key"),
            ("gpu=a=b:NoSchedule", "the value"),
        ] {
            assert!(parse_taint(text).unwrap_err().contains(said), "{text}");
        }
    }
}
