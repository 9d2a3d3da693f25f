//! People look into containers of a real containerd, through an agent's server.

use std::time::Duration;

use bytes::Bytes;
use futures::{SinkExt, StreamExt};
use keelstone_agent::{
    Agent,
    streams::spdy::{Frame, FrameReader, FrameWriter},
};
use keelstone_machinery::percent;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
    time::timeout,
};
use tokio_tungstenite::{
    WebSocketStream, client_async,
    tungstenite::{Message, client::IntoClientRequest},
};

use super::{
    agent::{World, shell, with},
    bed::is_containerd_1,
};

const WAIT: Duration = Duration::from_secs(20);

type Socket = WebSocketStream<TcpStream>;

async fn socket(agent: &Agent, path: &str, protocol: &str) -> Socket {
    let mut request = format!("ws://127.0.0.1:{}{path}", agent.port()).into_client_request().unwrap();
    request.headers_mut().insert("sec-websocket-protocol", protocol.parse().unwrap());
    let io = TcpStream::connect(("127.0.0.1", agent.port())).await.unwrap();
    let (socket, response) = client_async(request, io).await.unwrap();
    assert_eq!(response.headers()["sec-websocket-protocol"], protocol);
    socket
}

async fn exec(agent: &Agent, streams: &str, script: &str) -> Socket {
    let script = percent::encode(script);
    let path = format!("/exec/default/web/main?command=sh&command=-c&command={script}&{streams}");
    socket(agent, &path, "v5.channel.k8s.io").await
}

async fn say(socket: &mut Socket, message: &[u8]) {
    socket.send(Message::binary(message.to_vec())).await.unwrap();
}

/// All data that arrives until the end, by channel: output, errors, the Status.
async fn heard(what: &str, socket: &mut Socket) -> (String, String, Value) {
    let mut channels = [const { Vec::new() }; 5];
    let listening = async {
        while let Some(Ok(message)) = socket.next().await {
            if let Message::Binary(message) = message {
                channels[usize::from(message[0])].extend_from_slice(&message[1..]);
            }
        }
    };
    let ended = timeout(WAIT, listening).await.is_ok();
    let text = |channel: usize| String::from_utf8_lossy(&channels[channel]).into_owned();
    assert!(ended, "{what} does not end; it has said {} bytes, and {:?}", channels[1].len(), text(3));
    (text(1), text(2), serde_json::from_slice(&channels[3]).unwrap_or_default())
}

/// A pod that serves an echo on port 7000 and reads from its input.
async fn world() -> Option<(World, Agent)> {
    let world = World::new()?;
    let agent = world.agent().await;
    let container =
        with(shell("nc -ll -p 7000 -e cat & while read line; do echo heard $line; done"), json!({"stdin": true}));
    world.pod("web", json!({"terminationGracePeriodSeconds": 1, "containers": [container]}));
    world.phase("web", "Running").await;
    Some((world, agent))
}

