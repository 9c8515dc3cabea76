//! Leases as single calls, for callers without a session and for operators. [`crate::Session`] and
//! [`crate::LeaseGuard`] build on them.

use std::time::Duration;

use billing_proto::{Failure, v1};
use billing_types::{FencingToken, SessionId};
use futures::Stream;

use crate::{
    calls::{Repeat, Reply, TimeLimits},
    client::Client,
    unary::missing,
};

crate::unary::unary! {
    LeaseService {
        OpenSession(OpenSessionRequest) -> OpenSessionResponse,
        CloseSession(CloseSessionRequest) -> CloseSessionResponse,
        AcquireLease(AcquireLeaseRequest) -> AcquireLeaseResponse,
        ReleaseLease(ReleaseLeaseRequest) -> ReleaseLeaseResponse,
        RenewLease(RenewLeaseRequest) -> RenewLeaseResponse,
        AcquireLeases(AcquireLeasesRequest) -> AcquireLeasesResponse,
        ReleaseLeases(ReleaseLeasesRequest) -> ReleaseLeasesResponse,
        RenewLeases(RenewLeasesRequest) -> RenewLeasesResponse,
        GetLease(GetLeaseRequest) -> GetLeaseResponse,
        ListLeases(ListLeasesRequest) -> ListLeasesResponse,
    }
}

/// Converts a duration to milliseconds for a request. It saturates at `u64::MAX`, which the cluster
/// refuses.
pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// The result of each item of a batch, in order.
macro_rules! item_results {
    ($items:expr, $response:ident, $done:ident) => {
        $items.into_iter().map(|item| match item.result {
            Some(v1::$response::item::Result::$done(done)) => Ok(done),
            Some(v1::$response::item::Result::Error(error)) => Err(Failure::from(error)),
            None => Err(missing("result for this item")),
        })
    };
}

impl Client {
    /// The lease on an invoice; `None`: it is free. With `stale_ok` the node answers from its own
    /// state, which may be old.
    pub async fn get_lease(
        &self,
        invoice_id: &str,
        stale_ok: bool,
    ) -> Result<Option<v1::Lease>, Failure> {
        let request = v1::GetLeaseRequest {
            invoice_id: invoice_id.to_owned(),
            stale_ok,
        };
        Ok(self.read_pipelined(request).await?.lease)
    }

    /// One page of leases, in order of invoice id.
    pub async fn list_leases(
        &self,
        request: v1::ListLeasesRequest,
    ) -> Result<v1::ListLeasesResponse, Failure> {
        self.read(request).await
    }

    /// All leases from `request.page_token` on. Each page shows the leases at the time it is read.
    pub fn leases(
        &self,
        request: v1::ListLeasesRequest,
    ) -> impl Stream<Item = Result<v1::Lease, Failure>> + Send + use<> {
        self.pages(request)
    }

    /// Ends the lease that has this token. False: it had ended before. Safe to repeat.
    pub async fn release_lease(
        &self,
        invoice_id: &str,
        token: FencingToken,
    ) -> Result<bool, Failure> {
        Ok(self.send(by_token(invoice_id, token)).await?.was_current)
    }

    /// Takes back an acquire whose response was lost, by its session and sequence number: ends its
    /// lease or its place in the queue. A copy of the acquire that arrives later is refused. Safe
    /// to repeat. Returns whether it ended a lease. Unlike [`Client::cancel_debt`], this
    /// cancels no invoice.
    pub async fn withdraw(&self, session: SessionId, seq: u64) -> Result<bool, Failure> {
        Ok(self.send(by_seq(session, seq)).await?.was_current)
    }

    /// Asks for up to 1,000 leases in one command, and returns a result for each, in order. The
    /// response comes when all results are known, also of the requests that wait. An item without a
    /// session and without a `request_id` is given one, so that this call can be repeated.
    ///
    /// After `Unknown`, for an item or for the whole call, a lease may be held.
    /// [`Client::withdraw`] it by its session and seq, or by its `request_id` as the session and
    /// seq 1. [`crate::Session::acquire_each`] does that by itself.
    pub async fn acquire_leases(
        &self,
        mut items: Vec<v1::AcquireLeaseRequest>,
    ) -> Result<Vec<Result<v1::AcquireLeaseResponse, Failure>>, Failure> {
        for item in &mut items {
            if item.session_id.is_empty() && item.request_id.is_empty() {
                item.request_id = self.inner.env.random.id().to_vec();
            }
        }
        let count = items.len();
        let reply = self.acquire_items(items).await?;
        one_for_each(count, reply.value)
    }

