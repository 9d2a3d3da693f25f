//! Whether the other members answer: for callers that monitor the network between them.

use crate::{constants::DESCRIBE_TIME_MAX, peer, RaftError, RaftNode};

impl RaftNode {
    /// Asks `member` something that it answers at once, from memory.
    ///
    /// # Errors
    /// If there is no such member, or it does not answer within [`DESCRIBE_TIME_MAX`].
    pub async fn ping(&self, member: u64) -> Result<(), RaftError> {
        let members = self.core().members();
        let address = members.get(&member).map(|info| info.peer_address.as_str()).unwrap_or_default();
        let mut client = self.core().peers.client(member, address)?;
        let call = client.describe(peer::DescribeRequest { confirmed: false });
        match tokio::time::timeout(DESCRIBE_TIME_MAX, call).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(status)) => Err(RaftError::Unknown(status.message().to_owned())),
            Err(_) => Err(RaftError::Timeout),
        }
    }
}
