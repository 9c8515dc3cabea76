//! Sessions: how an application opens one, and acquires and claims leases in it. Never revives a
//! lost session: the application opens a new one.

use std::{
    ops::Deref,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use billing_env::BootTime;
use billing_proto::{Failure, request, v1};
use billing_types::{Rejection, SessionId};
use futures::future::join_all;

use crate::{
    calls::Repeat,
    client::Client,
    deadline::{Deadline, Loss},
    guard::{AcquireOptions, LeaseGuard, Owner, REISSUES_MAX},
    keeper::{GiveBack, SessionHandle, SessionState},
    leases::{millis, one_for_each},
    rest::Rest,
    seqs::{Issued, Seqs},
    unary::missing,
};

/// The TTL of [`Client::session`]. A worker that stops responding blocks its invoices for this
/// long, and a cluster that is unavailable for longer ends the session.
const TTL_DEFAULT: Duration = Duration::from_secs(10);

/// How a session is opened.
#[derive(Clone, Debug)]
pub struct SessionOptions {
    /// The worker's name, 1 to 128 characters. Shown to other workers and to operators.
    pub holder: String,
    /// How long the leases last after the process stops responding, 1 s to 300 s.
    pub ttl: Duration,
}

impl SessionOptions {
    /// Creates the options for a session with this holder's name and this TTL.
    pub fn new(holder: impl Into<String>, ttl: Duration) -> SessionOptions {
        SessionOptions {
            holder: holder.into(),
            ttl,
        }
    }
}

/// The response to [`Session::claim`].
#[derive(Debug)]
pub struct Claimed {
    /// Due invoices, each with its lease.
    pub invoices: Vec<ClaimedInvoice>,
    /// If no invoice was due: the time until the next one is. `None`: none is scheduled.
    pub next_due_in: Option<Duration>,
}

/// A due invoice and its lease.
#[derive(Debug)]
pub struct ClaimedInvoice {
    /// The lease on the invoice.
    pub guard: LeaseGuard,
    /// The invoice as it was submitted. From [`Session::claim_work`], with the amount that is due.
    pub invoice: v1::Invoice,
}

/// One worker process as the cluster sees it. A background task keeps the session alive, and all
/// its leases with it. When the session ends, its leases end too.
///
/// Clones are the same session. It is closed in the background when the last clone and the last
/// lease are dropped. Before the process exits, await [`Session::close`] instead, or the leases
/// stay held until the TTL ends.
#[derive(Clone)]
pub struct Session {
    handle: Arc<SessionHandle>,
}

/// A [`Session`] as [`Client::session`] opens it. It does all that a `Session` does, and its
/// [`acquire`](WorkerSession::acquire) needs only the invoice.
#[derive(Clone, Debug)]
pub struct WorkerSession(Session);

impl Client {
    /// Opens a session with a TTL of 10 s. `holder` is the worker's name, for other workers and
    /// operators. After a failure nothing needs to be undone.
    pub async fn session(&self, holder: &str) -> Result<WorkerSession, Failure> {
        let options = SessionOptions::new(holder, TTL_DEFAULT);
        Ok(WorkerSession(self.open_session(options).await?))
    }

    /// Opens a session and keeps it alive until it is closed, dropped or lost. After a failure
    /// nothing needs to be undone: an unused session ends by itself.
    pub async fn open_session(&self, options: SessionOptions) -> Result<Session, Failure> {
        let id = SessionId::new(self.inner.env.random.id());
        let request = v1::OpenSessionRequest {
            session_id: id.as_bytes().to_vec(),
            holder: options.holder.clone(),
            ttl_ms: millis(options.ttl),
        };
        let reply = self
            .call_pipelined(Repeat::Freely, self.time_limits(), request)
            .await?;
        let session = reply.value.session.ok_or_else(|| missing("session"))?;
        // A node that checks roles derives another id from ours, and leases show that one.
        let id = SessionId::from_slice(&session.session_id).unwrap_or(id);
        // If an earlier copy of the request opened the session, part of its TTL is over.
        let ttl = options
            .ttl
            .min(Duration::from_millis(session.expires_in_ms));
        let clock = self.inner.env.clock.clone();
        let margin = self.inner.margin;
        let state = SessionState {
            client: self.clone(),
            id,
            holder: options.holder,
            ttl: options.ttl,
            deadline: Deadline::new(clock, margin, reply.sent_at, ttl),
            seqs: Seqs::new(),
            rest: Rest::default(),
            closed: AtomicBool::new(false),
        };
        Ok(Session {
            handle: SessionHandle::start(state, reply.sent_at),
        })
    }
}

impl Session {
    /// The session's id in the ledger.
    #[must_use]
    pub fn id(&self) -> SessionId {
        self.state().id
    }

    /// The worker's name.
    #[must_use]
    pub fn holder(&self) -> &str {
        &self.state().holder
    }

    /// The client that opened the session.
    #[must_use]
    pub fn client(&self) -> &Client {
        &self.state().client
    }

    /// Until when the session is valid without a further keep-alive, on [`Client::env`]'s
    /// `boottime` clock.
    #[must_use]
    pub fn valid_until(&self) -> BootTime {
        self.state().deadline.valid_until()
    }

    /// Whether this process may still rely on the session. Needs no network.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        self.state().deadline.loss().is_none()
    }

    /// Completes when the session is lost or closed. Needs no network, and counts the time of a
    /// suspended machine.
    pub async fn lost(&self) -> Loss {
        self.state().deadline.lost().await
    }

    /// Acquires the lease on an invoice, and holds it until it is released, dropped or lost.
    ///
    /// After `Unknown`, or when this future is dropped, the client takes the request back in the
    /// background, so that no lease stays held without a guard. If the lease ends before the
    /// response arrives, the client asks again, up to three times.
    pub async fn acquire(
        &self,
        invoice_id: &str,
        options: AcquireOptions,
    ) -> Result<LeaseGuard, Failure> {
        let state = self.state();
        let clock = &state.client.inner.env.clock;
        let begun_at = (!options.wait.is_zero()).then(|| clock.monotonic());
        let mut reissues = 0;
        loop {
            let pending = self.next_request().await?;
            let waited =
                begun_at.map_or(Duration::ZERO, |begun_at| clock.monotonic().since(begun_at));
            let wait = options.wait.saturating_sub(waited);
            let request = self.acquire_request(invoice_id, &pending, wait, options.ttl);
            match state.client.acquire_lease(request).await {
                Ok(reply) => {
                    let guard = LeaseGuard::granted(
                        self.owner(),
                        reply.value,
                        reply.first_sent_at,
                        options.ttl,
                    )?;
                    pending.done();
                    return guard.renewed_after_wait(options.ttl).await;
                }
                // The lease ended before its response arrived.
                Err(Failure::Rejected(Rejection::LeaseEnded { .. })) if reissues < REISSUES_MAX => {
                    pending.done();
                    reissues += 1;
                }
                Err(failure) => return Err(self.failed(pending, failure)),
            }
        }
    }

    /// Acquires the leases on up to 1,000 invoices in one command, and returns a result for each,
    /// in order. The response comes when all results are known, also of the requests that wait.
    ///
    /// After `Unknown`, for an item or for the whole call, or when this future is dropped, the
    /// client takes the requests back in the background. Unlike [`Session::acquire`] this does not
    /// ask again when a request ended before its response arrived ([`Rejection::LeaseEnded`]).
    pub async fn acquire_each<I: AsRef<str>>(
        &self,
        invoice_ids: &[I],
        options: AcquireOptions,
    ) -> Result<Vec<Result<LeaseGuard, Failure>>, Failure> {
        request::items(invoice_ids.len()).map_err(|out| Failure::Rejected(out.into()))?;
        if invoice_ids.is_empty() {
            return Ok(Vec::new());
        }
        let pending = self.next_requests(invoice_ids.len() as u64).await?;
        let items = invoice_ids
            .iter()
            .zip(&pending)
            .map(|(invoice_id, pending)| {
                self.acquire_request(invoice_id.as_ref(), pending, options.wait, options.ttl)
            });
        let reply = match self.client().acquire_items(items.collect()).await {
            Ok(reply) => reply,
            Err(Failure::Unknown(status)) => return Err(Failure::Unknown(status)), // Withdrawn on drop.
            Err(failure) => {
                pending.into_iter().for_each(PendingRequest::done);
                return Err(self.checked(failure));
            }
        };
        let results = one_for_each(pending.len(), reply.value)?;
        let guards = pending.into_iter().zip(results).map(|(pending, result)| {
            let guard = match result {
                Ok(granted) => {
                    LeaseGuard::granted(self.owner(), granted, reply.first_sent_at, options.ttl)
                }
                Err(failure) => Err(self.checked(failure)),
            };
            if !matches!(guard, Err(Failure::Unknown(_))) {
                pending.done();
            }
            async move { guard?.renewed_after_wait(options.ttl).await }
        });
        Ok(join_all(guards).await)
    }

    /// Acquires the lease on an invoice without waiting. `None`: another session holds it.
    pub async fn try_acquire(&self, invoice_id: &str) -> Result<Option<LeaseGuard>, Failure> {
        match self.acquire(invoice_id, AcquireOptions::default()).await {
            Ok(guard) => Ok(Some(guard)),
            Err(Failure::Rejected(Rejection::HeldByOther { .. })) => Ok(None),
            Err(failure) => Err(failure),
        }
    }

    /// Leases the next due invoices, up to `max` (1 to 1,000). Invoices with an open charge attempt
    /// come first, then the others by due time. After `Unknown`, or when this future is dropped,
    /// the leases are given back in the background.
    ///
    /// Skips invoices that come from a source (the user's database table), and those of which only
    /// a part is due. [`Session::claim_work`] returns them.
    pub async fn claim(&self, max: u32) -> Result<Claimed, Failure> {
        self.claim_for(max, None).await
    }

    /// As [`Session::claim`], for the invoices that this worker can charge: the invoices that come
    /// from no table, or from the table `source`. Skips an invoice whose open attempt uses another
    /// provider account than `account`. The `amount_minor` of each invoice is the amount that is
    /// due. Begin its charge with [`LeaseGuard::begin_payment`].
    ///
    /// Fails until charges are allowed.
    pub async fn claim_work(
        &self,
        max: u32,
        account: &v1::ProviderAccount,
        source: Option<&str>,
    ) -> Result<Claimed, Failure> {
        let work = v1::ClaimWorkRequest {
            account: Some(account.clone()),
            source: source.unwrap_or_default().to_owned(),
            ..Default::default()
        };
        self.claim_for(max, Some(work)).await
    }

    /// Like [`Session::claim_work`], and also leases the rows with a total. Before each charge, the
    /// caller must check that the row asks for exactly the amount due.
    pub async fn claim_rows(
        &self,
        max: u32,
        account: &v1::ProviderAccount,
        source: &str,
    ) -> Result<Claimed, Failure> {
        let work = v1::ClaimWorkRequest {
            account: Some(account.clone()),
            source: source.to_owned(),
            compares_books: true,
            ..Default::default()
        };
        self.claim_for(max, Some(work)).await
    }

    /// Says that the session holds no lease. Until its next acquire or claim, it sends a keep-alive
    /// only after half of its TTL instead of a third, if that leaves 5 s for retries. The nodes
    /// then write less.
    pub fn rest(&self) {
        self.state().rest.begin();
    }

    async fn claim_for(
        &self,
        max: u32,
        work: Option<v1::ClaimWorkRequest>,
    ) -> Result<Claimed, Failure> {
        let client = self.client();
        let limits = self.client().time_limits();
        let mut reissues = 0;
        loop {
            let pending = self.next_request().await?;
            let request = v1::ClaimInvoicesRequest {
                session_id: self.id().as_bytes().to_vec(),
                seq: pending.seq,
                done_below: pending.done_below,
                max,
            };
            let reply = match work.clone() {
                None => client.call_pipelined(Repeat::Freely, limits, request).await,
                Some(mut work) => {
                    work.claim = Some(request);
                    client.call(Repeat::Freely, limits, work).await
                }
            };
            match reply {
                Ok(reply) => {
                    let v1::ClaimInvoicesResponse {
                        claimed,
                        next_due_in_ms,
                    } = reply.value;
                    // If one item cannot be read, the whole claim is withdrawn.
                    let invoices = claimed
                        .into_iter()
                        .map(|claimed| self.claimed(claimed, reply.first_sent_at))
                        .collect::<Result<_, _>>()?;
                    pending.done();
                    return Ok(Claimed {
                        invoices,
                        next_due_in: (next_due_in_ms != 0)
                            .then(|| Duration::from_millis(next_due_in_ms)),
                    });
                }
                Err(Failure::Rejected(Rejection::ClaimEnded { .. })) if reissues < REISSUES_MAX => {
                    pending.done();
                    reissues += 1;
                }
                Err(failure) => return Err(self.failed(pending, failure)),
            }
        }
    }

    fn claimed(
        &self,
        claimed: v1::claim_invoices_response::ClaimedInvoice,
        sent_at: BootTime,
    ) -> Result<ClaimedInvoice, Failure> {
        let granted = v1::AcquireLeaseResponse {
            lease: claimed.lease,
            open_attempt: claimed.open_attempt.map(Box::new),
        };
        Ok(ClaimedInvoice {
            guard: LeaseGuard::granted(self.owner(), granted, sent_at, None)?,
            invoice: claimed.invoice.ok_or_else(|| missing("invoice"))?,
        })
    }

    /// Ends the session and all its leases, for all its clones. They count as lost from now on,
    /// even if this call fails. False: the cluster had ended the session before. Safe to repeat.
    pub async fn close(&self) -> Result<bool, Failure> {
        let state = self.state();
        state.deadline.end(Loss::GivenUp);
        let was_open = state.client.close_session(state.id).await?;
        state.closed.store(true, Ordering::Relaxed);
        Ok(was_open)
    }

    fn state(&self) -> &SessionState {
        &self.handle.state
    }

    fn owner(&self) -> Owner {
        Owner::Session(self.handle.clone())
    }

    fn acquire_request(
        &self,
        invoice_id: &str,
        pending: &PendingRequest,
        wait: Duration,
        ttl: Option<Duration>,
    ) -> v1::AcquireLeaseRequest {
        v1::AcquireLeaseRequest {
            invoice_id: invoice_id.to_owned(),
            ttl_ms: ttl.map_or(0, millis),
            session_id: self.id().as_bytes().to_vec(),
            seq: pending.seq,
            done_below: pending.done_below,
            wait_ms: millis(wait),
            ..Default::default()
        }
    }

    /// The request is over, unless its outcome is unknown: then dropping it withdraws it.
    fn failed(&self, pending: PendingRequest, failure: Failure) -> Failure {
        if !matches!(failure, Failure::Unknown(_)) {
            pending.done();
        }
        self.checked(failure)
    }

    /// Any refusal may say that the session has ended.
    fn checked(&self, failure: Failure) -> Failure {
        if let Failure::Rejected(rejection) = &failure {
            self.state().check_refusal(rejection);
        }
        failure
    }

    async fn next_request(&self) -> Result<PendingRequest, Failure> {
        let Issued { seq, done_below } = self.issue(1).await?;
        Ok(PendingRequest::new(&self.handle, seq, done_below))
    }

    /// For requests in one message.
    async fn next_requests(&self, count: u64) -> Result<Vec<PendingRequest>, Failure> {
        let Issued { seq, done_below } = self.issue(count).await?;
        let request = |seq| PendingRequest::new(&self.handle, seq, done_below);
        Ok((seq..seq + count).map(request).collect())
    }

    async fn issue(&self, count: u64) -> Result<Issued, Failure> {
        let state = self.state();
        if let Some(loss) = state.deadline.loss() {
            return Err(loss.failure("session"));
        }
        state.rest.end();
        tokio::select! {
            biased;
            issued = state.seqs.issue(count) => Ok(issued),
            loss = state.deadline.lost() => Err(loss.failure("session")),
        }
    }
}

