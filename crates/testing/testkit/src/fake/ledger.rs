//! Answers of fake nodes from the real ledger, so all their refusals are the ledger's. The nodes
//! have the basic methods for leases and charges, and none for operators.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use billing_core::{
    Actor, Bootstrap, Command, Config, InvoiceId, Ledger, LedgerId, OutOfBounds, Rejection, Reply,
    Seq, SessionId, Stamp, WallTime, WithdrawWaiter,
};
use billing_env::{Clock, MonoTime, RandomSource, RealRandom};
use billing_proto::{
    convert, request,
    status::{outcome_unknown, refused},
    v1::{self, submit_invoices_response::RefusedInvoice, watch_leases_response::Part},
};
use futures::{StreamExt, TryStreamExt, future::ready, stream};
use parking_lot::Mutex;
use tokio::sync::oneshot::{self, error::TryRecvError};
use tonic::Status;

use super::answers::{Answers, Responses};

/// How often the ledger checks its deadlines, and a watch polls for new events.
const TICK: Duration = Duration::from_millis(50);

/// A ledger in memory. Clones share it.
#[derive(Clone)]
pub struct FakeLedger {
    state: Arc<Mutex<FakeLedgerState>>,
    clock: Arc<dyn Clock>,
    begun_at: MonoTime,
}

struct FakeLedgerState {
    ledger: Ledger,
    /// Where the result of each queued acquire goes.
    waiters: BTreeMap<(SessionId, Seq), oneshot::Sender<Result<Reply, Rejection>>>,
}

impl FakeLedger {
    /// A bootstrapped ledger. It ticks until the current runtime ends.
    pub fn start(clock: Arc<dyn Clock>) -> Result<FakeLedger, Rejection> {
        let state = FakeLedgerState {
            ledger: Ledger::new(Config::default()),
            waiters: BTreeMap::new(),
        };
        let ledger = FakeLedger {
            state: Arc::new(Mutex::new(state)),
            begun_at: clock.monotonic(),
            clock,
        };
        ledger.apply(Command::Bootstrap(Bootstrap {
            ledger_id: LedgerId::new("test")?,
            no_prior_charges: true,
        }))?;
        let ticking = ledger.clone();
        tokio::spawn(async move {
            while ticking.apply(Command::Tick).is_ok() {
                ticking.clock.sleep(TICK).await;
            }
        });
        Ok(ledger)
    }

    /// Applies a command without a call.
    pub fn apply(&self, command: Command) -> Result<Reply, Rejection> {
        self.apply_to(&mut self.state.lock(), command)
    }

    /// Reads the ledger directly, which does not count as a call.
    pub fn read<T>(&self, inspect: impl FnOnce(&Ledger) -> T) -> T {
        inspect(&self.state.lock().ledger)
    }

    /// The methods of one node. A test may add others.
    pub fn answers(&self) -> Answers<FakeLedger> {
        let mut answers = Answers::new(self.clone());
        answer_sessions(&mut answers);
        answer_leases(&mut answers);
        answer_invoices(&mut answers);
        answer_charges(&mut answers);
        answers
    }

    fn apply_to(&self, state: &mut FakeLedgerState, command: Command) -> Result<Reply, Rejection> {
        let stamp = Stamp {
            elapsed_ms: self.clock.monotonic().since(self.begun_at).as_millis() as u64,
            wall: WallTime(self.clock.wall_ms()),
            ..Stamp::default()
        };
        let mut applied = state.ledger.apply(stamp, &[(Actor::ledger(), command)]);
        for answer in applied.answers {
            if let Some(waiter) = state.waiters.remove(&(answer.session, answer.seq)) {
                let _ = waiter.send(answer.result); // Fails when the call has ended.
            }
        }
        applied.results.remove(0)
    }

    /// Applies the command of a request, unless the request is out of bounds.
    fn execute(&self, command: Result<Command, OutOfBounds>) -> Result<Reply, Status> {
        self.apply(command.map_err(invalid)?)
            .map_err(|rejection| refused(&rejection))
    }

