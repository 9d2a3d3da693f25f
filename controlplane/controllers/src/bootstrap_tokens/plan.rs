use k8s_openapi::api::core::v1::ConfigMap;
use keelstone_access::authn::BootstrapToken;
use serde_json::Value;

const SIGNATURE_PREFIX: &str = "jws-kubeconfig-";

/// `cluster-info` with a signature of each token that may sign, and with no other; `None` if it is so already.
pub fn signed(info: &ConfigMap, secrets: &[Value], now_s: i64) -> Option<ConfigMap> {
    let kubeconfig = info.data.as_ref()?.get("kubeconfig")?;
    let mut signed = info.clone();
    let data = signed.data.as_mut()?;
    data.retain(|key, _| !key.starts_with(SIGNATURE_PREFIX));
    let signature =
        |token: BootstrapToken| Some((format!("{SIGNATURE_PREFIX}{}", token.id()), token.sign(kubeconfig, now_s)?));
    data.extend(secrets.iter().map(BootstrapToken).filter_map(signature));
    (signed != *info).then_some(signed)
}