#[tokio::test]
async fn commands_run_with_their_streams() {
    let Some((mut world, agent)) = world().await else { return };

    let mut piped = exec(&agent, "input=1&output=1&error=1", "cat; echo oh >&2; exit 3").await;
    say(&mut piped, b"\0one ").await;
    // The Python client sends a `str` so.
    piped.send(Message::text("\0two")).await.unwrap();
    say(&mut piped, b"\xff\0").await;
    let (out, err, status) = heard("piped", &mut piped).await;
    assert_eq!((out.as_str(), err.as_str()), ("one two", "oh\n"));
    assert_eq!(status["details"]["causes"][0], json!({"reason": "ExitCode", "message": "3"}), "{status}");

    let mut much = exec(&agent, "output=1", "head -c 30000000 /dev/zero | tr '\\0' x").await;
    let (out, _, status) = heard("much", &mut much).await;
    assert_eq!((out.len(), &status["status"]), (30_000_000, &json!("Success")));

    // Not all of its input is read. (With more than fits into a pipe containerd 1.6 waits for ever, whatever its client
    // speaks.)
    let mut ignored = exec(&agent, "input=1&output=1", "head -c 3").await;
    say(&mut ignored, &[b"\0".to_vec(), vec![b'x'; 32 << 10]].concat()).await;
    assert_eq!(heard("ignored", &mut ignored).await.0, "xxx");

    let mut terminal =
        exec(&agent, "input=1&output=1&tty=1", "until stty size 2>/dev/null | grep '40 100'; do sleep 0.1; done").await;
    say(&mut terminal, b"\x04{\"Width\":100,\"Height\":40}").await;
    assert_eq!(heard("terminal", &mut terminal).await.0, "40 100\r\n");

    // The input ends with a client that goes. (containerd 2 leaves it open.)
    if is_containerd_1() {
        let mut left = exec(&agent, "input=1&output=1", "echo; cat; sleep 0.1; touch /left").await;
        left.next().await.unwrap().unwrap();
        drop(left);
        let mut after = exec(&agent, "output=1", "until ls /left; do sleep 0.1; done 2>/dev/null").await;
        assert_eq!(heard("after", &mut after).await.0, "/left\n");
    }

    let mut attached = socket(&agent, "/attach/default/web/main?input=1&output=1", "v5.channel.k8s.io").await;
    // containerd passes on the input before it has attached the output, so an early answer can be lost.
    let answer = async {
        loop {
            say(&mut attached, b"\0hello\n").await;
            let Ok(message) = timeout(WAIT / 20, attached.next()).await else { continue };
            if message.unwrap().unwrap().into_data().starts_with(b"\x01heard hello\n") {
                return;
            }
        }
    };
    timeout(WAIT, answer).await.unwrap();

    // A runtime that is lost is told.
    let mut lost = exec(&agent, "output=1", "echo; sleep 1004").await;
    lost.next().await.unwrap().unwrap();
    world.bed.kill();
    let status = heard("lost", &mut lost).await.2;
    assert_eq!((&status["status"], &status["reason"]), (&json!("Failure"), &json!("InternalError")), "{status}");
}

/// Opens one forwarded connection: its streams for errors and data.
async fn forward<W: tokio::io::AsyncWrite + Unpin>(to: &mut FrameWriter<W>, first: u32, port: u16) {
    for (stream, kind) in [(first, "error"), (first + 2, "data")] {
        let headers = [("streamtype", kind), ("port", &port.to_string()), ("requestid", &first.to_string())];
        let headers = headers.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec();
        to.send(&Frame::SynStream { stream, headers, last: false }).await.unwrap();
    }
}

async fn data<R: tokio::io::AsyncRead + Unpin>(from: &mut FrameReader<R>, wanted: u32) -> Bytes {
    let next = async {
        loop {
            match from.next().await.unwrap().expect("the connection lasts") {
                Frame::Data { stream, data, .. } if stream == wanted && !data.is_empty() => return data,
                _ => {}
            }
        }
    };
    timeout(WAIT, next).await.unwrap()
}

/// Forwards two connections, of which the first is refused.
async fn forwarded(io: impl keelstone_env::Io) {
    let (reader, writer) = tokio::io::split(io);
    let (mut from, mut to) = (FrameReader::new(reader), FrameWriter::new(writer));
    forward(&mut to, 1, 7001).await;
    let refused = data(&mut from, 1).await;
    assert!(String::from_utf8_lossy(&refused).contains("refused"), "{refused:?}");
    forward(&mut to, 5, 7000).await;
    // Runtimes throw away what comes before their reply.
    let mut replies = 0;
    while replies < 2 {
        replies += usize::from(matches!(from.next().await.unwrap().unwrap(), Frame::SynReply { stream: 5 | 7, .. }));
    }
    to.send(&Frame::Data { stream: 7, data: Bytes::from("echo"), last: false }).await.unwrap();
    assert_eq!(data(&mut from, 7).await, "echo");
}

