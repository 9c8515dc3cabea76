//! Decides when a charge run claims, charges, pauses, opens a new session and ends. Each charge is
//! a task of its own: a slow provider delays no keep-alive, and a lost session interrupts no
//! charge. The *gate* is the adapter that calls the payment provider, and an *order* is an
//! application's request to charge an invoice now.

mod chosen;
mod peek;

use std::collections::VecDeque;
use std::convert::Infallible;
use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use billing_client::{ClaimedInvoice, Failure, LeaseGuard, Session, SessionOptions, is_denied, v1};
use billing_env::{Clock, MonoTime, SPANS};
use billing_gate::{ChargeOutcome, ProviderProblem};
use billing_types::{InvoiceId, LedgerId, Rejection};
use futures::StreamExt;
use futures::future::BoxFuture;
use tokio::task::{JoinError, JoinSet};
use tracing::Instrument;

use self::peek::{Peeked, peek};
use crate::admission::{self, Barred};
use crate::charger::{Charger, Handled, end_lease};
use crate::closer::Closer;
use crate::new_methods::NewMethodWatch;
use crate::stop::StopSignal;
use crate::tally::{RunPhase, Tally};

/// The longest pause between two looks for work while no invoice is due.
const IDLE_MAX: Duration = Duration::from_secs(1);
/// The pause after a claim that returned fewer invoices than requested.
const IDLE_MIN: Duration = Duration::from_millis(50);
/// The pause after a failed request to the cluster or the provider.
const FAILED_PAUSE: Duration = Duration::from_millis(500);
/// The pause while the cluster or the provider refuses all charges.
const REFUSED_PAUSE: Duration = Duration::from_secs(5);
/// How long the worker keeps the lease on an invoice that it may not charge: it sets that lease
/// aside. If it released the lease at once, its next claim would return the same invoice before all
/// that are due later.
const SET_ASIDE_FOR: Duration = Duration::from_secs(60);
/// When more leases are set aside, the oldest one is released.
const SET_ASIDE_MAX: usize = 1_000;

/// Options of a run.
#[derive(Clone, Debug)]
pub struct RunOptions {
    /// The worker's name, for operators and other workers.
    pub holder: String,
    pub session_ttl: Duration,
    /// The most concurrent charges. The run may hold as many leases again for the next charges.
    pub concurrency: usize,
    /// End when no invoice is left that becomes due within `patience`.
    pub until_empty: bool,
    /// With `until_empty`, also how long the run waits for a cluster or a provider that does not
    /// answer.
    pub patience: Duration,
    /// After a stop signal: how long the charges that have begun may take to finish.
    pub grace: Duration,
    /// End after this many invoices were charged, were declined or are in doubt.
    pub limit: Option<u64>,
}

/// Why a run ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ending {
    /// No invoice is left to charge.
    Empty,
    /// The remaining invoices do not become due within `patience`. `in_doubt`: some are in doubt.
    Unfinished {
        in_doubt: bool,
    },
    Stopped,
    /// The cluster or the provider refuses all charges, for this reason.
    Refused(String),
    LimitReached,
}

impl Ending {
    /// Returns the ending for a cluster that does not accept the worker's certificate, token or
    /// roles.
    fn denied(failure: &Failure) -> Ending {
        let status = billing_client::types::Status::from(failure.clone());
        Ending::Refused(status.message().to_owned())
    }
}

/// A charge run: it claims due invoices under a session, and charges them.
pub struct Run {
    charger: Charger,
    tally: Arc<Tally>,
    options: RunOptions,
    ledger_id: Option<LedgerId>,
    calls_only: bool,
    /// The only invoice that the run may charge. `None`: any.
    only_invoice: Option<InvoiceId>,
    closer: Closer,
    /// `None`: the run restarts no declined invoice.
    new_methods: Option<NewMethodWatch>,
    /// Charges of earlier calls of `run` that count towards `limit`.
    attempted: AtomicU64,
}

