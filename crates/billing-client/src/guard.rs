//! The handle on a lease, with or without a session. Dropping it gives the lease back in the
//! background.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use billing_env::BootTime;
use billing_proto::{Failure, v1};
use billing_types::{FencingToken, InvoiceId, Rejection, RequestId, SessionId, limits, rule};
use tokio::{runtime::Handle, task::AbortHandle};
use tonic::Status;

use crate::{
    client::Client,
    deadline::{Deadline, Loss},
    keeper::{GiveBack, SessionHandle, SessionState},
    lease_check::LeaseCheck,
    leases::millis,
    unary::missing,
};

/// The only request of a lease without a session: the cluster counts it as a session of its own.
const ONLY_SEQ: u64 = 1;
/// How often a request is made anew when its lease, claim or place in the queue ended before the
/// response arrived.
pub(crate) const REISSUES_MAX: u32 = 3;

/// How a lease is asked for. By default: refused at once if another session holds it, and held as
/// long as the session.
#[derive(Clone, Copy, Debug, Default)]
pub struct AcquireOptions {
    /// How long to wait in the queue while another session holds the lease, up to 300 s.
    pub wait: Duration,
    /// A TTL for this lease alone, 1 s to 300 s, beside the session's. Use it if one thread may
    /// hang while the process lives, and renew the lease with [`LeaseGuard::renew`].
    pub ttl: Option<Duration>,
}

impl AcquireOptions {
    /// Returns options that wait up to `wait` while another session holds the lease.
    #[must_use]
    pub fn wait(wait: Duration) -> AcquireOptions {
        AcquireOptions { wait, ttl: None }
    }

    /// Adds a TTL for this lease alone.
    #[must_use]
    pub fn ttl(self, ttl: Duration) -> AcquireOptions {
        AcquireOptions {
            ttl: Some(ttl),
            ..self
        }
    }
}

/// Where a lease is given back.
pub(crate) enum Owner {
    Session(Arc<SessionHandle>),
    /// No session: only [`LeaseGuard::renew`] extends the lease. It is given back on the runtime on
    /// which it was acquired.
    Client(Client, Handle),
}

/// The exclusive right to work on one invoice.
///
/// Check [`is_valid`](LeaseGuard::is_valid), or wait for [`lost`](LeaseGuard::lost), before each
/// step that no other worker may do at the same time. Send [`token`](LeaseGuard::token) along with
/// each write that must not be done by an earlier holder: the receiver refuses tokens lower than
/// the highest it has seen. When the work has ended, [`confirm`](LeaseGuard::confirm) tells
/// whether the lease has lasted.
///
/// Dropping the guard gives the lease back in the background. An open charge attempt stays open,
/// and the next holder continues it. Before the process exits, await
/// [`release`](LeaseGuard::release) instead, or the lease stays held until its TTL ends.
#[must_use = "the lease is given back when this is dropped"]
pub struct LeaseGuard {
    owner: Owner,
    lease: v1::Lease,
    session_id: SessionId,
    open_attempt: Option<Box<v1::ChargeAttempt>>,
    /// The deadline of this lease alone. Its session has another one.
    deadline: Arc<Deadline>,
    /// At the grant: the TTL of the lease or of its session, whichever is shorter.
    ttl: Duration,
    requested_at: BootTime,
    /// The [`LeaseCheck`], from the first call of [`LeaseGuard::lost`] on.
    check: OnceLock<AbortHandle>,
    /// The cluster may still count the lease as held.
    held: bool,
}

impl Client {
    /// Acquires a lease without a session, for a script or a single job. It lasts for `options.ttl`
    /// (by default 300 s) unless you renew it. If the lease ends before the response arrives, the
    /// client asks again, up to three times. A process with many leases opens a session, which
    /// keeps all of them alive.
    ///
    /// After `Unknown`, or when this future is dropped, the client takes the request back in the
    /// background, which ends its lease or its place in the queue. Await [`Client::given_back`]
    /// before the process exits.
    pub async fn acquire(
        &self,
        invoice_id: &str,
        holder: &str,
        options: AcquireOptions,
    ) -> Result<LeaseGuard, Failure> {
        let clock = &self.inner.env.clock;
        let begun_at = clock.monotonic();
        let mut wait = options.wait;
        let mut reissues = 0;
        loop {
            let rest = AcquireOptions { wait, ..options };
            match self.acquire_once(invoice_id, holder, rest).await {
                Err(Failure::Rejected(Rejection::LeaseEnded { .. })) if reissues < REISSUES_MAX => {
                    reissues += 1;
                }
                result => return result,
            }
            wait = options
                .wait
                .saturating_sub(clock.monotonic().since(begun_at));
        }
    }

