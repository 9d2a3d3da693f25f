//! The flags of kube-apiserver that configure authentication, authorization and admission.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::Duration,
};

use clap::{
    Args,
    builder::{PossibleValue, PossibleValuesParser},
};
use keelstone_access::{
    admission::{EventLimits, OptionalPlugins},
    authn::{AuthenticationConfig, StaticTokens},
    authz::{AuthorizationConfig, WebhookFlags},
};
use keelstone_apiserver::{ApiServerConfig, HttpsProxy, TokenWebhookConfig};

use super::{duration, heading, read};
use crate::{failure::Failure, status::settings};

const DENY_EXTERNAL_IPS: &str = "DenyServiceExternalIPs";
const ALWAYS_PULL_IMAGES: &str = "AlwaysPullImages";
const EVENT_RATE_LIMIT: &str = "EventRateLimit";
const OPTIONAL_PLUGINS: [&str; 3] = [ALWAYS_PULL_IMAGES, DENY_EXTERNAL_IPS, EVENT_RATE_LIMIT];
/// NodeRestriction and kube-apiserver's default plugins. To name one changes nothing, but configurations often do.
const DEFAULT_PLUGINS: [&str; 26] = [
    "CertificateApproval",
    "CertificateSigning",
    "CertificateSubjectRestriction",
    "ClusterTrustBundleAttest",
    "DefaultIngressClass",
    "DefaultStorageClass",
    "DefaultTolerationSeconds",
    "LimitRanger",
    "MutatingAdmissionPolicy",
    "MutatingAdmissionWebhook",
    "NamespaceLifecycle",
    "NodeDeclaredFeatureValidator",
    "NodeRestriction",
    "PersistentVolumeClaimResize",
    "PodGroupProtection",
    "PodResizeValidator",
    "PodSecurity",
    "PodTopologyLabels",
    "Priority",
    "ResourceQuota",
    "RuntimeClass",
    "ServiceAccount",
    "StorageObjectInUseProtection",
    "TaintNodesByCondition",
    "ValidatingAdmissionPolicy",
    "ValidatingAdmissionWebhook",
];

#[derive(Args)]
pub struct AccessArguments {
    /// An AuthenticationConfiguration file: JWT (OIDC) issuers and anonymous access (docs/guides/access.md).
    #[arg(long)]
    authentication_config: Option<PathBuf>,
    /// A file of bearer tokens that never expire, with lines token,user,uid,"group1,group2". It is read at startup.
    #[arg(long)]
    token_auth_file: Option<PathBuf>,
    /// Authenticates the bootstrap tokens in kube-system, for the TLS bootstrapping of kubelets.
    #[arg(long)]
    enable_bootstrap_token_auth: bool,
    /// The kubeconfig of a webhook that authenticates the bearer tokens that no other authenticator accepts.
    #[arg(long)]
    authentication_token_webhook_config_file: Option<PathBuf>,
    /// The API version of the TokenReviews sent to the authentication webhook.
    #[arg(long, default_value = "v1beta1", value_parser = ["v1", "v1beta1"])]
    authentication_token_webhook_version: String,
    /// How long the authentication webhook's responses are cached.
    #[arg(long, default_value = "2m", value_parser = duration)]
    authentication_token_webhook_cache_ttl: Duration,
    /// An AuthorizationConfiguration file with the chain of authorizers (docs/guides/access.md).
    #[arg(long, conflicts_with_all = ["authorization_mode", "authorization_webhook_config_file"])]
    #[arg(help_heading = heading::AUTHORIZATION)]
    authorization_config: Option<PathBuf>,
    /// The authorizers, in order: Node, RBAC, Webhook, AlwaysAllow, AlwaysDeny.
    #[arg(long, value_delimiter = ',', default_value = "Node,RBAC", help_heading = heading::AUTHORIZATION)]
    authorization_mode: Vec<String>,
    /// The kubeconfig of the webhook for --authorization-mode=Webhook.
    #[arg(long, help_heading = heading::AUTHORIZATION)]
    authorization_webhook_config_file: Option<PathBuf>,
    /// The API version of the SubjectAccessReviews sent to the authorization webhook.
    #[arg(long, default_value = "v1beta1", value_parser = ["v1", "v1beta1"], help_heading = heading::AUTHORIZATION)]
    authorization_webhook_version: String,
    /// How long the authorization webhook's "allowed" responses are cached.
    #[arg(long, default_value = "5m", value_parser = duration, help_heading = heading::AUTHORIZATION)]
    authorization_webhook_cache_authorized_ttl: Duration,
    /// How long the authorization webhook's other responses are cached.
    #[arg(long, default_value = "30s", value_parser = duration, help_heading = heading::AUTHORIZATION)]
    authorization_webhook_cache_unauthorized_ttl: Duration,
    /// Admission plugins to enable in addition to the default ones (docs/guides/hardening.md).
    #[arg(long, value_delimiter = ',', value_parser = admission_plugins(), help_heading = heading::ADMISSION)]
    enable_admission_plugins: Vec<String>,
}

