use std::{pin::Pin, sync::Arc};

use futures::{Stream, StreamExt};
use keelstone_etcd_api::{
    ApiError,
    pb::{self, kv_server::Kv},
};
use keelstone_mvcc::EncodedRange;
use tonic::{Request, Response, Status};

use super::{Services, StreamCount};
use crate::{
    auth::Credentials,
    constants::STREAM_DRAIN_TIME_MAX,
    listeners::{admission::Held, method::Method},
    ops::StreamRefused,
};

/// The unary KV calls, for the fast path, which encodes their responses itself.
impl Services {
    pub(super) async fn held_range(&self, request: Request<pb::RangeRequest>) -> Result<Held<EncodedRange>, Status> {
        let (credentials, request) = Credentials::split(request);
        let answer = self.unary(Method::Range, &credentials, self.member.encoded_range(request, &credentials)).await?;
        Ok(answer.into_inner())
    }

    pub(super) async fn held_put(&self, request: Request<pb::PutRequest>) -> Result<Held<pb::PutResponse>, Status> {
        let (credentials, request) = Credentials::split(request);
        let answer = self.unary(Method::Put, &credentials, self.member.put(request, &credentials)).await?;
        Ok(answer.into_inner())
    }

    pub(super) async fn held_delete_range(
        &self,
        request: Request<pb::DeleteRangeRequest>,
    ) -> Result<Held<pb::DeleteRangeResponse>, Status> {
        let (credentials, request) = Credentials::split(request);
        let answer =
            self.unary(Method::DeleteRange, &credentials, self.member.delete_range(request, &credentials)).await?;
        Ok(answer.into_inner())
    }

    pub(super) async fn held_txn(&self, request: Request<pb::TxnRequest>) -> Result<Held<pb::TxnResponse>, Status> {
        let (credentials, request) = Credentials::split(request);
        let answer = self.unary(Method::Txn, &credentials, self.member.txn(request, &credentials)).await?;
        Ok(answer.into_inner())
    }
}

/// Puts the permit into the response's extensions, so that it is held while tonic sends the response.
fn with_permit<T>(answer: Held<T>) -> Response<T> {
    let mut response = Response::new(answer.message);
    response.extensions_mut().insert(Arc::new(answer.permit));
    response
}

#[tonic::async_trait]
impl Kv for Services {
    async fn range(&self, request: Request<pb::RangeRequest>) -> Result<Response<pb::RangeResponse>, Status> {
        let (credentials, request) = Credentials::split(request);
        let answer = self.unary(Method::Range, &credentials, self.member.range(request, &credentials)).await?;
        Ok(with_permit(answer.into_inner()))
    }

    type RangeStreamStream = Pin<Box<dyn Stream<Item = Result<pb::RangeStreamResponse, Status>> + Send>>;

    async fn range_stream(
        &self,
        request: Request<pb::RangeRequest>,
    ) -> Result<Response<Self::RangeStreamStream>, Status> {
        let mut count = StreamCount::start(&self.member, Method::RangeStream);
        let (credentials, request) = Credentials::split(request);
        if let Err(error) = self.check(Method::RangeStream, &credentials) {
            return Err(count.refuse(error));
        }
        let mut chunks = match Arc::clone(&self.member).range_stream(request, &credentials).await {
            Ok(chunks) => Box::pin(chunks),
            Err(StreamRefused::Raft(error)) => return Err(count.refuse(error.api())),
            Err(refused @ StreamRefused::Unimplemented(_)) => {
                count.ends(tonic::Code::Unimplemented);
                return Err(Status::unimplemented(refused.to_string()));
            }
        };
        let stopping = self.member.stopping.clone();
        let stream = async_stream::stream! {
            // Clients do not retry a range that they have begun to read, so it may finish during shutdown, as
            // other calls do.
            let drained = async {
                stopping.cancelled().await;
                tokio::time::sleep(STREAM_DRAIN_TIME_MAX).await;
            };
            tokio::pin!(drained);
            loop {
                let next = tokio::select! {
                    biased;
                    () = &mut drained => Some(Err(ApiError::Stopped)),
                    next = chunks.next() => next,
                };
                match next {
                    Some(Ok(chunk)) => yield Ok(pb::RangeStreamResponse { range_response: Some(chunk) }),
                    Some(Err(error)) => {
                        count.ends(error.code());
                        yield Err(error.into());
                        break;
                    }
                    None => {
                        count.ends(tonic::Code::Ok);
                        break;
                    }
                }
            }
        };
        Ok(Response::new(Box::pin(stream)))
    }

    async fn put(&self, request: Request<pb::PutRequest>) -> Result<Response<pb::PutResponse>, Status> {
        self.held_put(request).await.map(with_permit)
    }

    async fn delete_range(
        &self,
        request: Request<pb::DeleteRangeRequest>,
    ) -> Result<Response<pb::DeleteRangeResponse>, Status> {
        self.held_delete_range(request).await.map(with_permit)
    }

    async fn txn(&self, request: Request<pb::TxnRequest>) -> Result<Response<pb::TxnResponse>, Status> {
        self.held_txn(request).await.map(with_permit)
    }

    async fn compact(
        &self,
        request: Request<pb::CompactionRequest>,
    ) -> Result<Response<pb::CompactionResponse>, Status> {
        let (credentials, request) = Credentials::split(request);
        self.unary(Method::Compact, &credentials, self.member.compact(request, &credentials)).await
    }
}