/// The leases and charges of a run.
struct RunWork {
    /// Charges that count towards `limit`.
    attempted: u64,
    /// When the last of them ended, or when the run began.
    attempted_at: MonoTime,
    /// The value of `attempted` when the log last said that the run only waits.
    wait_logged_after: Option<u64>,
    /// After the last claim, no remaining invoice seemed to become due in time.
    seemed_unfinished: bool,
    /// The last claim has found no invoice, so the run asks with a read before it claims again.
    found_nothing: bool,
    charges: JoinSet<FinishedCharge>,
    /// Invoices whose charge has not begun.
    claimed: VecDeque<(ClaimedInvoice, Option<v1::Order>)>,
    /// Leases on invoices that this worker may not charge, the oldest first.
    set_aside: VecDeque<(MonoTime, LeaseGuard)>,
}

impl RunWork {
    fn holds_no_lease(&self) -> bool {
        self.charges.is_empty() && self.claimed.is_empty() && self.set_aside.is_empty()
    }
}

/// The invoices of one claim, each with its order.
struct ClaimedBatch {
    invoices: Vec<(ClaimedInvoice, Option<v1::Order>)>,
    next_due_in: Option<Duration>,
}

struct FinishedCharge {
    /// `None`: this version cannot read the invoice.
    outcome: Option<ChargeOutcome>,
    /// The lease on an invoice that this worker may not charge.
    set_aside: Option<LeaseGuard>,
}

/// Why the run has got no session to work under.
enum NoSession {
    /// The worker may not work in this cluster, for this reason.
    Barred(String),
    /// The cluster did not answer, or refused a request.
    Failed(Failure),
}

impl From<Failure> for NoSession {
    fn from(failure: Failure) -> NoSession {
        NoSession::Failed(failure)
    }
}

/// Why the run stopped working under a session.
enum SessionEnd {
    RunEnded(Ending),
    SessionLost,
}

/// What the run does after a claim or a charge.
enum RunAction {
    Continue,
    Pause(Duration),
    End(Ending),
}

impl Run {
    /// Prepares a run, and sends nothing. The run ends if the cluster has another ledger than
    /// `ledger_id`. With `calls_only` it claims no invoice.
    ///
    /// # Panics
    ///
    /// If `options.concurrency` is 0.
    pub fn new(
        charger: Charger,
        tally: Arc<Tally>,
        options: RunOptions,
        ledger_id: Option<LedgerId>,
        calls_only: bool,
    ) -> Run {
        assert!(
            options.concurrency > 0,
            "a run without a concurrent charge never ends"
        );
        let holder = options.holder.clone();
        let ttl = options.session_ttl;
        Run {
            closer: Closer::new(charger.client.clone(), charger.gate.clone(), holder, ttl),
            new_methods: None,
            attempted: AtomicU64::new(0),
            charger,
            tally,
            options,
            ledger_id,
            calls_only,
            only_invoice: None,
        }
    }

    /// Lets the run charge only this invoice, and then end. `None`: it charges any due invoice.
    #[must_use]
    pub fn only(self, only_invoice: Option<InvoiceId>) -> Run {
        Run {
            only_invoice,
            ..self
        }
    }

    /// Lets the run restart the declined invoices whose customers have a new payment method.
    /// `has_payers`: the gate knows each customer's own method.
    #[must_use]
    pub fn retrying_new_methods(self, has_payers: bool) -> Run {
        let watch = NewMethodWatch::new(self.charger.clone(), has_payers, self.options.until_empty);
        Run {
            new_methods: Some(watch),
            ..self
        }
    }

    async fn watch_new_methods(&self) -> Infallible {
        match &self.new_methods {
            Some(watch) => Box::pin(watch.run()).await,
            None => std::future::pending().await,
        }
    }

    fn clock(&self) -> &dyn Clock {
        &*self.charger.client.env().clock
    }

