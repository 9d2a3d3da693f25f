use std::{borrow::Cow, time::Duration};

use async_stream::stream;
use bytes::{Buf, Bytes, BytesMut};
use futures::Stream;
use http_body_util::BodyExt;
use keelstone_machinery::status::ApiStatus;
use serde::Deserialize;
use serde_json::{Value, value::RawValue};
use tokio::time::timeout;

use crate::{
    client::{Client, decode},
    constants::{WATCH_IDLE_MS_MAX, WATCH_LINE_BYTES_MAX},
    decode::{Holder, Unreadable},
    error::{ClientError, ClientResult},
    transport::Body,
};

/// One event of a watch.
#[derive(Clone, Debug, PartialEq)]
pub enum WatchEvent<T> {
    Added(T),
    Modified(T),
    Deleted(T),
    /// An object that was added, modified or deleted, but cannot be decoded as `T`.
    Unreadable {
        object: Unreadable,
        deleted: bool,
    },
    /// Everything up to this version was delivered.
    Bookmark {
        resource_version: String,
        /// The initial events (of a watch that asked for them) are complete.
        initial_events_end: bool,
    },
}

#[derive(Deserialize)]
struct Line<'a> {
    #[serde(borrow, rename = "type")]
    kind: Cow<'a, str>,
    #[serde(borrow)]
    object: &'a RawValue,
}

/// The events in a body of JSON lines. Ends with the body, and after the first error; silence longer than
/// [`WATCH_IDLE_MS_MAX`] is an error.
pub(crate) fn events<T, H: Holder<T>>(
    mut body: Body,
    client: Client,
) -> impl Stream<Item = ClientResult<WatchEvent<H>>> + Send {
    stream! {
        let mut buffer = BytesMut::new();
        let mut scanned = 0;
        loop {
            while let Some(end) = memchr::memchr(b'\n', &buffer[scanned..]) {
                let line = buffer.split_to(scanned + end).freeze();
                buffer.advance(1);
                scanned = 0;
                if line.iter().all(u8::is_ascii_whitespace) {
                    continue;
                }
                let event = decode_line(&line, &client);
                let failed = event.is_err();
                yield event;
                if failed {
                    return;
                }
            }
            scanned = buffer.len();
            if buffer.len() > WATCH_LINE_BYTES_MAX {
                yield Err(ClientError::Decode("a watch event is too large".into()));
                return;
            }
            match next_piece(&mut body).await {
                Ok(Some(piece)) => buffer.extend_from_slice(&piece),
                Ok(None) => return,
                Err(error) => {
                    yield Err(error);
                    return;
                }
            }
        }
    }
}

async fn next_piece(body: &mut Body) -> ClientResult<Option<Bytes>> {
    loop {
        match timeout(Duration::from_millis(WATCH_IDLE_MS_MAX), body.frame()).await {
            Err(_) => return Err(ClientError::Transport("the watch has been silent for too long".into())),
            Ok(None) => return Ok(None),
            Ok(Some(Err(error))) => return Err(ClientError::Transport(format!("the watch was interrupted: {error}"))),
            Ok(Some(Ok(frame))) => {
                if let Ok(data) = frame.into_data() {
                    return Ok(Some(data));
                }
            }
        }
    }
}

fn decode_line<T, H: Holder<T>>(line: &[u8], client: &Client) -> ClientResult<WatchEvent<H>> {
    // The usual line is taken apart without a pass over its object. Decoding proves that nothing follows the object.
    let usual = |head: &str| {
        let object = line.strip_prefix(head.as_bytes())?.strip_suffix(b"}")?;
        H::decode(client, std::str::from_utf8(object).ok()?, false).ok()
    };
    let added = || usual(r#"{"type":"ADDED","object":"#).map(WatchEvent::Added);
    if let Some(event) = usual(r#"{"type":"MODIFIED","object":"#).map(WatchEvent::Modified).or_else(added) {
        return Ok(event);
    }
    let line: Line = decode(line)?;
    let json = line.object.get().as_bytes();
    let object = |event: fn(H) -> WatchEvent<H>| {
        let deleted = line.kind == "DELETED";
        H::decode(client, line.object.get(), deleted)
            .map_or_else(|object| WatchEvent::Unreadable { object, deleted }, event)
    };
    match &*line.kind {
        "ADDED" => Ok(object(WatchEvent::Added)),
        "MODIFIED" => Ok(object(WatchEvent::Modified)),
        "DELETED" => Ok(object(WatchEvent::Deleted)),
        "BOOKMARK" => {
            let meta = &decode::<Value>(json)?["metadata"];
            Ok(WatchEvent::Bookmark {
                resource_version: meta["resourceVersion"].as_str().unwrap_or_default().to_owned(),
                initial_events_end: meta["annotations"]["k8s.io/initial-events-end"] == "true",
            })
        }
        "ERROR" => {
            let value = decode::<Value>(json)?;
            let status = ApiStatus::from_value(&value);
            Err(status.map_or_else(|| ClientError::Decode(value.to_string()), ClientError::Status))
        }
        other => Err(ClientError::Decode(format!("unknown type of watch event {other:?}"))),
    }
}
