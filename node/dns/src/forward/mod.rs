//! Forwards queries for names outside the cluster to the node's resolvers, or to those of a stub domain, and caches
//! their replies.

mod cache;
mod exchange;
mod query;
mod resolvers;

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError, RwLock,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use keelstone_env::Env;
use tokio::{sync::OnceCell, time::timeout};

pub use cache::Reply;
pub use query::Query;
pub use resolvers::Resolvers;

use crate::{
    constants::{RESOLVER_MS_MAX, RESOLVERS_INTERVAL_MS, TRIES_MIN},
    entries::suffixes,
};
use cache::Cache;

pub struct Forwarder {
    env: Env,
    /// The node's resolvers.
    usual: Upstream,
    /// By the domain's name in wire format.
    stubs: BTreeMap<Vec<u8>, Upstream>,
    cache: Mutex<Cache>,
    /// Queries without a reply yet, by their keys.
    pending: Mutex<BTreeMap<Box<[u8]>, Pending>>,
    /// Queries sent to resolvers.
    pub sent: AtomicU64,
}

/// Resolvers that stand in for each other.
#[derive(Default)]
struct Upstream {
    resolvers: RwLock<Arc<[SocketAddr]>>,
    /// The index of the resolver that answered last.
    last: AtomicUsize,
}

impl Upstream {
    fn order(&self, count: usize) -> impl Iterator<Item = usize> + use<> {
        let (last, tries) = (self.last.load(Relaxed), if count == 0 { 0 } else { count.max(TRIES_MIN) });
        (0..tries).map(move |n| (last + n) % count)
    }
}

/// The place of a reply that several questions may wait for.
type Pending = Arc<OnceCell<Arc<Reply>>>;

impl Forwarder {
    pub fn new(env: Env) -> Self {
        Self {
            env,
            usual: Upstream::default(),
            stubs: BTreeMap::new(),
            cache: Mutex::default(),
            pending: Mutex::default(),
            sent: AtomicU64::default(),
        }
    }

    /// `own` are the addresses of this service, to which nothing is forwarded.
    pub fn with_stubs(self, stubs: &BTreeMap<Vec<u8>, Vec<SocketAddr>>, own: &[SocketAddr]) -> Self {
        let upstream = |resolvers: &[SocketAddr]| Upstream {
            resolvers: RwLock::new(resolvers::usable(resolvers, own).into()),
            last: AtomicUsize::default(),
        };
        Self { stubs: stubs.iter().map(|(domain, resolvers)| (domain.clone(), upstream(resolvers))).collect(), ..self }
    }

    /// Reads the list of resolvers. `own` are the addresses of this service, to which nothing is forwarded.
    pub async fn update(&self, resolvers: &Resolvers, own: &[SocketAddr]) {
        let read = resolvers.read(&self.env, own).await;
        let mut current = self.usual.resolvers.write().unwrap_or_else(PoisonError::into_inner);
        if **current != *read {
            tracing::info!(resolvers = ?read, "the resolvers for names outside the cluster changed");
            *current = read.into();
        }
    }

    /// Keeps the list of resolvers up to date. Never ends.
    pub async fn follow(&self, resolvers: &Resolvers, own: &[SocketAddr]) {
        loop {
            tokio::time::sleep(Duration::from_millis(RESOLVERS_INTERVAL_MS)).await;
            self.update(resolvers, own).await;
        }
    }

    /// The reply from the cache.
    pub fn cached(&self, query: &Query) -> Option<Arc<Reply>> {
        lock(&self.cache).get(query.key(), self.env.now())
    }

    /// The numbers of cached replies: with and without an answer.
    pub fn cached_counts(&self) -> (usize, usize) {
        lock(&self.cache).counts()
    }

    /// Queries the resolvers. Equal queries at the same time are sent once.
    pub async fn resolve(&self, query: &Query) -> Arc<Reply> {
        let pending = lock(&self.pending).entry(query.key().into()).or_default().clone();
        let waiter = Waiter { forwarder: self, query, pending };
        let reply = waiter.pending.get_or_init(|| async {
            let reply = Arc::new(self.resolve_all(query).await);
            lock(&self.cache).put(query.key(), Arc::clone(&reply));
            reply
        });
        reply.await.clone()
    }

    /// Queries one resolver after the other, beginning with the one that answered last.
    async fn resolve_all(&self, query: &Query) -> Reply {
        let upstream =
            suffixes(query.name().as_slice()).find_map(|domain| self.stubs.get(domain)).unwrap_or(&self.usual);
        let resolvers = Arc::clone(&upstream.resolvers.read().unwrap_or_else(PoisonError::into_inner));
        let mut failure = None;
        for resolver in upstream.order(resolvers.len()) {
            self.sent.fetch_add(1, Relaxed);
            let longest = Duration::from_millis(RESOLVER_MS_MAX);
            let exchanged = timeout(longest, exchange::exchange(&self.env, resolvers[resolver], query)).await;
            let reply = match exchanged {
                Ok(Ok(message)) => {
                    Reply::read(message, self.env.now()).ok_or_else(|| "the reply is malformed".to_owned())
                }
                Ok(Err(error)) => Err(error.to_string()),
                Err(_) => Err("there was no reply in time".into()),
            };
            match reply {
                Ok(reply) if reply.is_success() => {
                    upstream.last.store(resolver, Relaxed);
                    return reply;
                }
                Ok(reply) => failure = Some(reply),
                Err(error) => {
                    tracing::debug!(resolver = %resolvers[resolver], name = %query.name(), error, "a resolver failed to reply");
                }
            }
        }
        failure.unwrap_or_else(|| Reply::failure(query, self.env.now()))
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A question that waits for a reply. The last one removes the pending query, also when it is cancelled.
struct Waiter<'f> {
    forwarder: &'f Forwarder,
    query: &'f Query,
    pending: Pending,
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let mut pending = lock(&self.forwarder.pending);
        // The map holds one reference, and this waiter the other.
        if Arc::strong_count(&self.pending) <= 2 {
            pending.remove(self.query.key());
        }
    }
}