    /// The one response comes when the request leaves the lease's queue.
    fn acquire(
        &self,
        request: v1::AcquireLeaseRequest,
    ) -> Result<Responses<v1::AcquireLeaseResponse>, Status> {
        let response = |result| match result {
            Ok(Reply::Leased(leased)) => Ok(leased.into()),
            Ok(other) => Err(unexpected(&other)),
            Err(rejection) => Err(refused(&rejection)),
        };
        let acquire = request::acquire_lease(&request, || RealRandom.id()).map_err(invalid)?;
        let (session, seq) = acquire.requester.slot();
        let mut state = self.state.lock();
        let result = self.apply_to(&mut state, Command::AcquireLease(acquire));
        if result != Ok(Reply::Queued) {
            return Ok(stream::iter([response(result)]).boxed());
        }
        let (sender, result) = oneshot::channel();
        state.waiters.insert((session, seq), sender);
        let waiter = Waiter {
            ledger: self.clone(),
            withdrawal: WithdrawWaiter { session, seq },
            result,
        };
        Ok(stream::once(async move { response(waiter.wait().await?) }).boxed())
    }

    fn watch(
        &self,
        request: v1::WatchLeasesRequest,
    ) -> Result<Responses<v1::WatchLeasesResponse>, Status> {
        let next_index = match request.from_index {
            0 => self.read(Ledger::audit_last_index) + 1,
            from_index => from_index,
        };
        let pages = stream::try_unfold((self.clone(), next_index), |(ledger, from)| async move {
            ledger.clock.sleep(TICK).await;
            let page = ledger
                .read(|ledger| ledger.lease_events(from, 256))
                .map_err(|rejection| refused(&rejection))?;
            let events = stream::iter(page.events).map(Ok::<_, Status>);
            Ok::<_, Status>(Some((events, (ledger, page.next_index))))
        });
        let watched = request.invoice_id;
        let events = pages
            .try_flatten()
            .try_filter(move |event| ready(watched.is_empty() || event.invoice.as_str() == watched))
            .map_ok(|event| {
                Part::Event(v1::LeaseEvent {
                    index: event.index,
                    invoice_id: event.invoice.to_string(),
                    token: event.token.0,
                    what: event.what.to_owned(),
                    ..Default::default()
                })
            });
        let begin = Part::Progress(v1::WatchProgress { next_index });
        let responses = stream::iter([Ok(begin)])
            .chain(events)
            .map_ok(|part| v1::WatchLeasesResponse { part: Some(part) });
        Ok(responses.boxed())
    }
}

/// A queued acquire. If its call ends first, the node withdraws it, as a real node does.
struct Waiter {
    ledger: FakeLedger,
    withdrawal: WithdrawWaiter,
    result: oneshot::Receiver<Result<Reply, Rejection>>,
}

impl Waiter {
    async fn wait(mut self) -> Result<Result<Reply, Rejection>, Status> {
        let result = (&mut self.result).await;
        result.map_err(|_| outcome_unknown("a repeat of the request has replaced it"))
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        if matches!(self.result.try_recv(), Err(TryRecvError::Empty)) {
            let withdraw = Command::WithdrawWaiter(self.withdrawal.clone());
            let _ = self.ledger.apply(withdraw); // A grant in the meantime stays.
        }
    }
}

fn answer_sessions(answers: &mut Answers<FakeLedger>) {
    answers.unary(|ledger, request: v1::OpenSessionRequest| {
        let open = request::open_session(&request, RealRandom.id());
        let session = match ledger.execute(open.map(Command::OpenSession))? {
            Reply::Session(session) => Some(session.into()),
            other => return Err(unexpected(&other)),
        };
        Ok(v1::OpenSessionResponse { session })
    });
    answers.unary(|ledger, request: v1::KeepAliveRequest| {
        let tag = request.tag;
        let result = match ledger.execute((&request).try_into().map(Command::KeepAlive))? {
            Reply::Session(session) => {
                Some(v1::keep_alive_response::Result::Session(session.into()))
            }
            other => return Err(unexpected(&other)),
        };
        Ok(v1::KeepAliveResponse { tag, result })
    });
    answers.unary(|ledger, request: v1::CloseSessionRequest| {
        match ledger.execute((&request).try_into().map(Command::CloseSession))? {
            Reply::SessionClosed { was_open } => Ok(v1::CloseSessionResponse { was_open }),
            other => Err(unexpected(&other)),
        }
    });
}

