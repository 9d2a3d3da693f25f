//! Whatever is answered in protobuf says the same as in JSON.

use crate::support::{TestServer, admin};
use bytes::Bytes;
use http::Request;
use keelstone_machinery::codec::{PROTOBUF, decode};
use serde_json::{Value, json};

const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";

async fn get(server: &TestServer, path: &str, accept: &str) -> (u16, String, Bytes) {
    let request = Request::get(path).header("accept", accept).body(Bytes::new()).unwrap();
    let (code, headers, body) = server.send(admin(), request).await;
    (code, headers["content-type"].to_str().unwrap().to_owned(), body)
}

async fn json(server: &TestServer, path: &str) -> Bytes {
    get(server, path, "application/json").await.2
}

fn object(bytes: &[u8]) -> Value {
    decode(PROTOBUF, bytes, None).unwrap().object
}

/// The fields of a message with a length, all below 16 in number.
fn fields(mut rest: &[u8]) -> Vec<&[u8]> {
    let mut found = Vec::new();
    while !rest.is_empty() {
        let (mut length, mut at) = (0, 1);
        loop {
            length |= usize::from(rest[at] & 0x7f) << (7 * (at - 1));
            at += 1;
            if rest[at - 1] < 0x80 {
                break;
            }
        }
        found.push(&rest[at..at + length]);
        rest = &rest[at + length..];
    }
    found
}

/// The events in a watch's frames, as JSON has them.
fn events(mut rest: &[u8]) -> Vec<Value> {
    let mut found = Vec::new();
    while let Some((length, after)) = rest.split_first_chunk::<4>() {
        let (event, next) = after.split_at(u32::from_be_bytes(*length) as usize);
        let [kind, raw] = fields(event)[..] else { panic!("two fields") };
        found.push(json!({"type": std::str::from_utf8(kind).unwrap(), "object": object(fields(raw)[0])}));
        rest = next;
    }
    found
}

/// Leaves out what changes from one request to the next.
fn forget_revision(object: &mut Value) {
    let metadata = object["metadata"].as_object_mut().unwrap();
    metadata.retain(|key, value| !value.is_null() && key != "resourceVersion" && key != "continue");
}

#[tokio::test(start_paused = true)]
async fn objects_lists_and_watches_are_the_same_in_protobuf() {
    let server = TestServer::start().await;
    for (name, data) in [("a", "x".repeat(10)), ("b", "x".repeat(200)), ("c", "x".repeat(20_000))] {
        let body = json!({"metadata": {"name": name, "labels": {"app": name}}, "data": {"x": data}});
        let request = Request::post(CONFIG_MAPS).body(Bytes::from(body.to_string())).unwrap();
        assert_eq!(server.send(admin(), request).await.0, 201);
    }
    let one = format!("{CONFIG_MAPS}/b");
    for path in
        [one.as_str(), CONFIG_MAPS, &format!("{CONFIG_MAPS}?limit=2"), &format!("{CONFIG_MAPS}?labelSelector=none")]
    {
        let (code, content_type, body) = get(&server, path, PROTOBUF).await;
        assert_eq!((code, content_type.as_str()), (200, PROTOBUF));
        let mut wanted: Value = serde_json::from_slice(&json(&server, path).await).unwrap();
        let mut found = object(&body);
        for list in [&mut wanted, &mut found] {
            forget_revision(list);
            // An item's kind is the list's affair, and an empty list has no items there.
            let items = list.as_object_mut().unwrap().entry("items").or_insert_with(|| json!([])).as_array_mut();
            items.into_iter().flatten().filter_map(Value::as_object_mut).for_each(|item| {
                item.remove("kind");
                item.remove("apiVersion");
            });
        }
        assert_eq!(found, wanted, "{path}");
    }
    let watch = format!(
        "{CONFIG_MAPS}?watch=1&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true\
         &timeoutSeconds=2"
    );
    let (code, content_type, frames) = get(&server, &watch, PROTOBUF).await;
    assert_eq!((code, content_type.as_str()), (200, "application/vnd.kubernetes.protobuf;stream=watch"));
    let lines = json(&server, &watch).await;
    let mut wanted: Vec<Value> =
        lines.split(|b| *b == b'\n').filter(|l| !l.is_empty()).map(|l| serde_json::from_slice(l).unwrap()).collect();
    let mut found = events(&frames);
    assert_eq!((found.len(), found[3]["type"].as_str()), (4, Some("BOOKMARK")));
    wanted.iter_mut().chain(&mut found).for_each(|event| forget_revision(&mut event["object"]));
    assert_eq!(found, wanted);
    assert_eq!(get(&server, &watch, "application/yaml").await.0, 406);
    server.stop().await;
}
