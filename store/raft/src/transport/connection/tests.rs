use std::{
    io,
    sync::{Arc, Mutex},
    time::Duration,
};

use keelstone_env::{BoxedIo, Env, Listener, Net};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    sync::{mpsc, watch},
};
use tonic::{Status, async_trait};

use super::{
    GRPC_FALLBACK_TIME, PREFACE,
    caller::{Destination, FramedConnection},
    server::serve,
};
use crate::{
    Timing,
    pace::Pacer,
    peer::{self, answer::Result as Outcome, call::Method},
    transport::peers::never_sent,
};

/// Connections whose other ends the test gets.
struct Pipes(Mutex<mpsc::UnboundedSender<BoxedIo>>);

#[async_trait]
impl Net for Pipes {
    async fn connect(&self, _host: &str, _port: u16) -> io::Result<BoxedIo> {
        let (here, there) = tokio::io::duplex(1 << 10);
        let accepted = self.0.lock().unwrap().send(Box::new(there));
        accepted.map(|()| Box::new(here) as BoxedIo).map_err(|_| io::ErrorKind::ConnectionRefused.into())
    }

    async fn bind(&self, _address: &str) -> io::Result<Box<dyn Listener>> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

fn connection() -> (FramedConnection, mpsc::UnboundedReceiver<BoxedIo>) {
    let (accepted, connections) = mpsc::unbounded_channel();
    let env = Env::os().with_net(Arc::new(Pipes(Mutex::new(accepted))));
    let to = Destination {
        env,
        address: "member:2380".into(),
        tls: None,
        cluster: 7,
        member: 1,
        ended: watch::Sender::new(()),
        pacer: Pacer::new(Env::os(), Timing::default()),
    };
    (FramedConnection::new(to), connections)
}

/// Answers for member 1 of cluster 7: leases of `n` seconds after as many seconds; there is no lease 0.
async fn member(mut io: BoxedIo) {
    let mut preface = [0; PREFACE.len()];
    io.read_exact(&mut preface).await.unwrap();
    assert_eq!(&preface, PREFACE);
    let is_for_us = |cluster, member| match (cluster, member) {
        (7, 1) => Ok(()),
        _ => Err(Status::failed_precondition("member ID mismatch")),
    };
    let answer = |method| async move {
        let Method::Lease(peer::LeaseRequest { id, .. }) = method else { panic!("{method:?}") };
        tokio::time::sleep(Duration::from_secs(id as u64)).await;
        match id {
            0 => Err(Status::not_found("no lease")),
            _ => Ok(Outcome::Lease(peer::LeaseResponse { found: true, remaining_s: id, granted_s: id })),
        }
    };
    // The end is the caller's affair.
    let _ = serve(&Env::os(), io, is_for_us, answer, || ()).await;
}

fn serve_all(mut connections: mpsc::UnboundedReceiver<BoxedIo>) {
    tokio::spawn(async move {
        while let Some(io) = connections.recv().await {
            tokio::spawn(member(io));
        }
    });
}

async fn lease(connection: &FramedConnection, id: i64) -> Result<i64, Status> {
    match connection.call(Method::Lease(peer::LeaseRequest { id, renew: true })).await? {
        Ok(Outcome::Lease(lease)) => Ok(lease.granted_s),
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_call_holds_up_no_other_and_a_refusal_comes_back() {
    let (connection, connections) = connection();
    serve_all(connections);
    let begun = tokio::time::Instant::now();
    // Slower than a silent member is waited for.
    let slow = tokio::spawn({
        let connection = connection.clone();
        async move { lease(&connection, 20).await.unwrap() }
    });
    assert_eq!(lease(&connection, 1).await.unwrap(), 1);
    assert_eq!(begun.elapsed().as_secs(), 1);
    let refused = lease(&connection, 0).await.unwrap_err();
    assert_eq!((refused.code(), refused.message()), (tonic::Code::NotFound, "no lease"));
    assert!(!never_sent(&refused));
    assert_eq!(slow.await.unwrap(), 20);
}

#[tokio::test(start_paused = true)]
async fn a_message_larger_than_the_pipe_arrives_whole() {
    let (connection, mut connections) = connection();
    let body = bytes::Bytes::from(vec![7; 100 << 10]);
    let sent = peer::ForwardRequest { commands: vec![body.clone()] };
    tokio::spawn(async move {
        let mut io = connections.recv().await.unwrap();
        io.read_exact(&mut [0; PREFACE.len()]).await.unwrap();
        let answer = |method| async move {
            let Method::Forward(request) = method else { panic!("{method:?}") };
            let body = request.commands[0].clone();
            Ok(Outcome::Forward(peer::ForwardResponse {
                outcomes: vec![peer::Outcome { kind: 0, body }],
                applied_end: 1,
            }))
        };
        serve(&Env::os(), io, |_, _| Ok(()), answer, || ()).await
    });
    match connection.call(Method::Forward(sent)).await.unwrap() {
        Ok(Outcome::Forward(response)) => assert_eq!(response.outcomes[0].body, body),
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_on_a_thin_link_may_take_as_long_as_its_bytes_move() {
    let (connection, mut connections) = connection();
    let (mut near, mut far) = tokio::io::duplex(1 << 10);
    let parts = Arc::new(Mutex::new(0));
    let counted = Arc::clone(&parts);
    tokio::spawn(async move {
        far.read_exact(&mut [0; PREFACE.len()]).await.unwrap();
        let answer = |_| async { Ok(Outcome::Forward(peer::ForwardResponse::default())) };
        serve(&Env::os(), Box::new(far), |_, _| Ok(()), answer, || *counted.lock().unwrap() += 1).await
    });
    // Carries 1 KiB a second to the member, and its answers at once.
    tokio::spawn(async move {
        let (mut calls, mut answers) = tokio::io::split(connections.recv().await.unwrap());
        let (mut from_member, mut to_member) = tokio::io::split(&mut near);
        let slowly = async {
            let mut bytes = [0; 1 << 10];
            while let Ok(count @ 1..) = calls.read(&mut bytes).await {
                to_member.write_all(&bytes[..count]).await.unwrap();
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        };
        let _ = tokio::join!(slowly, tokio::io::copy(&mut from_member, &mut answers));
    });
    let begun = tokio::time::Instant::now();
    let sent = peer::ForwardRequest { commands: vec![vec![7; 60 << 10].into()] };
    assert!(matches!(connection.call(Method::Forward(sent)).await, Ok(Ok(Outcome::Forward(_)))));
    assert!(begun.elapsed().as_secs() >= 60 && *parts.lock().unwrap() >= 59, "{:?} {parts:?}", begun.elapsed());
}

#[tokio::test(start_paused = true)]
async fn whoever_hangs_up_on_the_preface_is_called_by_grpc_for_a_while() {
    let (connection, mut connections) = connection();
    tokio::spawn(async move {
        let mut older = connections.recv().await.unwrap();
        older.read_exact(&mut [0; PREFACE.len()]).await.unwrap();
        drop(older);
        serve_all(connections);
    });
    assert!(!connection.is_up().await.unwrap());
    let again = connection.call(Method::CurrentVote(peer::CurrentVoteRequest {})).await.unwrap();
    assert!(matches!(again, Err(Method::CurrentVote(_))));
    tokio::time::sleep(GRPC_FALLBACK_TIME).await;
    assert!(connection.is_up().await.unwrap(), "it was replaced by a newer release");
}

#[tokio::test(start_paused = true)]
async fn a_call_that_never_left_says_so_and_one_that_did_does_not() {
    let (connection, connections) = connection();
    drop(connections);
    assert!(never_sent(&lease(&connection, 1).await.unwrap_err()), "nobody was there");

    let (connection, mut connections) = self::connection();
    tokio::spawn(async move {
        let mut silent = connections.recv().await.unwrap();
        silent.read_exact(&mut [0; PREFACE.len() + 16]).await.unwrap();
        // An empty answer accepts the handshake.
        silent.write_all(&[0; 4]).await.unwrap();
        std::future::pending::<()>().await;
        drop(silent);
    });
    let begun = tokio::time::Instant::now();
    let lost = lease(&connection, 1).await.unwrap_err();
    assert!(!never_sent(&lost), "{lost}");
    assert!(begun.elapsed() <= Duration::from_secs(3), "{:?}", begun.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_connection_to_the_wrong_member_is_refused() {
    let (accepted, connections) = mpsc::unbounded_channel();
    serve_all(connections);
    let env = Env::os().with_net(Arc::new(Pipes(Mutex::new(accepted))));
    let to = Destination {
        env,
        address: "member:2380".into(),
        tls: None,
        cluster: 7,
        member: 2,
        ended: watch::Sender::new(()),
        pacer: Pacer::new(Env::os(), Timing::default()),
    };
    let refused = lease(&FramedConnection::new(to), 1).await.unwrap_err();
    assert!(never_sent(&refused) && refused.message().contains("member ID mismatch"), "{refused}");
}
