//! Image references, as far as defaults need them.

/// True if an image with this reference is pulled each time unless something else is said: its tag is
/// `latest`, or it has neither tag nor digest.
pub fn is_latest(reference: &str) -> bool {
    let (name, digest) = reference.split_once('@').map_or((reference, None), |(name, digest)| (name, Some(digest)));
    if !is_reference(name) || !digest.is_none_or(is_digest) {
        return false;
    }
    let last = name.rsplit('/').next().unwrap_or(name);
    last.split_once(':').map_or(digest.is_none(), |(_, tag)| tag == "latest")
}

fn is_digest(text: &str) -> bool {
    let Some((algorithm, hash)) = text.split_once(':') else { return false };
    [("sha256", 64), ("sha384", 96), ("sha512", 128)].contains(&(algorithm, hash.len())) && is_hex(hash)
}

fn is_hex(text: &str) -> bool {
    text.chars().all(|c| matches!(c, '0'..='9' | 'a'..='f'))
}

/// Whether the text has the form of a reference: an optional host, and a path in lower case.
fn is_reference(text: &str) -> bool {
    // That is the id of an image, which no repository may be named like.
    if text.len() == 64 && is_hex(text) {
        return false;
    }
    let path = match text.split_once('/') {
        Some((host, _)) if host.split('.').any(str::is_empty) => return false,
        Some((host, path)) if host.contains(['.', ':']) || host == "localhost" => path,
        _ => text,
    };
    let (parents, last) = path.rsplit_once('/').map_or((None, path), |(parents, last)| (Some(parents), last));
    let name = last.split_once(':').map_or(last, |(name, _)| name);
    parents.into_iter().flat_map(|parents| parents.split('/')).chain([name]).all(|part| {
        let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
        part.starts_with(is_plain) && part.ends_with(is_plain) && part.chars().all(|c| is_plain(c) || "._-".contains(c))
    })
}

/// The imagePullPolicy of an image without one.
pub fn default_pull_policy(reference: &str) -> &'static str {
    if is_latest(reference) { "Always" } else { "IfNotPresent" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_decide_the_pull_policy() {
        for (image, policy) in [
            ("nginx", "Always"),
            ("nginx:latest", "Always"),
            ("host:5000/nginx", "Always"),
            ("host:5000/nginx:1.2", "IfNotPresent"),
            ("nginx:1", "IfNotPresent"),
            ("No image", "IfNotPresent"),
            ("../x", "IfNotPresent"),
            (&format!("nginx@sha256:{}", "0".repeat(64)), "IfNotPresent"),
            (&format!("nginx:latest@sha256:{}", "0".repeat(64)), "Always"),
            ("nginx@sha256:0123", "IfNotPresent"),
            ("nginx:latest@sha256:0123", "IfNotPresent"),
        ] {
            assert_eq!(default_pull_policy(image), policy, "{image}");
        }
    }
}