    /// Checks the provider's key, waits for the cluster, and then claims and charges due invoices
    /// until the work, the limit, a refusal or a stop signal ends the run. Meanwhile it cancels the
    /// provider objects that are no longer needed, and replaces a lost session. At the end, the
    /// charges that have begun get `grace` to finish.
    ///
    /// Fails if the cluster could not be reached or refused to open a session.
    pub async fn run(&self, mut stop: StopSignal) -> Result<Ending, Failure> {
        self.tally.enter(RunPhase::CheckingProvider);
        let refused = tokio::select! {
            refused = self.check_provider() => refused,
            () = stop.received() => Some(Ending::Stopped),
        };
        if let Some(ending) = refused {
            return Ok(ending);
        }
        self.tally.account.clear();
        let clock = self.clock();
        let mut work = RunWork {
            attempted: self.attempted.load(Ordering::Relaxed),
            attempted_at: clock.monotonic(),
            wait_logged_after: None,
            seemed_unfinished: false,
            found_nothing: false,
            charges: JoinSet::new(),
            claimed: VecDeque::new(),
            set_aside: VecDeque::new(),
        };
        loop {
            let entered = tokio::select! {
                entered = self.enter_cluster() => match entered {
                    Ok(session) => Ok(session),
                    Err(NoSession::Barred(why)) => Err(Ending::Refused(why)),
                    Err(NoSession::Failed(failure)) if is_denied(&failure) => {
                        Err(Ending::denied(&failure))
                    }
                    Err(NoSession::Failed(failure)) => return Err(failure),
                },
                () = stop.received() => Err(Ending::Stopped),
            };
            let session = match entered {
                Ok(session) => session,
                Err(ending) => {
                    self.finish_charges(&mut work).await;
                    return Ok(ending);
                }
            };
            tracing::info!(session = %session.id(), holder = session.holder(), "session opened");
            self.tally.enter(RunPhase::Working);
            let end = tokio::select! {
                biased;
                end = self.work_under(&session, &mut work, &mut stop) => end,
                never = self.closer.run() => match never {},
                never = self.watch_new_methods() => match never {},
                never = self.tally.account.watch(&self.charger.gate, clock) => match never {},
            };
            // Dropping a guard releases its lease. Charges that have begun continue.
            work.claimed.clear();
            work.set_aside.clear();
            match end {
                SessionEnd::SessionLost => {
                    self.tally.count_lost_session();
                    tracing::warn!(session = %session.id(), "session lost; opening another");
                }
                SessionEnd::RunEnded(ending) => {
                    self.finish_charges(&mut work).await;
                    if let Err(failure) = session.close().await {
                        tracing::warn!(%failure, "cannot close the session; it ends after its TTL");
                    }
                    return Ok(ending);
                }
            }
        }
    }

    /// Waits until the provider answers and accepts the key. Returns why the run cannot begin, if
    /// it cannot.
    async fn check_provider(&self) -> Option<Ending> {
        let clock = self.clock();
        let since = clock.monotonic();
        loop {
            let why = match self.charger.gate.check_provider().await {
                Ok(()) => return None,
                Err(ProviderProblem::NotReached(why)) => why,
                Err(ProviderProblem::KeyRefused(why)) if !self.options.until_empty => {
                    self.tally.account.note_error(&why);
                    clock.sleep(REFUSED_PAUSE).await;
                    continue;
                }
                Err(problem) => return Some(Ending::Refused(problem.to_string())),
            };
            if self.options.until_empty && clock.monotonic().since(since) >= self.options.patience {
                return Some(Ending::Refused(why));
            }
            tracing::warn!(%why, "cannot reach the provider; trying again");
            clock.sleep(FAILED_PAUSE).await;
        }
    }

    /// Waits until the cluster answers, is upgraded and allows charges. With `until_empty` it waits
    /// only for a limited time. Returns what still bars the worker.
    async fn wait_for_cluster(&self) -> Result<Option<Barred>, Failure> {
        self.tally.enter(RunPhase::WaitingForCluster);
        let patience = self.options.until_empty.then_some(self.options.patience);
        admission::wait(&self.charger.client, self.charger.gate.is_live(), patience).await
    }

