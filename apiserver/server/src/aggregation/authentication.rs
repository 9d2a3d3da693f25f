//! The ConfigMap that tells aggregated API servers which authorities and names to trust.

use std::collections::BTreeSet;

use keelstone_env::{TLS_FILES_INTERVAL, TlsFiles};
use keelstone_machinery::status::ApiResult;
use serde_json::{Map, Value, json};

use crate::{
    bootstrap::{ApiCaller, SYSTEM_MAPS},
    constants::AVAILABILITY_INTERVAL,
    files,
    state::State,
};

const NAMESPACE: &str = "kube-system";
const NAME: &str = "extension-apiserver-authentication";
const END: &str = "-----END CERTIFICATE-----";

type Data = Map<String, Value>;

/// Writes what this master adds to it, and takes out the authorities that leave this master's files.
pub async fn keep_published(state: &State, caller: &ApiCaller) {
    let interval = if state.config.tls_files.is_some() { TLS_FILES_INTERVAL } else { AVAILABILITY_INTERVAL };
    let mut published = Map::new();
    loop {
        if state.is_bootstrapped() {
            let own = own(state, &published).await;
            match publish(state, caller, &published, &own).await {
                Ok(()) => published = own,
                Err(error) if error.is_conflict() || error.is_already_exists() => {}
                Err(error) => {
                    tracing::info!(
                        %error,
                        "failed to publish the authentication settings for extension API servers; will retry"
                    )
                }
            }
        }
        tokio::time::sleep(interval).await;
    }
}

async fn publish(state: &State, caller: &ApiCaller, former: &Data, own: &Data) -> ApiResult<()> {
    let Some(known) = state.lister.get("", "configmaps", NAMESPACE, NAME) else {
        let map = json!({
            "apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": NAME, "namespace": NAMESPACE}, "data": own,
        });
        return caller.create(SYSTEM_MAPS, &map).await.map(drop);
    };
    let empty = Map::new();
    let before = known["data"].as_object().unwrap_or(&empty);
    let merged = merge(&withdraw(before, former, own), own);
    if merged == *before {
        return Ok(());
    }
    let mut map = (**known).clone();
    map["data"] = merged.into();
    caller.update(&format!("{SYSTEM_MAPS}/{NAME}"), &map).await.map(drop)
}

/// The authorities as they are in their file now; `known` if there is no file, or none in it.
async fn authorities(state: &State, of: Option<&TlsFiles>, known: &str) -> String {
    let Some(file) = of.and_then(|files| files.ca.clone()) else { return known.to_owned() };
    let env = state.env.clone();
    let read = state.env.offload(move || files::text(&env, &file)).await;
    read.ok().filter(|text| text.contains(END)).unwrap_or_else(|| known.to_owned())
}

async fn own(state: &State, former: &Data) -> Data {
    let former = |key: &str| former.get(key).and_then(Value::as_str);
    let (config, mut data) = (&state.config, Map::new());
    let Some(ca) = config.tls.as_ref().and_then(|tls| tls.client_ca.as_ref()) else { return data };
    let mut ca = authorities(state, config.tls_files.as_ref(), former("client-ca-file").unwrap_or(ca)).await;
    data.insert("client-ca-file".into(), json!(ca));
    if let Some(proxy) = &config.front_proxy {
        let known = former("requestheader-client-ca-file").unwrap_or(&proxy.ca);
        ca = authorities(state, config.front_proxy_files.as_ref(), known).await;
    }
    let identity = config.aggregation_client().and_then(|(client, _)| client.identity.as_ref());
    let shown =
        identity.and_then(|(certificate, _)| keelstone_pki::certificates(certificate.as_bytes()).into_iter().next());
    let name = shown.and_then(Result::ok).map(|certificate| certificate.common_name);
    // The same authority may sign all clients, so only this name may speak for others.
    let Some(name) = name.filter(|name| !name.is_empty()) else { return data };
    data.insert("requestheader-client-ca-file".into(), json!(ca));
    for (field, list) in [
        ("allowed-names", name.as_str()),
        ("username-headers", "X-Remote-User"),
        ("uid-headers", "X-Remote-Uid"),
        ("group-headers", "X-Remote-Group"),
        ("extra-headers-prefix", "X-Remote-Extra-"),
    ] {
        data.insert(format!("requestheader-{field}"), json!(json!([list]).to_string()));
    }
    data
}

/// `there` without the authorities that this master had and has no more. A master that still has one adds it again, until
/// its own file follows.
fn withdraw(there: &Data, former: &Data, own: &Data) -> Data {
    let mut rest = there.clone();
    for (key, value) in rest.iter_mut().filter(|(key, _)| key.ends_with("-file")) {
        let has = |data: &Data, one: &str| data.get(key).and_then(Value::as_str).is_some_and(|all| all.contains(one));
        let is_dropped = |one: &&str| one.ends_with(END) && has(former, one.trim()) && !has(own, one.trim());
        let all = value.as_str().unwrap_or_default().split_inclusive(END);
        let kept: String = all.filter(|one| !is_dropped(one)).collect();
        *value = json!(kept.trim_start());
    }
    rest
}

/// The entries that another master has written stay: its authorities and names count as well.
fn merge(before: &Map<String, Value>, own: &Map<String, Value>) -> Map<String, Value> {
    let mut merged = before.clone();
    for (key, value) in own {
        let (there, added) =
            (before.get(key).and_then(Value::as_str).unwrap_or_default(), value.as_str().unwrap_or_default());
        let both = if key.ends_with("-file") { certificates(there, added) } else { names(there, added) };
        merged.insert(key.clone(), json!(both));
    }
    merged
}

fn certificates(there: &str, added: &str) -> String {
    let known: BTreeSet<&str> = there.split_inclusive(END).map(str::trim).collect();
    let missing = added.split_inclusive(END).map(str::trim).filter(|one| one.ends_with(END) && !known.contains(one));
    let missing: String = missing.map(|one| format!("{one}\n")).collect();
    match there.trim_end() {
        _ if missing.is_empty() => there.to_owned(),
        "" => missing,
        there => format!("{there}\n{missing}"),
    }
}

fn names(there: &str, added: &str) -> String {
    let read = |text: &str| serde_json::from_str::<Vec<String>>(text).unwrap_or_default();
    let mut all = read(there);
    let missing: Vec<String> = read(added).into_iter().filter(|name| !all.contains(name)).collect();
    if missing.is_empty() && !there.is_empty() {
        return there.to_owned();
    }
    all.extend(missing);
    json!(all).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn masters_add_to_what_others_have_written_and_withdraw_their_own() {
        let of = |ca: &str, name: &str| {
            let data = json!({"client-ca-file": format!("{ca}\n{END}\n"), "requestheader-allowed-names": json!([name]).to_string()});
            data.as_object().unwrap().clone()
        };
        let (one, two) = (of("a", "x"), of("b", "y"));
        let first = merge(&Map::new(), &one);
        assert_eq!(first, one);
        let both = merge(&first, &two);
        assert_eq!(both["client-ca-file"], format!("a\n{END}\nb\n{END}\n"));
        assert_eq!(both["requestheader-allowed-names"], "[\"x\",\"y\"]");
        assert_eq!(merge(&both, &one), both);
        assert_eq!(withdraw(&both, &one, &one), both);
        assert_eq!(withdraw(&both, &one, &of("c", "x"))["client-ca-file"], two["client-ca-file"]);
    }
}
