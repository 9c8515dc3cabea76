//! The shop's application, which calls as docs/clients/ says. It charges any amount that billingd
//! finds due, so its own books hide no wrong sum.

use billing_core::*;

use crate::books::{Kind, LateCancellation, View};
use crate::judge::{Demand, Verdict};
use crate::node::{HOUR_MS, INVOICE, Node, euro, invoice_id, minor, reference};
use crate::provider::{Payment, failure};
use crate::story::{Network, Outcome, Purpose, Setup};
use crate::world::World;

const KEYS_HONOURED_MS: u64 = 7 * 24 * HOUR_MS;
/// A look-up, a wait and another amount each take a further Begin.
const BEGINS_MAX: usize = 9;

#[derive(Clone)]
pub struct Version {
    pub number: u64,
    pub customer: String,
    pub total: i64,
}

pub struct Application {
    pub version: Version,
    previous: Option<Version>,
    pub has_called: bool,
    /// billingd has said that no further call is needed.
    pub is_finished: bool,
    /// The report that a slow holder has yet to send.
    pub late_report: Option<FinishOwnCharge>,
    /// The changes that billingd has accepted.
    changes: Vec<OwnChange>,
    requests: u128,
}

impl Application {
    pub fn new(total: i64) -> Self {
        Self {
            version: Version {
                number: 1,
                customer: "ana".to_owned(),
                total,
            },
            previous: None,
            has_called: false,
            is_finished: false,
            late_report: None,
            changes: Vec::new(),
            requests: 0,
        }
    }

    pub fn next_request(&mut self) -> RequestId {
        self.requests += 1;
        RequestId::new(self.requests.to_be_bytes())
    }

    fn begin(&mut self, setup: Setup, version: &Version, amount: i64) -> Command {
        let request = self.next_request();
        let valid_for = |ms| ValidForMs::new(ms).expect("in bounds");
        let begin = BeginOwnCharge {
            invoice: invoice_id(),
            customer: CustomerId::new(&version.customer).expect("a word"),
            total: minor(version.total),
            currency: euro(),
            amount: minor(amount),
            request,
            is_repeat: false,
            lease: OwnLease::New {
                holder: HolderId::new("app").expect("a word"),
                ttl: None,
            },
            times: OwnTimes {
                send_window: valid_for(limits::OWN_SEND_WINDOW_MS),
                in_flight: InFlightMs::new(limits::OWN_IN_FLIGHT_MS).expect("the default"),
                keys_honoured: setup.honours_keys.then(|| valid_for(KEYS_HONOURED_MS)),
            },
        };
        let caller = OwnCaller {
            sends_reference: false,
            has_look_up: !setup.lacks_look_up,
            states_in_flight: !setup.lacks_look_up,
            version: Some(version.number),
        };
        Command::BeginOwnAttempt(Box::new(BeginOwnAttempt { begin, caller }))
    }
}

/// Returns the state without the advice and the total that wrap it.
fn reason(state: &OwnChargeState) -> &OwnChargeState {
    match state {
        OwnChargeState::WithNextCall { state, .. } | OwnChargeState::WithTotal { state, .. } => {
            reason(state)
        }
        other => other,
    }
}

/// Whether the state tells the application to stop calling.
pub fn is_final(state: &OwnChargeState) -> bool {
    match reason(state) {
        OwnChargeState::Search { state, .. } => is_final(state),
        other => matches!(
            other,
            OwnChargeState::Paid { .. } | OwnChargeState::Cancelled
        ),
    }
}

/// Builds the answer of a look-up that has searched for the key.
fn answer_to(question: &SearchQuestion, payment: Option<&Payment>) -> Command {
    let found = payment.map(|payment| {
        let status = match outcome_of(payment) {
            OwnOutcome::Charged(OwnPayment {
                amount, currency, ..
            }) => PaymentStatus::Succeeded { amount, currency },
            OwnOutcome::Pending(OwnPending { expected_in_ms, .. }) => {
                PaymentStatus::Pending { expected_in_ms }
            }
            _ => PaymentStatus::Failed(failure(payment.status)),
        };
        Box::new(Found::new(reference(&payment.id), status))
    });
    Command::AnswerSearch(Box::new(AnswerSearch {
        key: question.key.clone(),
        ticket: question.ticket,
        answer: found.map_or(SearchAnswer::NoPayment, SearchAnswer::One),
    }))
}

