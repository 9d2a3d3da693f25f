use k8s_openapi::{
    api::core::v1::{Secret, ServiceAccount},
    ByteString,
};
use keelstone_client::Object;

const ACCOUNT_NAME: &str = "kubernetes.io/service-account.name";
const ACCOUNT_UID: &str = "kubernetes.io/service-account.uid";

pub fn account_name(secret: &Secret) -> &str {
    secret.annotation(ACCOUNT_NAME).unwrap_or_default()
}

/// A Secret that was filled for an account does not pass to a later account of the same name.
pub fn belongs_to(secret: &Secret, account: &ServiceAccount) -> bool {
    secret.annotation(ACCOUNT_UID).is_none_or(|uid| uid.is_empty() || uid == account.uid())
}

/// The Secret with the values that it lacks; `None` if it lacks none. A token is never replaced, the root certificates are.
pub fn filled(secret: &Secret, account: &ServiceAccount, root_ca: &str, token: &dyn Fn() -> String) -> Option<Secret> {
    let mut filled = secret.clone();
    let data = filled.data.get_or_insert_default();
    for (key, make) in [("token", token), ("namespace", &|| secret.namespace().to_owned())] {
        if data.get(key).is_none_or(|value| value.0.is_empty()) {
            data.insert(key.into(), ByteString(make().into()));
        }
    }
    if !root_ca.is_empty() {
        data.insert("ca.crt".into(), ByteString(root_ca.into()));
    }
    filled.metadata.annotations.get_or_insert_default().insert(ACCOUNT_UID.into(), account.uid().into());
    (filled != *secret && secret.immutable != Some(true)).then_some(filled)
}
