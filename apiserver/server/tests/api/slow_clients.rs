//! Slow, silent or odd clients harm no other client. The network is in memory and time stands still while anything
//! can go on, so that "within a second" does not depend on the machine.

use std::{sync::Arc, time::Duration};

use crate::support::{
    net::{MemoryNet, answer, exchange, head, read_head},
    start_on,
};
use keelstone_apiserver::{
    RunningApiServer,
    constants::{
        ADDRESS_CONNECTIONS_MAX, ANSWER_PIECE_BYTES, BODY_PACE, BODY_PACE_BYTES_MIN, BODY_TIMEOUT,
        FIRST_REQUEST_TIMEOUT, NEWCOMER_TIME_MIN, NEWCOMERS_MAX, REQUEST_BYTES_MAX, REQUEST_TIMEOUT,
        USER_BODY_BYTES_MAX,
    },
};
use keelstone_storage::testing::MemoryKv;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncWriteExt, DuplexStream},
    time::{Instant, sleep},
};

const USERS: usize = 200;
const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const LEASE: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";

struct Server {
    running: RunningApiServer,
    net: Arc<MemoryNet>,
    port: u16,
}

impl Server {
    /// Knows the tokens `admin`, `node`, and `u0` to `u199`, whose users may write in the namespace `default`.
    async fn start() -> Self {
        let (env, net) = MemoryNet::env();
        let mut tokens = "node,system:node:n1,1,\"system:nodes\"\nadmin,admin,2,\"system:masters\"\n".to_owned();
        (0..USERS).for_each(|user| tokens.push_str(&format!("u{user},u{user},{user},\"writers\"\n")));
        let running = start_on(env, MemoryKv::new(), |config| {
            config.listen = Some("x:0".into());
            config.static_tokens = tokens;
        });
        let running = running.await;
        let port = running.address().unwrap().rsplit_once(':').unwrap().1.parse().unwrap();
        let server = Self { running, net, port };
        let binding = r#"{"metadata": {"name": "w"}, "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind":
            "ClusterRole", "name": "edit"}, "subjects": [{"apiGroup": "rbac.authorization.k8s.io", "kind": "Group",
            "name": "writers"}]}"#;
        let bindings = "/apis/rbac.authorization.k8s.io/v1/namespaces/default/rolebindings";
        assert_eq!(server.send("POST", bindings, "admin", binding).await.0, 201);
        let lease = r#"{"metadata": {"name": "n1"}, "spec": {"holderIdentity": "n1"}}"#;
        assert_eq!(server.send("POST", LEASE, "node", lease).await.0, 201);
        server
    }

    fn dial(&self) -> DuplexStream {
        self.net.dial("10.0.0.9:1", self.port).unwrap()
    }

    async fn send(&self, method: &str, path: &str, token: &str, body: &str) -> (u16, String) {
        let headers = format!("content-type: application/json\r\ncontent-length: {}\r\n", body.len());
        exchange(self.dial(), (head(method, path, token, &headers) + body).as_bytes()).await
    }

    /// A node reads and renews its lease; returns how long that took.
    async fn renew(&self) -> Duration {
        let began = Instant::now();
        let (_, text) = self.send("GET", &format!("{LEASE}/n1"), "node", "").await;
        let mut lease: Value = serde_json::from_str(text.split_once("\r\n\r\n").unwrap().1).unwrap();
        lease["spec"]["leaseTransitions"] = json!(lease["spec"]["leaseTransitions"].as_i64().unwrap_or(0) + 1);
        let (code, text) = self.send("PUT", &format!("{LEASE}/n1"), "node", &lease.to_string()).await;
        assert_eq!(code, 200, "{text}");
        began.elapsed()
    }

    /// Begins a body of `size` bytes.
    async fn begin(&self, token: &str, size: usize) -> DuplexStream {
        let mut io = self.dial();
        let headers = format!("content-type: application/json\r\ncontent-length: {size}\r\n");
        io.write_all(head("POST", MAPS, token, &headers).as_bytes()).await.unwrap();
        io
    }
}