/// Returns what the application may refund.
pub fn to_refund(invoice: &OwnInvoiceView) -> i64 {
    match invoice.state {
        OwnChargeState::WithNextCall { to_refund, .. } => to_refund.cast_signed(),
        _ => 0,
    }
}

impl World {
    /// Calls `charge_once` with the newest version.
    pub fn charge(&mut self, outcome: Outcome, network: Network) -> Verdict {
        self.application.has_called = true;
        let version = self.application.version.clone();
        let mut amount = version.total;
        for _ in 0..BEGINS_MAX {
            let begin = self.application.begin(self.setup, &version, amount);
            let state = match self.node.send(begin) {
                Ok(Reply::Permitted(permission)) => {
                    return self.send(&permission, outcome, network);
                }
                Ok(Reply::OwnChargeState(state)) => state,
                other => return Demand::AdviceIsAccepted.fail(format!("Begin gets {other:?}")),
            };
            self.note(|| format!("Begin for {amount} of {}: {state}", version.total));
            self.application.is_finished = is_final(&state);
            match reason(&state) {
                OwnChargeState::OtherAmount { due } => amount = due.cast_signed(),
                OwnChargeState::LookUp { state, ticket } => {
                    if !self.look_up(state, *ticket) {
                        break;
                    }
                }
                OwnChargeState::Search { question, .. } => {
                    if !self.search(question) || self.application.is_finished {
                        break;
                    }
                }
                OwnChargeState::NotBefore { wait_ms } if network != Network::NotSent => {
                    self.node.wait(*wait_ms);
                }
                _ => break,
            }
        }
        Ok(())
    }

    fn send(&mut self, permission: &OwnPermission, outcome: Outcome, network: Network) -> Verdict {
        self.note(|| format!("permitted {} for {}", permission.key, permission.amount));
        self.permissions += 1;
        let unknown = OwnOutcome::Unknown { detail: None };
        let outcome = match network {
            Network::NotSent => OwnOutcome::NotSent {
                detail: None,
                retry_in: RetryInMs::nearest(limits::OWN_NOT_SENT_WAIT_MS),
            },
            Network::RequestLost => unknown,
            Network::ReplyLost => self.request(permission, outcome).map(|_| unknown)?,
            Network::Fine | Network::Slow => outcome_of(&self.request(permission, outcome)?),
        };
        let report = FinishOwnCharge {
            key: permission.key.clone(),
            token: permission.token,
            outcome,
        };
        if network == Network::Slow {
            self.application.late_report = Some(report);
            return Ok(());
        }
        self.report(report)
    }

    pub fn report(&mut self, report: FinishOwnCharge) -> Verdict {
        if let OwnOutcome::Charged(OwnPayment { id: Some(id), .. }) = &report.outcome {
            self.books.note_reported(id.as_str());
        }
        match self.node.send(Command::EndOwnFunction(Box::new(report))) {
            Ok(Reply::OwnChargeState(state)) => {
                self.note(|| format!("Finish: {state}"));
                self.application.is_finished = is_final(&state);
                if let OwnChargeState::Search { question, .. } = reason(&state) {
                    self.search(question);
                }
                Ok(())
            }
            other => Demand::AdviceIsAccepted.fail(format!("Finish gets {other:?}")),
        }
    }

    /// Returns whether a further Begin can get another answer.
    fn search(&mut self, question: &SearchQuestion) -> bool {
        let payment = self.provider.with_key(&question.key).cloned();
        let status = payment.as_ref().map(|payment| payment.status);
        if let Some(payment) = payment
            .as_ref()
            .filter(|_| status == Some(Outcome::Succeeds))
        {
            self.books.note_reported(&payment.id);
        }
        self.note(|| format!("look-up of {}: {status:?}", question.key));
        let Ok(Reply::OwnChargeState(state)) =
            self.node.send(answer_to(question, payment.as_ref()))
        else {
            return false;
        };
        self.application.is_finished = is_final(&state);
        status != Some(Outcome::Runs)
    }

