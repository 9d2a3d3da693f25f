//! The names of pools, devices and their attributes.

use keelstone_machinery::field::Causes;

use crate::check;

const POOL_BYTES_MAX: usize = 253;
const ID_BYTES_MAX: usize = 32;

/// A pool's name: domains with slashes between them.
pub fn pool(causes: &mut Causes, path: &str, name: &str) {
    if name.is_empty() {
        return check::required(causes, path, "");
    }
    if name.len() > POOL_BYTES_MAX {
        check::too_long(causes, path, POOL_BYTES_MAX);
    }
    name.split('/').for_each(|part| check::dns_subdomain(causes, path, part));
}

/// The name of an attribute or a capacity, perhaps with its driver's name before it.
pub fn qualified(causes: &mut Causes, path: &str, name: &str) {
    let (domain, id) = match name.split_once('/') {
        // Kubernetes has no rule for such a name.
        Some((_, id)) if id.contains('/') => return,
        Some((domain, id)) => (Some(domain), id),
        None => (None, name),
    };
    match domain {
        Some("") => check::invalid(causes, path, &"".into(), "the domain must not be empty"),
        Some(domain) => check::driver_name(causes, path, domain),
        None => {}
    }
    if id.is_empty() && domain.is_some() {
        return check::invalid(causes, path, &"".into(), "the name must not be empty");
    }
    if id.len() > ID_BYTES_MAX {
        check::too_long(causes, path, ID_BYTES_MAX);
    }
    let is_inner = |c: char| c.is_ascii_alphanumeric() || c == '_';
    if id.is_empty() || id.starts_with(|c: char| c.is_ascii_digit()) || !id.chars().all(is_inner) {
        let detail = "a valid C identifier must start with alphabetic character or '_', followed by a string of \
                      alphanumeric characters or '_' (e.g. 'my_name',  or 'MY_NAME',  or 'MyName', regex used for \
                      validation is '[A-Za-z_][A-Za-z0-9_]*')";
        check::invalid(causes, path, &id.into(), detail);
    }
}

/// As [`qualified`], where the driver's name is a must.
pub fn fully_qualified(causes: &mut Causes, path: &str, name: &str) {
    qualified(causes, path, name);
    if name.split_once('/').is_some_and(|(domain, id)| domain.contains(char::is_uppercase) && !id.contains('/')) {
        check::invalid(causes, path, &name.into(), "the domain must be in lower case");
    }
    if !name.contains('/') {
        let detail = "a fully qualified name must be a domain and a name separated by a slash";
        check::invalid(causes, path, &name.into(), detail);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn errors(rule: fn(&mut Causes, &str, &str), name: &str) -> usize {
        let mut causes = Causes::new();
        rule(&mut causes, "p", name);
        causes.len()
    }

    #[test]
    fn names_at_their_bounds() {
        let long = |bytes: usize| "x".repeat(bytes);
        let driver = check::driver_name;
        assert_eq!((errors(driver, &long(63)), errors(driver, &long(64)), errors(driver, "")), (0, 1, 1));
        assert_eq!((errors(pool, "a/b"), errors(pool, "a//b"), errors(pool, &long(254))), (0, 1, 2));
        assert_eq!((errors(qualified, &long(32)), errors(qualified, &long(33))), (0, 1));
        assert_eq!((errors(qualified, "e.com/a_1"), errors(qualified, "1a"), errors(qualified, "/a")), (0, 1, 1));
        assert_eq!((errors(fully_qualified, "e.com/a"), errors(fully_qualified, "a")), (0, 1));
    }
}
