use std::path::{Path, PathBuf};

use keelstone_backup::BackupError;
use keelstone_env::Env;
use rusty_s3::Credentials;

use crate::OffsiteError;

/// Where the credentials for a bucket come from.
#[derive(Clone)]
pub enum CredentialSource {
    /// A profile of a file in AWS's shared credentials format. It is read for each request.
    File {
        path: PathBuf,
        profile: String,
    },
    Fixed {
        access_key_id: String,
        secret_access_key: String,
        session_token: Option<String>,
    },
}

impl CredentialSource {
    pub(super) async fn read(&self, env: &Env) -> Result<Credentials, OffsiteError> {
        match self {
            Self::File { path, profile } => parse(&read_text(env, path).await?, profile)
                .map_err(|wrong| OffsiteError::refused(format!("{}: {wrong}", path.display()))),
            Self::Fixed { access_key_id, secret_access_key, session_token } => {
                Ok(credentials(access_key_id, secret_access_key, session_token.as_deref()))
            }
        }
    }
}

pub(super) async fn read_text(env: &Env, path: &Path) -> Result<String, OffsiteError> {
    let (disk, path) = (env.disk().clone(), path.to_owned());
    let read = move || {
        let content = disk.read(&path).map_err(BackupError::at(&path))?;
        // A comment in another encoding must not stop the backups.
        let lossy = || String::from_utf8_lossy(&content).into_owned();
        Ok(keelstone_env::text::of_file(&path, &content).unwrap_or_else(|_| lossy()))
    };
    env.offload(read).await
}

fn credentials(id: &str, secret: &str, token: Option<&str>) -> Credentials {
    match token {
        Some(token) => Credentials::new_with_token(id, secret, token),
        None => Credentials::new(id, secret),
    }
}

/// Errors quote no line: it may be a secret.
fn parse(text: &str, profile: &str) -> Result<Credentials, String> {
    let mut is_inside = false;
    let mut settings = Vec::new();
    for line in text.trim_start_matches('\u{feff}').lines().map(str::trim) {
        if let Some((section, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            is_inside = section.trim() == profile;
        } else if is_inside {
            settings.extend(line.split_once('='));
        }
    }
    let value = |wanted: &str| {
        let found = settings.iter().rfind(|(name, _)| name.trim().eq_ignore_ascii_case(wanted));
        found.and_then(|(_, value)| value.split_whitespace().next()).map(|value| value.trim_matches(['"', '\'']))
    };
    let needed = |name: &str| value(name).ok_or_else(|| format!("it needs a line `{name} = ...` below [{profile}]"));
    Ok(credentials(needed("aws_access_key_id")?, needed("aws_secret_access_key")?, value("aws_session_token")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_profile_is_read_as_people_write_it() {
        let text = "\u{feff}[default] # ours\r\n# aws_access_key_id = old\r\nAWS_ACCESS_KEY_ID=id ; note\r\n\
                    aws_secret_access_key = \"a/b+c=\"\r\n\r\n[other]\naws_access_key_id = id2\n\
                    aws_secret_access_key = secret2\naws_session_token = token==\n[half]\naws_access_key_id = id3";
        let own = parse(text, "default").unwrap();
        assert_eq!((own.key(), own.secret(), own.token()), ("id", "a/b+c=", None));
        let other = parse(text, "other").unwrap();
        assert_eq!((other.key(), other.secret(), other.token()), ("id2", "secret2", Some("token==")));
        assert_eq!(parse(text, "half").unwrap_err(), "it needs a line `aws_secret_access_key = ...` below [half]");
        assert!(parse("aws_access_key_id = id", "default").is_err());
    }
}
