//! The settings of admission, and the file that holds them: upstream's `AdmissionConfiguration`.

use serde::Deserialize;
use serde_json::Value;

use super::{EventLimits, PodSecurityConfig};
use crate::{
    constants::TOLERATION_S_DEFAULT,
    document::{check_kind, parse},
};

/// The settings of admission.
#[derive(Clone, Debug)]
pub struct AdmissionConfig {
    /// tolerationSeconds that pods get for `not-ready` and `unreachable` nodes.
    pub not_ready_toleration_s: i64,
    pub unreachable_toleration_s: i64,
    pub pod_security: PodSecurityConfig,
    /// DenyServiceExternalIPs: no Service gains an address in `externalIPs`.
    pub deny_service_external_ips: bool,
    /// ServiceAccount: a pod gets an account, which must exist, and its token.
    pub service_accounts: bool,
}

impl Default for AdmissionConfig {
    fn default() -> Self {
        Self {
            not_ready_toleration_s: TOLERATION_S_DEFAULT,
            unreachable_toleration_s: TOLERATION_S_DEFAULT,
            pod_security: PodSecurityConfig::default(),
            deny_service_external_ips: false,
            service_accounts: true,
        }
    }
}

/// Plugins that are off by default.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct OptionalPlugins {
    pub always_pull_images: bool,
    pub event_rate_limit: Option<EventLimits>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Document {
    api_version: String,
    kind: String,
    #[serde(default)]
    plugins: Vec<Plugin>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Plugin {
    name: String,
    /// A file with the configuration, where it is not here.
    #[serde(default)]
    path: String,
    #[serde(default)]
    configuration: Value,
}

impl AdmissionConfig {
    /// Takes over what an `AdmissionConfiguration` (YAML or JSON) says. `read` gives the text of a file that it names.
    ///
    /// # Errors
    /// A text that says what is wrong. A configuration for a plug-in that takes none here is an error, too: its
    /// author relies on it.
    pub fn configure(&mut self, text: &str, read: impl Fn(&str) -> Result<String, String>) -> Result<(), String> {
        self.configure_with(&mut OptionalPlugins::default(), text, read)
    }

    /// As [`AdmissionConfig::configure`], also for those of the optional plugins that are on.
    ///
    /// # Errors
    /// As [`AdmissionConfig::configure`].
    pub fn configure_with(
        &mut self,
        optional: &mut OptionalPlugins,
        text: &str,
        read: impl Fn(&str) -> Result<String, String>,
    ) -> Result<(), String> {
        let document = Document::deserialize(parse(text)?).map_err(|error| error.to_string())?;
        let (group, versions) = ("apiserver.config.k8s.io", ["v1", "v1alpha1"]);
        check_kind(&document.api_version, &document.kind, group, &versions, "AdmissionConfiguration")?;
        for plugin in document.plugins {
            let configuration =
                if plugin.path.is_empty() { plugin.configuration } else { parse(&read(&plugin.path)?)? };
            match plugin.name.as_str() {
                "PodSecurity" => {
                    let read = PodSecurityConfig::parse(&configuration);
                    self.pod_security = read.map_err(|wrong| format!("PodSecurity: {wrong}"))?;
                }
                "EventRateLimit" => {
                    let read =
                        EventLimits::parse(&configuration).map_err(|wrong| format!("EventRateLimit: {wrong}"))?;
                    match &mut optional.event_rate_limit {
                        Some(limits) => *limits = read,
                        None => tracing::warn!("EventRateLimit is configured, but not in --enable-admission-plugins"),
                    }
                }
                other => return Err(format!("the admission plugin {other:?} accepts no configuration")),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admission::Level;

    const POD_SECURITY: &str = "apiVersion: pod-security.admission.config.k8s.io/v1\n\
                                kind: PodSecurityConfiguration\n\
                                defaults: {enforce: baseline}\n";

    fn configured(plugins: &str) -> Result<AdmissionConfig, String> {
        let head = "apiVersion: apiserver.config.k8s.io/v1\nkind: AdmissionConfiguration\nplugins:\n";
        let read = |path: &str| if path == "ps.yaml" { Ok(POD_SECURITY.to_owned()) } else { Err("no file".into()) };
        let mut config = AdmissionConfig::default();
        config.configure(&format!("{head}{plugins}"), read).map(|()| config)
    }

    #[test]
    fn a_plugin_is_configured_in_place_or_by_a_file() {
        let in_place = format!("- name: PodSecurity\n  configuration:\n    {}", POD_SECURITY.replace('\n', "\n    "));
        for plugins in [in_place.as_str(), "- {name: PodSecurity, path: ps.yaml}"] {
            assert_eq!(configured(plugins).unwrap().pod_security.defaults.enforce.level, Level::Baseline);
        }
        assert_eq!(configured("- {name: PodSecurity, path: other.yaml}").unwrap_err(), "no file");
    }

    #[test]
    fn nothing_is_ignored() {
        assert!(configured("- {name: EventRateLimit}").unwrap_err().starts_with("EventRateLimit: "));
        assert!(configured("- {name: PodNodeSelector}").unwrap_err().contains("accepts no configuration"));
        assert!(configured("- {nam: PodSecurity}").unwrap_err().contains("unknown field"));
        assert!(configured("- {name: PodSecurity}").unwrap_err().starts_with("PodSecurity: "));
        assert!(AdmissionConfig::default().configure("kind: x", |_| Ok(String::new())).is_err());
    }
}