    /// Like `search`, for a ticket of release 7 or 8.
    fn look_up(&mut self, state: &OwnChargeState, ticket: LookUpTicket) -> bool {
        let (OwnChargeState::OutcomeUnknown { key, .. }
        | OwnChargeState::Pending { key: Some(key), .. }) = reason(state)
        else {
            return false;
        };
        let answer = match self.provider.with_key(key) {
            None => LookUpAnswer::NoPayment,
            Some(payment) => match outcome_of(payment) {
                OwnOutcome::Charged(charged) => {
                    self.books.note_reported(&payment.id);
                    LookUpAnswer::Charged(charged)
                }
                OwnOutcome::Pending(pending) => LookUpAnswer::Pending(pending),
                _ => LookUpAnswer::Failed {
                    payment: reference(&payment.id),
                    failure: failure(payment.status),
                },
            },
        };
        self.note(|| format!("look-up: {answer:?}"));
        let is_pending = matches!(answer, LookUpAnswer::Pending(_));
        let answer = AnswerLookUp {
            key: key.clone(),
            ticket,
            answer,
        };
        self.node
            .send(Command::AnswerLookUp(Box::new(answer)))
            .is_ok()
            && !is_pending
    }

    pub fn charge_old_version(&mut self) -> Verdict {
        let Some(old) = self.application.previous.clone() else {
            return Ok(());
        };
        let begin = self.application.begin(self.setup, &old, old.total);
        let is_permitted = matches!(self.node.send(begin), Ok(Reply::Permitted(_)));
        Demand::ChargesOnlyWhatIsOwed.require(!is_permitted, || {
            format!("version {} is outdated, and may charge", old.number)
        })
    }

    /// Returns what a Begin would be permitted to charge on this copy of the node, after any wait.
    pub fn permitted_on(&mut self, mut node: Node) -> u64 {
        let version = self.application.version.clone();
        let mut amount = version.total;
        for _ in 0..BEGINS_MAX {
            match node.send(self.application.begin(self.setup, &version, amount)) {
                Ok(Reply::Permitted(permission)) => return permission.amount.get(),
                Ok(Reply::OwnChargeState(state)) => match reason(&state) {
                    OwnChargeState::OtherAmount { due } => amount = due.cast_signed(),
                    OwnChargeState::NotBefore { wait_ms } => node.wait(*wait_ms),
                    OwnChargeState::Search { state, question }
                        if matches!(**state, OwnChargeState::NotBefore { .. }) =>
                    {
                        let _ =
                            node.send(answer_to(question, self.provider.with_key(&question.key)));
                    }
                    _ => break,
                },
                _ => break,
            }
        }
        0
    }

    /// Raises the invoice's version, and tells billingd at once. That call sends no request.
    pub fn new_version(&mut self, customer: String) -> Verdict {
        let version = Version {
            number: self.application.version.number + 1,
            customer,
            total: self.books.total,
        };
        let previous = std::mem::replace(&mut self.application.version, version);
        if !self.application.has_called {
            return Ok(());
        }
        self.application.previous = Some(previous);
        self.charge(Outcome::Succeeds, Network::NotSent)
    }

    /// Adds a fee, or with a negative `change` gives a discount.
    pub fn change_total(&mut self, change: i64, purpose: Purpose) -> Verdict {
        // In release 7, a cancellation has also given up each later fee.
        let is_given_up = self.books.is_cancelled && self.node.release < release::ONE_SUM;
        if self.books.billed(View::Reported) + change <= 0
            || (change > 0 && is_given_up)
            || self.would_overtake_total()
        {
            return Ok(());
        }
        self.books.total += change;
        if change < 0 {
            self.books.note_fall(-change, purpose);
        } else if self.books.is_cancelled && !self.application.has_called {
            // The cancellation is for the first total that billingd gets.
            self.books.given_up += change;
        } else {
            self.books.note_rise(change);
        }
        self.new_version(self.application.version.customer.clone())
    }

    /// The application records a credit note, or a clerk if the invoice is paid. The shop issues it only
    /// if one of them succeeds.
    pub fn credit(&mut self, most: i64, purpose: Purpose) {
        let amount = most.min(self.books.billed(View::Reported));
        if amount == 0 || self.would_overtake_total() {
            return;
        }
        let id = self.new_id("note");
        let note = OwnChange::CreditNote(OwnEntry {
            id: reference(&id),
            amount: minor(amount),
            currency: euro(),
            at: None,
        });
        if self.change(note).is_ok()
            || self
                .node
                .record(INVOICE, &id, EntryKind::CreditNote, amount)
                .is_ok()
        {
            self.books.add(&id, Kind::CreditNote, amount, None);
            self.books.note_reported(&id);
            self.books.note_fall(amount, purpose);
        }
    }

