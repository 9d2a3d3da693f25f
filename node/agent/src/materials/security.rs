//! The security context of a container: its own fields count before those of its pod.

use std::path::{Component, Path};

use k8s_openapi::api::core::v1::{
    AppArmorProfile, Container, Pod, PodSecurityContext, SELinuxOptions, SeccompProfile, SecurityContext,
};

use super::MaterialError;
use crate::runtime::Profile;

#[derive(Clone, Debug, Default)]
pub struct Security {
    pub own: SecurityContext,
    pub of_pod: PodSecurityContext,
}

impl Security {
    pub fn of(pod: &Pod, container: &Container) -> Self {
        Self { own: container.security_context.clone().unwrap_or_default(), of_pod: of_pod(pod) }
    }

    pub fn run_as_user(&self) -> Option<i64> {
        self.own.run_as_user.or(self.of_pod.run_as_user)
    }

    pub fn run_as_group(&self) -> Option<i64> {
        self.own.run_as_group.or(self.of_pod.run_as_group)
    }

    pub fn run_as_non_root(&self) -> bool {
        self.own.run_as_non_root.or(self.of_pod.run_as_non_root).unwrap_or(false)
    }

    pub fn groups(&self) -> Vec<i64> {
        let mut groups = self.of_pod.supplemental_groups.clone().unwrap_or_default();
        groups.extend(self.of_pod.fs_group);
        groups
    }

    pub fn has_strict_groups(&self) -> bool {
        self.of_pod.supplemental_groups_policy.as_deref() == Some("Strict")
    }

    pub fn capabilities(&self, add: bool) -> Vec<String> {
        let capabilities = self.own.capabilities.clone().unwrap_or_default();
        if add { capabilities.add } else { capabilities.drop }.unwrap_or_default()
    }

    pub fn se_linux(&self) -> Option<SELinuxOptions> {
        self.own.se_linux_options.clone().or_else(|| self.of_pod.se_linux_options.clone())
    }

    /// Profiles of the node's own are files below `folder`. `has_default`: a container that names none is confined too.
    ///
    /// # Errors
    /// If the profile's path leads elsewhere: only the node's operator may supply profiles.
    pub fn seccomp(&self, folder: &Path, has_default: bool) -> Result<Profile, MaterialError> {
        let wanted = self.own.seccomp_profile.as_ref().or(self.of_pod.seccomp_profile.as_ref());
        let Some(SeccompProfile { type_, localhost_profile }) = wanted else {
            return Ok(if has_default { Profile::RuntimeDefault } else { Profile::Unconfined });
        };
        let path = Path::new(localhost_profile.as_deref().unwrap_or_default());
        if path.components().any(|part| matches!(part, Component::RootDir | Component::ParentDir)) {
            let (path, folder) = (path.display(), folder.display());
            let said = format!("seccomp profile {path} must be a relative path without '..': put it below {folder}");
            return Err(MaterialError::Missing(said));
        }
        Ok(profile(type_, folder.join(path).display().to_string()))
    }

    pub fn app_armor(&self) -> Option<Profile> {
        let wanted = self.own.app_armor_profile.as_ref().or(self.of_pod.app_armor_profile.as_ref());
        wanted.map(|AppArmorProfile { type_, localhost_profile }| {
            profile(type_, localhost_profile.clone().unwrap_or_default())
        })
    }
}

pub fn of_pod(pod: &Pod) -> PodSecurityContext {
    pod.spec.as_ref().and_then(|s| s.security_context.clone()).unwrap_or_default()
}

fn profile(kind: &str, local: String) -> Profile {
    match kind {
        "RuntimeDefault" => Profile::RuntimeDefault,
        "Localhost" => Profile::Localhost(local),
        _ => Profile::Unconfined,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn security(of_pod: Value, own: Value) -> Security {
        let containers = json!([{"name": "c", "securityContext": own}]);
        let pod: Pod =
            serde_json::from_value(json!({"spec": {"securityContext": of_pod, "containers": containers}})).unwrap();
        Security::of(&pod, &pod.spec.as_ref().unwrap().containers[0])
    }

    #[test]
    fn profiles_of_the_pod_hold_unless_the_container_has_its_own() {
        let local = json!({"seccompProfile": {"type": "Localhost", "localhostProfile": "a/b.json"},
                           "appArmorProfile": {"type": "Localhost", "localhostProfile": "strict"},
                           "seLinuxOptions": {"level": "s0:c1"}});
        let inherited = security(local.clone(), json!({}));
        assert_eq!(
            inherited.seccomp(Path::new("/etc/seccomp"), true).unwrap(),
            Profile::Localhost("/etc/seccomp/a/b.json".into())
        );
        assert_eq!(inherited.app_armor(), Some(Profile::Localhost("strict".into())));
        assert_eq!(inherited.se_linux().unwrap().level.as_deref(), Some("s0:c1"));
        let own = security(local, json!({"seccompProfile": {"type": "RuntimeDefault"}}));
        assert_eq!(own.seccomp(Path::new("/"), false).unwrap(), Profile::RuntimeDefault);
        let none = security(json!({}), json!({}));
        assert_eq!((none.seccomp(Path::new("/"), false).unwrap(), none.app_armor()), (Profile::Unconfined, None));
    }
}
