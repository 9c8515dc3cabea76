//! Reads what one node knows of itself.

use billing_proto::{Failure, v1};

use crate::client::Client;

crate::unary::unary! {
    NodeService {
        GetReplication(GetReplicationRequest) -> GetReplicationResponse,
        GetAccess(GetAccessRequest) -> GetAccessResponse,
    }
}

impl Client {
    /// Returns where the log of the node at `address` (`host:port`) ends. The leader also says how
    /// far each standby lags.
    pub async fn replication_of(
        &self,
        address: &str,
    ) -> Result<v1::GetReplicationResponse, Failure> {
        let request = v1::GetReplicationRequest::default();
        let replication = self.call_node(address, self.inner.attempt, request);
        replication.await.map_err(Failure::of_read)
    }

    /// Returns the tokens and the CAs that the node at `address` (`host:port`) accepts. Only the
    /// roles `operator` and `node` get more of the tokens than a digest.
    pub async fn access_of(&self, address: &str) -> Result<v1::GetAccessResponse, Failure> {
        let access = self.call_node(address, self.inner.attempt, v1::GetAccessRequest::default());
        access.await.map_err(Failure::of_read)
    }
}