    /// Returns how much the shop's total is above the one that `get_own_invoice` shows.
    fn uncounted_change(&self) -> i64 {
        let debt = self.node.own_invoice().and_then(|invoice| invoice.debt);
        debt.map_or(0, |debt| self.books.total - debt.total.get().cast_signed())
    }

    /// Whether a change of the debt would count before a total that waits. The order of both can decide
    /// what a refund was for, so the shop waits too.
    fn would_overtake_total(&self) -> bool {
        let debt = self.node.own_invoice().and_then(|invoice| invoice.debt);
        let would_wait = self.books.lowers_due_first
            && debt.is_some_and(|debt| debt.customer.as_str() != self.application.version.customer);
        (self.uncounted_change() != 0 || would_wait) && self.books.has_money_back()
    }

    /// The shop refunds without asking billingd. It does not do so while billingd lacks a fee, because
    /// billingd cannot know later whether the shop has set that fee against the refund.
    pub fn refund_unasked(&mut self, amount: i64) {
        let most = self.books.held(View::Real).max(self.books.owed(View::Real));
        if amount <= most
            && self.uncounted_change() <= 0
            && let Some(payment) = self.refundable(amount)
        {
            self.refund(&payment, amount, false);
        }
    }

    /// The shop keeps the invoice if billingd refuses the cancellation. It does not cancel while both
    /// differ about a fee or about money that has gone back, because the amount would be unclear.
    pub fn cancel(&mut self) {
        let is_unclear = self.books.has_money_back()
            && (self.is_asking() || self.will_ask_about_gift() || self.slip.is_some());
        // Release 7 does not store that a cancellation has given up more than the total.
        let is_overdrawn =
            self.node.release < release::ONE_SUM && self.books.held(View::Reported) < 0;
        if self.books.is_cancelled || is_unclear || is_overdrawn || self.uncounted_change() > 0 {
            return;
        }
        if self.change(OwnChange::Cancel { reason: None }).is_ok() {
            self.books.is_cancelled = true;
            if self.books.was_reopened {
                self.books.late_cancellation = Some(LateCancellation::Meant);
            } else {
                self.books.give_up_rest();
                // News counts only from the first call, so the shop has given up what the checkout has brought.
                if !self.application.has_called {
                    let sum = |kind| self.books.sum(View::Reported, kind);
                    let held =
                        sum(Kind::Transfer) + sum(Kind::ShareReceived) - sum(Kind::ShareGiven);
                    self.books.given_up = (self.books.billed(View::Reported) - held).max(0);
                }
            }
        }
    }

    /// The application waits for the webhooks of all earlier refunds first.
    pub fn refund_as_shown(&mut self, times: usize) {
        let amount = self
            .node
            .own_invoice()
            .map_or(0, |invoice| to_refund(&invoice));
        if amount > 0 && !self.books.has_unreported_refund() {
            for _ in 0..times {
                if let Some(payment) = self.refundable(amount) {
                    self.refund(&payment, amount, true);
                }
            }
        }
    }

    pub fn repeat_calls(&mut self) {
        for change in self.application.changes.clone() {
            let is_cancellation = matches!(change, OwnChange::Cancel { .. });
            // The queue drops a call that billingd refuses.
            if self.change(change).is_ok() && is_cancellation && !self.books.is_cancelled {
                self.books.late_cancellation = Some(LateCancellation::Repeat);
            }
        }
    }

    pub fn change(&mut self, change: OwnChange) -> Result<(), Rejection> {
        let command = ChangeOwnInvoice {
            invoice: invoice_id(),
            change: change.clone(),
        };
        let result = self.node.send(Command::ChangeOwnInvoice(Box::new(command)));
        self.note(|| match &result {
            Ok(_) => format!("the application sends {change:?}"),
            Err(refusal) => format!("the application sends {change:?}: {refusal}"),
        });
        result?;
        if !self.application.changes.contains(&change) {
            self.application.changes.push(change);
        }
        Ok(())
    }
}

fn outcome_of(payment: &Payment) -> OwnOutcome {
    let id = reference(&payment.id);
    match payment.status {
        Outcome::Succeeds => OwnOutcome::Charged(OwnPayment {
            id: Some(id),
            amount: None,
            currency: None,
        }),
        Outcome::Runs => OwnOutcome::Pending(OwnPending {
            id,
            expected_in_ms: None,
        }),
        Outcome::Declined | Outcome::DeclinedForGood => {
            let PaymentFailure { code, retry } = failure(payment.status);
            OwnOutcome::Declined { code, retry }
        }
    }
}