    /// As [`Run::wait_for_cluster`], before the first scan of a source. A worker that has answered
    /// calls without its database stays ready for them during that scan.
    #[cfg(feature = "full")]
    pub(crate) async fn wait_before_scan(&self) -> Result<Option<Barred>, Failure> {
        let was_working = self.tally.phase() == RunPhase::Working;
        let barred = self.wait_for_cluster().await?;
        if was_working {
            self.tally.enter(RunPhase::Working);
        }
        Ok(barred)
    }

    /// Waits until the worker may work in the cluster, opens a session, and checks the ledger's id.
    async fn enter_cluster(&self) -> Result<Session, NoSession> {
        match self.wait_for_cluster().await? {
            None | Some(Barred::TestOnLiveLedger) => {}
            Some(barred) => return Err(NoSession::Barred(barred.to_string())),
        }
        self.tally.enter(RunPhase::OpeningSession);
        loop {
            let session = self.open_session().await?;
            let Some(expected) = &self.ledger_id else {
                return Ok(session);
            };
            // Only now: a session works in one ledger, and the nodes may have started another one
            // while this worker waited for them.
            match admission::other_ledger(&self.charger.client, expected).await {
                Ok(None) => return Ok(session),
                Ok(Some(why)) => return Err(NoSession::Barred(why)),
                Err(failure) => tracing::warn!(%failure, "cannot read the ledger's id"),
            }
            self.clock().sleep(FAILED_PAUSE).await;
        }
    }

    /// Opens a session. Retries until the cluster refuses for good, or with `until_empty` at most
    /// for `patience`.
    async fn open_session(&self) -> Result<Session, Failure> {
        let clock = self.clock();
        let since = clock.monotonic();
        loop {
            let options =
                SessionOptions::new(self.options.holder.clone(), self.options.session_ttl);
            let failure = match self.charger.client.open_session(options).await {
                Ok(session) => return Ok(session),
                // SessionEnded: the cluster opened the session, its answer was lost, and the
                // client's retry came after the TTL.
                Err(Failure::Rejected(rejection))
                    if !matches!(
                        rejection,
                        Rejection::Overloaded { .. } | Rejection::SessionEnded { .. }
                    ) =>
                {
                    return Err(Failure::Rejected(rejection));
                }
                Err(failure) if is_denied(&failure) => return Err(failure),
                Err(failure) => failure,
            };
            if self.options.until_empty && clock.monotonic().since(since) >= self.options.patience {
                return Err(failure);
            }
            tracing::warn!(%failure, "cannot open a session; trying again");
            clock.sleep(FAILED_PAUSE).await;
        }
    }

    /// Claims and charges under one session, until the run ends or the session is lost.
    async fn work_under(
        &self,
        session: &Session,
        work: &mut RunWork,
        stop: &mut StopSignal,
    ) -> SessionEnd {
        if let Some(id) = &self.only_invoice {
            return Box::pin(self.charge_chosen(id, session, work, stop)).await;
        }
        let clock = self.clock();
        let mut claim: Option<BoxFuture<'_, Result<ClaimedBatch, Failure>>> = None;
        let mut pause: Option<BoxFuture<'static, ()>> = None;
        let mut lost = Box::pin(session.lost());
        loop {
            self.start_charges(work);
            if self
                .options
                .limit
                .is_some_and(|limit| work.attempted >= limit)
            {
                return SessionEnd::RunEnded(Ending::LimitReached);
            }
            let wanted = self.claims_wanted(work);
            // Few large claims are cheaper than many small ones.
            let should_claim =
                wanted * 2 > self.concurrency() || (wanted > 0 && self.options.limit.is_some());
            if claim.is_none() && pause.is_none() && should_claim {
                let now = clock.monotonic();
                work.set_aside
                    .retain(|(since, _)| now.since(*since) < SET_ASIDE_FOR);
                let max = u32::try_from(wanted)
                    .unwrap_or(u32::MAX)
                    .min(billing_types::limits::CLAIM_MAX.into());
                if work.found_nothing && work.holds_no_lease() {
                    session.rest();
                }
                claim = Some(Box::pin(self.claim(session, max, work.found_nothing)));
            }
            // The gate wants more charges as it sends requests, and does not announce that.
            let held_back =
                !work.claimed.is_empty() && work.charges.len() < self.options.concurrency;
            let mut ask_gate = held_back.then(|| clock.sleep(IDLE_MIN));
            let next = tokio::select! {
                biased;
                () = stop.received() => return SessionEnd::RunEnded(Ending::Stopped),
                _ = &mut lost => return SessionEnd::SessionLost,
                Some(finished) = work.charges.join_next(), if !work.charges.is_empty() => {
                    let next = self.after_charge(finished, work);
                    if let RunAction::Pause(_) = next {
                        work.claimed.clear();
                    }
                    next
                }
                claimed = wait_if_some(&mut claim) => {
                    claim = None;
                    tokio::select! {
                        biased;
                        next = self.after_claim(claimed, wanted, work) => next,
                        () = stop.received() => RunAction::End(Ending::Stopped),
                    }
                }
                () = wait_if_some(&mut ask_gate) => RunAction::Continue,
                () = wait_if_some(&mut pause) => {
                    pause = None;
                    RunAction::Continue
                }
            };
            match next {
                RunAction::Continue => {}
                RunAction::Pause(length) => pause = Some(clock.sleep(length)),
                RunAction::End(ending) => return SessionEnd::RunEnded(ending),
            }
        }
    }

