//! Credential providers: programs that give a node short-lived passwords for registries, as they do for a kubelet.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use keelstone_env::{Env, duration};
use keelstone_machinery::codec;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::{sync::Mutex, time::Instant};

use super::{
    Credential,
    credentials::{Credentials, Entry, fits, scope_of},
    program::Program,
};
use crate::constants::{CREDENTIAL_ANSWERS_MAX, CREDENTIAL_PROVIDER_TIME_MAX};

const VERSIONS: [&str; 3] = ["v1", "v1beta1", "v1alpha1"];

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Document {
    api_version: String,
    kind: String,
    providers: Vec<Config>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Config {
    name: String,
    match_images: Vec<String>,
    default_cache_duration: String,
    api_version: String,
    args: Option<Vec<String>>,
    env: Option<Vec<Variable>>,
    token_attributes: Option<Value>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Variable {
    name: String,
    value: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Answer {
    api_version: String,
    kind: String,
    cache_key_type: Validity,
    cache_duration: Option<String>,
    auth: Option<BTreeMap<String, Entry>>,
}

/// The images for which an answer holds.
#[derive(Clone, Copy, Deserialize)]
enum Validity {
    Image,
    Registry,
    Global,
}

impl Validity {
    fn key(self, repository: &str) -> &str {
        match self {
            Self::Image => repository,
            Self::Registry => repository.split('/').next().unwrap_or_default(),
            Self::Global => "",
        }
    }
}

/// Answers with the time at which they expire.
#[derive(Default)]
struct Answers(BTreeMap<String, (Instant, Credentials)>);

impl Answers {
    fn of(&mut self, repository: &str, now: Instant) -> Option<Vec<Credential>> {
        self.0.retain(|_, (expiry, _)| *expiry > now);
        let widths = [Validity::Image, Validity::Registry, Validity::Global];
        Some(widths.iter().find_map(|validity| self.0.get(validity.key(repository)))?.1.of(repository))
    }

    fn keep(&mut self, key: &str, expiry: Instant, credentials: Credentials) {
        if self.0.len() < CREDENTIAL_ANSWERS_MAX {
            self.0.insert(key.to_owned(), (expiry, credentials));
        }
    }
}

struct Provider {
    config: Config,
    program: PathBuf,
    /// Held while the program runs, so that pulls at one time share its answer.
    answers: Mutex<Answers>,
}

/// The credential providers of a node; by default none.
#[derive(Clone, Default)]
pub struct CredentialProviders(Arc<Vec<Provider>>);

impl std::fmt::Debug for CredentialProviders {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.0.iter().map(|provider| &provider.program)).finish()
    }
}

impl CredentialProviders {
    /// Reads a `CredentialProviderConfig`, or a directory of them, whose programs are in `bin_dir`. Blocks.
    ///
    /// # Errors
    /// What is wrong, with the name of the file.
    pub fn read(env: &Env, path: &Path, bin_dir: &Path) -> Result<Self, String> {
        let mut files = env.disk().list(path).unwrap_or_else(|_| vec![path.to_owned()]);
        let is_config =
            |file: &PathBuf| ["yaml", "yml", "json"].iter().any(|end| file.extension() == Some(end.as_ref()));
        files.retain(|file| file == path || is_config(file));
        let mut providers: Vec<Provider> = Vec::new();
        for file in files {
            let wrong = |why: String| format!("{}: {why}", file.display());
            let text = keelstone_env::text::read(&**env.disk(), &file).map_err(|error| wrong(error.to_string()))?;
            for config in parse(text.as_bytes()).map_err(wrong)? {
                let program = bin_dir.join(&config.name);
                if !env.disk().exists(&program) {
                    return Err(wrong(format!("the program {} is missing", program.display())));
                }
                if providers.iter().any(|earlier| earlier.program == program) {
                    return Err(wrong(format!("two providers are called {}", config.name)));
                }
                providers.push(Provider { config, program, answers: Mutex::default() });
            }
        }
        match providers.is_empty() {
            true => Err(format!("{}: no provider is configured", path.display())),
            false => Ok(Self(Arc::new(providers))),
        }
    }

    /// The credentials for a repository. Providers that fail are added to `causes`, whose text the pod's owner sees.
    pub(super) async fn of(&self, env: &Env, repository: &str, causes: &mut Vec<String>) -> Vec<Credential> {
        let mut all = Vec::new();
        for provider in self.0.iter() {
            if !provider.config.match_images.iter().any(|pattern| fits(&scope_of(pattern), repository)) {
                continue;
            }
            match provider.ask(env, repository).await {
                Ok(credentials) => all.extend(credentials),
                Err(error) => {
                    tracing::warn!(repository, error, "a credential provider has failed");
                    causes.push(format!(
                        "the credential provider {} has failed: see the agent's log",
                        provider.config.name
                    ));
                }
            }
        }
        all
    }
}

fn is_version(api_version: &str, group: &str) -> bool {
    api_version.split_once('/').is_some_and(|(own, version)| own == group && VERSIONS.contains(&version))
}

fn parse(text: &[u8]) -> Result<Vec<Config>, String> {
    let object = codec::decode_yaml(text).map_err(|error| error.message)?.object;
    let Document { api_version, kind, providers } = Document::deserialize(object).map_err(|error| error.to_string())?;
    if !is_version(&api_version, "kubelet.config.k8s.io") || kind != "CredentialProviderConfig" {
        return Err("expected a CredentialProviderConfig of kubelet.config.k8s.io/v1".into());
    }
    for provider in &providers {
        let why = if provider.name.contains(['/', ' ']) || ["", ".", ".."].contains(&provider.name.as_str()) {
            "the name must be that of a file"
        } else if !is_version(&provider.api_version, "credentialprovider.kubelet.k8s.io") {
            "apiVersion must be credentialprovider.kubelet.k8s.io/v1"
        } else if provider.match_images.is_empty() {
            "matchImages must not be empty"
        } else if duration::parse(&provider.default_cache_duration).is_none() {
            "defaultCacheDuration must be like 10m"
        } else if provider.token_attributes.is_some() {
            "tokenAttributes is not supported"
        } else {
            continue;
        };
        return Err(format!("the provider {:?}: {why}", provider.name));
    }
    Ok(providers)
}

impl Provider {
    async fn ask(&self, env: &Env, repository: &str) -> Result<Vec<Credential>, String> {
        let mut answers = self.answers.lock().await;
        if let Some(known) = answers.of(repository, env.now()) {
            return Ok(known);
        }
        let Config { api_version, args, env: variables, .. } = &self.config;
        let arguments: Vec<&str> = args.iter().flatten().map(String::as_str).collect();
        let variables: Vec<_> = variables.iter().flatten().map(|v| (v.name.as_str(), v.value.as_str())).collect();
        let time_max = CREDENTIAL_PROVIDER_TIME_MAX;
        let program = Program { path: &self.program, arguments: &arguments, variables: &variables, time_max };
        let request = json!({"apiVersion": api_version, "kind": "CredentialProviderRequest", "image": repository});
        let (validity, time, credentials) = self.read_answer(&program.run(request.to_string().as_bytes()).await?)?;
        let found = credentials.of(repository);
        answers.keep(validity.key(repository), env.now() + time, credentials);
        Ok(found)
    }

    fn read_answer(&self, output: &[u8]) -> Result<(Validity, Duration, Credentials), String> {
        let Config { api_version, default_cache_duration, .. } = &self.config;
        // The parser's own words may hold a password.
        let answer = serde_json::from_slice::<Answer>(output).ok();
        let answer = answer.filter(|own| own.kind == "CredentialProviderResponse" && own.api_version == *api_version);
        let answer = answer.ok_or_else(|| format!("its output is no CredentialProviderResponse of {api_version}"))?;
        let time = duration::parse(answer.cache_duration.as_ref().unwrap_or(default_cache_duration));
        let mut credentials = Credentials::default();
        credentials.add(answer.auth.unwrap_or_default(), None)?;
        Ok((answer.cache_key_type, time.ok_or("its cacheDuration is no duration")?, credentials))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: &str = "apiVersion: kubelet.config.k8s.io/v1\nkind: CredentialProviderConfig\nproviders:\n\
        - {name: sh, apiVersion: credentialprovider.kubelet.k8s.io/v1, matchImages: ['*.example'], \
        defaultCacheDuration: 1h, args: [-c, 'cat >> \"$ASKED\"; printf %s \"$ANSWER\"'], env: VARIABLES}";

    /// The users that a provider with this answer gives for each repository, and how often it was asked.
    async fn asked(fields: Value, repositories: &[&str]) -> (Vec<String>, usize) {
        let (env, dir) = (Env::os(), tempfile::tempdir().unwrap());
        let mut answer = json!({"apiVersion": "credentialprovider.kubelet.k8s.io/v1", "kind": "CredentialProviderResponse",
            "auth": {"a.example": {"username": "u", "password": "p"}}});
        answer.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        let log = dir.path().join("asked");
        let variables = json!([{"name": "ASKED", "value": log}, {"name": "ANSWER", "value": answer.to_string()}]);
        let config = CONFIG.replace("VARIABLES", &variables.to_string());
        env.disk().write_atomically(&dir.path().join("a.yaml"), config.as_bytes()).unwrap();
        let (providers, mut said) = (CredentialProviders::read(&env, dir.path(), "/bin".as_ref()).unwrap(), Vec::new());
        for repository in repositories {
            let found = providers.of(&env, repository, &mut said).await;
            said.extend(found.into_iter().map(|credential| credential.user));
        }
        let requests = String::from_utf8(env.disk().read(&log).unwrap()).unwrap();
        assert!(requests.contains(r#""image":"a.example/x""#), "{requests}");
        (said, requests.matches("CredentialProviderRequest").count())
    }

    #[tokio::test]
    async fn answers_are_kept_as_the_provider_says_and_fit_only_their_registry() {
        let repositories = ["a.example/x", "a.example/x", "a.example/y", "b.example/x", "other.org/x"];
        for (fields, calls) in [
            (json!({"cacheKeyType": "Global"}), 1),
            (json!({"cacheKeyType": "Registry"}), 2),
            (json!({"cacheKeyType": "Image"}), 3),
            (json!({"cacheKeyType": "Global", "cacheDuration": "0s"}), 4),
        ] {
            assert_eq!(asked(fields, &repositories).await, (vec!["u".to_owned(); 3], calls));
        }
        let (said, _) = asked(json!({"cacheKeyType": "Pod"}), &repositories[..1]).await;
        assert_eq!(said, ["the credential provider sh has failed: see the agent's log"]);
    }

    #[test]
    fn kept_answers_are_bounded_and_expire() {
        let (mut answers, now) = (Answers::default(), Env::os().now());
        let expiry = now + Duration::from_secs(1);
        (0..=CREDENTIAL_ANSWERS_MAX).for_each(|n| answers.keep(&format!("r/{n}"), expiry, Credentials::default()));
        assert_eq!((answers.of("r/0", now), answers.0.len()), (Some(Vec::new()), CREDENTIAL_ANSWERS_MAX));
        assert_eq!((answers.of("r/0", expiry), answers.0.len()), (None, 0));
    }

    #[test]
    fn what_is_wrong_with_a_configuration_is_said() {
        for (from, to, said) in [
            ("name: sh", "name: ../sh", "that of a file"),
            ("['*.example']", "[]", "matchImages"),
            ("1h", "soon", "like 10m"),
            ("kubelet.k8s.io/v1", "kubelet.k8s.io/v2", "apiVersion must be"),
            ("args:", "tokenAttributes: {}, args:", "not supported"),
            ("args:", "arg:", "unknown field"),
            ("kind: Cred", "kind: NoCred", "expected a CredentialProviderConfig"),
        ] {
            let error = parse(CONFIG.replace("VARIABLES", "[]").replace(from, to).as_bytes()).unwrap_err();
            assert!(error.contains(said), "{error}");
        }
    }
}
