use std::{
    future::Future,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use bytes::Bytes;
use futures::StreamExt;
use keelstone_env::{Backoff, Cost, Env};
use keelstone_etcd_api::{ApiError, mvccpb::KeyValue, pb};
use keelstone_store_client::{EtcdKv, KvError, WatchStream};
use tokio::time::{Instant, timeout_at};

use crate::{
    Encryption, Freshness, Phase,
    constants::{
        ATTEMPT_SLACKS, ATTEMPT_TIMEOUT, OPERATION_SLACKS, OPERATION_TIMEOUT, RETRY_PAUSE, RETRY_PAUSE_MIN, ROOT,
        SETTLE_STEPS_MAX,
    },
    error::{StoreError, is_transient},
    fence::Fence,
    lease_pool::LeasePool,
};

const RETRY_BACKOFF: Backoff = Backoff::new(RETRY_PAUSE_MIN, RETRY_PAUSE);

/// The store's client, with deadlines, safe retries and shared leases.
pub struct StoreAccess {
    env: Env,
    kv: Arc<dyn EtcdKv>,
    leases: Mutex<LeasePool>,
    /// Set if it has a KMS provider. Values are returned only once their keys are fetched.
    encryption: Option<Encryption>,
}

/// When an operation must have ended.
#[derive(Clone, Copy, Debug)]
pub struct Deadline(Instant);

impl Deadline {
    pub fn after(env: &Env, wait: Duration) -> Self {
        Self(env.now() + wait)
    }

    pub fn instant(self) -> Instant {
        self.0
    }
}

/// The change that a compare-and-set writes.
#[derive(Clone, Debug)]
pub enum Change {
    Put { value: Bytes, ttl_s: Option<i64> },
    Delete,
}

/// How a compare-and-set ended.
#[derive(Clone, Debug)]
pub enum CasOutcome {
    /// Written at this revision.
    Done { revision: i64 },
    /// Conflict: another write came first, and left this.
    Lost { current: Option<KeyValue> },
}

impl StoreAccess {
    pub fn new(env: Env, kv: Arc<dyn EtcdKv>) -> Arc<Self> {
        Self::decrypting(env, kv, &Encryption::default())
    }

    pub(crate) fn decrypting(env: Env, kv: Arc<dyn EtcdKv>, encryption: &Encryption) -> Arc<Self> {
        let encryption = encryption.has_kms().then(|| encryption.clone());
        Arc::new(Self { env, kv, leases: Mutex::new(LeasePool::default()), encryption })
    }

    async fn fetch_keys(&self, kvs: &[KeyValue]) -> Result<(), StoreError> {
        let Some(encryption) = &self.encryption else { return Ok(()) };
        for kv in kvs {
            // Boxed, because the futures of all requests would grow by it.
            Box::pin(encryption.fetch_key(&kv.value)).await.map_err(StoreError::Kms)?;
        }
        Ok(())
    }

    pub fn env(&self) -> &Env {
        &self.env
    }

    pub fn kv(&self) -> &Arc<dyn EtcdKv> {
        &self.kv
    }

    /// The deadline of an operation that begins now.
    pub fn deadline(&self) -> Deadline {
        Deadline::after(&self.env, OPERATION_TIMEOUT.max(OPERATION_SLACKS * self.kv.slack()))
    }

    /// When an attempt that begins now is given up.
    fn attempt_end(&self, deadline: Deadline) -> Instant {
        deadline.0.min(self.env.now() + ATTEMPT_TIMEOUT.max(ATTEMPT_SLACKS * self.kv.slack()))
    }

    /// Retries a call without side effects until it succeeds, is refused, or the deadline passes.
    async fn retry<T, F, C>(&self, deadline: Deadline, call: C) -> Result<T, StoreError>
    where
        F: Future<Output = Result<T, KvError>> + Send,
        C: Fn() -> F + Send + Sync,
    {
        let mut backoff = RETRY_BACKOFF;
        loop {
            let why = match timeout_at(self.attempt_end(deadline), call()).await {
                Ok(Ok(answer)) => return Ok(answer),
                Ok(Err(error)) if !is_transient(&error) => return Err(refusal(error)),
                Ok(Err(error)) => error.to_string(),
                Err(_) => "no answer".to_owned(),
            };
            self.back_off(deadline, &mut backoff, why).await?;
        }
    }

    /// Waits longer before each retry: an election takes tens of milliseconds, a lost quorum much longer.
    async fn back_off(&self, deadline: Deadline, backoff: &mut Backoff, why: String) -> Result<(), StoreError> {
        let pause = backoff.advance();
        if self.env.now() + pause >= deadline.0 {
            return Err(StoreError::Unavailable(why));
        }
        tokio::time::sleep(pause).await;
        Ok(())
    }

    pub async fn range(&self, deadline: Deadline, request: pb::RangeRequest) -> Result<pb::RangeResponse, StoreError> {
        let _timer = Phase::Quorum.timer(&self.env);
        Cost::StoreReads.add(1);
        let answer = self.retry(deadline, || self.kv.range(request.clone())).await?;
        self.fetch_keys(&answer.kvs).await?;
        Ok(answer)
    }

    /// One attempt of a write. The syncs of this master's log in that time count as the request's time on the disk.
    async fn txn(&self, request: pb::TxnRequest) -> Result<pb::TxnResponse, KvError> {
        let (timer, synced) = (Phase::Quorum.timer(&self.env), self.kv.log_sync_time());
        Cost::StoreWrites.add(1);
        let answer = self.kv.txn(request).await;
        Phase::Disk.add(self.kv.log_sync_time().saturating_sub(synced).min(timer.elapsed()));
        answer
    }

    /// The store's current revision, confirmed by a quorum.
    pub async fn revision(&self, deadline: Deadline) -> Result<i64, StoreError> {
        let request = pb::RangeRequest {
            key: Bytes::from_static(ROOT.as_bytes()),
            count_only: true,
            limit: 1,
            ..Default::default()
        };
        Ok(revision_of(&self.range(deadline, request).await?.header))
    }

    /// Opens a watch; only the opening has a deadline.
    pub async fn watch(&self, deadline: Deadline, request: pb::WatchCreateRequest) -> Result<WatchStream, StoreError> {
        let stream = self.retry(deadline, || self.kv.watch(request.clone())).await?;
        Ok(match &self.encryption {
            Some(encryption) => with_keys(stream, encryption.clone()),
            None => stream,
        })
    }

    /// Writes `change` under `key` if its modification revision is `expected` (0: if there is no such key).
    ///
    /// An unknown outcome is resolved by a retry: either the first attempt took effect, then the comparison
    /// fails and the key's history shows our own value (`settle`); or it did not, then it never can
    /// once the key has another revision. A creation is the exception: the key may be absent again when a
    /// late first attempt arrives, so it is not retried, only searched for in the history.
    ///
    /// Within [`Fence::scope`] the transaction also compares the revision of the fence's Lease.
    pub async fn compare_and_set(
        &self,
        deadline: Deadline,
        key: &str,
        expected: i64,
        change: &Change,
    ) -> Result<CasOutcome, StoreError> {
        let mut unknown = false;
        let outcome = self.try_until_decided(deadline, key, expected, change, &mut unknown).await;
        // Whatever stops a retry says nothing of the attempt before it.
        let outcome = outcome.map_err(|error| if unknown { StoreError::Unknown(error.to_string()) } else { error })?;
        if let CasOutcome::Lost { current } = &outcome {
            self.fetch_keys(current.as_slice()).await?;
        }
        Ok(outcome)
    }

    /// Sets `unknown` once an attempt has had an unknown outcome.
    async fn try_until_decided(
        &self,
        deadline: Deadline,
        key: &str,
        expected: i64,
        change: &Change,
        unknown: &mut bool,
    ) -> Result<CasOutcome, StoreError> {
        let fence = Fence::current();
        let (mut lease_lost, mut freshness, mut backoff) = (false, Freshness::Any, RETRY_BACKOFF);
        loop {
            if *unknown && expected == 0 {
                let current = self.read_at(deadline, key, 0).await?;
                return self.settle(deadline, key, expected, change, current).await;
            }
            let mut request = self.cas_request(deadline, key, expected, change, lease_lost).await?;
            if let Some(fence) = &fence {
                let compare = timeout_at(deadline.0, fence.compare(freshness)).await;
                request.compare.extend(compare.map_err(|_| StoreError::Unavailable("no answer".into()))??);
                if let Change::Put { value, .. } = change {
                    fence.trace_put(value);
                }
            }
            let why = match timeout_at(self.attempt_end(deadline), self.txn(request)).await {
                Ok(Ok(answer)) => match cas_outcome(answer) {
                    CasOutcome::Lost { current } if fence.is_some() && revision_of_key(&current) == expected => {
                        freshness = Freshness::Latest;
                        "the writer's lease keeps changing".to_owned()
                    }
                    CasOutcome::Lost { current } if *unknown => {
                        return self.settle(deadline, key, expected, change, current).await;
                    }
                    outcome => {
                        if let (Some(fence), Change::Delete, CasOutcome::Done { revision }) = (&fence, change, &outcome)
                        {
                            fence.trace_delete(*revision);
                        }
                        return Ok(outcome);
                    }
                },
                Ok(Err(KvError::Api(ApiError::LeaseNotFound))) if !lease_lost => {
                    lease_lost = true;
                    continue;
                }
                Ok(Err(error)) if !is_transient(&error) => return Err(refusal(error)),
                Ok(Err(error)) => {
                    *unknown |= error.outcome_unknown();
                    error.to_string()
                }
                Err(_) => {
                    *unknown = true;
                    "no answer".to_owned()
                }
            };
            self.back_off(deadline, &mut backoff, why).await?;
        }
    }

    /// Reads the key at `revision` (0: now). A failed read leaves the outcome of a write unknown.
    async fn read_at(&self, deadline: Deadline, key: &str, revision: i64) -> Result<Option<KeyValue>, StoreError> {
        let request = pb::RangeRequest { key: Bytes::copy_from_slice(key.as_bytes()), revision, ..Default::default() };
        match self.range(deadline, request).await {
            Ok(answer) => Ok(answer.kvs.into_iter().next()),
            Err(error) => Err(StoreError::Unknown(error.to_string())),
        }
    }

    /// Finds the outcome of a write of which one try had an unknown outcome, and which is certainly over: goes back
    /// through the key's history to `expected`. The outcome stays unknown where that history has a hole.
    async fn settle(
        &self,
        deadline: Deadline,
        key: &str,
        expected: i64,
        change: &Change,
        current: Option<KeyValue>,
    ) -> Result<CasOutcome, StoreError> {
        let unknown = || Err(StoreError::Unknown("the object has since been modified by another client".into()));
        let value = match (change, &current) {
            (Change::Put { .. }, None) if expected == 0 => {
                return Err(StoreError::Unknown("the object does not exist yet".into()));
            }
            (Change::Put { value, .. }, _) => value,
            (Change::Delete, None) => return Ok(CasOutcome::Done { revision: self.revision(deadline).await? }),
            // The same object as before: it was not deleted meanwhile.
            (Change::Delete, Some(kv)) if kv.create_revision <= expected => return Ok(CasOutcome::Lost { current }),
            (Change::Delete, Some(_)) => return unknown(),
        };
        let mut state = current.clone();
        for _ in 0..SETTLE_STEPS_MAX {
            let Some(kv) = state else { return unknown() };
            if kv.mod_revision == expected {
                return Ok(CasOutcome::Lost { current });
            }
            if kv.value == *value {
                return Ok(CasOutcome::Done { revision: kv.mod_revision });
            }
            state = self.read_at(deadline, key, kv.mod_revision - 1).await?;
        }
        unknown()
    }

    async fn cas_request(
        &self,
        deadline: Deadline,
        key: &str,
        expected: i64,
        change: &Change,
        new_lease: bool,
    ) -> Result<pb::TxnRequest, StoreError> {
        let key = Bytes::copy_from_slice(key.as_bytes());
        let success = match change {
            Change::Put { value, ttl_s } => {
                Cost::StoreWriteBytes.add(value.len());
                let lease = match ttl_s {
                    Some(ttl_s) => self.lease(deadline, *ttl_s, new_lease).await?,
                    None => 0,
                };
                let put = pb::PutRequest { key: key.clone(), value: value.clone(), lease, ..Default::default() };
                pb::request_op::Request::RequestPut(put)
            }
            Change::Delete => pb::request_op::Request::RequestDeleteRange(pb::DeleteRangeRequest {
                key: key.clone(),
                ..Default::default()
            }),
        };
        let compare = has_revision(key.clone(), expected);
        let read = pb::request_op::Request::RequestRange(pb::RangeRequest { key, ..Default::default() });
        Ok(pb::TxnRequest {
            compare: vec![compare],
            success: vec![pb::RequestOp { request: Some(success) }],
            failure: vec![pb::RequestOp { request: Some(read) }],
        })
    }

    /// A lease that lives at least `ttl_s` from now, shared with other keys of the same minute.
    async fn lease(&self, deadline: Deadline, ttl_s: i64, new: bool) -> Result<i64, StoreError> {
        let now = self.env.now();
        if !new && let Some(id) = self.leases.lock().unwrap_or_else(PoisonError::into_inner).take(ttl_s, now) {
            return Ok(id);
        }
        let request = pb::LeaseGrantRequest { ttl: LeasePool::granted_ttl_s(ttl_s), id: 0 };
        // A grant whose answer got lost leaves an empty lease, which expires by itself.
        let granted = self.retry(deadline, || self.kv.lease_grant(request)).await?;
        self.leases.lock().unwrap_or_else(PoisonError::into_inner).put(ttl_s, granted.id, now);
        Ok(granted.id)
    }
}

/// A watch that breaks before an event whose key cannot be fetched, so that its reader resumes there.
fn with_keys(mut stream: WatchStream, encryption: Encryption) -> WatchStream {
    Box::pin(async_stream::try_stream! {
        while let Some(response) = stream.next().await {
            let response = response?;
            for event in &response.events {
                for kv in [&event.kv, &event.prev_kv] {
                    let Some(kv) = kv else { continue };
                    encryption.fetch_key(&kv.value).await.map_err(KvError::Unreachable)?;
                }
            }
            yield response;
        }
    })
}

/// The comparison that holds if the key's modification revision is `revision` (0: if there is no such key).
pub(crate) fn has_revision(key: Bytes, revision: i64) -> pb::Compare {
    pb::Compare {
        result: pb::compare::CompareResult::Equal.into(),
        target: pb::compare::CompareTarget::Mod.into(),
        key,
        target_union: Some(pb::compare::TargetUnion::ModRevision(revision)),
        ..Default::default()
    }
}

fn revision_of_key(current: &Option<KeyValue>) -> i64 {
    current.as_ref().map_or(0, |kv| kv.mod_revision)
}

fn refusal(error: KvError) -> StoreError {
    match error {
        KvError::Api(error) => StoreError::Refused(error),
        other => StoreError::Foreign(other.to_string()),
    }
}

/// The revision in a response's header; 0 if there is no header.
pub fn revision_of(header: &Option<pb::ResponseHeader>) -> i64 {
    header.as_ref().map_or(0, |h| h.revision)
}

fn cas_outcome(answer: pb::TxnResponse) -> CasOutcome {
    if answer.succeeded {
        return CasOutcome::Done { revision: revision_of(&answer.header) };
    }
    let current = answer.responses.into_iter().find_map(|r| match r.response {
        Some(pb::response_op::Response::ResponseRange(range)) => range.kvs.into_iter().next(),
        _ => None,
    });
    CasOutcome::Lost { current }
}

/// The end of the range of all keys with this prefix.
pub fn prefix_end(prefix: &str) -> Bytes {
    let mut end = prefix.as_bytes().to_vec();
    while let Some(last) = end.pop() {
        if last < 0xff {
            end.push(last + 1);
            return Bytes::from(end);
        }
    }
    Bytes::from_static(b"\0")
}