    async fn acquire_once(
        &self,
        invoice_id: &str,
        holder: &str,
        options: AcquireOptions,
    ) -> Result<LeaseGuard, Failure> {
        let ttl = options
            .ttl
            .unwrap_or(Duration::from_millis(limits::TTL_MS_MAX));
        let id = RequestId::new(self.inner.env.random.id());
        let request = v1::AcquireLeaseRequest {
            invoice_id: invoice_id.to_owned(),
            holder: holder.to_owned(),
            ttl_ms: millis(ttl),
            request_id: id.as_bytes().to_vec(),
            wait_ms: millis(options.wait),
            ..Default::default()
        };
        let mut withdrawal = Withdrawal {
            client: self.clone(),
            runtime: Handle::current(),
            session: id.session(),
            armed: true,
        };
        let reply = match self.acquire_lease(request).await {
            Ok(reply) => reply,
            Err(Failure::Unknown(status)) => return Err(Failure::Unknown(status)), // Withdrawn on drop.
            Err(failure) => {
                withdrawal.armed = false;
                return Err(failure);
            }
        };
        let owner = Owner::Client(self.clone(), Handle::current());
        let guard = LeaseGuard::granted(owner, reply.value, reply.first_sent_at, Some(ttl))?;
        withdrawal.armed = false;
        guard.renewed_after_wait(Some(ttl)).await
    }

    /// Waits until the background has given back all leases without a session: those whose guards
    /// were dropped, and those whose acquire got no response. For a process that is about to exit.
    /// False: after `limit` one was not given back, and stays held until its TTL ends.
    pub async fn given_back(&self, limit: Duration) -> bool {
        let inner = &self.inner;
        inner.background.finished(&*inner.env.clock, limit).await
    }
}

/// When dropped, takes back an acquire without a session whose response was lost.
struct Withdrawal {
    client: Client,
    runtime: Handle,
    session: SessionId,
    armed: bool,
}

impl Drop for Withdrawal {
    fn drop(&mut self) {
        if self.armed {
            let client = self.client.clone();
            let session = self.session;
            let withdrawing =
                async move { was_given_back(client.withdraw(session, ONLY_SEQ).await) };
            self.client
                .inner
                .background
                .spawn(&self.runtime, withdrawing);
        }
    }
}

fn was_given_back(released: Result<bool, Failure>) -> bool {
    match released {
        Ok(_) | Err(Failure::Rejected(_)) => true,
        Err(failure @ (Failure::NotApplied(_) | Failure::Unknown(_))) => {
            tracing::debug!(%failure, "lease not given back; it ends by its TTL");
            false
        }
    }
}

impl LeaseGuard {
    /// Creates the guard for a lease that the cluster has granted. `sent_at` is the time before the
    /// first copy of the request was sent, because that copy may have been granted.
    pub(crate) fn granted(
        owner: Owner,
        granted: v1::AcquireLeaseResponse,
        sent_at: BootTime,
        ttl: Option<Duration>,
    ) -> Result<LeaseGuard, Failure> {
        let lease = granted.lease.ok_or_else(|| missing("lease"))?;
        let session_id = SessionId::from_slice(&lease.session_id)
            .map_err(|_| missing("session id of 16 bytes"))?;
        let inner = &owner.client().inner;
        let clock = inner.env.clock.clone();
        let margin = inner.margin;
        let deadline = match ttl {
            Some(ttl) => Deadline::new(clock, margin, sent_at, ttl),
            None => Deadline::unbounded(clock, margin),
        };
        let ttl = ttl.unwrap_or(Duration::MAX);
        let ttl = owner.session().map_or(ttl, |session| session.ttl.min(ttl));
        Ok(LeaseGuard {
            owner,
            lease,
            session_id,
            open_attempt: granted.open_attempt,
            deadline: Arc::new(deadline),
            ttl,
            requested_at: sent_at,
            check: OnceLock::new(),
            held: true,
        })
    }

