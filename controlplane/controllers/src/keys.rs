//! The keys and certificates that controllers sign with and publish, which may be rotated while they run.

use std::{io, path::PathBuf};

use keelstone_access::authn::TokenKeys;
use keelstone_env::{Env, FileContents, follow_files, unusable_file};
use keelstone_pki::Authority;
use tokio::sync::watch;

use crate::{AccountKey, AuthorityFiles, ControllersConfig};

/// The fields of the same names of a [`ControllersConfig`], as they are now.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Keys {
    pub root_ca: String,
    pub authority: Option<AuthorityFiles>,
    pub account_key: Option<AccountKey>,
}

impl Keys {
    pub fn of(config: &ControllersConfig) -> Self {
        let ControllersConfig { root_ca, authority, account_key, .. } = config.clone();
        Self { root_ca, authority, account_key }
    }
}

/// The files that [`Keys`] come from. Whatever is not named stays as it was configured.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct KeyFiles {
    pub root_ca: Option<PathBuf>,
    /// Certificate and key. The first certificate of a bundle is the key's. Without the key's file nothing is signed.
    pub authority: Option<(PathBuf, PathBuf)>,
    pub account_key: Option<PathBuf>,
}

impl KeyFiles {
    /// The keys in these files, now and after each change. Each of the three stays as it was while its files cannot be
    /// used, as when a certificate is replaced and its key is not yet.
    ///
    /// # Errors
    /// As [`follow_files`].
    pub fn follow(&self, env: &Env, config: &ControllersConfig) -> io::Result<watch::Receiver<Keys>> {
        let pair = self.authority.iter().flat_map(|(certificate, key)| [certificate, key]);
        let paths = self.root_ca.iter().chain(pair).chain(&self.account_key).cloned().collect();
        let (files, mut keys) = (self.clone(), Keys::of(config));
        follow_files(env, paths, move |contents| {
            for take in [Self::take_root_ca, Self::take_authority, Self::take_account_key] {
                if let Err(error) = take(&files, contents, &mut keys) {
                    tracing::warn!(%error, "the controllers keep the last content of a file that cannot be used");
                }
            }
            Ok(keys.clone())
        })
    }

    fn take_root_ca(&self, contents: &FileContents, keys: &mut Keys) -> io::Result<()> {
        let Some(file) = &self.root_ca else { return Ok(()) };
        let text = contents.text(file)?;
        if !keelstone_pki::certificates(text.as_bytes()).first().is_some_and(Result::is_ok) {
            return Err(unusable_file(file, "no PEM certificate found"));
        }
        text.clone_into(&mut keys.root_ca);
        Ok(())
    }

    fn take_authority(&self, contents: &FileContents, keys: &mut Keys) -> io::Result<()> {
        let Some((certificate_file, key_file)) = &self.authority else { return Ok(()) };
        if contents.lacks(key_file) {
            keys.authority = None;
            return Ok(());
        }
        let (certificate, key) = (contents.text(certificate_file)?, contents.text(key_file)?);
        Authority::new(certificate, key).map_err(|why| unusable_file(key_file, why))?;
        keys.authority = Some(AuthorityFiles { certificate: certificate.to_owned(), key: key.to_owned() });
        Ok(())
    }

    fn take_account_key(&self, contents: &FileContents, keys: &mut Keys) -> io::Result<()> {
        let Some(file) = &self.account_key else { return Ok(()) };
        let text = contents.text(file)?;
        TokenKeys::from_pem(text).map_err(|why| unusable_file(file, why))?;
        keys.account_key = Some(AccountKey(text.to_owned()));
        Ok(())
    }
}
