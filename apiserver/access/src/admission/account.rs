//! The ServiceAccount admission plugin: every pod runs as an account, and mounts its token unless it opts out.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use keelstone_env::Random;
use keelstone_machinery::{meta, names, status::ApiResult};
use serde_json::{Value, json};

use super::{Operation, Request};
use crate::{
    Listed, Lister,
    authz::node::references::{self, items},
    constants::{DEFAULT_ACCOUNT_TRIES_MAX, DEFAULT_ACCOUNT_WAIT_MS, POD_TOKEN_S},
};

const DEFAULT: &str = "default";
const ENFORCES_SECRETS: &str = "kubernetes.io/enforce-mountable-secrets";
const MOUNT_PATH: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const VOLUME_PREFIX: &str = "kube-api-access-";

/// Sets the account's name, its pull secrets and the projected token volume.
pub(super) async fn add_service_account(
    request: &Request,
    pod: &mut Value,
    lister: &Arc<dyn Lister>,
    random: &dyn Random,
) -> ApiResult<()> {
    if references::is_mirror(pod) {
        return check_mirror(request, pod);
    }
    if !pod["spec"].is_object() {
        return Ok(());
    }
    let spec = &mut pod["spec"];
    let named = spec["serviceAccountName"].as_str().filter(|n| !n.is_empty());
    let name =
        named.or_else(|| spec["serviceAccount"].as_str().filter(|n| !n.is_empty())).unwrap_or(DEFAULT).to_owned();
    spec["serviceAccountName"] = json!(name);
    spec["serviceAccount"] = json!(name);
    let account = find_account(request, lister, &name).await?;
    let wanted = |value: Option<&Value>| value.and_then(Value::as_bool);
    let automount = wanted(spec.get("automountServiceAccountToken"))
        .or_else(|| wanted(account.get("automountServiceAccountToken")))
        .unwrap_or(true);
    if automount {
        mount_token(spec, random);
    }
    let has_secrets = spec["imagePullSecrets"].as_array().is_some_and(|list| !list.is_empty());
    if let (false, Some(secrets)) = (has_secrets, account.get("imagePullSecrets")) {
        spec["imagePullSecrets"] = secrets.clone();
    }
    // As in Kubernetes, this refusal precedes those of validation.
    check_secrets(request, &account, || unlisted_of_pod(pod, &account))
}

/// Validates a new pod, or new ephemeral containers, after the mutating webhooks: the account must exist, and
/// one with the annotation `enforce-mountable-secrets` lets its pods use only the Secrets that it lists.
pub(super) async fn check(request: &Request, pod: Option<&Value>, lister: &Arc<dyn Lister>) -> ApiResult<()> {
    let Some(pod) = pod.filter(|_| request.group.is_empty() && request.resource == "pods") else { return Ok(()) };
    let unlisted = match (request.operation, request.subresource.as_str()) {
        (Operation::Create, "") if references::is_mirror(pod) => return check_mirror(request, pod),
        (Operation::Create, "") => unlisted_of_pod,
        (Operation::Update, "ephemeralcontainers") => unlisted_of_ephemeral,
        _ => return Ok(()),
    };
    let Some(name) = references::service_account(pod) else {
        let text = format!("no service account specified for pod {}/{}", request.namespace, meta::name(pod));
        return Err(request.forbidden(&text));
    };
    let account = find_account(request, lister, name).await?;
    check_secrets(request, &account, || unlisted(pod, &account))
}

fn check_secrets(
    request: &Request,
    account: &Value,
    unlisted: impl Fn() -> Option<(String, &'static str)>,
) -> ApiResult<()> {
    // Go's spellings of true.
    if !matches!(meta::annotation(account, ENFORCES_SECRETS), Some("1" | "t" | "T" | "true" | "True" | "TRUE")) {
        return Ok(());
    }
    let Some((used, what)) = unlisted() else { return Ok(()) };
    let name = meta::name(account);
    let text = format!("{used} is not allowed because service account {name} does not reference that {what}");
    Err(request.forbidden(&text))
}

/// The first use of a Secret that the account does not list, and what it would have to be listed as.
fn unlisted_of_pod(pod: &Value, account: &Value) -> Option<(String, &'static str)> {
    let listed = names(account, "/secrets");
    let sources = items(pod, "/spec/volumes").map(|volume| &volume["secret"]).filter(|source| !source.is_null());
    let mut mounted = sources.map(|source| source["secretName"].as_str().unwrap_or_default());
    let used = mounted.find(|name| !listed.contains(name));
    let used = used
        .map(|name| format!("volume with secret.secretName={name:?}"))
        .or_else(|| unlisted_of_containers(items(pod, "/spec/initContainers"), "init container", &listed))
        .or_else(|| unlisted_of_containers(items(pod, "/spec/containers"), "container", &listed));
    if let Some(used) = used {
        return Some((used, "secret"));
    }
    let listed = names(account, "/imagePullSecrets");
    let mut pulling = items(pod, "/spec/imagePullSecrets").map(name_of).enumerate();
    let (index, name) = pulling.find(|(_, name)| !listed.contains(name))?;
    Some((format!("imagePullSecrets[{index}].name={name:?}"), "imagePullSecret"))
}

fn unlisted_of_ephemeral(pod: &Value, account: &Value) -> Option<(String, &'static str)> {
    let containers = items(pod, "/spec/ephemeralContainers");
    Some((unlisted_of_containers(containers, "ephemeral container", &names(account, "/secrets"))?, "secret"))
}

fn unlisted_of_containers<'a>(
    mut containers: impl Iterator<Item = &'a Value>,
    sort: &str,
    listed: &BTreeSet<&str>,
) -> Option<String> {
    containers.find_map(|container| {
        let variables =
            items(container, "/env").map(|variable| (Some(variable), &variable["valueFrom"]["secretKeyRef"]));
        let mut uses = variables.chain(items(container, "/envFrom").map(|source| (None, &source["secretRef"])));
        let (variable, secret) = uses.find(|(_, secret)| !secret.is_null() && !listed.contains(name_of(secret)))?;
        let by = variable.map_or_else(|| "envFrom".to_owned(), |variable| format!("envVar {}", name_of(variable)));
        Some(format!("{sort} {} with {by} referencing secret.secretName={:?}", name_of(container), name_of(secret)))
    })
}

