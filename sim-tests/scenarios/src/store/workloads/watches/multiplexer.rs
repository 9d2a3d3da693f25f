//! A client with several watches on one stream, like etcd's Go client. It creates and cancels watches and requests
//! progress in a random order. The response to a progress request applies to every watch of the stream.

use std::{collections::BTreeMap, time::Duration};

use futures::{StreamExt, channel::mpsc};
use keelstone_checkers::watch::Observed;
use keelstone_env::Random;
use keelstone_etcd_api::pb::{self, watch_client::WatchClient, watch_request::RequestUnion};
use keelstone_world::SeededRandom;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::{HISTORY_PAUSE_MS_MAX, Watched, take};
use crate::{
    log::watch_request,
    store::workloads::{Clients, FIRST_KEY},
};

const STREAM_MS_MAX: u64 = 2_000;
const REQUEST_PAUSE_MS_MAX: u64 = 30;
const REQUESTS_QUEUED_MAX: usize = 16;
const WATCHES_MAX: usize = 4;
const WHOLE_STREAM: i64 = -1;
/// The prefix, key and range end of each kind of watch: all keys, the registers, and keys that nobody writes.
const RANGES: [(&str, &str, &str); 3] = [("", FIRST_KEY, FIRST_KEY), ("k", "k", "l"), ("~", "~", "\x7f")];

/// Opens one stream after another, each at a random member.
pub(super) async fn run(clients: Clients, watched: Watched) {
    let random = clients.random("multiplexer");
    loop {
        sleep(Duration::from_millis(random.below(HISTORY_PAUSE_MS_MAX))).await;
        let member = &clients.names[random.below(clients.names.len() as u64) as usize];
        let lasting = Duration::from_millis(random.below(STREAM_MS_MAX));
        let stream = Stream { clients: &clients, watched: &watched, random: &random, watches: BTreeMap::new() };
        // A stream that fails is replaced like one whose time is over.
        let _ = timeout(lasting, stream.run(member)).await;
    }
}

struct Stream<'a> {
    clients: &'a Clients,
    watched: &'a Watched,
    random: &'a SeededRandom,
    /// The watches by id, and whether the member has confirmed each.
    watches: BTreeMap<i64, bool>,
}

impl Stream<'_> {
    async fn run(mut self, member: &str) -> Option<()> {
        let channel = self.clients.channel(member);
        let (mut requests, outgoing) = mpsc::channel(REQUESTS_QUEUED_MAX);
        let request = self.clients.signed(&channel, outgoing).await;
        let mut responses = WatchClient::new(channel).watch(request).await.ok()?.into_inner();
        loop {
            requests.try_send(pb::WatchRequest { request_union: Some(self.next_request()) }).ok()?;
            let until = Instant::now() + Duration::from_millis(self.random.below(REQUEST_PAUSE_MS_MAX));
            while let Ok(response) = timeout_at(until, responses.next()).await {
                self.record(response?.ok()?);
            }
        }
    }

    fn next_request(&mut self) -> RequestUnion {
        if self.random.below(4) > 0 {
            return RequestUnion::ProgressRequest(pb::WatchProgressRequest {});
        }
        match self.watches.keys().nth(self.random.below(WATCHES_MAX as u64) as usize) {
            Some(&watch_id) => {
                self.watches.remove(&watch_id);
                RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id })
            }
            None => RequestUnion::CreateRequest(self.new_watch()),
        }
    }

    fn new_watch(&mut self) -> pb::WatchCreateRequest {
        let (prefix, key, range_end) = RANGES[self.random.below(RANGES.len() as u64) as usize];
        let is_recent = self.random.below(4) > 0;
        let start = if is_recent { self.watched.history().1 + 1 } else { self.watched.past_revision(self.random) };
        let index = self.watched.begin(format!("multiplexed, of {prefix:?} from {start}"), start);
        self.watched.with(index, |observed| observed.prefix = prefix.to_owned());
        // The id 0 would ask the member to choose one.
        let watch_id = index as i64 + 1;
        self.watches.insert(watch_id, false);
        pb::WatchCreateRequest { watch_id, ..watch_request(key, range_end, start) }
    }

    fn record(&mut self, response: pb::WatchResponse) {
        self.clients.shared.hash(&format!("multiplexer: {response:?}"));
        let id = response.watch_id;
        if response.canceled {
            self.watches.remove(&id);
        } else if response.created {
            self.watches.entry(id).and_modify(|is_confirmed| *is_confirmed = true);
        } else if id == WHOLE_STREAM {
            for (id, _) in self.watches.iter().filter(|(_, is_confirmed)| **is_confirmed) {
                self.observe(*id, |observed| take(observed, response.clone()));
            }
        } else if self.watches.contains_key(&id) {
            self.observe(id, |observed| take(observed, response));
        }
    }

    fn observe(&self, id: i64, change: impl FnOnce(&mut Observed)) {
        self.watched.with(id as usize - 1, change);
    }
}
