use k8s_openapi::{
    ByteString,
    api::core::v1::{Secret, ServiceAccount},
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

/// The Secret with the values that it lacks, and with these root certificates; `None` if it is so already. `token` is
/// given the token that the Secret holds, if any, and returns another one if that is to be written.
pub fn filled(
    secret: &Secret,
    account: &ServiceAccount,
    root_ca: &str,
    token: &dyn Fn(Option<&str>) -> Option<String>,
) -> Option<Secret> {
    let mut filled = secret.clone();
    let data = filled.data.get_or_insert_default();
    let held = data.get("token").filter(|value| !value.0.is_empty()).map(|value| String::from_utf8_lossy(&value.0));
    if let Some(token) = token(held.as_deref()) {
        data.insert("token".into(), ByteString(token.into()));
    }
    if data.get("namespace").is_none_or(|value| value.0.is_empty()) {
        data.insert("namespace".into(), ByteString(secret.namespace().into()));
    }
    if !root_ca.is_empty() {
        data.insert("ca.crt".into(), ByteString(root_ca.into()));
    }
    filled.metadata.annotations.get_or_insert_default().insert(ACCOUNT_UID.into(), account.uid().into());
    (filled != *secret && secret.immutable != Some(true)).then_some(filled)
}
