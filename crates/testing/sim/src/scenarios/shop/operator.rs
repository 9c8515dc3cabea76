//! The shop's operator: sets the workers up, and makes the requests that the manual describes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use billing_client::v1::act_request::Action;
use billing_client::v1::resolve_charge_request::{Charged, Word};
use billing_client::{Client, Failure, Rejection, v1};
use billing_core::CustomerId;
use billing_gate::{Endpoint, Gate, GateConfig, Payers, Profile, SHIPPED, SecretKey};
use billing_worker::reconcile::{self, Period, Report, Steps};
use billing_worker::recover::{self, Recovery};
use jiff::Timestamp;
use jiff::tz::TimeZone;
use tokio::sync::oneshot;

use super::debt::{AS_ADVISED, BY_OPERATOR, Debt};
use crate::machines::worker::SourceFiles;
use crate::profile::{PROVIDER, PROVIDER_PORT, TEST_MODE_PORT};
use crate::record::RunRecord;
use crate::scenarios::steps::until_done;
use crate::world::World;

/// Like [`AS_ADVISED`], this reason changes no true debt.
const BY_MISTAKE: &str = "the operator has the wrong invoice";

/// A request about an invoice.
#[derive(Debug, Clone)]
pub enum Request {
    /// `billingctl invoice submit --correct-attempted`.
    Submit(v1::Invoice),
    /// A worker of version 0.3 has found a row with this id in another database.
    ReportFromOtherTable(v1::Invoice),
    /// `billingctl invoice paid`, for all that is due.
    MarkPaid {
        reference: String,
    },
    /// A transfer or a credit note.
    Record {
        id: String,
        kind: v1::EntryKind,
        amount: u64,
    },
    Cancel,
    Requeue,
    Retry,
    /// None lifts the deferral.
    Defer(Option<v1::Deferral>),
    ForceRelease,
    Refunded {
        id: String,
        payment: String,
        amount: u64,
    },
    Confirm {
        key: String,
        entry: String,
    },
    Strike(String),
    /// Says that the open amount of the invoice's row already counts this payment.
    Counted(String),
    Split {
        payment: String,
        to: String,
        amount: u64,
    },
    CancelAsAdvised,
    RequeueAsAdvised,
    CancelByMistake,
    /// Gives a typed entry another amount.
    Correct {
        id: String,
        amount: u64,
    },
    Undo(v1::UndoableAction),
    ExplainRefund {
        id: String,
        was_gift: bool,
    },
    /// Says that a job's calls for a higher amount are checked.
    AcceptRepeats,
    /// Gives up the money that has gone back after a cancellation.
    CheckLateReturn,
    /// Says that the row's higher amount is owed.
    AcceptRise(u64),
    /// Says that this amount is still owed after a restore.
    ConfirmDue(u64),
    /// States what the customer must pay in all, and the money that the ledger has no entry for.
    StateTotal {
        total: u64,
        other: u64,
    },
    /// Says what becomes of the money of a void row. `to` is empty unless it moves.
    DecideVoidRow {
        answer: v1::VoidRowAnswer,
        to: String,
    },
}

impl Request {
    /// Builds a request that records a bank transfer.
    pub fn transfer(id: String, amount: u64) -> Request {
        let kind = v1::EntryKind::Transfer;
        Request::Record { id, kind, amount }
    }

    /// Sends the request until the ledger has applied or refused it, and traces the answer.
    pub async fn send_until_answered(
        self,
        client: Client,
        record: RunRecord,
        invoice: String,
        manner: Manner,
    ) {
        let send = async move |client: Client| {
            let answer = match self.send(&client, &invoice, manner).await {
                Err(Failure::Rejected(refusal)) => refusal.to_string(),
                sent => sent.map(|()| "done".to_owned())?,
            };
            record.note(format_args!("operator on {invoice}: {self:?}: {answer}"));
            Ok(())
        };
        until_done(client, send).await;
    }

