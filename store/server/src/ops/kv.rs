use std::sync::Arc;

use keelstone_env::{
    bug::{self, Bug},
    fault::{self, Point},
};
use keelstone_etcd_api::{ApiError, pb};
use keelstone_mvcc::{Caller, EncodedRange, Mvcc, Op, Reads, Response, check, txn_writes};
use keelstone_raft::RaftError;
use prost::Message;

use crate::{
    auth::Credentials,
    constants::{COMPACT_REST_MIN, COMPACT_REST_RATIO, COMPACT_STEP_BUDGET, WRITE_READS_BYTES_MAX},
    listeners::admission::{Admitted, Held},
    member::Member,
    upkeep::{retention, space},
};

/// Reserves memory before a response grows by that many bytes.
type Admit<'a> = &'a mut dyn FnMut(usize) -> Result<(), ApiError>;
/// Reads a range from the state machine.
type Range<T> = fn(&Mvcc, &pb::RangeRequest, Option<&Caller>, Admit<'_>) -> Result<T, ApiError>;

impl Member {
    /// Serves a Range; linearizable unless `serializable`.
    pub async fn range(
        &self,
        request: pb::RangeRequest,
        credentials: &Credentials,
    ) -> Result<Held<pb::RangeResponse>, RaftError> {
        let mut answer = self.range_by(Mvcc::range_for, request, credentials).await?;
        self.fill_header(&mut answer.message.header);
        Ok(answer)
    }

    /// As [`Member::range`], with the key-values encoded.
    pub(crate) async fn encoded_range(
        &self,
        request: pb::RangeRequest,
        credentials: &Credentials,
    ) -> Result<Held<EncodedRange>, RaftError> {
        let mut answer = self.range_by(Mvcc::encoded_range_for, request, credentials).await?;
        self.fill_header(&mut answer.message.response.header);
        Ok(answer)
    }

    async fn range_by<T: Send + 'static>(
        &self,
        range: Range<T>,
        request: pb::RangeRequest,
        credentials: &Credentials,
    ) -> Result<Held<T>, RaftError> {
        check::range(&request)?;
        let permit = self.admit(request.encoded_len())?;
        let is_early = bug::planted(Bug::EarlyPermission);
        if is_early {
            self.mvcc.auth().check_read(self.caller(credentials)?.as_ref(), &request.key, &request.range_end)?;
        }
        if !request.serializable {
            self.read_index().await?;
        }
        fault::pause(Point::RangeRead).await;
        let caller = if is_early { None } else { self.caller(credentials)? };
        let is_long = !request.range_end.is_empty();
        let read = move |mvcc: &Mvcc, admit: Admit<'_>| range(mvcc, &request, caller.as_ref(), admit);
        Ok(self.read(permit, is_long, read).await?)
    }

    /// Answers a txn that only reads without the log, as etcd does; linearizable unless all that it reads is
    /// `serializable`.
    async fn read_txn(
        &self,
        request: pb::TxnRequest,
        credentials: &Credentials,
        permit: Admitted,
    ) -> Result<Held<pb::TxnResponse>, RaftError> {
        let reads = Reads::of_txn(&request);
        if !reads.are_serializable() {
            self.read_index().await?;
        }
        fault::pause(Point::RangeRead).await;
        let caller = self.caller(credentials)?;
        let read = move |mvcc: &Mvcc, admit: Admit<'_>| mvcc.read_txn(request, caller.as_ref(), admit);
        let mut answer = self.read(permit, reads.are_long(), read).await?;
        self.fill_header(&mut answer.message.header);
        Ok(answer)
    }

    /// Reads from the state machine, on the blocking pool if that may take long. Single keys are at most a
    /// few blocks, less work than a change of thread. The permit goes along, because the read goes on even if
    /// its caller is cancelled.
    async fn read<T: Send + 'static>(
        &self,
        mut permit: Admitted,
        is_long: bool,
        read: impl FnOnce(&Mvcc, Admit<'_>) -> Result<T, ApiError> + Send + 'static,
    ) -> Result<Held<T>, ApiError> {
        let mvcc = Arc::clone(self.state()?);
        let read = move || {
            let message = read(&mvcc, &mut |bytes| permit.grow(bytes))?;
            Ok(Held { message, permit })
        };
        if is_long { self.env.offload(read).await } else { read() }
    }

    pub async fn put(
        &self,
        request: pb::PutRequest,
        credentials: &Credentials,
    ) -> Result<Held<pb::PutResponse>, RaftError> {
        check::put(&request)?;
        let permit = self.admit_write(&request)?;
        let (response, permit) = self.write(Op::Put(request), credentials, permit).await?;
        match response {
            Response::Put(mut message) => {
                self.fill_header(&mut message.header);
                Ok(Held { message, permit })
            }
            other => Err(unexpected(&other)),
        }
    }

    pub async fn delete_range(
        &self,
        request: pb::DeleteRangeRequest,
        credentials: &Credentials,
    ) -> Result<Held<pb::DeleteRangeResponse>, RaftError> {
        check::delete_range(&request)?;
        let permit = self.admit_write(&request)?;
        let (response, permit) = self.write(Op::DeleteRange(request), credentials, permit).await?;
        match response {
            Response::DeleteRange(mut message) => {
                self.fill_header(&mut message.header);
                Ok(Held { message, permit })
            }
            other => Err(unexpected(&other)),
        }
    }

    pub async fn txn(
        &self,
        request: pb::TxnRequest,
        credentials: &Credentials,
    ) -> Result<Held<pb::TxnResponse>, RaftError> {
        check::txn(&request, self.limits.txn_ops_max)?;
        fault::pause(Point::TxnChecked).await;
        let permit = self.admit_write(&request)?;
        if !txn_writes(&request) {
            return self.read_txn(request, credentials, permit).await;
        }
        let (response, permit) = self.write(Op::Txn(request), credentials, permit).await?;
        match response {
            Response::Txn(mut message) => {
                self.fill_header(&mut message.header);
                Ok(Held { message, permit })
            }
            other => Err(unexpected(&other)),
        }
    }

    /// Proposes a command, after reserving memory for what it reads. Every member does these reads when the
    /// command is applied, whatever memory it has then.
    ///
    /// # Errors
    /// `request is too large` if it reads more than [`WRITE_READS_BYTES_MAX`].
    async fn write(
        &self,
        op: Op,
        credentials: &Credentials,
        mut permit: Admitted,
    ) -> Result<(Response, Admitted), RaftError> {
        let reads = Reads::of(&op);
        if !reads.ranges.is_empty() {
            let (is_long, mut left) = (reads.are_long(), WRITE_READS_BYTES_MAX);
            let weigh = move |mvcc: &Mvcc, admit: Admit<'_>| {
                let mut admit = |bytes| {
                    left = left.checked_sub(bytes).ok_or(ApiError::RequestTooLarge)?;
                    admit(bytes)
                };
                mvcc.admit_reads(&reads, &mut admit)
            };
            permit = self.read(permit, is_long, weigh).await?.permit;
        }
        let proposed = self.propose_for(op, credentials).await;
        if matches!(proposed, Err(RaftError::Api(ApiError::NoSpace))) {
            // Boxed, to keep the future of each write small.
            Box::pin(space::after_refusal(self)).await;
        }
        Ok((proposed?, permit))
    }

    pub async fn compact(
        &self,
        request: pb::CompactionRequest,
        credentials: &Credentials,
    ) -> Result<pb::CompactionResponse, RaftError> {
        let _permit = self.admit_write(&request)?;
        let physical = request.physical;
        let Some(request) = retention::allowed(self, request).await? else {
            return Ok(pb::CompactionResponse { header: Some(self.header(self.mvcc.revision())) });
        };
        match self.propose_for(Op::Compact(request), credentials).await? {
            Response::Compact(mut response) => {
                if physical {
                    self.compact_physically().await?;
                }
                self.fill_header(&mut response.header);
                Ok(response)
            }
            other => Err(unexpected(&other)),
        }
    }

    /// Physical compaction: removes what has become unreadable, in small steps between requests, until nothing is left.
    pub async fn compact_physically(&self) -> Result<(), RaftError> {
        let _alone = self.compaction.lock().await;
        loop {
            let mvcc = Arc::clone(&self.mvcc);
            fault::pause(Point::CompactStep).await;
            let budget = if fault::rare(Point::CompactSmall) { 1 } else { COMPACT_STEP_BUDGET };
            let began = self.env.now();
            let step = self.env.offload(move || mvcc.compact_step(budget)).await;
            let took = self.env.now() - began;
            match step {
                Ok(true) if !self.stopping.is_cancelled() => {
                    tokio::time::sleep((took * COMPACT_REST_RATIO).max(COMPACT_REST_MIN)).await;
                }
                Ok(_) => return Ok(()),
                Err(error) => return Err(RaftError::Fatal(error.to_string())),
            }
        }
    }

    /// [`Member::admit`] for a write, which must also be within `--max-request-bytes`.
    pub fn admit_write(&self, request: &impl Message) -> Result<Admitted, ApiError> {
        let bytes = request.encoded_len();
        if bytes > self.limits.request_bytes_max {
            return Err(ApiError::RequestTooLarge);
        }
        self.admit(bytes)
    }
}

/// The error for a response of another kind than the command: the state machine and this member disagree on
/// the command, so its outcome is unknown.
pub(super) fn unexpected(response: &Response) -> RaftError {
    RaftError::Unknown(format!("the state machine answered {response:?}"))
}
