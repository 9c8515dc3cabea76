//! The shop's own application. It calls the API of the workers by turns, takes the next step that each
//! refusal names, and sometimes hangs up.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use billing_client::v1::InvoiceStatus;
use billing_core::{
    AmountMinor, AttemptNumber, AuditEvent, AuditRecord, Currency, CustomerId, InvoiceId, MethodId,
};
use billing_gate::PaymentForm;
use billing_worker::api::{self, Api, ApiError, CallerAdvice, ChargeCall, Reason};
use futures::future::{AbortHandle, Abortable, Aborted};
use tokio::sync::oneshot;

use super::books::Payments;
use super::debt::{Debt, Statement};
use super::methods::Methods;
use crate::machines::worker::Worker;
use crate::properties::broken;
use crate::random::SeededRandom;
use crate::world::World;

const REPEAT_AFTER: Duration = Duration::from_millis(700);
/// A customer reloads the page this often. A job repeats its charge until it has an answer.
const FORM_TRIES_MAX: usize = 3;
/// In the fast mode a job gives up after this many tries, and calls again some days later. A call
/// can be refused for days, while another payment of its invoice runs.
const FAST_TRIES_MAX: usize = 4;

/// The amount of a charge call.
#[derive(Debug)]
pub struct RequestedAmount {
    amount: u64,
    /// The caller takes a success for one payment of this amount.
    is_exact: bool,
}

/// The final result of a call to the HTTP API.
#[derive(Debug)]
pub enum CallResult {
    Charge(RequestedAmount, Result<InvoiceStatus, ApiError>),
    Stated(Result<(), ApiError>),
    /// With the number of its attempt, or of a later one.
    Form(Result<(PaymentForm, u32), ApiError>),
}

impl CallResult {
    fn error(&self) -> Option<&ApiError> {
        match self {
            CallResult::Charge(_, result) => result.as_ref().err(),
            CallResult::Stated(result) => result.as_ref().err(),
            CallResult::Form(result) => result.as_ref().err(),
        }
    }
}

/// A payment form that a customer has got, with the client secret of its PaymentIntent.
#[derive(Clone)]
pub struct Form {
    pub debt: usize,
    pub attempt: u32,
    pub secret: PaymentForm,
}

struct RunningCall {
    debt: usize,
    is_statement: bool,
    abort: AbortHandle,
    answer: oneshot::Receiver<Result<CallResult, Aborted>>,
}

#[derive(Default)]
pub struct Application {
    /// It retries by itself, as a job that uses Stripe's library does.
    pub caller_retries: bool,
    /// Such a job asks for exact amounts. For these debts it was refused, and names the whole
    /// invoice.
    partly_paid: BTreeSet<usize>,
    /// The lowest exact amount for which a job has asked about each debt.
    lowest_call: BTreeMap<usize, u64>,
    /// The debts for which a job's call may have come after one with a lower amount.
    pub has_higher_call: BTreeSet<usize>,
    pub forms: Vec<Form>,
    running: Vec<RunningCall>,
    /// The number of calls about each debt.
    calls: BTreeMap<usize, u64>,
    /// When it last had an answer about each debt, in unix seconds.
    pub called_s: BTreeMap<usize, u64>,
    /// The first correction of each debt, with the revision that it replaces.
    pub corrections: BTreeMap<usize, (Statement, u32)>,
}

impl Application {
    /// Whether no call is in flight.
    pub fn is_idle(&self) -> bool {
        self.running.is_empty()
    }

    /// Whether a call about this debt is in flight.
    pub fn is_calling_about(&self, debt: usize) -> bool {
        self.running.iter().any(|call| call.debt == debt)
    }

    /// Whether a call of [`Application::state`] is in flight.
    pub fn is_stating(&self) -> bool {
        self.running.iter().any(|call| call.is_statement)
    }

    /// Aborts all calls and forgets the corrections, as when the operator stops the application
    /// before a restore.
    pub fn hang_up(&mut self) {
        self.running.drain(..).for_each(|call| call.abort.abort());
        self.corrections.clear();
    }

