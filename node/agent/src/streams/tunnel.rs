//! `kubectl port-forward` over a WebSocket: its binary messages carry the bytes of a SPDY connection, one after the
//! other.

use keelstone_env::Io;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    select,
    time::{MissedTickBehavior, interval},
};

use super::socket::{FromClient, Gone, ToClient};
use crate::constants::{PING_PERIOD, STREAM_PIECE_BYTES_MAX};

/// Joins the two sides until one of them ends. The runtime itself ends what is idle for too long.
pub async fn join<C: Io>(mut to: ToClient<C>, mut from: FromClient<C>, runtime: impl Io) {
    let (mut reader, mut writer) = tokio::io::split(runtime);
    let input = async {
        let mut takes = true;
        while let Some(data) = from.next().await {
            takes = takes && writer.write_all(&data).await.is_ok() && writer.flush().await.is_ok();
        }
    };
    let output = async {
        let mut pings = interval(PING_PERIOD);
        pings.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut piece = bytes::BytesMut::new();
        loop {
            piece.reserve(STREAM_PIECE_BYTES_MAX);
            select! {
                read = reader.read_buf(&mut piece) => match read {
                    Ok(0) | Err(_) => return Ok(()),
                    Ok(_) => to.send(piece.split().freeze()).await?,
                },
                _ = pings.tick() => to.ping().await?,
            }
        }
    };
    let ended: Result<(), Gone> = select! {
        ended = output => ended,
        () = input => Err(Gone),
    };
    if ended.is_ok() {
        to.close(from).await;
    }
}
