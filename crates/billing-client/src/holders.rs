//! Announces and lists workers, and reads the ages of leases.

use billing_proto::{Failure, v1};

use crate::client::Client;

crate::unary::unary! {
    HolderService {
        AnnounceWorker(AnnounceWorkerRequest) -> AnnounceWorkerResponse,
        ListWorkers(ListWorkersRequest) -> ListWorkersResponse,
        GetLeaseAges(GetLeaseAgesRequest) -> GetLeaseAgesResponse,
    }
}

impl Client {
    /// Tells the node that this client uses now how a worker is set up. Makes one attempt, whose
    /// failure does not move the client's other calls to another node.
    pub async fn announce_worker(&self, request: v1::AnnounceWorkerRequest) -> Result<(), Failure> {
        let node = self.inner.nodes.next();
        self.call_node(&node.address, self.inner.attempt, request)
            .await?;
        Ok(())
    }

    /// Lists the workers that have announced themselves to the node at `address` (`host:port`).
    pub async fn workers_of(&self, address: &str) -> Result<Vec<v1::AnnouncedWorker>, Failure> {
        let request = v1::ListWorkersRequest::default();
        let listed = self.call_node(address, self.inner.attempt, request).await;
        Ok(listed.map_err(Failure::of_read)?.workers)
    }

    /// Returns the ages of the current leases on up to 1,000 invoices. With `stale_ok`, any node
    /// answers from its own state.
    pub async fn lease_ages(
        &self,
        invoice_ids: Vec<String>,
        stale_ok: bool,
    ) -> Result<Vec<v1::LeaseAge>, Failure> {
        let request = v1::GetLeaseAgesRequest {
            invoice_ids,
            stale_ok,
        };
        Ok(self.read(request).await?.ages)
    }
}