    /// Sends one AcquireLeases call. Returns a result for each item, and when the call was sent.
    pub(crate) async fn acquire_items(
        &self,
        items: Vec<v1::AcquireLeaseRequest>,
    ) -> Result<Reply<Vec<Result<v1::AcquireLeaseResponse, Failure>>>, Failure> {
        let wait_ms = items.iter().map(|item| item.wait_ms).max().unwrap_or(0);
        let limits = self.time_limits().with_wait(Duration::from_millis(wait_ms));
        let request = v1::AcquireLeasesRequest { items };
        let reply = self.call_pipelined(Repeat::Freely, limits, request).await?;
        reply.try_map(|response| {
            Ok(item_results!(response.items, acquire_leases_response, Granted).collect())
        })
    }

    /// Ends up to 1,000 leases in one command. Returns for each whether it was still held, in
    /// order. Safe to repeat.
    pub async fn release_leases(
        &self,
        items: Vec<v1::ReleaseLeaseRequest>,
    ) -> Result<Vec<Result<bool, Failure>>, Failure> {
        let count = items.len();
        let response = self.send(v1::ReleaseLeasesRequest { items }).await?;
        let results = item_results!(response.items, release_leases_response, Released)
            .map(|result| Ok(result?.was_current));
        one_for_each(count, results.collect())
    }

    /// Extends up to 1,000 leases in one command, and returns a result for each, in order. A lease
    /// with the result `Unknown` may have been extended: rely on its old deadline only.
    pub async fn renew_leases(
        &self,
        items: Vec<v1::RenewLeaseRequest>,
    ) -> Result<Vec<Result<v1::Lease, Failure>>, Failure> {
        let count = items.len();
        let response = self.send(v1::RenewLeasesRequest { items }).await?;
        let results = item_results!(response.items, renew_leases_response, Renewed)
            .map(|result| result?.lease.ok_or_else(|| missing("lease")));
        one_for_each(count, results.collect())
    }

    /// Extends a lease to `ttl` from now. After `Unknown` it may have been extended: rely on the
    /// old deadline only. [`crate::LeaseGuard::renew`] also keeps the local deadline.
    pub async fn renew_lease(
        &self,
        invoice_id: &str,
        token: FencingToken,
        ttl: Duration,
    ) -> Result<v1::Lease, Failure> {
        Ok(self.renew(invoice_id, token, ttl).await?.value)
    }

    /// As [`Client::renew_lease`], and also returns when the request was sent.
    pub(crate) async fn renew(
        &self,
        invoice_id: &str,
        token: FencingToken,
        ttl: Duration,
    ) -> Result<Reply<v1::Lease>, Failure> {
        let request = v1::RenewLeaseRequest {
            invoice_id: invoice_id.to_owned(),
            token: token.0,
            ttl_ms: millis(ttl),
        };
        let reply = self.call_pipelined(Repeat::Freely, self.time_limits(), request);
        reply
            .await?
            .try_map(|response| response.lease.ok_or_else(|| missing("lease")))
    }

    /// Sends one AcquireLease call, whose time limits include the wait in the lease's queue.
    pub(crate) async fn acquire_lease(
        &self,
        request: v1::AcquireLeaseRequest,
    ) -> Result<Reply<v1::AcquireLeaseResponse>, Failure> {
        let wait = Duration::from_millis(request.wait_ms);
        let limits = self.time_limits().with_wait(wait);
        self.call_pipelined(Repeat::Freely, limits, request).await
    }

    /// Ends the session and all its leases. False: it had ended before. Safe to repeat.
    pub async fn close_session(&self, session: SessionId) -> Result<bool, Failure> {
        let request = v1::CloseSessionRequest {
            session_id: session.as_bytes().to_vec(),
        };
        Ok(self.send(request).await?.was_open)
    }

    /// Extends the session by its TTL.
    pub(crate) async fn keep_alive(
        &self,
        session: SessionId,
        limits: TimeLimits,
    ) -> Result<Reply<v1::Session>, Failure> {
        let request = v1::KeepAliveRequest {
            tag: 0,
            session_id: session.as_bytes().to_vec(),
        };
        self.call_pipelined(Repeat::Freely, limits, request).await
    }
}

/// Returns the results if there are exactly `count`. Any other number cannot be matched with the
/// request's items, and fails as `Unknown`.
pub(crate) fn one_for_each<T>(count: usize, results: Vec<T>) -> Result<Vec<T>, Failure> {
    if results.len() == count {
        Ok(results)
    } else {
        Err(missing("result for each item"))
    }
}

/// Builds the request that releases the lease with this fencing token.
pub(crate) fn by_token(invoice_id: &str, token: FencingToken) -> v1::ReleaseLeaseRequest {
    v1::ReleaseLeaseRequest {
        invoice_id: invoice_id.to_owned(),
        token: token.0,
        ..Default::default()
    }
}

/// Builds the request that takes back the session's acquire or claim with the sequence number
/// `seq`.
pub(crate) fn by_seq(session: SessionId, seq: u64) -> v1::ReleaseLeaseRequest {
    v1::ReleaseLeaseRequest {
        session_id: session.as_bytes().to_vec(),
        seq,
        ..Default::default()
    }
}
