//! The abilities of this machine and its runtime. They do not change, so the agent asks once.

use std::path::Path;

use k8s_openapi::api::core::v1::{Container, Pod};

use super::{CriRuntime, RuntimeError, calls::QUICK_CALL, pb};
use crate::cgroups::{self, Driver};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Features {
    pub recursive_read_only: bool,
    pub strict_groups: bool,
    pub user_namespaces: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Machine {
    /// One hierarchy of cgroups (version 2).
    pub is_unified: bool,
    pub has_swap_limits: bool,
    pub huge_page_sizes: Vec<String>,
    /// The folders that count how often each processor was too hot. They betray what other containers do.
    pub thermal_throttles: Vec<String>,
    pub features: Features,
}

fn features(status: &pb::StatusResponse) -> Features {
    let handler = status.runtime_handlers.iter().find(|h| h.name.is_empty()).and_then(|h| h.features);
    Features {
        recursive_read_only: handler.is_some_and(|f| f.recursive_read_only_mounts),
        user_namespaces: handler.is_some_and(|f| f.user_namespaces),
        strict_groups: status.features.is_some_and(|f| f.supplemental_groups_policy),
    }
}

impl CriRuntime {
    /// The machine, once its runtime answers.
    pub(super) async fn machine(&self) -> Result<&Machine, RuntimeError> {
        let query = || async {
            let status =
                self.call("status", QUICK_CALL, self.runtime().status(pb::StatusRequest { verbose: false })).await?;
            let machine = |features| Machine {
                is_unified: cgroups::is_unified(),
                has_swap_limits: cgroups::has_swap_limits(),
                huge_page_sizes: cgroups::huge_page_sizes(),
                thermal_throttles: thermal_throttles(Path::new("/sys/devices/system/cpu")),
                features,
            };
            let features = features(&status);
            Ok(self.env.offload(move || machine(features)).await)
        };
        self.machine.get_or_try_init(query).await
    }

    /// The runtime's cgroup driver. Older runtimes do not report it: then the setting counts.
    pub(super) async fn driver(&self) -> Result<Driver, RuntimeError> {
        let ask = || async {
            match self
                .call("runtime_config", QUICK_CALL, self.runtime().runtime_config(pb::RuntimeConfigRequest {}))
                .await
            {
                Ok(config) => match config.linux.map(|linux| linux.cgroup_driver()) {
                    Some(pb::CgroupDriver::Systemd) => Ok(Driver::Systemd),
                    Some(pb::CgroupDriver::Cgroupfs) => Ok(Driver::Cgroupfs),
                    None => Ok(self.options.cgroup_driver),
                },
                Err(RuntimeError::Failed(_)) => Ok(self.options.cgroup_driver),
                Err(error) => Err(error),
            }
        };
        self.driver.get_or_try_init(ask).await.copied()
    }

    /// The first ability that the pod needs and this machine lacks.
    pub(super) fn lacking(&self, pod: &Pod) -> Option<String> {
        // `observe` has asked before any pod is admitted.
        let known = self.machine.get().map(|machine| &machine.features);
        lacking(pod, known, has_app_armor())
    }
}

fn thermal_throttles(processors: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(processors).into_iter().flatten().flatten();
    let folders = entries.map(|entry| entry.path().join("thermal_throttle")).filter(|folder| folder.exists());
    folders.map(|folder| folder.display().to_string()).collect()
}

#[allow(clippy::disallowed_methods)] // the kernel's interface
fn has_app_armor() -> bool {
    let enabled = std::fs::read_to_string(Path::new("/sys/module/apparmor/parameters/enabled"));
    enabled.is_ok_and(|text| text.starts_with('Y'))
}

fn lacking(pod: &Pod, features: Option<&Features>, has_app_armor: bool) -> Option<String> {
    let spec = pod.spec.as_ref()?;
    let security = spec.security_context.as_ref();
    let containers: Vec<&Container> = spec.init_containers.iter().flatten().chain(&spec.containers).collect();
    let own = containers.iter().filter_map(|c| c.security_context.as_ref()?.app_armor_profile.as_ref());
    let mut profiles = own.chain(security.and_then(|s| s.app_armor_profile.as_ref()));
    if !has_app_armor && profiles.any(|p| p.type_ != "Unconfined") {
        return Some("AppArmor on this machine".into());
    }
    let features = features?;
    if !features.strict_groups && security.is_some_and(|s| s.supplemental_groups_policy.as_deref() == Some("Strict")) {
        return Some("supplementalGroupsPolicy: Strict".into());
    }
    if !features.user_namespaces && spec.host_users == Some(false) {
        return Some("user namespaces (hostUsers: false)".into());
    }
    let mut mounts = containers.iter().flat_map(|c| c.volume_mounts.iter().flatten());
    let recursive = mounts.any(|m| m.recursive_read_only.as_deref() == Some("Enabled"));
    (recursive && !features.recursive_read_only).then(|| "recursiveReadOnly: Enabled".into())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_pod_is_never_run_without_what_it_asks_for() {
        let lacks = |spec: Value, features: Option<&Features>, app_armor: bool| {
            let mut spec = spec;
            if spec["containers"].is_null() {
                spec["containers"] = json!([]);
            }
            lacking(&serde_json::from_value(json!({"spec": spec})).unwrap(), features, app_armor)
        };
        let (none, all) =
            (Features::default(), Features { recursive_read_only: true, strict_groups: true, user_namespaces: true });
        let mount = json!({"name": "v", "mountPath": "/v", "recursiveReadOnly": "Enabled"});
        let profile = json!({"appArmorProfile": {"type": "RuntimeDefault"}});
        for (spec, what) in [
            (json!({"securityContext": {"supplementalGroupsPolicy": "Strict"}}), "supplementalGroupsPolicy: Strict"),
            (json!({"containers": [{"name": "c", "volumeMounts": [mount]}]}), "recursiveReadOnly: Enabled"),
            (json!({"hostUsers": false}), "user namespaces (hostUsers: false)"),
            (json!({"securityContext": profile}), "AppArmor on this machine"),
            (json!({"containers": [{"name": "c", "securityContext": profile}]}), "AppArmor on this machine"),
        ] {
            assert_eq!(lacks(spec.clone(), Some(&none), false).as_deref(), Some(what));
            assert_eq!(lacks(spec, Some(&all), true), None);
        }
        let unconfined = json!({"securityContext": {"appArmorProfile": {"type": "Unconfined"}}});
        assert_eq!(lacks(unconfined, None, false), None);
    }
}