    /// Starts `PUT /v1/invoices/{id}`, which sets the customer and amount of debt number `nth` as a
    /// correction of `revision`. Remembers the debt's first correction, so that a late copy can be
    /// sent.
    pub fn state(
        &mut self,
        world: &World,
        nth: usize,
        id: &str,
        (statement, revision): (Statement, u32),
    ) -> Result<()> {
        let debt = api::Debt::new(
            InvoiceId::new(id)?,
            CustomerId::new(&statement.customer)?,
            AmountMinor::new(statement.amount)?,
            Currency::new("USD")?,
        );
        self.corrections.entry(nth).or_insert((statement, revision));
        let state = move |api: Api| {
            let debt = debt.clone();
            async move { api.state_debt(debt, revision).await.map(drop) }
        };
        self.start(world, nth, usize::MAX, state, CallResult::Stated)?;
        if let Some(call) = self.running.last_mut() {
            call.is_statement = true;
        }
        Ok(())
    }

    /// Starts a charge call for debt number `nth`, which is repeated until a worker gives a final
    /// answer. The call adds `too_much` to the amount by mistake. `after_attempt` asks for a retry
    /// right after that declined attempt. [`Application::hear`] takes the answer.
    pub fn charge(
        &mut self,
        world: &World,
        nth: usize,
        debt: &Debt,
        too_much: u64,
        after_attempt: Option<AttemptNumber>,
    ) -> Result<()> {
        let amount = debt.statement().amount + too_much;
        let mut call = ChargeCall::new(
            InvoiceId::new(&debt.id)?,
            CustomerId::new(&debt.statement().customer)?,
            AmountMinor::new(amount)?,
            Currency::new("USD")?,
        );
        call.method = Some(MethodId::new(&debt.payer.payment_method)?);
        call.after_attempt = after_attempt;
        call.caller_retries = self.caller_retries;
        let is_exact = self.caller_retries && too_much == 0 && !self.partly_paid.contains(&nth);
        call.exact_amount = is_exact;
        if is_exact {
            let may_overtake = self.is_calling_about(nth);
            let lowest = self.lowest_call.entry(nth).or_insert(amount);
            if amount > *lowest || (amount < *lowest && may_overtake) {
                self.has_higher_call.insert(nth);
            }
            *lowest = amount.min(*lowest);
        }
        // As with a timestamp, no two calls have the same details.
        call.set_metadata("call", &self.calls.entry(nth).or_default().to_string())?;
        let charge = move |api: Api| {
            let call = call.clone();
            async move {
                let charged = api.charge(call).await?;
                Ok(charged.invoice.invoice.unwrap_or_default().status())
            }
        };
        self.start(world, nth, usize::MAX, charge, move |answer| {
            CallResult::Charge(RequestedAmount { amount, is_exact }, answer)
        })
    }

    /// Starts a call that asks for a payment form for debt number `nth`. It is tried at most
    /// [`FORM_TRIES_MAX`] times.
    pub fn pay_now(&mut self, world: &World, nth: usize, debt: &Debt) -> Result<()> {
        let id = InvoiceId::new(&debt.id)?;
        let pay_now = move |api: Api| {
            let id = id.clone();
            async move {
                let (form, state) = api.pay_now(id).await?;
                Ok((form, state.invoice.unwrap_or_default().attempts))
            }
        };
        self.start(world, nth, FORM_TRIES_MAX, pay_now, CallResult::Form)
    }

    fn start<T: Send, F: Future<Output = Result<T, ApiError>> + Send>(
        &mut self,
        world: &World,
        debt: usize,
        tries: usize,
        call: impl Fn(Api) -> F + Send + Sync + 'static,
        answer: impl FnOnce(Result<T, ApiError>) -> CallResult + Send + 'static,
    ) -> Result<()> {
        let calls = self.calls.entry(debt).or_default();
        *calls += 1;
        let random = SeededRandom::new(world.seed, &format!("debt {debt} call {calls}"));
        let first_worker = *calls as usize;
        let workers: Vec<Arc<Worker>> = (1..=world.settings.workers)
            .map(|number| world.workers[&number].clone())
            .collect();
        // A call that ends early is a fault.
        let patiences_ms: &[u64] = if world.settings.fast {
            &[30_000]
        } else {
            &[5, 40, 30_000, 30_000, 30_000, 30_000]
        };
        let tries = if world.settings.fast {
            tries.min(FAST_TRIES_MAX)
        } else {
            tries
        };
        let clock = world.operator.machine.env().clock;
        let repeat = async move {
            let mut last = ApiError::new(Reason::Unavailable, "no worker has answered");
            for worker in workers.iter().cycle().skip(first_worker).take(tries) {
                let patience = Duration::from_millis(random.one_of(patiences_ms));
                if let Some(api) = worker.api()
                    && let Ok(answered) = tokio::time::timeout(patience, call(api)).await
                {
                    match answered {
                        Err(error) if is_retryable(&error) => last = error,
                        answered => return answer(answered),
                    }
                }
                clock.sleep(REPEAT_AFTER).await;
            }
            answer(Err(last))
        };
        let (abort, registration) = AbortHandle::new_pair();
        let answer = world.start_as_operator(|_| Abortable::new(repeat, registration))?;
        self.running.push(RunningCall {
            debt,
            is_statement: false,
            abort,
            answer,
        });
        Ok(())
    }

