//! A proxy on loopback addresses, between clients and pods that are servers of this process.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // it starts servers and clients

mod bed;
#[path = "../../../../apiserver/client/tests/fake/mod.rs"]
mod fake;
mod owners;
#[path = "../../../../store/client/tests/common/ports.rs"]
mod ports;
mod routes;

use std::{net::SocketAddr, time::Duration};

use bed::{Bed, ask, eventually, pod, read};
use bytes::Bytes;
use http_body_util::Empty;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use keelstone_ingress::constants::HEADER_READ_TIMEOUT;
use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
    time::timeout,
};

/// An address where nobody listens.
fn nobody() -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], ports::free_ports(1)[0]))
}

#[tokio::test]
async fn requests_reach_pods_and_who_is_not_served_learns_why() {
    let bed = Bed::start().await;
    assert_eq!(bed.get("a.example", "/").await.0, 404);
    let (one, two) = (pod("one").await, pod("two").await);
    bed.service("a", &[one, nobody()]);
    bed.ingress("a.example", "a", json!({}));
    let served = (200, "one /x 127.0.0.1 http".to_owned());
    eventually("the first answer", || async { bed.get("a.example", "/x").await == served }).await;
    // A pod that accepts no connection costs no request.
    for _ in 0..8 {
        assert_eq!(bed.get("a.example", "/x").await, served);
    }

    // A change holds for the next request on a connection that was open before.
    let mut open = bed.connect().await;
    assert_eq!(ask(&mut open, "a.example", "/").await.body, "one / 127.0.0.1 http");
    bed.service("b", &[two]);
    bed.ingress("a.example", "b", json!({}));
    eventually("another Service", || async { bed.get("a.example", "/").await.1.starts_with("two") }).await;
    assert_eq!(ask(&mut open, "a.example", "/").await.body, "two / 127.0.0.1 http");

    // No pod is ready; no pod listens; a pod hangs up without an answer.
    for (name, pods, code) in [("none", vec![], 503), ("gone", vec![nobody()], 502), ("rude", vec![rude().await], 502)]
    {
        bed.service(name, &pods);
        bed.ingress(name, name, json!({}));
        eventually(name, || async { bed.get(name, "/").await.0 == code }).await;
    }
    let many = "a: b\r\n".repeat(200);
    let mut client = bed.connect().await;
    client.write_all(format!("GET / HTTP/1.1\r\nhost: a.example\r\n{many}\r\n").as_bytes()).await.unwrap();
    assert_eq!(read(&mut client).await.code, 431);
}

/// Accepts connections, reads something and hangs up.
async fn rude() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let _ = stream.read(&mut [0; 64]).await;
        }
    });
    address
}

#[tokio::test]
async fn bodies_and_other_protocols_pass_as_they_come() {
    let bed = Bed::start().await;
    bed.service("a", &[pod("one").await]);
    bed.ingress("a.example", "a", json!({}));
    eventually("an answer", || async { bed.get("a.example", "/").await.0 == 200 }).await;

    let mut client = bed.connect().await;
    let head = "POST /echo HTTP/1.1\r\nhost: a.example\r\ntransfer-encoding: chunked\r\n\r\n";
    client.write_all(head.as_bytes()).await.unwrap();
    let mut seen = String::new();
    for piece in ["first", "second"] {
        client.write_all(format!("{:x}\r\n{piece}\r\n", piece.len()).as_bytes()).await.unwrap();
        // It comes back before the next one is sent.
        while !seen.contains(piece) {
            let mut buffer = [0; 1024];
            let count = client.read(&mut buffer).await.unwrap();
            assert!(count > 0);
            seen += &String::from_utf8_lossy(&buffer[..count]);
        }
    }

    let mut client = bed.connect().await;
    let head = "GET /ws HTTP/1.1\r\nhost: a.example\r\nconnection: Upgrade\r\nupgrade: echo\r\n\r\n";
    client.write_all(head.as_bytes()).await.unwrap();
    let answer = read(&mut client).await;
    assert_eq!(answer.code, 101);
    assert!(answer.head.contains("upgrade: echo"), "{}", answer.head);
    client.write_all(b"anything").await.unwrap();
    let mut echo = [0; 8];
    client.read_exact(&mut echo).await.unwrap();
    assert_eq!(&echo, b"anything");
}

#[tokio::test]
async fn each_host_has_its_certificate_and_clients_are_sent_to_it() {
    let bed = Bed::start().await;
    bed.service("a", &[pod("one").await]);
    let secret = |host: &str| {
        let own = rcgen::generate_simple_self_signed(vec![host.to_owned()]).unwrap();
        let base64 = |text: String| serde_json::to_value(k8s_openapi::ByteString(text.into_bytes())).unwrap();
        let (certificate, key) = (own.cert.pem(), own.signing_key.serialize_pem());
        bed.api.put(
            "secrets",
            json!({"metadata": {"namespace": "n", "name": host}, "type": "kubernetes.io/tls",
            "data": {"tls.crt": base64(certificate.clone()), "tls.key": base64(key)}}),
        );
        certificate
    };
    let hosts = ["a.example", "b.example"];
    let certificates = hosts.map(secret);
    for host in hosts {
        bed.ingress(host, "a", json!({"tls": [{"hosts": [host], "secretName": host}]}));
    }
    for (host, certificate) in hosts.iter().zip(&certificates) {
        eventually("a certificate", || async { bed.connect_tls(host, certificate).await.is_ok() }).await;
        let mut client = bed.connect_tls(host, certificate).await.unwrap();
        assert_eq!(ask(&mut client, host, "/x").await.body, "one /x 127.0.0.1 https");
        let answer = ask(&mut bed.connect().await, host, "/x?y=1").await;
        assert_eq!(answer.code, 308);
        assert!(answer.head.contains(&format!("location: https://{host}/x?y=1")), "{}", answer.head);
    }
    assert!(bed.connect_tls("a.example", &certificates[1]).await.is_err());

    // A new certificate is used at once, and open connections stay.
    let mut open = bed.connect_tls("a.example", &certificates[0]).await.unwrap();
    let renewed = secret("a.example");
    eventually("the new certificate", || async { bed.connect_tls("a.example", &renewed).await.is_ok() }).await;
    assert_eq!(ask(&mut open, "a.example", "/").await.code, 200);

    // The API server shows a proxy only single Secrets.
    let lists: Vec<String> = bed.api.lists().into_iter().filter(|list| list.starts_with("secrets")).collect();
    let is_narrow = |list: &String| list.contains("metadata.name=") && list.contains("type=kubernetes.io/tls");
    assert!(lists.len() == 2 && lists.iter().all(is_narrow), "{lists:?}");
}