    /// Renews a new lease if it has a `ttl` of its own and less than half of it is left. So little
    /// is left after a long wait in the queue: the client does not know the instant of the grant,
    /// and counts the TTL from the request. Returns any other guard unchanged.
    pub(crate) async fn renewed_after_wait(
        mut self,
        ttl: Option<Duration>,
    ) -> Result<LeaseGuard, Failure> {
        let Some(ttl) = ttl else { return Ok(self) };
        if self.deadline.remaining() >= ttl / 2 {
            return Ok(self);
        }
        let client = self.owner.client();
        // Boxed, because it would enlarge every acquire and is seldom needed.
        let renewed = Box::pin(client.renew(&self.lease.invoice_id, self.token(), ttl)).await?;
        let inner = &client.inner;
        let clock = inner.env.clock.clone();
        let margin = inner.margin;
        self.deadline = Arc::new(Deadline::new(clock, margin, renewed.sent_at, ttl));
        Ok(self)
    }

    /// The invoice that is leased.
    #[must_use]
    pub fn invoice_id(&self) -> &str {
        &self.lease.invoice_id
    }

    /// The fencing token. It is higher than the token of every lease that was granted before in the
    /// whole cluster.
    #[must_use]
    pub fn token(&self) -> FencingToken {
        FencingToken(self.lease.token)
    }

    /// The name of the worker that holds the lease.
    #[must_use]
    pub fn holder(&self) -> &str {
        &self.lease.holder
    }

    /// The session of the lease. One that was acquired without a session has its own.
    #[must_use]
    pub fn session_id(&self) -> SessionId {
        self.session_id
    }

    /// The charge attempt that an earlier holder left open. [`LeaseGuard::begin_charge`] continues
    /// it.
    #[must_use]
    pub fn open_attempt(&self) -> Option<&v1::ChargeAttempt> {
        self.open_attempt.as_deref()
    }

    /// Until when the lease is valid without a further renewal, on [`Client::env`]'s `boottime`
    /// clock.
    #[must_use]
    pub fn valid_until(&self) -> BootTime {
        let own = self.deadline.valid_until();
        self.session_deadline()
            .map_or(own, |session| own.min(session.valid_until()))
    }

