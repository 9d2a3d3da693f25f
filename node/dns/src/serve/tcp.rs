//! DNS over TCP. A connection may carry several questions at once; their answers may change places (RFC 7766).

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use bytes::{Buf, BytesMut};
use futures::{StreamExt, stream::FuturesUnordered};
use keelstone_env::{BoxedIo, Listener};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    sync::Semaphore,
    time::{sleep, timeout},
};

use super::{Request, Server};
use crate::{
    constants::{CONNECTION_IDLE_MS_MAX, CONNECTION_QUESTIONS_MAX, CONNECTIONS_MAX, QUESTION_BYTES_MAX},
    metrics::Protocol,
};

const IDLE_MAX: Duration = Duration::from_millis(CONNECTION_IDLE_MS_MAX);

/// Serves the connections of a listener. Never ends.
pub async fn serve(server: Arc<Server>, listener: Box<dyn Listener>) {
    let semaphore = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let Ok(permit) = Arc::clone(&semaphore).acquire_owned().await else { return };
        match listener.accept().await {
            Ok((io, peer)) => {
                let (task, server) = (server.env.clone(), Arc::clone(&server));
                task.spawn(async move {
                    let peer = peer.parse().unwrap_or_else(|_| SocketAddr::from(([0, 0, 0, 0], 0)));
                    if let Err(error) = connection(&server, io, peer).await {
                        tracing::debug!(%error, "a connection was closed");
                    }
                    drop(permit);
                });
            }
            Err(error) => {
                tracing::info!(%error, "accepting a connection failed");
                sleep(Duration::from_millis(10)).await;
            }
        }
    }
}

async fn connection(server: &Server, mut io: BoxedIo, peer: SocketAddr) -> io::Result<()> {
    let mut received = BytesMut::with_capacity(512);
    let mut answers = FuturesUnordered::new();
    let mut ended = false;
    loop {
        while answers.len() < CONNECTION_QUESTIONS_MAX {
            let Some(question) = take_question(&mut received)? else { break };
            let request = Request { protocol: Protocol::Tcp, peer, since: server.env.now() };
            answers.push(async move { server.answer(&question, request).await });
        }
        if ended && answers.is_empty() {
            return Ok(());
        }
        tokio::select! {
            Some(answer) = answers.next() => {
                let framed = frame(&answer)?;
                timeout(IDLE_MAX, io.write_all(&framed)).await??;
            }
            read = io.read_buf(&mut received), if !ended && answers.len() < CONNECTION_QUESTIONS_MAX => {
                // A client that has closed its side may still wait for answers.
                ended = read? == 0;
            }
            () = sleep(IDLE_MAX), if answers.is_empty() => return Ok(()),
        }
    }
}

/// Splits the next complete question off.
fn take_question(received: &mut BytesMut) -> io::Result<Option<BytesMut>> {
    let Some(length) = received.first_chunk() else { return Ok(None) };
    let length = usize::from(u16::from_be_bytes(*length));
    if length > QUESTION_BYTES_MAX {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "the DNS query is too large"));
    }
    if received.len() < 2 + length {
        return Ok(None);
    }
    received.advance(2);
    Ok(Some(received.split_to(length)))
}

/// The answer with the length before it.
fn frame(answer: &[u8]) -> io::Result<Vec<u8>> {
    // A packet without an answer ends the connection.
    let length = u16::try_from(answer.len()).ok().filter(|length| *length > 0).ok_or(io::ErrorKind::InvalidData)?;
    let mut framed = Vec::with_capacity(2 + answer.len());
    framed.extend(length.to_be_bytes());
    framed.extend(answer);
    Ok(framed)
}
