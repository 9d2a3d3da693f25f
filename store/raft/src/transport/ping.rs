//! Checks that another member answers. Callers use it to monitor the network between the members.

use std::time::Duration;

use crate::{constants::DESCRIBE_TIME_MAX, core::Core, peer, RaftError, RaftNode};

impl RaftNode {
    /// Sends `member` a `Describe` request, which the member answers at once from memory.
    ///
    /// # Errors
    /// The call fails if the member is unknown or does not answer within [`DESCRIBE_TIME_MAX`].
    pub async fn ping(&self, member: u64) -> Result<(), RaftError> {
        self.core().ping(member, DESCRIBE_TIME_MAX).await
    }
}

impl Core {
    pub(crate) async fn ping(&self, member: u64, time_max: Duration) -> Result<(), RaftError> {
        let members = self.members();
        let address = members.get(&member).map(|info| info.peer_address.as_str()).unwrap_or_default();
        let mut client = self.peers.client(member, address)?;
        let call = client.describe(peer::DescribeRequest::default());
        match tokio::time::timeout(time_max, call).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(status)) => Err(RaftError::Unknown(status.message().to_owned())),
            Err(_) => Err(RaftError::Timeout),
        }
    }
}
