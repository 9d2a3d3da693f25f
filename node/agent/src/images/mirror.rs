//! Pure: a server that is asked for a registry's images before the registry itself.

use std::str::FromStr;

use base64::{Engine, engine::general_purpose::STANDARD};
use url::Url;

use super::{Credential, ImageName, credentials::scope_of};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mirror {
    registry: String,
    url: Url,
}

impl FromStr for Mirror {
    type Err = String;

    /// Reads `REGISTRY=URL`.
    fn from_str(text: &str) -> Result<Self, String> {
        let (registry, url) =
            text.split_once('=').ok_or("expected REGISTRY=URL, as in docker.io=https://mirror.example")?;
        let is_host = registry.starts_with(|c: char| c.is_ascii_alphanumeric())
            && registry.bytes().all(|b| b.is_ascii_alphanumeric() || b".-:".contains(&b));
        let name = ImageName::parse(&format!("{registry}/a/a")).filter(|_| is_host);
        let host =
            name.as_ref().and_then(|name| name.repository.strip_suffix("/a/a")).filter(|host| !host.contains('/'));
        let registry =
            host.ok_or("the registry must be a host as in the names of images, such as docker.io")?.to_owned();
        let url = Url::parse(url).ok().filter(|url| ["http", "https"].contains(&url.scheme()));
        let url = url.ok_or("the mirror must be a URL like https://mirror.example:5000")?;
        if !url.username().is_empty() || url.password().or(url.query()).or(url.fragment()).is_some() {
            return Err("the mirror's URL must have no query and no password: use /var/lib/kubelet/config.json".into());
        }
        Ok(Self { registry, url })
    }
}

impl Mirror {
    pub(crate) fn registry(&self) -> &str {
        &self.registry
    }

    pub(crate) fn url(&self) -> &str {
        self.url.as_str().trim_end_matches('/')
    }

    /// The image's repository at the mirror, by which credentials are chosen; `None` for another registry's image.
    pub(super) fn repository(&self, image: &ImageName) -> Option<String> {
        let path = image.repository.strip_prefix(&self.registry)?.strip_prefix('/')?;
        Some(format!("{}/{path}", scope_of(self.url())))
    }

    /// containerd's `hosts.toml` that names this server alone.
    pub(crate) fn hosts_file(&self, credential: Option<&Credential>) -> String {
        // A parsed URL is printable ASCII, so it is quoted in the same way in Rust and in TOML.
        let (url, has_prefix) = (self.url(), self.url.path().starts_with("/v2/"));
        let mut text = format!("server = {url:?}\noverride_path = {}\n", has_prefix && self.url.path() != "/v2/");
        if let Some(Credential { user, password, .. }) = credential {
            text += &format!("[header]\nAuthorization = \"Basic {}\"\n", STANDARD.encode(format!("{user}:{password}")));
        }
        // containerd 1.6 refuses a file without this table.
        text + "[host]\n"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mirror_serves_its_registry_under_its_own_name() {
        let at = |mirror: &str, image: &str| mirror.parse::<Mirror>().unwrap().repository(&ImageName::parse(image)?);
        assert_eq!(at("index.docker.io=http://m:5000/", "busybox").unwrap(), "m:5000/library/busybox");
        assert_eq!(at("r.io:444=https://m/v2/cache", "r.io:444/a/b:1").unwrap(), "m/cache/a/b");
        for other in ["r.io:444/a", "r.io.example/a", "a/r.io"] {
            assert_eq!(at("r.io=https://m", other), None, "{other}");
        }
    }

    #[test]
    fn what_is_wrong_with_a_mirror_is_said() {
        for (text, said) in [
            ("https://m", "REGISTRY=URL"),
            ("docker=https://m", "such as docker.io"),
            ("..=https://m", "such as docker.io"),
            ("r.io/team=https://m", "such as docker.io"),
            ("r.io=m:5000", "URL like"),
            ("r.io=https://me:secret@m", "no password"),
        ] {
            assert!(text.parse::<Mirror>().unwrap_err().contains(said), "{text}");
        }
    }
}