    /// Checks the property `secret_ends`: if `record` ends an attempt without a charge, no payment
    /// form of that attempt or an earlier one of this debt may still be payable.
    pub fn check_secrets(&self, world: &World, debt: usize, record: &AuditRecord) -> Result<()> {
        let (
            AuditEvent::ObjectCancelled { .. } | AuditEvent::NotCharged { proven: true, .. },
            Some(key),
        ) = (&record.what, &record.key)
        else {
            return Ok(());
        };
        let forms = self.forms.iter().filter(|form| form.debt == debt);
        for form in forms.filter(|form| form.attempt <= key.number.get()) {
            let object = &form.secret.object;
            let mut payments = Payments::default();
            payments.read(&world.provider, object.as_str())?;
            if payments
                .find(object.as_str())
                .is_some_and(|payment| payment.is_payable())
            {
                let what = format!("{key} has ended, and the customer can still pay {object}");
                return Err(broken("secret_ends", Some(key.invoice.as_str()), what));
            }
        }
        Ok(())
    }

    /// Returns the answers that have come since the last call, each with its debt.
    pub fn take_answers(&mut self) -> Vec<(usize, CallResult)> {
        let mut answers = Vec::new();
        self.running
            .retain_mut(|call| match call.answer.try_recv() {
                Ok(answer) => {
                    answers.extend(answer.map(|answer| (call.debt, answer)));
                    false
                }
                Err(_) => true,
            });
        answers
    }

    /// Checks an answer about debt number `nth` against the provider's books (`answers_are_true`).
    /// Takes the next step that it names, which may start another call or change the debt. Keeps a
    /// payment form. Returns the kind of the answer, for the counts.
    pub fn hear(
        &mut self,
        world: &World,
        (nth, answer): (usize, CallResult),
        debt: &mut Debt,
        payments: &Payments,
        methods: &Methods,
    ) -> Result<&'static str> {
        self.called_s.insert(nth, world.true_wall_ms() / 1_000);
        let (name, is_true) = judge(&answer, debt, payments);
        let answer_text = answer.error().map_or_else(
            || format!("{answer:?}"),
            |error| format!("{error}: {:?}", error.next_step),
        );
        world.note(format_args!("{name} about {}: {answer_text}", debt.id));
        if !is_true {
            let what = format!("the provider's books contradict this {name}: {answer_text}");
            return Err(broken("answers_are_true", Some(&debt.id), what));
        }
        let has_removed_method = debt.methods.iter().any(|id| methods.is_removed(id));
        self.take_next_step(world, nth, debt, &answer, has_removed_method)?;
        if let CallResult::Form(Ok((secret, attempt))) = answer {
            self.forms.push(Form {
                debt: nth,
                attempt,
                secret,
            });
        }
        Ok(name)
    }

    /// After a step that makes no call here, `needs_call` leads to one some days later.
    fn take_next_step(
        &mut self,
        world: &World,
        nth: usize,
        debt: &mut Debt,
        answer: &CallResult,
        has_removed_method: bool,
    ) -> Result<()> {
        match (answer, answer.error().map(|error| error.next_step)) {
            _ if answer.error().is_some_and(is_retryable) => {}
            (CallResult::Charge(asked, _), _)
                if debt.is_lowered_by_late_call && asked.amount < debt.statement().amount =>
            {
                debt.is_lowered_by_late_call = false;
                self.charge(world, nth, debt, 0, None)?;
            }
            (CallResult::Form(_), _)
            | (_, Some(CallerAdvice::CallLater | CallerAdvice::LeaveToTable)) => {}
            // The running payment may be for an older amount. Then a job is told to call later.
            (CallResult::Charge(asked, Ok(InvoiceStatus::Waiting)), _) if asked.is_exact => {}
            (CallResult::Stated(_), None) => {
                debt.needs_call = true;
                self.charge(world, nth, debt, 0, None)?;
            }
            (_, None | Some(CallerAdvice::UseOtherMethod)) => debt.needs_call = false,
            (_, Some(CallerAdvice::FixRequest)) if has_removed_method => debt.needs_call = false,
            (_, Some(CallerAdvice::CheckAmount)) => {
                self.partly_paid.insert(nth);
                self.charge(world, nth, debt, 0, None)?;
            }
            (_, Some(CallerAdvice::PayNow)) => {
                debt.needs_call = false;
                self.pay_now(world, nth, debt)?;
            }
            (_, Some(CallerAdvice::CorrectDebt | CallerAdvice::StateDebt)) => {
                let shown = answer.error().and_then(|error| error.invoice.as_ref());
                let revision = shown.map_or(0, |invoice| invoice.revision);
                self.state(world, nth, &debt.id, (debt.statement().clone(), revision))?;
            }
            // The shop drops a correction that has come too late.
            (_, Some(CallerAdvice::AskOperator | CallerAdvice::StopCollecting)) => {
                debt.wanted = debt.accepted
            }
            (_, Some(step)) => {
                let what = format!("a valid call is told: {step}");
                return Err(broken("answers_are_true", Some(&debt.id), what));
            }
        }
        Ok(())
    }
}

