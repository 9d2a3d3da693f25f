//! Tokens that lie in Secrets: service account tokens and bootstrap tokens.

use std::{sync::atomic::Ordering, time::Duration};

use k8s_openapi::api::core::v1::Secret;
use keelstone_access::authn::token_use::{Day, INVALID_SINCE, LAST_USED};
use keelstone_client::DeleteOptions;
use keelstone_controllers::{AccountKey, ControllersConfig};
use serde_json::{Value, json};

use crate::support::{TOKEN_KEY, World};

async fn start() -> World {
    let world = World::start().await;
    let account_key = Some(AccountKey(TOKEN_KEY.into()));
    world.controllers(ControllersConfig { root_ca: "CERTIFICATE".into(), account_key, ..ControllersConfig::default() });
    world
}

/// The user of a token once the API server's caches have caught up; null if the token is refused.
async fn user_of(world: &World, token: &str) -> Value {
    tokio::time::sleep(Duration::from_secs(1)).await;
    world.create("tokenreviews", json!({"spec": {"token": token}})).await.unwrap().0["status"]["user"]["username"]
        .clone()
}

async fn ask_for_token(world: &World) -> String {
    let metadata =
        json!({"name": "token", "namespace": "default", "annotations": {"kubernetes.io/service-account.name": "ci"}});
    world
        .create("secrets", json!({"metadata": metadata, "type": "kubernetes.io/service-account-token"}))
        .await
        .unwrap();
    let data = || async { world.client.namespaced::<Secret>("default").get("token").await.unwrap().data };
    world.until("the Secret is filled", || async { data().await.is_some() }).await;
    let data = data().await.unwrap();
    let [token, root_ca, namespace] =
        ["token", "ca.crt", "namespace"].map(|key| String::from_utf8(data[key].0.clone()).unwrap());
    assert_eq!([root_ca, namespace], ["CERTIFICATE", "default"]);
    token
}

#[tokio::test(start_paused = true)]
async fn a_token_in_a_secret_is_good_until_the_secret_or_its_account_goes() {
    let world = start().await;
    world.create("serviceaccounts", json!({"metadata": {"name": "ci", "namespace": "default"}})).await.unwrap();
    let first = ask_for_token(&world).await;
    assert_eq!(user_of(&world, &first).await, "system:serviceaccount:default:ci");

    world.delete("secrets", "default", "token", DeleteOptions::default()).await;
    let second = ask_for_token(&world).await;
    assert_eq!(user_of(&world, &first).await, Value::Null, "a Secret of the same name does not revive it");
    assert_eq!(user_of(&world, &second).await, "system:serviceaccount:default:ci");

    world.delete("serviceaccounts", "default", "ci", DeleteOptions::default()).await;
    assert_eq!(user_of(&world, &second).await, Value::Null);
    world.until("the Secret is gone", || async { world.get("secrets", "default", "token").await.is_none() }).await;
}

/// Lets a year and a day pass, has the controller look at the Secret, and returns the Secret's labels.
async fn a_year_later(world: &World) -> Option<Value> {
    let days = world.days_ahead.fetch_add(366, Ordering::Relaxed);
    world.patch("secrets", "default", "token", json!({"metadata": {"annotations": {"day": days.to_string()}}})).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    Some(world.get("secrets", "default", "token").await?["metadata"]["labels"].clone())
}

#[tokio::test(start_paused = true)]
async fn an_automatic_token_that_nobody_uses_is_refused_and_later_deleted() {
    let world = start().await;
    world.create("serviceaccounts", json!({"metadata": {"name": "ci", "namespace": "default"}})).await.unwrap();
    let token = ask_for_token(&world).await;
    let first_day = Day::of(world.client.env().unix_time_s());
    assert_eq!(user_of(&world, &token).await, "system:serviceaccount:default:ci");
    tokio::time::sleep(Duration::from_secs(1)).await;
    let labels = a_year_later(&world).await.unwrap();
    assert!(Day::parse(labels[LAST_USED].as_str().unwrap()) >= Some(first_day));
    assert!(labels[INVALID_SINCE].is_null(), "somebody has asked for this token");

    let reader = json!({"name": "c", "image": "i", "envFrom": [{"secretRef": {"name": "token"}}]});
    let pod = json!({"metadata": {"name": "p", "namespace": "default"}, "spec": {"containers": [reader]}});
    world.create("pods", pod).await.unwrap();
    world.patch("serviceaccounts", "default", "ci", json!({"secrets": [{"name": "token"}]})).await;
    assert!(a_year_later(&world).await.unwrap()[INVALID_SINCE].is_null(), "a pod reads it");

    world.delete("pods", "default", "p", DeleteOptions::default()).await;
    assert!(a_year_later(&world).await.unwrap()[INVALID_SINCE].is_string());
    assert_eq!(user_of(&world, &token).await, Value::Null);
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(a_year_later(&world).await, None);
}

#[tokio::test(start_paused = true)]
async fn a_bootstrap_token_signs_and_authenticates_until_it_expires() {
    let (world, name) = (start().await, "bootstrap-token-abcdef");
    let info = json!({"metadata": {"name": "cluster-info", "namespace": "kube-public"}, "data": {"kubeconfig": "clusters: []"}});
    world.create("configmaps", info).await.unwrap();
    let token = json!({
        "metadata": {"name": name, "namespace": "kube-system"}, "type": "bootstrap.kubernetes.io/token",
        "stringData": {
            "token-id": "abcdef", "token-secret": "0123456789abcdef", "expiration": "2999-01-01T00:00:00Z",
            "usage-bootstrap-authentication": "true", "usage-bootstrap-signing": "true",
        },
    });
    world.create("secrets", token).await.unwrap();
    let is_signed = || async {
        world.get("configmaps", "kube-public", "cluster-info").await.unwrap()["data"]["jws-kubeconfig-abcdef"]
            .is_string()
    };
    world.until("cluster-info is signed", is_signed).await;
    assert_eq!(user_of(&world, "abcdef.0123456789abcdef").await, "system:bootstrap:abcdef");

    world.patch("secrets", "kube-system", name, json!({"stringData": {"expiration": "2020-01-01T00:00:00Z"}})).await;
    assert_eq!(user_of(&world, "abcdef.0123456789abcdef").await, Value::Null);
    world
        .until("token and signature are gone", || async {
            world.get("secrets", "kube-system", name).await.is_none() && !is_signed().await
        })
        .await;
}