    async fn send(&self, client: &Client, invoice: &str, manner: Manner) -> Result<(), Failure> {
        let act = async |action| manner.act(client, action).await;
        match self {
            Request::Submit(bill) => {
                let mut statement = v1::DebtStatement::new(bill.clone(), v1::Owner::Operator);
                statement.correct_attempted = true;
                client.state_debt(statement).await
            }
            Request::ReportFromOtherTable(bill) => {
                let rows = vec![v1::Row::new(bill.clone())];
                client.report_rows("other-table", rows).await.map(drop)
            }
            Request::MarkPaid { reference } => {
                match client.mark_invoice_paid(invoice, reference).await {
                    Err(Failure::Rejected(
                        Rejection::NotFound { .. } | Rejection::NotSubmitted { .. },
                    )) => act(record(invoice, reference, v1::EntryKind::Transfer, 0, "")).await,
                    marked => marked.map(drop),
                }
            }
            Request::Record { id, kind, amount } => {
                act(record(invoice, id, *kind, *amount, "")).await
            }
            Request::Refunded {
                id,
                payment,
                amount,
            } => act(record(invoice, id, v1::EntryKind::Refund, *amount, payment)).await,
            Request::Cancel => act(cancel(invoice, BY_OPERATOR, true)).await,
            Request::CancelAsAdvised => act(cancel(invoice, AS_ADVISED, false)).await,
            Request::CancelByMistake => act(cancel(invoice, BY_MISTAKE, false)).await,
            Request::Confirm { key, entry } => {
                let charged = Charged {
                    reference: entry.clone(),
                    ..Default::default()
                };
                let resolve = v1::ResolveChargeRequest {
                    invoice_id: invoice.to_owned(),
                    idempotency_key: key.clone(),
                    word: Some(Word::Charged(charged)),
                    evidence: AS_ADVISED.to_owned(),
                };
                act(Action::Resolve(resolve)).await
            }
            Request::Strike(id) => {
                let strike = v1::StrikePaymentRequest {
                    invoice_id: invoice.to_owned(),
                    reference: id.clone(),
                    evidence: AS_ADVISED.to_owned(),
                };
                act(Action::Strike(strike)).await
            }
            Request::Counted(id) => client.count_payment(invoice, id).await.map(drop),
            Request::Split {
                payment,
                to,
                amount,
            } => {
                let split = v1::SplitAction::new(invoice, payment, to, amount.cast_signed());
                act(Action::Split(split)).await
            }
            Request::Correct { id, amount } => {
                let mut correct = v1::CorrectAction::new(invoice, id);
                correct.amount_minor = amount.cast_signed();
                act(Action::Correct(correct)).await
            }
            Request::Undo(action) => {
                let undo = v1::UndoAction::new(invoice, action, "");
                act(Action::Undo(undo)).await
            }
            Request::ExplainRefund { id, was_gift } => {
                let explain = v1::ExplainRefundAction::new(invoice, id, *was_gift);
                act(Action::ExplainRefund(explain)).await
            }
            Request::AcceptRepeats => {
                act(Action::AcceptRepeats(v1::AcceptRepeatsAction::new(invoice))).await
            }
            Request::CheckLateReturn => {
                act(Action::CheckLateReturn(v1::CheckLateReturnAction::new(
                    invoice,
                )))
                .await
            }
            Request::AcceptRise(amount) => {
                let accept = v1::AcceptRiseAction::new(invoice, amount.cast_signed());
                act(Action::AcceptRise(accept)).await
            }
            Request::ConfirmDue(amount) => {
                let confirm = v1::ConfirmDueAction::new(invoice, amount.cast_signed());
                act(Action::ConfirmDue(confirm)).await
            }
            Request::StateTotal { total, other } => {
                let stated =
                    v1::StateTotalAction::new(invoice, total.cast_signed(), other.cast_signed());
                act(Action::StateTotal(stated)).await
            }
            Request::DecideVoidRow { answer, to } => {
                let mut decision = v1::DecideVoidRowAction::new(invoice, *answer);
                decision.to_invoice_id.clone_from(to);
                act(Action::DecideVoidRow(decision)).await
            }
            Request::Defer(deferral) => {
                act(Action::Defer(v1::DeferAction::new(
                    invoice,
                    deferral.clone(),
                )))
                .await
            }
            Request::RequeueAsAdvised => {
                client.requeue_invoice(invoice, AS_ADVISED).await.map(drop)
            }
            Request::Requeue => client.requeue_invoice(invoice, BY_OPERATOR).await.map(drop),
            Request::Retry => client.retry_invoice(invoice, BY_OPERATOR).await.map(drop),
            Request::ForceRelease => client.force_release(invoice, BY_OPERATOR).await.map(drop),
        }
    }
}