    /// Leases up to `max` due invoices, and reads their orders: the charge requests of
    /// applications. The answer to a claim lacks those. No order changes under a lease.
    ///
    /// With `peeks_first`, claims only if a read says that this has an effect.
    async fn claim(
        &self,
        session: &Session,
        max: u32,
        peeks_first: bool,
    ) -> Result<ClaimedBatch, Failure> {
        if peeks_first && let Peeked::Nothing { next_due_in } = peek(&self.charger, session).await?
        {
            return Ok(ClaimedBatch {
                invoices: Vec::new(),
                next_due_in,
            });
        }
        let account = self.charger.gate.provider_account();
        let claimed = match &self.charger.check {
            Some(check) if check.is_open() => {
                session
                    .claim_rows(max, &account, check.source_name())
                    .await?
            }
            Some(_) | None => {
                session
                    .claim_work(max, &account, self.charger.source_name())
                    .await?
            }
        };
        let ids: Vec<_> = claimed
            .invoices
            .iter()
            .map(|claimed| claimed.guard.invoice_id())
            .collect();
        let states = self.charger.client.get_balances(&ids, false).await?;
        let orders = states.into_iter().map(|state| state?.order);
        Ok(ClaimedBatch {
            invoices: claimed.invoices.into_iter().zip(orders).collect(),
            next_due_in: claimed.next_due_in,
        })
    }

    /// Returns how many charges may run at the moment. While the provider refuses the account, that
    /// is one.
    fn concurrency(&self) -> usize {
        if self.tally.account.is_refused() {
            1
        } else {
            self.options
                .concurrency
                .min(self.charger.gate.concurrency_wanted())
        }
    }

    /// Returns how many more charges may begin under the limit.
    fn charges_left(&self, work: &RunWork) -> usize {
        if self.calls_only {
            return 0;
        }
        let begun = work.attempted + work.charges.len() as u64;
        let left = |limit: u64| usize::try_from(limit.saturating_sub(begun)).unwrap_or(usize::MAX);
        self.options.limit.map_or(usize::MAX, left)
    }

    /// Returns how many more invoices the run may hold for its next charges.
    fn claims_wanted(&self, work: &RunWork) -> usize {
        self.concurrency()
            .min(self.charges_left(work))
            .saturating_sub(work.claimed.len())
    }

    /// Spawns a task for each claimed invoice, as far as the concurrency and the limit allow.
    fn start_charges(&self, work: &mut RunWork) {
        while work.charges.len() < self.concurrency() && self.charges_left(work) > 0 {
            let Some((claimed, order)) = work.claimed.pop_front() else {
                return;
            };
            // The lease may have ended since the claim.
            if claimed.guard.is_valid() {
                self.spawn_charge(claimed, order, work);
            }
        }
    }