fn answer_leases(answers: &mut Answers<FakeLedger>) {
    answers.server_streaming(FakeLedger::acquire);
    answers.server_streaming(FakeLedger::watch);
    answers.unary(|ledger, request: v1::RenewLeaseRequest| {
        let lease = match ledger.execute((&request).try_into().map(Command::RenewLease))? {
            Reply::Renewed(lease) => Some(lease.into()),
            other => return Err(unexpected(&other)),
        };
        Ok(v1::RenewLeaseResponse { lease })
    });
    answers.unary(|ledger, request: v1::ReleaseLeaseRequest| {
        match ledger.execute((&request).try_into().map(Command::ReleaseLease))? {
            Reply::Released { was_current } => Ok(v1::ReleaseLeaseResponse { was_current }),
            other => Err(unexpected(&other)),
        }
    });
    answers.unary(|ledger, request: v1::GetLeaseRequest| {
        let invoice = InvoiceId::new(&request.invoice_id).map_err(invalid)?;
        Ok(v1::GetLeaseResponse {
            lease: ledger.read(|ledger| ledger.lease(&invoice)).map(Into::into),
            ..Default::default()
        })
    });
    answers.unary(|ledger, request: v1::ListLeasesRequest| {
        let rows = request::page_size(request.page_size).map_err(invalid)?;
        let after = InvoiceId::new(&request.page_token).ok();
        let leases = ledger.read(|ledger| ledger.leases(None, after.as_ref(), rows).rows);
        let last_of_full_page = leases.get(rows - 1).map(|lease| lease.invoice.to_string());
        Ok(v1::ListLeasesResponse {
            next_page_token: last_of_full_page.unwrap_or_default(),
            leases: leases.into_iter().map(Into::into).collect(),
            ..Default::default()
        })
    });
}

fn answer_invoices(answers: &mut Answers<FakeLedger>) {
    answers.client_streaming(|ledger, requests: Vec<v1::SubmitInvoicesRequest>| {
        let mut response = v1::SubmitInvoicesResponse::default();
        for (position, request) in (0..).zip(requests) {
            let invoice_id = request.invoice.clone().unwrap_or_default().invoice_id;
            let submit = request.try_into().map_err(Rejection::from);
            match submit.and_then(|submit| ledger.apply(Command::SubmitInvoice(submit))) {
                Ok(Reply::Submitted { unchanged: false }) => response.submitted += 1,
                Ok(Reply::Submitted { unchanged: true }) => response.unchanged += 1,
                Ok(other) => return Err(unexpected(&other)),
                Err(rejection) => response.refused.push(RefusedInvoice {
                    invoice_id,
                    reason: rejection.to_string(),
                    rejection: Some((&rejection).into()),
                    position,
                }),
            }
        }
        Ok(response)
    });
    answers.unary(|ledger, request: v1::ClaimInvoicesRequest| {
        match ledger.execute((&request).try_into().map(Command::ClaimInvoices))? {
            Reply::Claimed(claimed) => Ok(v1::ClaimInvoicesResponse::from(claimed)),
            other => Err(unexpected(&other)),
        }
    });
    answers.unary(|ledger, request: v1::GetInvoiceRequest| {
        let invoice = InvoiceId::new(&request.invoice_id).map_err(invalid)?;
        let view = ledger
            .read(|ledger| ledger.invoice_view(&invoice))
            .ok_or_else(|| refused(&Rejection::NotFound { invoice }))?;
        Ok(convert::invoice_to_wire(view, 1))
    });
}

fn answer_charges(answers: &mut Answers<FakeLedger>) {
    answers.unary(|ledger, request: v1::BeginChargeRequest| {
        let attempt = match ledger.execute(request.try_into().map(Command::BeginCharge))? {
            Reply::Begun(attempt) => Some((*attempt).into()),
            other => return Err(unexpected(&other)),
        };
        Ok(v1::BeginChargeResponse { attempt })
    });
    answers.unary(|ledger, request: v1::AttachProviderObjectRequest| {
        let attach = (&request).try_into().map(Command::AttachProviderObject);
        let object = match ledger.execute(attach)? {
            Reply::Attached { object } => object.to_string(),
            other => return Err(unexpected(&other)),
        };
        Ok(v1::AttachProviderObjectResponse { object })
    });
    answers.unary(|ledger, request: v1::SettleChargeRequest| {
        let settle = request.try_into().map(Box::new).map(Command::SettleCharge);
        let status = match ledger.execute(settle)? {
            Reply::Status { status } => v1::InvoiceStatus::from(status).into(),
            other => return Err(unexpected(&other)),
        };
        Ok(v1::SettleChargeResponse { status })
    });
}

fn invalid(argument: OutOfBounds) -> Status {
    refused(&argument.into())
}

fn unexpected(reply: &Reply) -> Status {
    Status::internal(format!("the ledger gave an unexpected reply: {reply:?}"))
}
