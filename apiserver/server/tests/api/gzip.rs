//! Which responses are compressed, as a client on the network sees them.

use std::io::Read;

use bytes::Bytes;
use flate2::read::GzDecoder;
use http::{Request, header};
use http_body_util::Empty;
use keelstone_env::HttpClient;
use keelstone_storage::testing::MemoryKv;
use serde_json::{Deserializer, Value, json};

use crate::support::{TestServer, net::MemoryNet, start_on};

const MAPS: &str = "/api/v1/namespaces/default/configmaps";

#[tokio::test]
async fn large_responses_and_streamed_lists_are_compressed_on_request() {
    let ((env, net), kv) = (MemoryNet::env(), MemoryKv::new());
    let running = start_on(env, kv.clone(), |config| {
        config.listen = Some("x:0".into());
        config.static_tokens = "admin,admin,1,\"system:masters\"\n".into();
    });
    let server = TestServer { running: running.await, kv };
    let port = server.running.address().unwrap().rsplit_once(':').unwrap().1.parse().unwrap();
    for (name, bytes) in [("large", 200_000), ("medium", 100_000), ("small", 1)] {
        server.create(MAPS, &json!({"metadata": {"name": name}, "data": {"a": "x".repeat(bytes)}})).await;
    }
    let get = async |path: &str, accepted: &str| {
        let request = Request::get(format!("{MAPS}{path}")).header("host", "x").header("authorization", "Bearer admin");
        let request = request.header("accept-encoding", accepted).body(Empty::<Bytes>::new()).unwrap();
        let mut client = HttpClient::new(Box::new(net.dial("10.0.0.9:1", port).unwrap())).await.unwrap();
        client.fetch(request, usize::MAX).await.unwrap()
    };
    // A watch may end with a bookmark.
    let objects = |body: &[u8]| -> Vec<Value> {
        let all = Deserializer::from_slice(body).into_iter::<Value>().map(Result::unwrap);
        all.filter(|document| document["type"] != "BOOKMARK")
            .map(|document| document.get("items").cloned().unwrap_or(document))
            .collect()
    };
    let watch = "?watch=true&timeoutSeconds=1";
    let streamed = format!("{watch}&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true");
    for (path, is_compressed) in [("", true), ("/large", true), ("/medium", false), (watch, false), (&streamed, true)] {
        let (plain, asked) = tokio::join!(get(path, "identity"), get(path, "gzip"));
        assert!(plain.status() == 200 && !plain.headers().contains_key(header::CONTENT_ENCODING), "{path}");
        assert_eq!(asked.headers().contains_key(header::CONTENT_ENCODING), is_compressed, "{path}");
        let mut body = asked.body().clone();
        if is_compressed {
            assert_eq!(asked.headers()[header::VARY], "Accept-Encoding");
            assert!(body.len() < plain.body().len() / 10, "{path}: {} bytes", body.len());
            body.clear();
            GzDecoder::new(&asked.body()[..]).read_to_end(&mut body).unwrap();
        }
        assert!(body.len() > 100_000 && objects(&body) == objects(plain.body()), "{path}");
    }
    server.stop().await;
}