    fn spawn_charge(&self, claimed: ClaimedInvoice, order: Option<v1::Order>, work: &mut RunWork) {
        let span = tracing::trace_span!(
            target: SPANS,
            "charge",
            invoice = claimed.invoice.invoice_id,
            fencing_token = %claimed.guard.token(),
            outcome = tracing::field::Empty,
        );
        let charge = charge(self.charger.clone(), claimed, order);
        work.charges.spawn(charge.instrument(span));
    }

    /// Queues the claimed invoices, and returns what the run does next. `wanted`: how many invoices
    /// the run could take.
    async fn after_claim(
        &self,
        claimed: Result<ClaimedBatch, Failure>,
        wanted: usize,
        work: &mut RunWork,
    ) -> RunAction {
        let claimed = match claimed {
            Ok(claimed) => claimed,
            Err(Failure::Rejected(rejection @ Rejection::ChargesNotAllowed)) => {
                return self.after_refusal(&rejection);
            }
            Err(Failure::Rejected(rejection)) => {
                tracing::info!(%rejection, "claim refused");
                return RunAction::Pause(FAILED_PAUSE);
            }
            Err(failure) if is_denied(&failure) => return RunAction::End(Ending::denied(&failure)),
            Err(failure) => {
                tracing::warn!(%failure, "no answer to a claim; trying again");
                return RunAction::Pause(FAILED_PAUSE);
            }
        };
        let count = claimed.invoices.len();
        work.found_nothing = count == 0;
        work.claimed.extend(claimed.invoices);
        // Invoices with an order come first, because an application may be waiting for them.
        let claimed_now = work.claimed.make_contiguous();
        claimed_now.sort_by_key(|(_, order)| order.is_none());
        let idle = work.charges.is_empty() && work.claimed.is_empty();
        let seemed_unfinished = std::mem::take(&mut work.seemed_unfinished);
        if idle {
            // Invoices that are only postponed again and again are left for another run.
            let since = self.clock().monotonic().since(work.attempted_at);
            // A worker gets payers only at its start, so it need not wait for them either.
            let waits_in_vain = self.charger.lacks_payers && !self.charger.without_payer.is_empty();
            let next_due_in = claimed
                .next_due_in
                .filter(|_| since < self.options.patience && !waits_in_vain);
            match self.ending(next_due_in, work.set_aside.len()).await {
                // A lease may have ended since the claim. The next claim knows when that is due.
                Ok(Some(Ending::Unfinished { .. })) if !seemed_unfinished => {
                    work.seemed_unfinished = true;
                    return RunAction::Continue;
                }
                Ok(Some(ending)) => return RunAction::End(ending),
                Ok(None) => {}
                Err(failure) if is_denied(&failure) => {
                    return RunAction::End(Ending::denied(&failure));
                }
                Err(failure) => tracing::warn!(%failure, "cannot list the remaining invoices"),
            }
            self.log_wait(work);
        }
        if count > 0 && count >= wanted {
            return RunAction::Continue;
        }
        let pause = match count {
            0 => claimed.next_due_in.unwrap_or(IDLE_MAX),
            _ => IDLE_MIN,
        };
        RunAction::Pause(pause.clamp(IDLE_MIN, IDLE_MAX))
    }

    /// Logs why a run with `--until-empty` or `--limit` has not ended, once after each charge.
    fn log_wait(&self, work: &mut RunWork) {
        let attempted = work.attempted;
        if work.wait_logged_after.replace(attempted) == Some(attempted) {
            return;
        }
        if self.options.until_empty {
            let patience = self.options.patience;
            tracing::info!(
                "no invoice is due; waiting for those that other workers hold, or that become due within --patience {patience:?}"
            );
        } else if let Some(limit) = self.options.limit {
            tracing::info!(
                "no invoice is due after {attempted} of --limit {limit}; waiting for more. Ctrl-C ends the worker; with --until-empty it ends by itself"
            );
        }
    }