fn names<'a>(account: &'a Value, list: &str) -> BTreeSet<&'a str> {
    items(account, list).map(name_of).collect()
}

fn name_of(item: &Value) -> &str {
    item["name"].as_str().unwrap_or_default()
}

/// A mirror pod only shows a pod that its node runs anyway: admission adds nothing to it, and it gets no credentials,
/// no matter which user creates it.
fn check_mirror(request: &Request, pod: &Value) -> ApiResult<()> {
    let token = |source: &Value| source.get("serviceAccountToken").is_some_and(|token| !token.is_null());
    if references::service_account(pod).is_some() {
        return Err(request.forbidden("a mirror pod may not reference service accounts"));
    }
    if references::secrets(pod).next().is_some() {
        return Err(request.forbidden("a mirror pod may not reference secrets"));
    }
    if references::projected(pod).any(token) {
        return Err(request.forbidden("a mirror pod may not use ServiceAccountToken volume projections"));
    }
    Ok(())
}

/// The account; a new namespace's `default` is waited for a moment, because a controller makes it.
async fn find_account(request: &Request, lister: &Arc<dyn Lister>, name: &str) -> ApiResult<Listed> {
    let namespace = request.namespace.as_str();
    let tries = if name == DEFAULT { DEFAULT_ACCOUNT_TRIES_MAX } else { 1 };
    for attempt in 0..tries {
        if attempt > 0 {
            tokio::time::sleep(Duration::from_millis(DEFAULT_ACCOUNT_WAIT_MS)).await;
        }
        let found = match lister.get("", "serviceaccounts", namespace, name) {
            Some(found) => Some(found),
            None => lister.get_fresh("", "serviceaccounts", namespace, name).await?,
        };
        if let Some(found) = found {
            return Ok(found);
        }
    }
    let text = format!("error looking up service account {namespace}/{name}: serviceaccount {name:?} not found");
    Err(request.forbidden(&text))
}

fn mount_token(spec: &mut Value, random: &dyn Random) {
    let existing = spec["volumes"].as_array().into_iter().flatten().filter_map(|v| v["name"].as_str());
    let existing = existing.filter(|name| name.starts_with(VOLUME_PREFIX)).map(str::to_owned).next();
    let volume_name = existing.clone().unwrap_or_else(|| format!("{VOLUME_PREFIX}{}", suffix(random)));
    let mut mounted = false;
    for list in ["initContainers", "containers"] {
        for container in spec.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten() {
            mounted |= mount_into(container, &volume_name);
        }
    }
    if !mounted || existing.is_some() {
        return;
    }
    let volume = json!({
        "name": volume_name,
        "projected": {
            "defaultMode": 420,
            "sources": [
                {"serviceAccountToken": {"expirationSeconds": POD_TOKEN_S, "path": "token"}},
                {"configMap": {"name": "kube-root-ca.crt", "items": [{"key": "ca.crt", "path": "ca.crt"}]}},
                {"downwardAPI": {"items": [{
                    "path": "namespace", "fieldRef": {"apiVersion": "v1", "fieldPath": "metadata.namespace"},
                }]}},
            ],
        },
    });
    push(spec, "volumes", volume);
}

/// Mounts the volume unless something is mounted there already; true if it did.
fn mount_into(container: &mut Value, volume: &str) -> bool {
    let taken = container["volumeMounts"].as_array().into_iter().flatten().any(|m| m["mountPath"] == MOUNT_PATH);
    if taken || !container.is_object() {
        return false;
    }
    push(container, "volumeMounts", json!({"name": volume, "mountPath": MOUNT_PATH, "readOnly": true}));
    true
}

fn push(object: &mut Value, key: &str, item: Value) {
    match object.get_mut(key).and_then(Value::as_array_mut) {
        Some(list) => list.push(item),
        None => object[key] = json!([item]),
    }
}

/// Five characters of the alphabet that generated names use.
fn suffix(random: &dyn Random) -> String {
    let mut bytes = [0u8; 5];
    random.fill(&mut bytes);
    names::suffix(bytes)
}
