//! Checks that another member answers. Callers use it to monitor the network between the members.

use std::time::Duration;

use futures::{StreamExt, future::ready, stream::FuturesUnordered};

use crate::{RaftError, RaftNode, core::Core, peer};

impl RaftNode {
    /// Sends `member` a `Describe` request, which the member answers at once from memory.
    ///
    /// # Errors
    /// The call fails if the member is unknown or does not answer within [`crate::constants::DESCRIBE_TIME_MAX`], or within
    /// the election time-out if that is longer.
    pub async fn ping(&self, member: u64) -> Result<(), RaftError> {
        self.core().ping(member).await
    }
}

impl Core {
    async fn ping(&self, member: u64) -> Result<(), RaftError> {
        let members = self.members();
        let address = members.get(&member).map(|info| info.peer_address.as_str()).unwrap_or_default();
        let mut client = self.peers.client(member, address)?;
        let call = client.describe(peer::DescribeRequest::default());
        match tokio::time::timeout(self.peers.describe_time_max(), call).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(status)) => Err(RaftError::Unknown(status.message().to_owned())),
            Err(_) => Err(RaftError::Timeout),
        }
    }

    /// Measures how long a quorum takes to answer this member; `None` if none does.
    pub(crate) async fn quorum_round_trip(&self) -> Option<Duration> {
        let (voters, began) = (self.status.borrow().voters.clone(), self.env.now());
        let pings: FuturesUnordered<_> =
            voters.iter().filter(|id| **id != self.config.id).map(|id| self.ping(*id)).collect();
        let answers = pings.filter(|answer| ready(answer.is_ok())).take(voters.len() / 2).count().await;
        (answers == voters.len() / 2).then(|| self.env.now() - began)
    }
}
