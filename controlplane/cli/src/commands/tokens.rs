//! The flags of kube-apiserver that configure service account tokens.

use std::{path::PathBuf, sync::Arc};

use clap::{ArgAction, Args, builder::NonEmptyStringValueParser};
use keelstone_access::authn::TokenKeys;
use keelstone_apiserver::ApiServerConfig;
use keelstone_env::{Env, follow_files, unusable_file};
use keelstone_lifecycle::pki::Pki;
use tokio::sync::watch;

use super::read;
use crate::failure::Failure;

#[derive(Args)]
pub struct TokenArguments {
    /// The issuer (iss) of service account tokens. If repeated, new tokens get the first and all are accepted
    /// (docs/guides/access.md) [default: `https://kubernetes.default.svc.cluster.local`].
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    service_account_issuer: Vec<String>,
    /// The HTTPS URL of the public keys that OIDC discovery advertises [default: that of this API server].
    #[arg(long, value_parser = https_url)]
    service_account_jwks_uri: Option<String>,
    /// The private key that signs service account tokens: EC on P-256 (ES256) or RSA (RS256) [default: sa.key in
    /// --pki-dir; the keys in sa.pub there are accepted too].
    #[arg(long)]
    service_account_signing_key_file: Option<PathBuf>,
    /// A PEM file with additional keys or certificates that verify service account tokens; may be repeated.
    #[arg(long)]
    service_account_key_file: Vec<PathBuf>,
    /// Extends the default pod tokens (3607 s) to one year, for clients that never reload their token.
    #[arg(long, action = ArgAction::Set, num_args = 0..=1, require_equals = true, default_value_t = true, default_missing_value = "true")]
    service_account_extend_token_expiration: bool,
    /// The audiences of the API. A token must be issued for at least one of them [default: the issuers].
    #[arg(long, value_delimiter = ',', value_parser = NonEmptyStringValueParser::new())]
    api_audiences: Vec<String>,
}

impl TokenArguments {
    pub fn signing_key_file(&self, pki: &Pki) -> PathBuf {
        self.service_account_signing_key_file.clone().unwrap_or_else(|| pki.path("sa.key"))
    }

    /// sa.pub belongs to sa.key: whoever has moved to another key by the flag has given up both.
    fn public_keys_file(&self, pki: &Pki) -> Option<PathBuf> {
        self.service_account_signing_key_file.is_none().then(|| pki.path("sa.pub"))
    }

    /// The keys in the files, now and after each change.
    pub fn follow(&self, env: &Env, pki: &Pki) -> Result<watch::Receiver<Arc<TokenKeys>>, Failure> {
        let (signing, named) = (self.signing_key_file(pki), self.service_account_key_file.clone());
        let public = self.public_keys_file(pki);
        let paths = [&signing].into_iter().chain(&public).chain(&named).cloned().collect();
        let followed = follow_files(env, paths, move |contents| {
            let mut keys = TokenKeys::from_pem(contents.text(&signing)?).map_err(|why| unusable_file(&signing, why))?;
            for file in public.iter().filter(|file| !contents.lacks(file)).chain(&named) {
                keys.accept_also(contents.text(file)?).map_err(|why| unusable_file(file, why))?;
            }
            Ok(Arc::new(keys.with_random_nonces()))
        });
        followed.map_err(|error| Failure::Usage(error.to_string()))
    }

    /// The defaults of an API server, with these flags. [`Self::follow`] checks the keys.
    pub fn config(&self, name: &str, pki: &Pki) -> Result<ApiServerConfig, Failure> {
        let mut config = ApiServerConfig::new(name, &read(&self.signing_key_file(pki))?);
        // These serve from the server's first request until it follows the files.
        let public = self.public_keys_file(pki).filter(|file| file.exists());
        for file in public.iter().chain(&self.service_account_key_file) {
            config.service_account_old_keys.push(read(file)?);
        }
        let issuers = &self.service_account_issuer;
        if let Some((_, twice)) = issuers.iter().enumerate().find(|(at, issuer)| issuers[..*at].contains(issuer)) {
            return Err(Failure::Usage(format!("--service-account-issuer lists {twice} twice")));
        }
        if let Some((first, others)) = issuers.split_first() {
            config.service_account_issuer.clone_from(first);
            config.service_account_old_issuers = others.to_vec();
        }
        config.service_account_jwks_uri.clone_from(&self.service_account_jwks_uri);
        config.extend_pod_tokens = self.service_account_extend_token_expiration;
        config.api_audiences.clone_from(&self.api_audiences);
        Ok(config)
    }
}

fn https_url(text: &str) -> Result<String, String> {
    let is_https = text.parse().is_ok_and(|url: http::Uri| url.scheme_str() == Some("https"));
    is_https.then(|| text.to_owned()).ok_or_else(|| "not a URL like https://example.com/openid/v1/jwks".to_owned())
}
