use std::{pin::Pin, sync::Arc};

use futures::{Stream, StreamExt};
use keelstone_etcd_api::{
    ApiError,
    pb::{self, lease_server::Lease},
};
use tonic::{Code, Request, Response, Status, Streaming};

use super::{Services, StreamCount};
use crate::{auth::Credentials, constants::KEEP_ALIVES_AT_ONCE_MAX, listeners::method::Method, member::Member};

#[tonic::async_trait]
impl Lease for Services {
    async fn lease_grant(
        &self,
        request: Request<pb::LeaseGrantRequest>,
    ) -> Result<Response<pb::LeaseGrantResponse>, Status> {
        let (credentials, request) = Credentials::split(request);
        self.unary(Method::LeaseGrant, &credentials, self.member.lease_grant(request, &credentials)).await
    }

    async fn lease_revoke(
        &self,
        request: Request<pb::LeaseRevokeRequest>,
    ) -> Result<Response<pb::LeaseRevokeResponse>, Status> {
        let (credentials, request) = Credentials::split(request);
        self.unary(Method::LeaseRevoke, &credentials, self.member.lease_revoke(request, &credentials)).await
    }

    type LeaseKeepAliveStream = Pin<Box<dyn Stream<Item = Result<pb::LeaseKeepAliveResponse, Status>> + Send>>;

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<pb::LeaseKeepAliveRequest>>,
    ) -> Result<Response<Self::LeaseKeepAliveStream>, Status> {
        let mut count = StreamCount::start(&self.member, Method::LeaseKeepAlive);
        let (credentials, requests) = Credentials::split(request);
        if let Err(error) = self.check(Method::LeaseKeepAlive, &credentials) {
            return Err(count.refuse(error));
        }
        let stopping = self.member.stopping.clone();
        let mut answers = Box::pin(keep_alive(Arc::clone(&self.member), Arc::new(credentials), requests));
        let answers = async_stream::stream! {
            loop {
                let answer = tokio::select! {
                    biased;
                    () = stopping.cancelled() => Some(Err(Status::from(ApiError::Stopped))),
                    answer = answers.next() => answer,
                };
                let Some(answer) = answer else {
                    count.ends(Code::Ok);
                    break;
                };
                // An error ends the stream, as in etcd; a missing lease is an answer with a TTL of 0.
                let failed = answer.as_ref().err().map(Status::code);
                yield answer;
                if let Some(failed) = failed {
                    count.ends(failed);
                    break;
                }
            }
        };
        Ok(Response::new(answers.boxed()))
    }

    async fn lease_time_to_live(
        &self,
        request: Request<pb::LeaseTimeToLiveRequest>,
    ) -> Result<Response<pb::LeaseTimeToLiveResponse>, Status> {
        let (credentials, request) = Credentials::split(request);
        self.unary(Method::LeaseTimeToLive, &credentials, self.member.lease_time_to_live(request, &credentials)).await
    }

    async fn lease_leases(
        &self,
        request: Request<pb::LeaseLeasesRequest>,
    ) -> Result<Response<pb::LeaseLeasesResponse>, Status> {
        let (credentials, _) = Credentials::split(request);
        self.unary(Method::LeaseLeases, &credentials, self.member.lease_leases(&credentials)).await
    }
}

/// Renews leases side by side and answers in the order of the requests. A client has all its leases on one stream: one
/// after the other, each with a round to the leader and its quorum, thousands would not be renewed in time.
fn keep_alive(
    member: Arc<Member>,
    credentials: Arc<Credentials>,
    requests: impl Stream<Item = Result<pb::LeaseKeepAliveRequest, Status>> + Send,
) -> impl Stream<Item = Result<pb::LeaseKeepAliveResponse, Status>> + Send {
    let renewals = requests.map(move |request| {
        let (member, credentials) = (Arc::clone(&member), Arc::clone(&credentials));
        async move {
            let renewed = member.lease_keep_alive(request?.id, &credentials).await;
            renewed.map_err(|error| Status::from(error.api()))
        }
    });
    renewals.buffered(KEEP_ALIVES_AT_ONCE_MAX)
}