/// Builds the action that records a typed entry. `payment` is empty unless the entry is a refund.
fn record(invoice: &str, id: &str, kind: v1::EntryKind, amount: u64, payment: &str) -> Action {
    let mut entry = v1::RecordEntryRequest::new(invoice, id, kind);
    entry.amount_minor = amount.cast_signed();
    entry.currency = "USD".to_owned();
    entry.payment_id = payment.to_owned();
    entry.awaited = payment.is_empty().then(v1::Awaited::default);
    Action::Record(v1::RecordAction::new(entry))
}

fn cancel(invoice: &str, reason: &str, even_if_unknown: bool) -> Action {
    let mut cancel = v1::CancelAction::new(invoice, reason);
    cancel.even_if_unknown = even_if_unknown;
    Action::Cancel(cancel)
}

/// How the operator sends an action on money.
#[derive(Debug, Clone, Copy)]
pub struct Manner {
    /// The version of the journal that the operator has seen, as a form of the web UI names it.
    pub version: Option<u32>,
    /// The operator says yes if the ledger asks first, but never brings a void entry back.
    pub confirms: bool,
}

impl Manner {
    /// A command that the operator has just typed.
    pub const COMMAND: Manner = Manner {
        version: None,
        confirms: true,
    };

    async fn act(self, client: &Client, action: Action) -> Result<(), Failure> {
        let confirms = self.confirms && !matches!(action, Action::Record(_));
        let mut request = v1::ActRequest::new(action);
        request.version = self.version;
        match client.act(request.clone()).await {
            Err(Failure::Rejected(Rejection::InvalidArgument { field, .. }))
                if field == "confirmed" && confirms =>
            {
                request.confirmed = true;
                client.act(request).await.map(drop)
            }
            answer => answer.map(drop),
        }
    }
}

/// A request that the operator has sent.
struct SentRequest {
    /// Its position in `Operator::made`.
    number: usize,
    answer: oneshot::Receiver<()>,
}

/// For each customer, makes one request after the other, each until the ledger has applied or
/// refused it.
pub struct Operator {
    authority: PathBuf,
    profile: Profile,
    /// Each request with its customer and its invoice.
    queue: Vec<(usize, String, Request)>,
    /// The request in flight for each customer.
    sent: BTreeMap<usize, SentRequest>,
    /// The requests so far, each with its invoice.
    pub made: Vec<(String, Request)>,
}

impl Operator {
    /// Creates an idle operator, and writes the provider's certificate into `folder` for the gates
    /// to trust. Fails unless the provider is in live mode.
    pub fn new(world: &World, folder: &Path) -> Result<Operator> {
        let authority = folder.join("provider.pem");
        let certificate = world.provider.certificate();
        std::fs::write(&authority, certificate.context("the provider is not live")?)?;
        let mut profile = Profile::named("stripe", SHIPPED)?;
        if world.settings.fast {
            profile.rate_live = None;
            profile.rate_each_operation = None;
        }
        Ok(Operator {
            authority,
            profile,
            queue: Vec::new(),
            sent: BTreeMap::new(),
            made: Vec::new(),
        })
    }

    /// Queues a request about the debt's invoice. [`Operator::send_requests`] sends it.
    pub fn ask(&mut self, debt: &Debt, request: Request) {
        self.queue.push((debt.customer, debt.id.clone(), request));
    }

    /// Whether no request is queued or in flight.
    pub fn is_idle(&self) -> bool {
        self.queue.is_empty() && self.sent.is_empty()
    }

    /// As [`Operator::is_idle`], for one customer.
    pub fn is_done_with(&self, customer: usize) -> bool {
        !self.sent.contains_key(&customer) && self.queue.iter().all(|(of, ..)| *of != customer)
    }

    /// How many of the first requests in `made` all have their answers.
    pub fn answered(&self) -> usize {
        let unanswered = self.sent.values().map(|sent| sent.number);
        unanswered.min().unwrap_or(self.made.len())
    }