    /// Counts the outcome of a charge, and returns what the run does next.
    fn after_charge(
        &self,
        finished: Result<FinishedCharge, JoinError>,
        work: &mut RunWork,
    ) -> RunAction {
        let finished = match finished {
            Ok(finished) => finished,
            Err(error) => {
                // A bug. The dropped guard releases the lease, and the attempt is in doubt.
                tracing::error!(%error, "a charge panicked");
                return RunAction::Pause(FAILED_PAUSE);
            }
        };
        if let Some(guard) = finished.set_aside {
            let now = self.clock().monotonic();
            work.set_aside.push_back((now, guard));
            if work.set_aside.len() > SET_ASIDE_MAX {
                work.set_aside.pop_front();
            }
        }
        let Some(outcome) = finished.outcome else {
            self.tally.count_unreadable();
            return RunAction::Continue;
        };
        self.tally.count(&outcome);
        let attempted = match &outcome {
            ChargeOutcome::Postponed { .. }
            | ChargeOutcome::NotHandled { .. }
            | ChargeOutcome::LeaseLost
            | ChargeOutcome::Refused(_)
            | ChargeOutcome::NotBegun(_) => false,
            ChargeOutcome::Charged { .. }
            | ChargeOutcome::Declined { .. }
            | ChargeOutcome::Pending { .. }
            | ChargeOutcome::NothingFound { .. }
            | ChargeOutcome::ObjectCancelled { .. }
            | ChargeOutcome::InDoubt { .. }
            | ChargeOutcome::ChargedUnsettled { .. } => true,
        };
        if attempted {
            work.attempted += 1;
            self.attempted.store(work.attempted, Ordering::Relaxed);
            work.attempted_at = self.clock().monotonic();
        }
        match outcome {
            // The provider would refuse every other charge, too.
            ChargeOutcome::NotHandled {
                why,
                key_refused: true,
            } => self.after_refusal(&why),
            ChargeOutcome::Refused(
                rejection @ (Rejection::ChargesNotAllowed | Rejection::ProviderPaused { .. }),
            ) => self.after_refusal(&rejection),
            // This refusal ends without an operator, when the nodes compare their clocks again.
            ChargeOutcome::Refused(rejection @ Rejection::ClocksDisagree { .. }) => {
                tracing::warn!(%rejection, "the cluster refuses all charges");
                RunAction::Pause(REFUSED_PAUSE)
            }
            ChargeOutcome::NotBegun(failure) if is_denied(&failure) => {
                RunAction::End(Ending::denied(&failure))
            }
            ChargeOutcome::NotBegun(_) => RunAction::Pause(FAILED_PAUSE),
            _ => RunAction::Continue,
        }
    }

    /// Returns what the run does when the cluster or the provider refuses all charges until an
    /// operator acts. With `until_empty` it ends, and otherwise it pauses.
    fn after_refusal(&self, why: &impl Display) -> RunAction {
        tracing::warn!(%why, "all charges are refused");
        if self.options.until_empty {
            RunAction::End(Ending::Refused(why.to_string()))
        } else {
            RunAction::Pause(REFUSED_PAUSE)
        }
    }