impl WorkerSession {
    /// Acquires the lease on an invoice, and holds it until it is released, dropped or lost. Fails
    /// at once with [`Rejection::HeldByOther`] while another session holds it.
    ///
    /// After `Unknown`, or when this future is dropped, the client takes the request back in the
    /// background.
    pub async fn acquire(&self, invoice_id: &str) -> Result<LeaseGuard, Failure> {
        self.0.acquire(invoice_id, AcquireOptions::default()).await
    }

    /// As [`WorkerSession::acquire`], but can wait while another session holds the lease.
    pub async fn acquire_with(
        &self,
        invoice_id: &str,
        options: AcquireOptions,
    ) -> Result<LeaseGuard, Failure> {
        self.0.acquire(invoice_id, options).await
    }
}

impl Deref for WorkerSession {
    type Target = Session;

    fn deref(&self) -> &Session {
        &self.0
    }
}

impl std::fmt::Debug for Session {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let state = self.state();
        f.debug_struct("Session")
            .field("id", &state.id)
            .field("holder", &state.holder)
            .field("deadline", &state.deadline)
            .finish_non_exhaustive()
    }
}

/// A request without a response. Dropped in that state, it is withdrawn in the background.
struct PendingRequest {
    session: Arc<SessionHandle>,
    seq: u64,
    done_below: u64,
    open: bool,
}

impl PendingRequest {
    fn new(session: &Arc<SessionHandle>, seq: u64, done_below: u64) -> PendingRequest {
        PendingRequest {
            session: session.clone(),
            seq,
            done_below,
            open: true,
        }
    }

    /// The response has arrived.
    fn done(mut self) {
        self.open = false;
        self.session.state.seqs.done(self.seq);
    }
}

impl Drop for PendingRequest {
    fn drop(&mut self) {
        if self.open {
            self.session.give_back(GiveBack::Request { seq: self.seq });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn size_of_call<A, B, C, F>(_: impl FnOnce(A, B, C) -> F) -> usize {
        size_of::<F>()
    }

    /// A process may wait for thousands of leases at once.
    #[test]
    fn waiting_for_a_lease_takes_little_memory() {
        let bytes = size_of_call::<&'static Session, &'static str, _, _>(Session::acquire);
        assert!(bytes <= 2_048, "{bytes} bytes for each waiting call");
    }
}
