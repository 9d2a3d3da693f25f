//! The resources that are kept encrypted in the store, and their keys.

mod keys;
mod kms;
mod merge;

use std::sync::Arc;

use bytes::Bytes;
use keelstone_env::{Env, Random};
use keelstone_machinery::{codec, gvk::GroupResource, meta};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{EnvelopeError, StorageConfig, constants::ROOT, envelope};

pub use keys::Keys;
pub(crate) use keys::key_name;
use keys::{Key, Provider};
pub(crate) use kms::format::split as split_kms;
use kms::{Kms, KmsConfig};

/// The rules of an `EncryptionConfiguration` of Kubernetes.
#[derive(Clone, Debug, Default)]
pub struct Encryption(Vec<Rule>);

#[derive(Clone, Debug)]
struct Rule {
    resources: Vec<String>,
    keys: Arc<Keys>,
}

/// The key that each rule writes with, in a form that masters can publish and compare.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteKeys(Vec<(Vec<String>, Option<String>)>);

impl WriteKeys {
    /// The id of the key for a resource; `None` if it is written in clear text.
    pub fn of(&self, resource: &GroupResource) -> Option<&str> {
        self.0.iter().find(|(patterns, _)| patterns.iter().any(|pattern| names(pattern, resource)))?.1.as_deref()
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Document {
    api_version: String,
    kind: String,
    #[serde(default)]
    resources: Vec<DocumentRule>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct DocumentRule {
    resources: Vec<String>,
    providers: Vec<DocumentProvider>,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase", deny_unknown_fields)]
enum DocumentProvider {
    AesGcm(DocumentKeys),
    AesCbc(DocumentKeys),
    SecretBox(DocumentKeys),
    Identity {},
    Kms(KmsConfig),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct DocumentKeys {
    keys: Vec<DocumentKey>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct DocumentKey {
    name: String,
    secret: String,
}

impl Encryption {
    /// Reads the configuration that kube-apiserver takes. Whichever of its providers a local key belongs to, values are
    /// sealed in one way.
    ///
    /// # Errors
    /// The reason why the configuration is invalid.
    pub fn parse(text: &str) -> Result<Self, String> {
        let decoded = codec::decode_yaml(text.as_bytes()).map_err(|error| error.message)?;
        let document = Document::deserialize(decoded.object).map_err(|error| error.to_string())?;
        if (document.api_version.as_str(), document.kind.as_str())
            != ("apiserver.config.k8s.io/v1", "EncryptionConfiguration")
        {
            return Err(format!("{}, Kind={} is not known", document.api_version, document.kind));
        }
        let mut kms = Vec::new();
        document.resources.into_iter().map(|entry| rule(entry, &mut kms)).collect::<Result<_, _>>().map(Self)
    }

    /// Each KMS provider once, with whether any rule writes with it.
    pub(crate) fn kms_providers(&self) -> Vec<(Arc<Kms>, bool)> {
        let mut all: Vec<_> = self.0.iter().flat_map(|rule| rule.keys.kms()).collect();
        all.sort_by(|(a, a_writes), (b, b_writes)| (a.name(), b_writes).cmp(&(b.name(), a_writes)));
        all.dedup_by(|(later, _), (earlier, _)| later.name() == earlier.name());
        all.into_iter().map(|(kms, writes)| (kms.clone(), writes)).collect()
    }

    pub fn has_kms(&self) -> bool {
        self.0.iter().any(|rule| rule.keys.kms().next().is_some())
    }

    /// Says in which world the KMS plugins are, for all clones. Only the first call counts; a [`crate::Cacher`] makes one.
    pub fn connect(&self, env: &Env) {
        self.kms_providers().iter().for_each(|(kms, _)| kms.connect(env));
    }

    /// The result of the last check of the KMS plugins that write; `None` if there is none. The others do not count: a
    /// restored configuration may name one that is long gone.
    pub fn kms_health(&self) -> Option<Result<(), String>> {
        let mut writing = self.0.iter().filter_map(|rule| rule.keys.kms_for_writes()).peekable();
        writing.peek().is_some().then(|| writing.try_for_each(|kms| kms.check_health()))
    }

    /// Asks the KMS plugins that write whether their keys are still those of [`Encryption::write_keys`].
    ///
    /// # Errors
    /// If one has a new key, or does not answer.
    pub async fn check_kms_keys(&self) -> Result<(), String> {
        for (kms, writes) in self.kms_providers() {
            if writes {
                kms.check_key_is_current().await?;
            }
        }
        Ok(())
    }

    /// Gets from a KMS plugin what a value of the store needs to be opened, if anything.
    ///
    /// # Errors
    /// If that plugin is not available. One that is, and refuses, leaves the value unreadable.
    pub async fn fetch_key(&self, value: &[u8]) -> Result<(), String> {
        let Some((name, object)) = split_kms(value) else { return Ok(()) };
        let uses = self.0.iter().flat_map(|rule| rule.keys.kms()).filter(|(kms, _)| kms.name() == name);
        match uses.max_by_key(|(_, writes)| *writes) {
            Some((kms, writes)) => kms.fetch(object, writes).await,
            None => Ok(()),
        }
    }

    /// The keys for a resource; the first rule that names it counts.
    pub fn keys(&self, resource: &GroupResource) -> Option<Arc<Keys>> {
        let rule = self.0.iter().find(|rule| rule.resources.iter().any(|pattern| names(pattern, resource)))?;
        Some(rule.keys.clone())
    }

    /// A short text that is the same for two configurations only if they have the same rules and keys, in the same order.
    /// Masters of different releases compare it, so it must not change.
    pub fn digest(&self) -> String {
        let rules: Value =
            self.0.iter().map(|rule| json!([rule.resources, rule.keys.ids().collect::<Vec<_>>()])).collect();
        let hash = ring::digest::digest(&ring::digest::SHA256, rules.to_string().as_bytes());
        format!("{:016x}", hash.as_ref().first_chunk().map_or(0, |start| u64::from_be_bytes(*start)))
    }

    pub fn write_keys(&self) -> WriteKeys {
        WriteKeys(self.0.iter().map(|rule| (rule.resources.clone(), rule.keys.write_key_id())).collect())
    }

    /// Checks that API servers with these rules can decrypt a value of the store. Any value that is not encrypted passes.
    /// Call [`Encryption::fetch_key`] first.
    ///
    /// # Errors
    /// If its key is not among those of its resource, or the value was changed.
    pub fn check_stored(&self, store_key: &[u8], value: &[u8]) -> Result<(), EnvelopeError> {
        self.unseal(store_key, value).map(drop)
    }

    /// Reads an object as it was stored, without the defaults of newer fields. Call [`Encryption::fetch_key`] first.
    ///
    /// # Errors
    /// As [`Encryption::check_stored`], and if the value is no object.
    pub fn open(&self, store_key: &[u8], value: &[u8]) -> Result<Value, EnvelopeError> {
        envelope::decode(self.unseal(store_key, value)?.as_deref().unwrap_or(value))
    }

    /// `None` if the value is not encrypted.
    fn unseal(&self, store_key: &[u8], value: &[u8]) -> Result<Option<Vec<u8>>, EnvelopeError> {
        let store_key = String::from_utf8_lossy(store_key);
        let mut parts = store_key.strip_prefix(ROOT).unwrap_or_default().split('/');
        let Some((group, resource)) = parts.next().zip(parts.next()) else { return Ok(None) };
        let group = if group == "core" { "" } else { group };
        let keys = self.keys(&GroupResource { group: group.into(), resource: resource.into() });
        Ok(envelope::unseal(keys.as_deref(), &store_key, value)?.map(|(plain, _)| plain))
    }

    /// The text of a configuration that writes as `first` does, and reads all that either of them reads. That is `first`
    /// itself if it lacks nothing. An empty text stands for no configuration.
    ///
    /// # Errors
    /// The reason why one of them is invalid.
    pub fn merge(first: &str, second: &str) -> Result<String, String> {
        merge::merge(first, second)
    }

    /// The key and the value under which API servers with these rules store an object that has no resourceVersion. For
    /// tools that fill a store which does not run.
    ///
    /// # Errors
    /// If a KMS provider writes the resource, and no API server in this process has reached its plugin.
    pub fn try_seal(
        &self,
        random: &dyn Random,
        resource: &GroupResource,
        object: &Value,
    ) -> Result<(String, Bytes), String> {
        let root = StorageConfig::new(resource.clone()).root();
        let key = match (meta::namespace(object), meta::name(object)) {
            ("", name) => format!("{root}{name}"),
            (namespace, name) => format!("{root}{namespace}/{name}"),
        };
        envelope::seal(self.keys(resource).as_deref(), random, &key, object).map(|value| (key, value))
    }

    /// # Panics
    /// Where [`Encryption::try_seal`] fails: any other provider might store the object in clear text.
    #[deprecated(since = "0.3.0", note = "use `try_seal`, which does not panic with a KMS provider")]
    pub fn seal(&self, random: &dyn Random, resource: &GroupResource, object: &Value) -> (String, Bytes) {
        self.try_seal(random, resource, object).expect("only a KMS provider can fail to seal")
    }

    /// The names in the rules that mean none of the `built_in` resources, and cannot mean a custom one: the group of that
    /// has a dot, and is not built in.
    pub fn unknown_names(&self, built_in: &[GroupResource]) -> Vec<&str> {
        let is_known = |pattern: &&str| {
            let group = pattern.split_once('.').map_or("", |(_, group)| group);
            let may_be_custom = group.contains('.') && built_in.iter().all(|resource| resource.group != group);
            may_be_custom || built_in.iter().any(|resource| names(pattern, resource))
        };
        self.0.iter().flat_map(|rule| &rule.resources).map(String::as_str).filter(|name| !is_known(name)).collect()
    }
}

/// `known` has the KMS providers of the rules before this one.
fn rule(rule: DocumentRule, known: &mut Vec<Arc<Kms>>) -> Result<Rule, String> {
    let mut providers = Vec::new();
    for provider in rule.providers {
        let keys = match provider {
            DocumentProvider::AesGcm(keys) | DocumentProvider::AesCbc(keys) => (keys, &[16, 24, 32][..]),
            DocumentProvider::SecretBox(keys) => (keys, &[32][..]),
            DocumentProvider::Identity {} => {
                providers.push(Provider::Plain);
                continue;
            }
            DocumentProvider::Kms(config) => {
                providers.push(Provider::Kms(kms_provider(config, known)?));
                continue;
            }
        };
        for key in keys.0.keys {
            providers.push(Provider::Key(Key::new(&key.name, &key.secret, keys.1)?));
        }
    }
    if rule.resources.is_empty() {
        return Err("a rule names no resources".into());
    }
    Ok(Rule { resources: rule.resources, keys: Arc::new(Keys::new(providers)?) })
}

/// Rules share a provider of one name, because stored values know it only by that.
fn kms_provider(config: KmsConfig, known: &mut Vec<Arc<Kms>>) -> Result<Arc<Kms>, String> {
    match known.iter().find(|kms| kms.name() == config.name) {
        Some(kms) if kms.config == config => Ok(kms.clone()),
        Some(_) => Err(format!("two kms providers are called {}, but differ", config.name)),
        None => Kms::new(config).map(Arc::new).inspect(|kms| known.push(kms.clone())),
    }
}

/// `secrets`, `deployments.apps`, `*.apps`, `*.` (the core group) or `*.*`.
fn names(pattern: &str, resource: &GroupResource) -> bool {
    let (plural, group) = pattern.split_once('.').unwrap_or((pattern, ""));
    (plural == "*" || plural == resource.resource) && (group == resource.group || (plural, group) == ("*", "*"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEAD: &str = "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources:\n";
    const KEY: &str = "{name: a, secret: AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=}";

    fn parse(rules: &str) -> Result<Encryption, String> {
        Encryption::parse(&format!("{HEAD}{rules}"))
    }

    fn encrypts(encryption: &Encryption, group: &str, resource: &str) -> bool {
        let resource = GroupResource { group: group.into(), resource: resource.into() };
        encryption.keys(&resource).is_some_and(|keys| keys.seals())
    }

    #[test]
    fn the_first_rule_that_names_a_resource_counts() {
        let rules = format!(
            "- resources: [secrets, \"*.apps\"]\n  providers: [aesgcm: {{keys: [{KEY}]}}, identity: {{}}]\n\
             - resources: [events]\n  providers: [identity: {{}}]\n\
             - resources: [\"*.\"]\n  providers: [secretbox: {{keys: [{KEY}]}}]\n"
        );
        let encryption = parse(&rules).unwrap();
        for (group, resource, is_encrypted) in [
            ("", "secrets", true),
            ("example.org", "secrets", false),
            ("apps", "deployments", true),
            ("", "events", false),
            ("", "pods", true),
            ("batch", "jobs", false),
        ] {
            assert_eq!(encrypts(&encryption, group, resource), is_encrypted, "{resource}.{group}");
        }
        let all = parse(&format!("- {{resources: [\"*.*\"], providers: [aescbc: {{keys: [{KEY}]}}]}}")).unwrap();
        assert!(encrypts(&all, "batch", "jobs") && encrypts(&all, "", "pods"));
    }

    #[test]
    #[allow(deprecated)]
    fn a_tool_seals_unless_that_needs_a_kms_plugin() {
        let kms = "{apiVersion: v2, name: p, endpoint: 'unix:///absent.sock'}";
        let encryption =
            parse(&format!("- {{resources: [secrets], providers: [kms: {kms}, identity: {{}}]}}")).unwrap();
        let (env, object) = (Env::os(), json!({"metadata": {"name": "x"}}));
        let [secrets, pods] = ["secrets", "pods"].map(|name| GroupResource { group: "".into(), resource: name.into() });
        let refusal = encryption.try_seal(env.random(), &secrets, &object).unwrap_err();
        assert!(refusal.starts_with("the KMS plugin p at unix:///absent.sock is not available"), "{refusal}");
        assert_eq!(
            encryption.try_seal(env.random(), &pods, &object),
            Ok(encryption.seal(env.random(), &pods, &object))
        );
    }

    #[test]
    fn the_digest_follows_rules_and_keys_and_never_changes() {
        let rule = format!("- {{resources: [secrets], providers: [aesgcm: {{keys: [{KEY}]}}]}}");
        let digest = |from: &str, to: &str| parse(&rule.replace(from, to)).unwrap().digest();
        assert_eq!(digest("aesgcm", "aescbc"), "7989646304733abb");
        for (from, to) in
            [("secrets", "pods"), ("name: a", "name: b"), (" AAAA", " BAAA"), ("[aesgcm", "[identity: {}, aesgcm")]
        {
            assert_ne!(digest(from, to), digest("aesgcm", "aescbc"), "{to}");
        }
    }

    #[test]
    fn what_is_wrong_is_said() {
        let keys = |keys: &str| format!("- {{resources: [secrets], providers: [aesgcm: {{keys: [{keys}]}}]}}");
        for (rules, said) in [
            (keys("{name: a, secret: AAAA}"), "the secret of the key a has 3 bytes, not 16, 24 or 32"),
            (keys("{name: a, secret: \"?\"}"), "the secret of the key a is not base64"),
            (keys(&format!("{KEY}, {KEY}")), "two keys are called a"),
            (keys(""), "no provider"),
            ("- {resources: [], providers: [identity: {}]}".into(), "names no resources"),
            ("- {resources: [secrets], providers: [rot13: {}]}".into(), "rot13"),
        ] {
            let error = parse(&rules).unwrap_err();
            assert!(error.contains(said), "{error}");
        }
        assert!(Encryption::parse("apiVersion: v1\nkind: Pod\n").unwrap_err().contains("v1, Kind=Pod is not known"));
    }

    #[test]
    fn names_that_can_mean_no_resource_are_found() {
        let built_in = [("", "secrets"), ("apps", "deployments"), ("storage.k8s.io", "storageclasses")]
            .map(|(group, resource)| GroupResource { group: group.into(), resource: resource.into() });
        let known = "secrets, deployments.apps, '*.apps', '*.', '*.*', things.example.org";
        let unknown = ["secret", "Secrets", "deployments", "secrets.v1", "storageclass.storage.k8s.io"];
        let rule = format!("- {{resources: [{known}, {}], providers: [identity: {{}}]}}", unknown.join(", "));
        assert_eq!(parse(&rule).unwrap().unknown_names(&built_in), unknown);
    }
}