#[tokio::test]
async fn ports_are_forwarded_for_new_and_old_clients() {
    let Some((_world, agent)) = world().await else { return };

    let (near, far) = tokio::io::duplex(1 << 16);
    let mut tunnel = socket(&agent, "/portForward/default/web", "SPDY/3.1+portforward.k8s.io").await;
    tokio::spawn(async move {
        let (mut reader, mut writer) = tokio::io::split(far);
        let mut piece = vec![0; 100];
        loop {
            tokio::select! {
                read = tokio::io::AsyncReadExt::read(&mut reader, &mut piece) => match read.unwrap() {
                    0 => return,
                    length => tunnel.send(Message::binary(piece[..length].to_vec())).await.unwrap(),
                },
                message = tunnel.next() => match message {
                    Some(Ok(Message::Binary(data))) => writer.write_all(&data).await.unwrap(),
                    Some(Ok(_)) => {}
                    _ => return,
                },
            }
        }
    });
    forwarded(near).await;

    // An old client speaks SPDY itself.
    let io = spdy(&agent, "/portForward/default/web", "portforward.k8s.io").await;
    forwarded(io).await;

    let io = spdy(&agent, "/exec/default/web/main?command=echo&command=hi&output=1", "v4.channel.k8s.io").await;
    let (reader, writer) = tokio::io::split(io);
    let (mut from, mut to) = (FrameReader::new(reader), FrameWriter::new(writer));
    for (stream, kind) in [(1, "error"), (3, "stdout")] {
        let headers = vec![("streamtype".to_owned(), kind.to_owned())];
        to.send(&Frame::SynStream { stream, headers, last: false }).await.unwrap();
    }
    assert_eq!(data(&mut from, 3).await, "hi\n");
    let status = data(&mut from, 1).await;
    assert!(String::from_utf8_lossy(&status).contains("Success"), "{status:?}");

    // An old WebSocket protocol is the runtime's own.
    let mut old = socket(&agent, "/exec/default/web/main?command=echo&command=hi&output=1", "v4.channel.k8s.io").await;
    assert_eq!(heard("old", &mut old).await.0, "hi\n");
}

/// A connection that speaks SPDY, as clients did before WebSockets.
async fn spdy(agent: &Agent, path: &str, protocol: &str) -> BufReader<TcpStream> {
    let io = TcpStream::connect(("127.0.0.1", agent.port())).await.unwrap();
    let mut io = BufReader::new(io);
    let request = format!(
        "POST {path} HTTP/1.1\r\nhost: x\r\nconnection: Upgrade\r\nupgrade: SPDY/3.1\r\n\
         x-stream-protocol-version: {protocol}\r\ncontent-length: 0\r\n\r\n"
    );
    io.write_all(request.as_bytes()).await.unwrap();
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        assert!(io.read_line(&mut head).await.unwrap() > 0, "{head}");
    }
    assert!(head.starts_with("HTTP/1.1 101 "), "{head}");
    io
}

#[tokio::test]
async fn refusals_come_before_the_protocol_changes() {
    let Some((_world, agent)) = world().await else { return };
    let v5 = "Upgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\
              Sec-WebSocket-Protocol: v5.channel.k8s.io\r\n";
    for (path, headers, answer) in [
        ("/exec/default/web/other?command=id&output=1", v5, ("500", "container not found (\"other\")")),
        ("/exec/default/gone/main?command=id&output=1", v5, ("404", "pod does not exist")),
        ("/exec/default/web/main?command=id", v5, ("400", "you must specify at least 1 of stdin, stdout, stderr")),
        ("/exec/default/web/main?command=id&output=1", "", ("400", "Upgrade request required")),
        ("/portForward/default/web?port=0", v5, ("400", "port \"0\" must be > 0")),
    ] {
        let mut io = TcpStream::connect(("127.0.0.1", agent.port())).await.unwrap();
        let request = format!("GET {path} HTTP/1.1\r\nhost: x\r\n{headers}\r\n");
        io.write_all(request.as_bytes()).await.unwrap();
        let mut seen = vec![0; 2000];
        let length = tokio::io::AsyncReadExt::read(&mut io, &mut seen).await.unwrap();
        let seen = String::from_utf8_lossy(&seen[..length]).into_owned();
        assert!(seen.starts_with(&format!("HTTP/1.1 {} ", answer.0)) && seen.contains(answer.1), "{path}: {seen}");
    }
}
