//! The users who may learn why a server is not ready.

use crate::support::{admin, TestServer};
use bytes::Bytes;
use http::Request;
use keelstone_access::User;

#[tokio::test(start_paused = true)]
async fn the_reason_is_withheld_from_strangers() {
    let server = TestServer::start().await;
    server.kv.set_down(true);
    for (who, line) in
        [(User::anonymous(), "[-]etcd failed: reason withheld\n"), (admin(), "[-]etcd failed: etcdserver: no leader\n")]
    {
        let (code, _, text) = server.send(who, Request::get("/readyz?verbose").body(Bytes::new()).unwrap()).await;
        let text = String::from_utf8_lossy(&text).into_owned();
        assert!(code == 500 && text.contains(line), "{text}");
    }
    server.stop().await;
}
