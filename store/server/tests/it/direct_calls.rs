//! The calls of KV that skip the general server: frames as a client may send them, good and bad.

use bytes::Bytes;
use futures::stream;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use hyper_util::rt::{TokioExecutor, TokioIo};
use keelstone_env::Env;
use keelstone_etcd_api::pb;
use prost::Message;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tonic::Code;

use crate::common::{Cluster, get, put};

/// The answer to a call: the code, and the message without its prefix.
#[derive(Debug)]
struct Answer {
    code: Code,
    message: Bytes,
}

/// Sends `parts` as the frames of one call's body, and then its end.
async fn call(address: &str, method: &str, parts: Vec<Bytes>) -> Answer {
    let (host, port) = address.rsplit_once(':').unwrap();
    let io = Env::os().net().connect(host, port.parse().unwrap()).await.unwrap();
    let (mut sender, connection) =
        hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(io)).await.unwrap();
    let driver = Env::os().spawn(connection);
    let frames = parts.into_iter().map(|part| Ok::<_, std::convert::Infallible>(Frame::data(part)));
    let request = http::Request::post(format!("http://{address}/etcdserverpb.KV/{method}"))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(StreamBody::new(stream::iter(frames)))
        .unwrap();
    let response = sender.send_request(request).await.unwrap();
    let mut code = response.headers().get("grpc-status").cloned();
    let body = response.into_body().collect().await.unwrap();
    code = code.or_else(|| body.trailers().and_then(|trailers| trailers.get("grpc-status").cloned()));
    drop(sender);
    driver.await.unwrap().unwrap();
    let message = body.to_bytes();
    let message = if message.is_empty() { message } else { message.slice(5..) };
    Answer { code: Code::from_bytes(code.expect("a status").as_bytes()), message }
}

fn framed(message: &impl Message) -> Vec<u8> {
    let body = message.encode_to_vec();
    [&[0], &u32::try_from(body.len()).unwrap().to_be_bytes()[..], &body[..]].concat()
}

