//! How long after a write was due its event is with all watchers, and how long many watches wait for the state.

use std::{cell::RefCell, rc::Rc, time::Duration};

use http::Method;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use keelstone_bench::{
    Failure, Outcome,
    histogram::Histogram,
    load::{Sample, Servers, await_delivery, counted, open},
};
use tokio::time::{Instant, sleep};

use crate::{
    client::{Client, JSON},
    constants::{TEXT_BYTES, WATCH_LIST_OBJECTS, WATCH_LISTS, WATCHED_OBJECTS},
    control_plane::ControlPlane,
    objects::{collection, config_map, name as object_name},
    rows::{creates, make_namespace},
};

/// The prefix of the time, in microseconds, at which a write was due.
const MARK: &[u8] = b"due:";
const DIGITS: usize = 10;
/// In the annotations of the bookmark that follows the state.
const STATE_END: &[u8] = b"k8s.io/initial-events-end";

/// Watchers, each with a connection of its own, and the writes a second to their objects.
#[derive(Clone, Copy)]
pub struct Load {
    watchers: usize,
    writes_per_s: u64,
    /// The row takes this part of the plan's time.
    time_divisor: u32,
}

/// The second one asks for 650 MB a second: it shows the most that a control plane delivers.
pub const LOADS: [Load; 2] = [
    Load { watchers: 200, writes_per_s: 200, time_divisor: 1 },
    Load { watchers: 1_000, writes_per_s: 500, time_divisor: 5 },
];

impl Load {
    pub fn name(self) -> String {
        format!("event to one of {} watchers, {} writes/s, protobuf", self.watchers, self.writes_per_s)
    }
}

pub async fn run(plane: &ControlPlane, clients: &[Client], load: Load, length: Duration) -> Outcome<Sample> {
    let path = fill(plane, clients, &format!("watched-{}", load.watchers), WATCHED_OBJECTS).await?;
    let revision = revision(&clients[0].get(&format!("{path}?limit=1"), JSON).await?)?;
    let (start, delivered) = (Instant::now(), Rc::new(RefCell::new(Histogram::default())));
    let mut readers = Vec::new();
    for client in Client::open_many(&plane.access, load.watchers).await? {
        let events = client.watch(&format!("{path}?watch=true&resourceVersion={revision}")).await?;
        let delivered = Rc::clone(&delivered);
        readers.push(tokio::task::spawn_local(each_event(events, move |event| {
            age(start, event).into_iter().for_each(|age| delivered.borrow_mut().add(age));
            true
        })));
    }
    let (begun, cpu_before) = (Instant::now(), plane.cpu_time());
    let (written, failed) = open(load.writes_per_s, sleep(length / load.time_divisor), |number| {
        let client = clients[number as usize % clients.len()].clone();
        let object = number % WATCHED_OBJECTS;
        let path = format!("{path}/{}", object_name(object));
        let body = config_map(object, &format!("due:{:0DIGITS$}", start.elapsed().as_micros()));
        async move { client.send(Method::PUT, &path, JSON, body).await.map(drop) }
    })
    .await;
    let failed = failed + await_delivery(&delivered, written.total() * load.watchers as u64).await;
    let (took, cpu) = (begun.elapsed(), plane.cpu_time().saturating_sub(cpu_before));
    readers.iter().for_each(tokio::task::JoinHandle::abort);
    let latencies = delivered.borrow().clone();
    Ok(Sample { latencies, counted: None, failed, took, cpu, resident_bytes: plane.resident_bytes() })
}

/// The load of informers after the start of a control plane: all ask for the state as the first events of a watch.
pub async fn watch_lists(plane: &ControlPlane, clients: &[Client]) -> Outcome<Sample> {
    let path = fill(plane, clients, "watch-lists", WATCH_LIST_OBJECTS).await?;
    let state = "sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true";
    // Controllers put a ConfigMap of their own into the namespace.
    let path = format!("{path}?watch=true&labelSelector=app&{state}");
    let informers = clients.iter().cycle().take(WATCH_LISTS).map(|client| {
        let (client, path) = (client.clone(), path.clone());
        async move |_| {
            let mut objects = 0;
            // The bookmark is shorter than any object, so that objects need no search.
            let is_end =
                |event: &[u8]| event.len() < TEXT_BYTES && event.windows(STATE_END.len()).any(|part| part == STATE_END);
            each_event(client.watch(&path).await?, |event| {
                objects += u64::from(!is_end(event));
                !is_end(event)
            })
            .await;
            match objects {
                WATCH_LIST_OBJECTS => Ok(()),
                _ => Err(Failure::Failed(format!("a watch began with {objects} objects"))),
            }
        }
    });
    Ok(counted(plane, WATCH_LISTS as u64, informers.collect()).await)
}

/// Makes a namespace with ConfigMaps, and returns their path.
async fn fill(plane: &ControlPlane, clients: &[Client], namespace: &str, objects: u64) -> Outcome<String> {
    make_namespace(&clients[0], namespace).await?;
    creates(plane, clients, namespace, "configmaps", objects, |n| config_map(n, "")).await;
    Ok(collection(namespace, "configmaps"))
}

/// The revision in a list's metadata.
fn revision(list: &[u8]) -> Outcome<String> {
    let list: serde_json::Value = serde_json::from_slice(list).unwrap_or_default();
    let revision = list["metadata"]["resourceVersion"].as_str();
    revision.map(str::to_owned).ok_or_else(|| Failure::Failed("a list has no resourceVersion".into()))
}

/// Reads events, each behind its length in four bytes, until the watch ends or `goes_on` has had enough.
async fn each_event(mut events: Incoming, mut goes_on: impl FnMut(&[u8]) -> bool) {
    let mut kept: Vec<u8> = Vec::new();
    while let Some(Ok(frame)) = events.frame().await {
        kept.extend_from_slice(frame.data_ref().map_or(&[], |data| &data[..]));
        let mut rest = &kept[..];
        while let Some((length, after)) = rest.split_first_chunk::<4>() {
            let Some((event, after)) = after.split_at_checked(u32::from_be_bytes(*length) as usize) else { break };
            if !goes_on(event) {
                return;
            }
            rest = after;
        }
        let read = kept.len() - rest.len();
        kept.drain(..read);
    }
}

/// The time since the write of this event was due.
fn age(start: Instant, event: &[u8]) -> Option<Duration> {
    let mark = event.windows(MARK.len()).rposition(|part| part == MARK)? + MARK.len();
    let digits = std::str::from_utf8(event.get(mark..mark + DIGITS)?).ok()?;
    start.elapsed().checked_sub(Duration::from_micros(digits.parse().ok()?))
}