    /// Whether this process may still rely on the lease. Reads the clock, so that it is right even
    /// after the process was stopped or the machine suspended.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        self.loss().is_none()
    }

    /// How long the lease stays valid without a further renewal; zero when it is lost.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        let own = self.deadline.remaining();
        self.session_deadline()
            .map_or(own, |session| own.min(session.remaining()))
    }

    /// Why the lease is lost; `None`: it is valid. A loss is final.
    #[must_use]
    pub fn loss(&self) -> Option<Loss> {
        self.deadline
            .loss()
            .or_else(|| self.session_deadline().and_then(Deadline::loss))
    }

    /// Completes when the lease is lost. Needs no network to notice an expiry, and counts the time
    /// of a suspended machine.
    ///
    /// From the first call on, the client also reads the lease four times in each TTL. So after a
    /// forced release this returns [`Loss::Ended`] within a third of the TTL, and
    /// [`is_valid`](LeaseGuard::is_valid) turns false.
    pub async fn lost(&self) -> Loss {
        self.start_check();
        match self.session_deadline() {
            None => self.deadline.lost().await,
            Some(session) => tokio::select! {
                biased;
                loss = self.deadline.lost() => loss,
                loss = session.lost() => loss,
            },
        }
    }

    fn start_check(&self) {
        if self.check.get().is_none()
            && rule!(HolderChecksLease)
            && let Ok(runtime) = Handle::try_current()
            && let Ok(invoice) = InvoiceId::new(self.invoice_id())
        {
            let check = LeaseCheck {
                client: self.client().clone(),
                session: self.owner.session().cloned(),
                deadline: self.deadline.clone(),
                invoice,
                token: self.token(),
                ttl: self.ttl,
                requested_at: self.requested_at,
            };
            let start = || runtime.spawn(check.run()).abort_handle();
            self.check.get_or_init(start);
        }
    }

    /// Extends the lease to `ttl` from now, and returns its new local deadline. Needed only for a
    /// lease with a TTL of its own or without a session; any other lease gets a TTL of its own from
    /// this call.
    ///
    /// After `Unknown` the lease may have been extended, but the old deadline holds here. A shorter
    /// TTL holds from the moment it is sent. A lost lease is not renewed. If the cluster refuses
    /// the renewal, the lease counts as lost.
    pub async fn renew(&self, ttl: Duration) -> Result<BootTime, Failure> {
        if let Some(loss) = self.loss() {
            return Err(loss.failure("lease"));
        }
        let client = self.owner.client();
        self.deadline.cap(client.inner.env.clock.boottime(), ttl);
        match client
            .renew(&self.lease.invoice_id, self.token(), ttl)
            .await
        {
            Ok(renewed) => {
                if self.deadline.replace(renewed.sent_at, ttl) {
                    Ok(self.valid_until())
                } else {
                    Err(Failure::Unknown(Status::deadline_exceeded(
                        "renewed too late: the lease is lost here, though the cluster may have extended it",
                    )))
                }
            }
            Err(Failure::Rejected(rejection)) => {
                self.deadline.end(Loss::Ended(rejection.clone()));
                Err(Failure::Rejected(rejection))
            }
            Err(failure @ (Failure::NotApplied(_) | Failure::Unknown(_))) => Err(failure),
        }
    }

    /// Gives the lease back and waits until the cluster has confirmed it. False: the lease had
    /// ended before, or a first copy of this call ended it and its response was lost. After a
    /// failure, or when this future is dropped, the client keeps trying in the background.
    pub async fn release(mut self) -> Result<bool, Failure> {
        self.end(Loss::GivenUp);
        let released = self
            .owner
            .client()
            .release_lease(&self.lease.invoice_id, self.token())
            .await;
        if let Ok(_) | Err(Failure::Rejected(_)) = &released {
            self.held = false;
        }
        released
    }

    /// Drops the guard of a lease that has ended at the cluster, without a call to release it.
    /// [`Client::settle_charge`] ends the lease whose token it is given.
    pub fn settled(mut self) {
        self.held = false;
    }

    /// Marks the lease as lost from now on, in this process only.
    pub(crate) fn end(&self, loss: Loss) {
        self.deadline.end(loss);
    }

    /// The TTL at the grant.
    pub(crate) fn ttl(&self) -> Duration {
        self.ttl
    }

    pub(crate) fn client(&self) -> &Client {
        self.owner.client()
    }

    fn session_deadline(&self) -> Option<&Deadline> {
        self.owner.session().map(|session| &session.deadline)
    }
}

impl Owner {
    fn session(&self) -> Option<&Arc<SessionState>> {
        match self {
            Owner::Session(session) => Some(&session.state),
            Owner::Client(..) => None,
        }
    }

    fn client(&self) -> &Client {
        match self {
            Owner::Session(session) => &session.state.client,
            Owner::Client(client, _) => client,
        }
    }
}

impl Drop for LeaseGuard {
    fn drop(&mut self) {
        if let Some(check) = self.check.get() {
            check.abort();
        }
        if !self.held {
            return;
        }
        let invoice_id = std::mem::take(&mut self.lease.invoice_id);
        let token = self.token();
        match &self.owner {
            Owner::Session(session) => session.give_back(GiveBack::Lease { invoice_id, token }),
            Owner::Client(client, runtime) => {
                let releasing = client.clone();
                let releasing = async move {
                    was_given_back(releasing.release_lease(&invoice_id, token).await)
                };
                client.inner.background.spawn(runtime, releasing);
            }
        }
    }
}

impl std::fmt::Debug for LeaseGuard {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LeaseGuard")
            .field("invoice", &self.lease.invoice_id)
            .field("token", &self.lease.token)
            .field("deadline", &self.deadline)
            .finish_non_exhaustive()
    }
}
