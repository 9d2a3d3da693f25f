//! Whatever a write stores can be read back, and sent back.

use bytes::Bytes;
use http::Request;
use serde_json::{Value, json};

use crate::support::{TestServer, admin, nested};

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const THINGS: &str = "/apis/example.org/v1/things";

fn is_too_deep((code, answer): &(u16, Value)) -> bool {
    *code == 422 && answer["message"].as_str().unwrap().contains("exceeded max depth")
}

async fn define_things(server: &TestServer) {
    let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    let spec = json!({
        "group": "example.org", "scope": "Cluster", "names": {"plural": "things", "kind": "Thing"},
        "versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}}],
    });
    let definition = json!({"metadata": {"name": "things.example.org"}, "spec": spec});
    server.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", &definition).await;
}

#[tokio::test(start_paused = true)]
async fn a_json_patch_cannot_nest_an_object_too_deep() {
    let server = TestServer::start().await;
    server.create(MAPS, &json!({"metadata": {"name": "a"}, "data": {"a": "b"}})).await;
    // The second patch would overflow the stack of whatever walks its result.
    for (operations, levels) in [(2, 70), (100, 100)] {
        let add = |nth: usize| {
            let path = format!("/metadata/managedFields/0/fieldsV1{}", "/f:a".repeat(1 + nth * levels));
            json!({"op": "add", "path": path, "value": nested(levels)})
        };
        for query in ["?dryRun=All", ""] {
            let patch = (0..operations).map(add).collect();
            assert!(is_too_deep(&server.json(admin(), "PATCH", &format!("{MAPS}/a{query}"), &patch).await), "{query}");
        }
    }
    server.stop().await;
}

#[tokio::test(start_paused = true)]
async fn the_deepest_object_that_is_stored_can_be_listed_and_sent_back() {
    let server = TestServer::start().await;
    define_things(&server).await;
    let thing = |levels: usize| json!({"apiVersion": "example.org/v1", "kind": "Thing", "metadata": {"name": "a"}, "spec": nested(levels)});
    // The fields of the spec stand five levels down in managedFields.
    let deepest = 120 - 5;
    for query in ["?dryRun=All", ""] {
        assert!(is_too_deep(&server.json(admin(), "POST", &format!("{THINGS}{query}"), &thing(deepest + 1)).await));
    }
    let stored = server.create(THINGS, &thing(deepest)).await;
    assert_eq!(server.json(admin(), "GET", THINGS, &Value::Null).await.1["items"][0], stored);
    assert_eq!(server.json(admin(), "PUT", &format!("{THINGS}/a"), &stored).await.0, 200);
    for (form, query) in [("apply-patch+yaml", ""), ("apply-patch+yaml", "&dryRun=All"), ("merge-patch+json", "")] {
        let request = Request::patch(format!("{THINGS}/a?fieldManager=m{query}"))
            .header("content-type", format!("application/{form}"));
        let (code, _, answer) =
            server.send(admin(), request.body(Bytes::from(thing(deepest + 1).to_string())).unwrap()).await;
        assert!(is_too_deep(&(code, serde_json::from_slice(&answer).unwrap())), "{form}{query}");
    }
    server.stop().await;
}

#[tokio::test(start_paused = true)]
async fn the_patterns_of_a_claim_are_bounded() {
    let server = TestServer::start().await;
    let claim = |repeats: usize| {
        let patterns: Vec<_> = (0..20).map(|nth| format!("device.driver.matches(r'{nth}\\pL{{{repeats}}}')")).collect();
        let exactly = json!({"deviceClassName": "c", "selectors": [{"cel": {"expression": patterns.join(" || ")}}]});
        json!({"metadata": {"name": "a"}, "spec": {"devices": {"requests": [{"name": "r", "exactly": exactly}]}}})
    };
    let claims = "/apis/resource.k8s.io/v1/namespaces/default/resourceclaims";
    let (code, answer) = server.json(admin(), "POST", claims, &claim(10)).await;
    assert!(code == 422 && answer["message"].as_str().unwrap().contains("too complex"), "{answer}");
    server.create(claims, &claim(1)).await;
    server.stop().await;
}