fn is_retryable(error: &ApiError) -> bool {
    [CallerAdvice::RepeatCall, CallerAdvice::CallOtherWorker].contains(&error.next_step)
}

fn is_unresolved(error: &ApiError) -> bool {
    let read = error
        .invoice
        .as_ref()
        .and_then(|state| state.invoice.as_ref());
    read.is_some_and(|read| read.open_attempt.is_some())
}

/// The kind of the answer, and whether it has been true. Money may have gone back since.
fn judge(answer: &CallResult, debt: &Debt, payments: &Payments) -> (&'static str, bool) {
    let ours = || payments.of(&debt.id).filter(|payment| payment.ours);
    let taken = payments
        .of(&debt.id)
        .filter(|payment| payment.has_succeeded());
    let papers = debt.transfers.values().chain(debt.credit_notes.values());
    let covered = taken
        .map(|payment| payment.amount)
        .chain(papers.copied())
        .sum::<u64>();
    // The amount of a payment that still runs is compared by the HTTP route, which is not
    // simulated.
    let is_right = |asked: &RequestedAmount, status| {
        let is_booked = asked.is_exact && status == InvoiceStatus::Paid;
        let mut confirmed = payments
            .of(&debt.id)
            .filter(|payment| payment.was_confirmed);
        debt.statements
            .iter()
            .any(|statement| statement.amount == asked.amount)
            && (!is_booked || confirmed.any(|payment| payment.amount == asked.amount))
    };
    match answer {
        CallResult::Charge(asked, Ok(status)) if !is_right(asked, *status) => {
            ("answer to a wrong amount", false)
        }
        CallResult::Charge(_, Ok(InvoiceStatus::Paid)) => ("answer paid", covered >= debt.total),
        CallResult::Charge(_, Ok(_)) => (
            "answer processing",
            ours().any(|payment| payment.was_confirmed),
        ),
        CallResult::Charge(_, Err(error)) if error.reason == Reason::Declined => (
            "answer declined",
            ours().any(|payment| payment.was_declined) && !is_unresolved(error),
        ),
        CallResult::Form(Ok((form, _))) => (
            "answer with a form",
            ours().any(|payment| payment.id == form.object.as_str()),
        ),
        // Any other final refusal must not hide an attempt for this call.
        CallResult::Charge(_, Err(error)) => {
            let is_exempt = matches!(error.reason, Reason::InvoiceDiffers | Reason::InReview);
            let is_true = is_exempt || is_retryable(error) || !is_unresolved(error);
            ("answer refused", is_true)
        }
        CallResult::Stated(Ok(())) => ("answer stated", true),
        CallResult::Form(Err(_)) | CallResult::Stated(Err(_)) => ("answer refused", true),
    }
}
