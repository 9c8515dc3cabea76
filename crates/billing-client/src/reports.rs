//! Reads sums and searches over all invoices.

use billing_proto::{Failure, v1};

use crate::client::Client;

crate::unary::unary! {
    ReportService {
        GetReport(GetReportRequest) -> GetReportResponse,
        ListGroup(ListGroupRequest) -> ListBalancesResponse,
        ListCustomers(ListCustomersRequest) -> ListCustomersResponse,
        GetDamage(GetDamageRequest) -> GetDamageResponse,
    }
}

crate::unary::unary! {
    SearchService {
        FindInvoiceIds(FindInvoiceIdsRequest) -> FindInvoiceIdsResponse,
    }
}

impl Client {
    /// Lets the node at `address` (`host:port`) check its log's newest entries and small files,
    /// such as the journal. Returns all damage that it has found on its disk.
    pub async fn damage_of(&self, address: &str) -> Result<v1::GetDamageResponse, Failure> {
        let damage = self.call_node(address, self.inner.attempt, v1::GetDamageRequest::default());
        damage.await.map_err(Failure::of_read)
    }

    /// The sums of each currency, with up to `declined_max` (at most 20) of its largest declined
    /// invoices.
    pub async fn report(
        &self,
        declined_max: u32,
        stale_ok: bool,
    ) -> Result<v1::GetReportResponse, Failure> {
        let request = v1::GetReportRequest {
            declined_max,
            stale_ok,
            ..Default::default()
        };
        self.read(request).await
    }

    /// One page of the invoices behind a sum of [`Client::report`], in order of invoice id. Only an
    /// empty `next_page_token` ends the list.
    pub async fn list_group(
        &self,
        request: v1::ListGroupRequest,
    ) -> Result<v1::ListBalancesResponse, Failure> {
        self.read(request).await
    }

    /// Finds invoices by the ids of their payments, or by the references of their own attempts.
    pub async fn find_invoice_ids(
        &self,
        request: v1::FindInvoiceIdsRequest,
    ) -> Result<v1::FindInvoiceIdsResponse, Failure> {
        self.read(request).await
    }

    /// Up to `max` customers whose id begins with `prefix`, in order. 0 stands for 100.
    pub async fn list_customers(
        &self,
        prefix: &str,
        max: u32,
        stale_ok: bool,
    ) -> Result<v1::ListCustomersResponse, Failure> {
        let mut request = v1::ListCustomersRequest::default();
        prefix.clone_into(&mut request.prefix);
        request.max = max;
        request.stale_ok = stale_ok;
        self.read(request).await
    }
}
