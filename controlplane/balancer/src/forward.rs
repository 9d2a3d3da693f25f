//! The way of one client's connection.
//!
//! Until a master has answered the client's first bytes, which only begin the TLS handshake, another master can still
//! get the same bytes. So no client notices that it was first sent to a master that was just closing its port, was
//! killed or is frozen.

use std::{io, sync::Arc, time::Duration};

use keelstone_env::BoxedIo;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional},
    time::{sleep, timeout_at},
};

use super::{
    Masters,
    check::CHECK_INTERVAL,
    health::{Health, Healths, is_outlived, order},
};

/// What a client may send before the first answer; more waits in its socket. A TLS record has 16 KiB at most.
const HELLO_BYTES_MAX: usize = 32 << 10;
const PIECE_BYTES: usize = 2 << 10;
/// The attempts at each master for one connection, on average.
const ATTEMPTS_PER_MASTER_MAX: usize = 2;
/// Masters that recover together are not checked at the same moment, so an unready one keeps its connections for so long.
const UNREADY_GRACE: Duration = CHECK_INTERVAL.saturating_mul(2);

/// Joins `client` to a master until either side ends the connection or the master is outlived.
pub async fn forward(masters: Arc<Masters>, mut client: BoxedIo, turn: usize) {
    let open = masters.clients.enter();
    let has_ready = |all: &Healths| all.values().any(|health| *health == Health::Ready);
    let _ = timeout_at(open.checked_by, masters.healths.subscribe().wait_for(has_ready)).await;
    let Some((master, mut server)) = choose(&masters, &mut client, turn).await else { return };
    tokio::select! {
        biased;
        _ = copy_bidirectional(&mut client, &mut server) => {}
        () = outlived(&masters, &master) => {}
    }
}

/// The first master that answers `client`; `None` if none does, or the client has gone.
async fn choose(masters: &Masters, client: &mut BoxedIo, turn: usize) -> Option<(String, BoxedIo)> {
    let mut healths = masters.healths.subscribe();
    let (mut hello, mut failed) = (Vec::new(), Vec::new());
    for _ in 0..ATTEMPTS_PER_MASTER_MAX * masters.heard.len() {
        let master = order(&healths.borrow(), turn).into_iter().find(|master| !failed.contains(master))?;
        let is_passed_over = |all: &Healths| {
            let answers = |(other, health): (&String, &Health)| *health > Health::Silent && !failed.contains(other);
            all[&master] <= Health::Silent && all.iter().any(answers)
        };
        let greeted = tokio::select! {
            biased;
            greeted = greet(masters, &master, client, &mut hello) => greeted,
            _ = healths.wait_for(is_passed_over) => continue,
        };
        match greeted {
            Ok(Some((server, answer))) => return client.write_all(&answer).await.ok().map(|()| (master, server)),
            Ok(None) => return None,
            Err(_) => failed.push(master),
        }
    }
    None
}

/// Sends `hello` and the client's further bytes to `master` until that answers. Returns the connection and the
/// answer's first bytes, or `None` if the client has gone. `hello` keeps all that the client has sent.
async fn greet(
    masters: &Masters,
    master: &str,
    client: &mut BoxedIo,
    hello: &mut Vec<u8>,
) -> io::Result<Option<(BoxedIo, Vec<u8>)>> {
    let mut server = masters.connect(master).await?;
    let (mut sent, mut answer) = (0, Vec::with_capacity(PIECE_BYTES));
    loop {
        server.write_all(&hello[sent..]).await?;
        sent = hello.len();
        hello.reserve(PIECE_BYTES);
        tokio::select! {
            biased;
            read = server.read_buf(&mut answer) => return match read? {
                0 => Err(io::ErrorKind::UnexpectedEof.into()),
                _ => Ok(Some((server, answer))),
            },
            read = client.read_buf(hello), if sent < HELLO_BYTES_MAX => if !matches!(read, Ok(1..)) {
                return Ok(None);
            },
        }
    }
}

/// Resolves once a connection to `master` is better cut.
async fn outlived(masters: &Masters, master: &str) {
    let mut healths = masters.healths.subscribe();
    while healths.wait_for(|all| is_outlived(all, master)).await.is_ok_and(|all| all[master] == Health::Unready) {
        sleep(UNREADY_GRACE).await;
        if is_outlived(&healths.borrow(), master) {
            return;
        }
    }
}