fn whole(message: &impl Message) -> Vec<Bytes> {
    vec![framed(message).into()]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_may_come_in_any_pieces() {
    let cluster = Cluster::start(1).await;
    let address = cluster.endpoints().remove(0);
    let request = framed(&put("a", "one"));
    let bytes: Vec<Bytes> = request.iter().map(|byte| Bytes::copy_from_slice(&[*byte])).collect();
    let halves = vec![Bytes::copy_from_slice(&request[..7]), Bytes::new(), Bytes::copy_from_slice(&request[7..])];
    for (revision, parts) in [(2, bytes), (3, halves), (4, vec![request.into()])] {
        let answer = call(&address, "Put", parts).await;
        assert_eq!(answer.code, Code::Ok);
        let response = pb::PutResponse::decode(answer.message).unwrap();
        assert_eq!(response.header.unwrap().revision, revision);
    }
    let answer = call(&address, "Range", whole(&get("a"))).await;
    let range = pb::RangeResponse::decode(answer.message).unwrap();
    assert_eq!((answer.code, range.count, &range.kvs[0].value[..]), (Code::Ok, 1, &b"one"[..]));
    let txn = pb::TxnRequest::default();
    let answer = call(&address, "Txn", whole(&txn)).await;
    assert!(pb::TxnResponse::decode(answer.message).unwrap().succeeded);
    let delete = pb::DeleteRangeRequest { key: "a".into(), ..Default::default() };
    let answer = call(&address, "DeleteRange", whole(&delete)).await;
    assert_eq!(pb::DeleteRangeResponse::decode(answer.message).unwrap().deleted, 1);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_range_comes_in_many_frames_and_is_whole() {
    let cluster = Cluster::start(1).await;
    let kv = cluster.members[0].as_ref().unwrap().kv();
    for i in 0..40 {
        kv.put(put(&format!("k{i:02}"), &i.to_string().repeat(i * 1_000))).await.unwrap();
    }
    for limit in [0, 7, 39] {
        let request = pb::RangeRequest { range_end: "l".into(), limit, ..get("k") };
        let answer = call(&cluster.endpoints()[0], "Range", whole(&request)).await;
        assert_eq!(answer.code, Code::Ok);
        assert_eq!(pb::RangeResponse::decode(answer.message).unwrap(), kv.range(request).await.unwrap());
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_no_call_is_refused_and_changes_nothing() {
    let cluster = Cluster::start(1).await;
    let address = cluster.endpoints().remove(0);
    let good = framed(&put("a", "one"));
    let mut compressed = good.clone();
    compressed[0] = 1;
    let mut two = good.clone();
    two.extend_from_slice(&good);
    let torn = good[..good.len() - 1].to_vec();
    // Announces 3.9 GiB: refused at once, not when they have come.
    let huge = vec![0, 0xf0, 0, 0, 0, 1, 2, 3];
    let garbage = vec![0, 0, 0, 0, 3, 0xff, 0xff, 0xff];
    for (what, body, code) in [
        ("nothing", vec![], Code::Internal),
        ("half a prefix", vec![0, 0], Code::Internal),
        ("compressed", compressed, Code::Unimplemented),
        ("two messages", two, Code::Internal),
        ("a torn message", torn, Code::Internal),
        ("a huge message", huge, Code::ResourceExhausted),
        ("garbage", garbage, Code::Internal),
    ] {
        let answer = call(&address, "Put", vec![body.into()]).await;
        assert_eq!(answer.code, code, "{what}");
        assert!(answer.message.is_empty(), "{what}");
    }
    let unknown = call(&address, "Nonsense", whole(&put("a", "one"))).await;
    assert_eq!(unknown.code, Code::Unimplemented);
    assert_eq!(cluster.members[0].as_ref().unwrap().kv().range(get("a")).await.unwrap().count, 0);
    cluster.stop_all().await;
}

/// No client library of Rust sends these, so the frames are written by hand.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_authority_that_is_no_address_is_ignored() {
    const DATA: u8 = 0;
    const HEADERS: u8 = 1;
    const RESET: u8 = 3;
    const SETTINGS: u8 = 4;
    let frame = |kind, flags, stream, payload: &[u8]| {
        [&u32::try_from(payload.len()).unwrap().to_be_bytes()[1..], &[kind, flags, 0, 0, 0, stream], payload].concat()
    };
    let string = |text: &str| [&[u8::try_from(text.len()).unwrap()][..], text.as_bytes()].concat();
    let cluster = Cluster::start(1).await;
    let (host, port) = cluster.members[0].as_ref().unwrap().client_address().rsplit_once(':').unwrap();
    let of_c_core = [vec![0x40], string(":authority"), string("127.0.0.1:2379,127.0.0.2:2379")].concat();
    let of_go_client = [vec![0x41], string("#initially=[127.0.0.1:2379]")].concat();
    for authority in [of_c_core, of_go_client] {
        let mut io = Env::os().net().connect(host, port.parse().unwrap()).await.unwrap();
        io.write_all(&[b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(), frame(SETTINGS, 0, 0, &[])].concat())
            .await
            .unwrap();
        // The second call refers to the first one's field by its number.
        for (stream, authority) in [(1, authority), (3, vec![0xbe])] {
            let (path, content_type) = (string("/etcdserverpb.KV/Range"), string("application/grpc"));
            let fields = [vec![0x83, 0x86, 0x04], path, authority, vec![0x0f, 0x10], content_type].concat();
            let call = [frame(HEADERS, 4, stream, &fields), frame(DATA, 1, stream, &framed(&get("a")))].concat();
            io.write_all(&call).await.unwrap();
            let answer = loop {
                let mut head = [0; 9];
                io.read_exact(&mut head).await.unwrap();
                let mut payload = vec![0; usize::from(u16::from_be_bytes([head[1], head[2]]))];
                io.read_exact(&mut payload).await.unwrap();
                assert_ne!(head[3], RESET, "the call is refused");
                if (head[3], head[8]) == (DATA, stream) {
                    break payload;
                }
            };
            assert_eq!(pb::RangeResponse::decode(&answer[5..]).unwrap().header.unwrap().revision, 1);
        }
    }
    cluster.stop_all().await;
}
