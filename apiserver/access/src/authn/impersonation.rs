use keelstone_machinery::{
    percent,
    status::{ApiResult, ApiStatus},
    validation::{dns1123_label, dns1123_subdomain},
};

use crate::{
    Attributes, User,
    user::{ALL_AUTHENTICATED, ALL_UNAUTHENTICATED, ANONYMOUS, SERVICE_ACCOUNTS},
};

const PREFIX: &str = "impersonate-";
const USER: &str = "impersonate-user";
const GROUP: &str = "impersonate-group";
const UID: &str = "impersonate-uid";
const EXTRA: &str = "impersonate-extra-";

/// Reads the `Impersonate-*` headers (names in lower case). `None` if there are none.
///
/// None of them is ever passed over: the request would run with the rights of the real user, often a proxy's.
///
/// # Errors
/// 400 for a value that is not UTF-8, for a header of another name, and for groups, uid or extra without a user.
pub fn impersonated_user<'a, V: AsRef<[u8]>>(headers: impl Iterator<Item = (&'a str, V)>) -> ApiResult<Option<User>> {
    let mut user = User::default();
    let mut any = false;
    for (name, value) in headers.filter(|(name, _)| name.starts_with(PREFIX)) {
        any = true;
        let value = std::str::from_utf8(value.as_ref())
            .map_err(|_| ApiStatus::bad_request(format!("the header {name} is not UTF-8")))?;
        match name {
            // The first counts, as for every header that is to come once.
            USER if user.name.is_empty() => value.clone_into(&mut user.name),
            UID if user.uid.is_empty() => value.clone_into(&mut user.uid),
            USER | UID => {}
            GROUP => user.groups.push(value.to_owned()),
            _ => {
                let key = name.strip_prefix(EXTRA);
                let key = key.ok_or_else(|| ApiStatus::bad_request(format!("the header {name} is unknown")))?;
                user.extra.entry(percent::decode(key)).or_default().push(value.to_owned());
            }
        }
    }
    if any && user.name.is_empty() {
        let asked = user.to_user_info();
        return Err(ApiStatus::bad_request(format!("requested {asked} without impersonating a user name")));
    }
    Ok(any.then_some(user))
}

/// The permissions with which the real user may send any request as `wanted`.
pub fn impersonation_checks(real: &User, wanted: &User) -> Vec<Attributes> {
    let mut checks = Vec::new();
    let check = |group: &str, resource: &str, namespace: &str, name: &str| {
        Attributes::resource(real, "impersonate", group, resource, namespace, name)
    };
    match account_name(wanted) {
        Some((namespace, name)) => checks.push(check("", "serviceaccounts", namespace, name)),
        None => checks.push(check("", "users", "", &wanted.name)),
    }
    if !wanted.uid.is_empty() {
        checks.push(check("authentication.k8s.io", "uids", "", &wanted.uid));
    }
    checks.extend(wanted.groups.iter().map(|group| check("", "groups", "", group)));
    for (key, values) in &wanted.extra {
        for value in values {
            let mut one = check("authentication.k8s.io", "userextras", "", value);
            one.subresource = key.clone();
            checks.push(one);
        }
    }
    checks
}

/// A name that no service account can have is that of an ordinary user.
pub(super) fn account_name(user: &User) -> Option<(&str, &str)> {
    user.service_account_name()
        .filter(|(namespace, name)| dns1123_label(namespace).is_empty() && dns1123_subdomain(name).is_empty())
}

impl User {
    /// Adds the groups that every user has. A user who is named unauthenticated does not become authenticated.
    pub fn with_implied_groups(mut self) -> Self {
        if self.groups.is_empty()
            && let Some((namespace, _)) = account_name(&self)
        {
            self.groups = vec![SERVICE_ACCOUNTS.into(), format!("{SERVICE_ACCOUNTS}:{namespace}")];
        }
        let unauthenticated = self.name == ANONYMOUS || self.in_group(ALL_UNAUTHENTICATED);
        self.add_group(if unauthenticated { ALL_UNAUTHENTICATED } else { ALL_AUTHENTICATED });
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(headers: &[(&str, &[u8])]) -> ApiResult<Option<User>> {
        impersonated_user(headers.iter().copied())
    }

    #[test]
    fn headers_are_read_as_utf8_or_refused() {
        assert_eq!(read(&[("accept", b"\xff")]).unwrap(), None);
        let user = read(&[(USER, "Jörg".as_bytes()), (GROUP, b"a"), (GROUP, b"b"), (UID, b"7"), (USER, b"ann")]);
        let user = user.unwrap().unwrap();
        assert_eq!((user.name.as_str(), user.uid.as_str(), user.groups.len()), ("Jörg", "7", 2));
        let user = read(&[(USER, b"ann"), ("impersonate-extra-a%2fb", b"x")]).unwrap().unwrap();
        assert_eq!(user.extra["a/b"], ["x"]);
        for refused in [
            &[(USER, &b"J\xf6rg"[..])][..],
            &[(USER, b"ann"), (GROUP, b"\xff")],
            &[(USER, b"ann"), ("impersonate-extra-x", b"\xff")],
            &[("impersonate-username", b"ann")],
            &[(USER, b"")],
            &[(GROUP, b"dev")],
            &[(UID, b"7")],
            &[("impersonate-extra-x", b"y")],
        ] {
            assert_eq!(read(refused).unwrap_err().code, 400, "{refused:?}");
        }
    }

    #[test]
    fn nobody_is_authenticated_and_unauthenticated() {
        let groups = |name: &str, groups: &[&str]| User::new(name, groups).with_implied_groups().groups;
        assert_eq!(groups("ann", &["dev"]), ["dev", ALL_AUTHENTICATED]);
        assert_eq!(groups("ann", &[ALL_AUTHENTICATED]), [ALL_AUTHENTICATED]);
        assert_eq!(groups("ann", &[ALL_UNAUTHENTICATED]), [ALL_UNAUTHENTICATED]);
        assert_eq!(groups(ANONYMOUS, &[]), [ALL_UNAUTHENTICATED]);
        let account = groups("system:serviceaccount:x:robot", &[]);
        assert_eq!(account, [SERVICE_ACCOUNTS, "system:serviceaccounts:x", ALL_AUTHENTICATED]);
        assert_eq!(groups("system:serviceaccount:x:robot", &["dev"]), ["dev", ALL_AUTHENTICATED]);
    }
}
