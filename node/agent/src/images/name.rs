//! Names of images: `[REGISTRY/]PATH[:TAG][@DIGEST]`. Without a registry it is Docker's, without a tag `latest`.

const DEFAULT_REGISTRY: &str = "docker.io";
/// The folder of images whose name has only one part.
const DEFAULT_FOLDER: &str = "library";
const TAG_LETTERS_MAX: usize = 128;
const PATH_LETTERS_MAX: usize = 255;
const DIGEST_LETTERS_MIN: usize = 32;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImageName {
    /// `docker.io/library/busybox`: with its registry, without tag and digest.
    pub repository: String,
    /// As it was given, with the tag that it means.
    pub tagged: String,
}

impl ImageName {
    /// `None` if it is no name of an image.
    pub fn parse(text: &str) -> Option<Self> {
        let (named, digest) = match text.split_once('@') {
            Some((named, digest)) => (named, Some(digest)),
            None => (text, None),
        };
        let after_path = named.rfind('/').map_or(0, |slash| slash + 1);
        let (name, tag) = match named[after_path..].split_once(':') {
            Some((last, tag)) => (&named[..after_path + last.len()], Some(tag)),
            None => (named, None),
        };
        let is_registry = |part: &str| part.contains(['.', ':']) || part == "localhost" || part.to_lowercase() != part;
        let (registry, path) = match name.split_once('/').filter(|(first, _)| is_registry(first)) {
            Some((registry, path)) => (registry, path.to_owned()),
            None if name.contains('/') => (DEFAULT_REGISTRY, name.to_owned()),
            None => (DEFAULT_REGISTRY, format!("{DEFAULT_FOLDER}/{name}")),
        };
        let registry = if registry == "index.docker.io" { DEFAULT_REGISTRY } else { registry };
        let is_good = !registry.is_empty()
            && path.len() <= PATH_LETTERS_MAX
            && path.split('/').all(is_part)
            && tag.is_none_or(is_tag)
            && digest.is_none_or(is_digest);
        let implied = if tag.is_none() && digest.is_none() { ":latest" } else { "" };
        is_good.then(|| Self { repository: format!("{registry}/{path}"), tagged: format!("{text}{implied}") })
    }

    /// The name under which containerd keeps the image: complete, and without a tag if it has a digest.
    pub(super) fn reference(&self) -> String {
        let repository = match self.repository.split_once('/') {
            Some((DEFAULT_REGISTRY, path)) if !path.contains('/') => {
                format!("{DEFAULT_REGISTRY}/{DEFAULT_FOLDER}/{path}")
            }
            _ => self.repository.clone(),
        };
        let version = self.tagged.find('@').or_else(|| self.tagged.rfind(':'));
        repository + version.map_or("", |at| &self.tagged[at..])
    }
}

/// Small letters and digits; between them `.`, `_`, `__` or dashes.
fn is_part(part: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let separators = part.split(is_plain).filter(|s| !s.is_empty());
    let fits = |s: &str| matches!(s, "." | "_" | "__") || s.bytes().all(|b| b == b'-');
    part.starts_with(is_plain) && part.ends_with(is_plain) && separators.into_iter().all(fits)
}

fn is_tag(tag: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || c == '_';
    tag.len() <= TAG_LETTERS_MAX && tag.starts_with(is_plain) && tag.chars().all(|c| is_plain(c) || ".-".contains(c))
}

fn is_digest(digest: &str) -> bool {
    let Some((algorithm, value)) = digest.split_once(':') else { return false };
    let is_named = algorithm.starts_with(|c: char| c.is_ascii_alphabetic());
    is_named && value.len() >= DIGEST_LETTERS_MIN && value.bytes().all(|b| b.is_ascii_hexdigit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_completed() {
        let digest = format!("sha256:{}", "a1".repeat(32));
        for (text, repository, implied) in [
            ("busybox", "docker.io/library/busybox", ":latest"),
            ("busybox:1.36", "docker.io/library/busybox", ""),
            ("org/app", "docker.io/org/app", ":latest"),
            ("index.docker.io/org/app:2", "docker.io/org/app", ""),
            ("localhost/app", "localhost/app", ":latest"),
            ("registry.example:5000/a/b_c/d-e", "registry.example:5000/a/b_c/d-e", ":latest"),
            ("registry.example:5000/a:v1", "registry.example:5000/a", ""),
            (&format!("r.example/a@{digest}"), "r.example/a", ""),
            (&format!("r.example/a:v1@{digest}"), "r.example/a", ""),
        ] {
            let name = ImageName::parse(text).unwrap();
            assert_eq!((name.repository.as_str(), name.tagged), (repository, format!("{text}{implied}")));
        }
    }

    #[test]
    fn a_reference_has_a_tag_or_a_digest() {
        let (of, digest) = (|text: &str| ImageName::parse(text).unwrap().reference(), "a1".repeat(32));
        assert_eq!([of("busybox"), of("docker.io/busybox")], ["docker.io/library/busybox:latest"; 2]);
        assert_eq!(of(&format!("r.example:5000/a:v1@sha256:{digest}")), format!("r.example:5000/a@sha256:{digest}"));
    }

    #[test]
    fn what_is_no_name_is_told_apart() {
        let long = format!("a:{}", "t".repeat(129));
        for text in ["", "UPPER", "a/B", "a b", "a:", "a::b", "a/", "/a", "a..b", "-a", "a@sha256:12", "r.io/", &long] {
            assert_eq!(ImageName::parse(text), None, "{text}");
        }
    }
}