    /// Returns how an idle run ends, or `None` if an invoice may still become due within
    /// `patience`. `set_aside`: how many leases this worker has set aside.
    async fn ending(
        &self,
        next_due_in: Option<Duration>,
        set_aside: usize,
    ) -> Result<Option<Ending>, Failure> {
        let due_soon = next_due_in.is_some_and(|due_in| due_in <= self.options.patience);
        let is_barred =
            !self.charger.gate.is_live() && self.charger.client.ledger(false).await?.live;
        if !(is_barred || self.options.until_empty) || !self.closer.is_done().await? {
            return Ok(None);
        }
        if is_barred {
            let has_attempt = due_soon && self.any_invoice(v1::InvoiceStatus::InDoubt).await?;
            let refusal = Ending::Refused(Barred::TestOnLiveLedger.to_string());
            return Ok((!has_attempt).then_some(refusal));
        }
        if !self.new_methods.iter().all(NewMethodWatch::is_done) {
            return Ok(None);
        }
        if set_aside > 0 {
            // Does not wait for other workers' leases: they may be set aside, too, and then each
            // worker would wait for the others forever.
            let why =
                format!("{set_aside} invoices cannot be charged by this worker; the log says why");
            return Ok((!due_soon).then_some(Ending::Refused(why)));
        }
        // When another worker's leases end, this run may have to charge their invoices. They are
        // read first, so that an invoice whose lease ends in between is in one of the later lists.
        let leased = self.any_invoice(v1::InvoiceStatus::Processing).await?
            || self.any_invoice(v1::InvoiceStatus::Charging).await?;
        let in_doubt = self.any_invoice(v1::InvoiceStatus::InDoubt).await?;
        let pending = self.any_invoice(v1::InvoiceStatus::Pending).await?;
        if !in_doubt && !leased && !pending {
            return Ok(Some(Ending::Empty));
        }
        if leased || due_soon {
            return Ok(None);
        }
        Ok(Some(Ending::Unfinished { in_doubt }))
    }

    /// Whether any invoice with this status is work for a run.
    async fn any_invoice(&self, status: v1::InvoiceStatus) -> Result<bool, Failure> {
        let mut request = v1::ListBalancesRequest::default();
        request.list.get_or_insert_default().set_status(status);
        let mut states = std::pin::pin!(self.charger.client.balances(request));
        while let Some(state) = states.next().await.transpose()? {
            let read = state.invoice.as_ref();
            let is_work = match state.owner() {
                _ if read.is_some_and(|read| read.open_attempt.is_some()) => true,
                v1::Owner::Unspecified => false,
                // A debt that an application has only stated waits for its charge call.
                v1::Owner::Api => state.order.is_some(),
                _ => true,
            };
            if is_work {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Waits for the charges that have begun, at most for `grace`. Unfinished ones stay in doubt,
    /// and another worker continues them.
    async fn finish_charges(&self, work: &mut RunWork) {
        self.tally.enter(RunPhase::Ending);
        work.claimed.clear();
        let grace = self.clock().sleep(self.options.grace);
        tokio::pin!(grace);
        while !work.charges.is_empty() {
            tokio::select! {
                Some(finished) = work.charges.join_next() => {
                    self.after_charge(finished, work);
                }
                () = &mut grace => {
                    tracing::warn!(charges = work.charges.len(), "--grace has passed; the outcome of unfinished charges is unknown");
                    work.charges.shutdown().await;
                }
            }
        }
        work.set_aside.clear();
    }
}

/// Charges one claimed invoice and ends its lease, unless the lease has to be set aside.
async fn charge(
    charger: Charger,
    claimed: ClaimedInvoice,
    order: Option<v1::Order>,
) -> FinishedCharge {
    let ClaimedInvoice { guard, invoice } = claimed;
    let (outcome, set_aside) = match charger.charge(&guard, &invoice, order.as_ref()).await {
        Handled::Unreadable => (None, Some(guard)),
        // Dropping the guard releases the lease.
        Handled::Left(why) => (
            Some(ChargeOutcome::Postponed {
                why: why.to_owned(),
            }),
            None,
        ),
        Handled::ByGate(
            outcome @ ChargeOutcome::Refused(
                Rejection::WrongTerms { .. } | Rejection::AttemptsUsedUp { .. },
            ),
        ) => (Some(outcome), Some(guard)),
        Handled::ByGate(outcome) => {
            end_lease(guard, &outcome).await;
            (Some(outcome), None)
        }
    };
    FinishedCharge { outcome, set_aside }
}

/// Awaits the future, or never returns if there is none.
async fn wait_if_some<T>(future: &mut Option<BoxFuture<'_, T>>) -> T {
    match future {
        Some(future) => future.await,
        None => std::future::pending().await,
    }
}