/// Opens many uploads that bring one byte a second.
async fn upload_slowly(token: impl Fn(usize) -> String) {
    let server = Server::start().await;
    let mut uploads = Vec::new();
    for user in 0..USERS {
        let mut io = server.begin(&token(user), 100_000).await;
        uploads.push(tokio::spawn(async move {
            // Until the server has enough.
            while io.write_all(b" ").await.is_ok() {
                sleep(Duration::from_secs(1)).await;
            }
        }));
    }
    for _ in 0..5 {
        sleep(Duration::from_secs(1)).await;
        assert!(server.renew().await < Duration::from_secs(1));
        let (code, text) = server.send("POST", MAPS, "u7", r#"{"metadata": {"generateName": "m"}}"#).await;
        assert_eq!(code, 201, "{text}");
    }
    assert!(uploads.iter().all(|upload| !upload.is_finished()), "the uploads were over too soon");
    uploads.into_iter().for_each(|upload| upload.abort());
    server.running.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn slow_uploads_of_one_user_hold_up_nobody() {
    upload_slowly(|_| "u0".into()).await;
}

#[tokio::test(start_paused = true)]
async fn slow_uploads_of_many_users_hold_up_nobody() {
    upload_slowly(|user| format!("u{user}")).await;
}

#[tokio::test(start_paused = true)]
async fn a_body_comes_at_its_pace_and_in_its_time() {
    let server = Server::start().await;
    let began = Instant::now();
    let (code, text) = answer(&mut server.begin("u0", 100).await).await;
    assert_eq!((code, began.elapsed()), (408, BODY_PACE), "{text}");
    // One at twice the slowest pace.
    let began = Instant::now();
    let (mut reader, mut writer) = tokio::io::split(server.begin("u0", REQUEST_BYTES_MAX).await);
    let upload = tokio::spawn(async move {
        let second = vec![b' '; 2 * BODY_PACE_BYTES_MIN / BODY_PACE.as_secs() as usize];
        while writer.write_all(&second).await.is_ok() {
            sleep(Duration::from_secs(1)).await;
        }
    });
    let (code, text) = answer(&mut reader).await;
    assert_eq!((code, began.elapsed()), (408, BODY_TIMEOUT), "{text}");
    drop(reader);
    upload.await.unwrap();
    server.running.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn bodies_have_their_memory_and_no_more() {
    let server = Server::start().await;
    let most = vec![b' '; REQUEST_BYTES_MAX - 1];
    let mut uploads = Vec::new();
    for _ in 0..USER_BODY_BYTES_MAX / REQUEST_BYTES_MAX {
        let mut io = server.begin("u0", REQUEST_BYTES_MAX).await;
        io.write_all(&most).await.unwrap();
        uploads.push(io);
    }
    let (mut reader, mut writer) = tokio::io::split(server.begin("u0", REQUEST_BYTES_MAX).await);
    tokio::spawn(async move { writer.write_all(&most).await });
    let (code, text) = answer(&mut reader).await;
    assert!(code == 429 && text.contains("retry-after: 1\r\n"), "{text}");
    assert_eq!(answer(&mut server.begin("u1", REQUEST_BYTES_MAX + 1).await).await.0, 413);
    assert_eq!(server.send("POST", MAPS, "u1", r#"{"metadata": {"name": "small"}}"#).await.0, 201);
    // Their room is free again with their end.
    drop(uploads);
    sleep(Duration::from_secs(1)).await;
    let body = format!(r#"{{"metadata": {{"name": "large"}}{}}}"#, " ".repeat(REQUEST_BYTES_MAX / 2));
    assert_eq!(server.send("POST", MAPS, "u0", &body).await.0, 201);
    server.running.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn silent_connections_hold_up_nobody() {
    let server = Server::start().await;
    let began = Instant::now();
    let mut silent: Vec<DuplexStream> = (0..NEWCOMERS_MAX + 100).map(|_| server.dial()).collect();
    assert!(server.renew().await <= NEWCOMER_TIME_MIN);
    for io in &mut silent {
        assert_eq!(answer(io).await, (0, String::new()));
    }
    assert!(began.elapsed() <= NEWCOMER_TIME_MIN + FIRST_REQUEST_TIMEOUT);
    server.running.shutdown().await;
}

/// Opens connections that stay open after one request with these headers; returns them with the code of the last answer.
async fn keep_open(server: &Server, count: usize, headers: &str) -> (Vec<DuplexStream>, String) {
    let (mut open, mut answered) = (Vec::new(), String::new());
    for _ in 0..count {
        let mut io = server.dial();
        io.write_all(format!("GET /version HTTP/1.1\r\nhost: x\r\n{headers}\r\n").as_bytes()).await.unwrap();
        answered = read_head(&mut io).await.unwrap();
        open.push(io);
    }
    (open, answered["HTTP/1.1 ".len()..][..3].to_owned())
}

#[tokio::test(start_paused = true)]
async fn clients_without_credentials_take_no_connections_from_users() {
    let server = Server::start().await;
    let half = ADDRESS_CONNECTIONS_MAX / 2;
    let (_anonymous, code) = keep_open(&server, half, "").await;
    assert_eq!(code, "200");
    let (_refused, code) = keep_open(&server, half, "authorization: Bearer wrong\r\n").await;
    assert_eq!(code, "401");
    let (_users, code) = keep_open(&server, ADDRESS_CONNECTIONS_MAX, "authorization: Bearer u1\r\n").await;
    assert_eq!(code, "200");
    assert_eq!(server.send("GET", MAPS, "u1", "").await.0, 429);
    assert_eq!(server.send("GET", "/readyz", "u1", "").await.0, 200);
}

#[tokio::test(start_paused = true)]
async fn an_answer_that_is_not_read_ends_its_connection() {
    let server = Server::start().await;
    let value = "x".repeat(6 * ANSWER_PIECE_BYTES);
    let map = format!(r#"{{"metadata": {{"name": "large"}}, "data": {{"a": "{value}"}}}}"#);
    assert_eq!(server.send("POST", MAPS, "u0", &map).await.0, 201);
    let get = head("GET", &format!("{MAPS}/large"), "u0", "");
    let (code, whole) = exchange(server.dial(), get.as_bytes()).await;
    assert!(code == 200 && whole.contains(&value));
    let mut unread = server.dial();
    unread.write_all(get.as_bytes()).await.unwrap();
    sleep(REQUEST_TIMEOUT + Duration::from_secs(1)).await;
    // Only the bytes that were on their way are left to read.
    let (_, part) = answer(&mut unread).await;
    assert!(part.len() < whole.len(), "{} bytes came", part.len());
    server.running.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_credential_that_cannot_be_read_is_not_good() {
    let server = Server::start().await;
    let request = |authorization: &[u8]| {
        let start = b"GET /version HTTP/1.1\r\nhost: x\r\nconnection: close\r\nauthorization: ";
        [start, authorization, b"\r\n\r\n"].concat()
    };
    for (authorization, code) in
        [(&b"Bearer u0"[..], 200), (b"", 200), (b"Bearer \xff", 401), (b"\xff", 401), ("Bearer tök".as_bytes(), 401)]
    {
        assert_eq!(exchange(server.dial(), &request(authorization)).await.0, code, "{authorization:?}");
    }
    server.running.shutdown().await;
}