impl AccessArguments {
    pub fn apply(&self, config: &mut ApiServerConfig) -> Result<(), Failure> {
        // The API server reads these files itself, but only once the master's store runs.
        let issuers = config.service_account_issuers();
        check(self.authentication_config.as_deref(), |text| AuthenticationConfig::parse_beside(text, &issuers))?;
        check(self.authorization_config.as_deref(), AuthorizationConfig::parse)?;
        config.authentication_file.clone_from(&self.authentication_config);
        let no_proxy = variable("NO_PROXY").unwrap_or_default();
        config.issuer_proxy = variable("HTTPS_PROXY").map(|url| HttpsProxy::new(&url, &no_proxy));
        check(self.token_auth_file.as_deref(), StaticTokens::parse)?;
        config.static_tokens = self.token_auth_file.as_deref().map(read).transpose()?.unwrap_or_default();
        config.bootstrap_tokens = self.enable_bootstrap_token_auth;
        let webhook = self.authentication_token_webhook_config_file.clone();
        config.token_webhook = webhook.map(|connection| TokenWebhookConfig {
            connection,
            version: self.authentication_token_webhook_version.clone(),
            kept_time: self.authentication_token_webhook_cache_ttl,
        });
        config.authorization_file.clone_from(&self.authorization_config);
        let webhook = WebhookFlags {
            connection: self.authorization_webhook_config_file.clone(),
            version: self.authorization_webhook_version.clone(),
            allowed_time: self.authorization_webhook_cache_authorized_ttl,
            refused_time: self.authorization_webhook_cache_unauthorized_ttl,
        };
        config.authorization =
            AuthorizationConfig::of_modes(&self.authorization_mode, &webhook).map_err(Failure::Usage)?;
        config.admission.deny_service_external_ips = self.enables(DENY_EXTERNAL_IPS);
        Ok(())
    }

    fn enables(&self, plugin: &str) -> bool {
        self.enable_admission_plugins.iter().any(|name| name == plugin)
    }

    /// The enabled plugins that an [`ApiServerConfig`] has no field for, with their default settings.
    pub fn plugins(&self) -> OptionalPlugins {
        let mut plugins = OptionalPlugins::default();
        plugins.always_pull_images = self.enables(ALWAYS_PULL_IMAGES);
        plugins.event_rate_limit = self.enables(EVENT_RATE_LIMIT).then(EventLimits::default);
        plugins
    }

    /// The flags that masters compare, after [`AccessArguments::apply`]. A webhook's kubeconfig may differ between masters.
    pub fn shared(&self, config: &ApiServerConfig) -> [(&'static str, String); 6] {
        let set = |file: &Option<PathBuf>| if file.is_some() { "set" } else { "" }.to_owned();
        let plugins: Vec<&str> = OPTIONAL_PLUGINS.into_iter().filter(|plugin| self.enables(plugin)).collect();
        [
            ("token-auth-file", settings::of_token_users(&config.static_tokens)),
            ("enable-bootstrap-token-auth", self.enable_bootstrap_token_auth.to_string()),
            ("authentication-token-webhook-config-file", set(&self.authentication_token_webhook_config_file)),
            ("authorization-mode", self.authorization_mode.join(",")),
            ("authorization-webhook-config-file", set(&self.authorization_webhook_config_file)),
            ("enable-admission-plugins", plugins.join(",")),
        ]
    }

    /// Returns a function that reads the compared files which the API server follows while it runs.
    pub fn shared_files(&self) -> impl Fn() -> BTreeMap<String, String> + Send + Sync + 'static + use<> {
        let files = [
            ("authentication-config", self.authentication_config.clone()),
            ("authorization-config", self.authorization_config.clone()),
        ];
        move || files.iter().map(|(flag, file)| ((*flag).to_owned(), settings::of_yaml(file.as_deref()))).collect()
    }
}

fn admission_plugins() -> PossibleValuesParser {
    // The empty name is for an empty list, which overrides that of --hardened.
    let hidden = DEFAULT_PLUGINS.into_iter().chain([""]).map(|name| PossibleValue::new(name).hide(true));
    PossibleValuesParser::new(hidden.chain(OPTIONAL_PLUGINS.map(PossibleValue::new)))
}

/// A variable of the environment, or else its twin in lower case.
fn variable(name: &str) -> Option<String> {
    [name, &name.to_lowercase()].into_iter().find_map(|name| std::env::var(name).ok().filter(|value| !value.is_empty()))
}

fn check<T>(file: Option<&Path>, parse: impl FnOnce(&str) -> Result<T, String>) -> Result<(), Failure> {
    let Some(file) = file else { return Ok(()) };
    parse(&read(file)?).map(drop).map_err(|wrong| Failure::Usage(format!("{}: {wrong}", file.display())))
}