#[tokio::test]
async fn an_ingress_for_the_host_of_another_namespace_gets_an_event() {
    let bed = Bed::start().await;
    bed.ingress("a.example", "a", json!({}));
    let spec = json!({"rules": [{"host": "a.example"}]});
    let metadata = json!({"namespace": "other", "name": "late", "creationTimestamp": "2026-01-01T00:00:00Z"});
    let late = bed.api.put("ingresses", json!({"metadata": metadata, "spec": spec}));
    eventually("an event", || async { !bed.api.all("events").is_empty() }).await;
    let event = &bed.api.all("events")[0];
    assert_eq!(event["reason"], "HostAlreadyClaimed");
    assert_eq!(event["involvedObject"]["uid"], late["metadata"]["uid"]);
}

#[tokio::test]
async fn a_connection_without_a_request_is_closed_and_one_with_a_request_is_not() {
    let bed = Bed::start().await;
    bed.service("a", &[pod("one").await]);
    bed.ingress("a.example", "a", json!({}));
    let (mut silent, mut half) = (bed.connect().await, bed.connect().await);
    half.write_all(b"PRI * HTTP/2.0").await.unwrap();
    let io = TokioIo::new(bed.connect().await);
    let (_unused, http2) = http2::handshake::<_, _, Empty<Bytes>>(TokioExecutor::new(), io).await.unwrap();
    let http2 = tokio::spawn(http2);
    eventually("an answer", || async { bed.get("a.example", "/").await.0 == 200 }).await;
    let mut busy = bed.connect().await;
    let head = "POST /echo HTTP/1.1\r\nhost: a.example\r\ntransfer-encoding: chunked\r\n\r\n";
    busy.write_all(head.as_bytes()).await.unwrap();
    assert_eq!(read(&mut busy).await.code, 200);

    // In steps, so that the client of HTTP/2 answers each ping in time.
    for _ in 0..=HEADER_READ_TIMEOUT.as_secs() / 5 {
        tokio::time::pause();
        tokio::time::advance(Duration::from_secs(5)).await;
        tokio::time::resume();
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    for connection in [&mut silent, &mut half] {
        let mut answer = Vec::new();
        drop(timeout(Duration::from_secs(10), connection.read_to_end(&mut answer)).await.expect("it is still open"));
        assert!(answer.is_empty() || answer.starts_with(b"HTTP/1.1 400 "), "{}", answer.escape_ascii());
    }
    eventually("the end of HTTP/2", || async { http2.is_finished() }).await;
    busy.write_all(b"1\r\nx\r\n").await.unwrap();
    assert!(busy.read(&mut [0; 8]).await.unwrap() > 0);
}

#[tokio::test]
async fn a_proxy_that_stops_sends_others_away_and_ends_what_it_has_begun() {
    let mut bed = Bed::start().await;
    let (class, service) =
        (bed.api.get("ingressclasses", "", "keelstone"), bed.api.get("services", "kube-system", "keelstone-ingress"));
    assert_eq!(class.unwrap()["metadata"]["annotations"]["ingressclass.kubernetes.io/is-default-class"], "true");
    assert_eq!(service.unwrap()["spec"]["type"], "LoadBalancer");
    bed.service("a", &[pod("one").await]);
    bed.ingress("a.example", "a", json!({}));
    eventually("an answer", || async { bed.get("a.example", "/").await.0 == 200 }).await;
    // The node that announces the address writes it into the status of the Ingresses.
    let announced = json!({"metadata": {"namespace": "kube-system", "name": "keelstone-ingress",
        "annotations": {"keelstone.io/announced-by": "w1"}},
        "status": {"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}}});
    bed.api.put("services", announced);
    let status = || async {
        bed.api.get("ingresses", "n", "a.example").unwrap()["status"]["loadBalancer"]["ingress"][0]["ip"] == "192.0.2.1"
    };
    eventually("the status", status).await;

    let mut slow = bed.connect().await;
    slow.write_all(b"GET /slow HTTP/1.1\r\nhost: a.example\r\n\r\n").await.unwrap();
    tokio::time::sleep(Duration::from_millis(100)).await;
    bed.ask_to_stop();
    eventually("others are sent away", || async { bed.is_ready() == Some(false) }).await;
    assert_eq!(bed.get("a.example", "/").await.0, 200, "some have not heard of it");
    assert_eq!(read(&mut slow).await.body, "one");
    let api = bed.api.clone();
    bed.ended().await;
    assert_eq!(api.get("endpointslices", "kube-system", "keelstone-ingress-w1"), None);
}