    /// Starts the next queued request of each customer that has none in flight, and does not wait.
    pub fn send_requests(&mut self, world: &World) -> Result<()> {
        for (customer, invoice, request) in std::mem::take(&mut self.queue) {
            if self.sent.contains_key(&customer) {
                self.queue.push((customer, invoice, request));
                continue;
            }
            let number = self.made.len();
            self.made.push((invoice.clone(), request.clone()));
            let record = world.record.clone();
            let answer = world.start_as_operator(|client| {
                request.send_until_answered(client, record, invoice, Manner::COMMAND)
            })?;
            self.sent.insert(customer, SentRequest { number, answer });
        }
        Ok(())
    }

    /// Returns the requests that were answered since the last call, each with its invoice.
    pub fn take_answered(&mut self) -> Vec<(String, Request)> {
        let mut answered = Vec::new();
        self.sent.retain(|_, sent| {
            let has_answer = sent.answer.try_recv().is_ok();
            if has_answer {
                answered.push(self.made[sent.number].clone());
            }
            !has_answer
        });
        answered
    }

    /// The configuration of a gate for Stripe, with the shipped provider settings and the payers of
    /// `debts`. `live` chooses the live key and endpoint, or else those of test mode.
    pub fn gate(&self, debts: &[Debt], live: bool) -> Result<GateConfig> {
        let (url, key) = if live {
            (
                format!("https://{PROVIDER}:{PROVIDER_PORT}"),
                "sk_live_shop",
            )
        } else {
            (
                format!("http://{PROVIDER}:{TEST_MODE_PORT}"),
                "sk_test_shop",
            )
        };
        Ok(GateConfig {
            provider: "stripe".to_owned(),
            profile: self.profile.clone(),
            endpoint: url.parse::<Endpoint>()?,
            authority: live.then(|| self.authority.clone()),
            account: "default".to_owned(),
            key: SecretKey::new(key)?,
            live,
            rate: None,
            look_for_earlier_payments: true,
            payers: payers(debts)?,
        })
    }
}

/// The shop's list of payers.
pub fn payers(debts: &[Debt]) -> Result<Payers> {
    let payer = |debt: &Debt| {
        let customer = CustomerId::new(&debt.statement().customer)?;
        anyhow::Ok((customer, debt.payer.clone()))
    };
    Ok(Payers::Listed(
        debts.iter().map(payer).collect::<Result<_>>()?,
    ))
}

/// Does what `billing-worker reconcile --fix` does, for the whole time of the run.
pub async fn reconcile(
    client: Client,
    gate: GateConfig,
    source: Option<SourceFiles>,
) -> Result<Report> {
    let env = client.env();
    let now = Timestamp::from_millisecond(env.clock.wall_ms().try_into()?)?;
    let period = Period::parse("2025-12-31", None, &now.to_zoned_datetime(TimeZone::UTC))?;
    let mut options = reconcile::Options::new(period);
    options.compare.fix = true;
    options.compare.wait = Duration::from_secs(1);
    options.source = source.map(|source| source.config(env)).transpose()?;
    let gate = Gate::new(env.clone(), gate)?;
    reconcile::reconcile(&client, &gate, options, &Steps::default()).await
}

/// Does what `billing-worker recover` does after a restore, and returns its report.
pub async fn recover(
    client: Client,
    gate: GateConfig,
    source: Option<SourceFiles>,
) -> Result<Recovery> {
    let env = client.env();
    let options = recover::Options {
        source: source.map(|source| source.config(env)).transpose()?,
        ..recover::Options::default()
    };
    let gate = Gate::new(env.clone(), gate)?;
    recover::recover(&client, &gate, options, &Steps::default()).await
}

/// Reads each invoice's balance, and retries until that succeeds. `None`: the ledger does not have
/// that invoice.
pub async fn read(client: Client, invoices: Vec<String>) -> Vec<Option<v1::InvoiceBalance>> {
    let invoices: Vec<_> = invoices.iter().map(String::as_str).collect();
    until_done(client, async |client: Client| {
        client.get_balances(&invoices, false).await
    })
    .await
}

/// Writes what a comparison has changed and found to the trace.
pub fn note_report(record: &RunRecord, report: &Report) {
    for (verb, findings) in [
        ("fixes", &report.fixes),
        ("finds", &report.findings),
        ("lists", &report.notices),
    ] {
        for finding in findings {
            record.note(format_args!("reconcile {verb} {finding}"));
        }
    }
}
