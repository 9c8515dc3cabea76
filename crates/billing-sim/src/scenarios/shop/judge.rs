//! The properties of the shop. They compare what billingd does and says with the true debts.
//!
//! A *question* is a next step that billingd asks the operator to take. An *exemption* relaxes a
//! check where billingd could not know a fact. A *secret* is the client secret of a payment form.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use anyhow::{Context, Result};
use billing_client::v1::{self, InvoiceStatus, LostChangeKind, NextStepKind};
use billing_core::{AuditEvent, IdempotencyKey, ObjectId};

use super::application::Form;
use super::books::{Payment, Payments, text};
use super::debt::{Debt, DebtSums, Way, statement_in};
use super::methods::{Block, Methods, NEW_CUSTOMER};
use super::table::Table;
use crate::properties::broken;
use crate::world::World;

/// After this time `World` has read the audit records that came before a request.
const RECORDS_READ_AFTER: Duration = Duration::from_millis(50);

/// A request of a worker that can start a payment.
struct Confirmation {
    at: Duration,
    worker: String,
    key: IdempotencyKey,
    amount: u64,
    customer: String,
    /// The block of its payment method. A repeat with the same key reaches no bank, and has none.
    block: Option<Block>,
}

/// The property `charges_what_is_owed`: no worker asks the provider for more than was owed under
/// its lease.
#[derive(Default)]
pub struct ChargesWhatIsOwed {
    lines_read: usize,
    waiting: VecDeque<Confirmation>,
    keys_heard: BTreeSet<String>,
}

impl ChargesWhatIsOwed {
    /// Reads the workers' new confirmations of PaymentIntents from the trace, and queues them for
    /// [`Self::check`]. Skips the PaymentIntents that could no longer be paid in `before`, the
    /// provider's payments before these requests.
    pub fn listen(&mut self, world: &World, before: &Payments, methods: &Methods) -> Result<()> {
        let lines = world.record.lines_after(self.lines_read);
        self.lines_read += lines.len();
        for (at, line) in lines {
            let Some((intent, worker, key)) = confirmation_in(&line) else {
                continue;
            };
            if before
                .find(intent)
                .is_some_and(|payment| !payment.is_payable())
            {
                continue;
            }
            let path = format!("/v1/payment_intents/{intent}");
            let intent = world.provider.execute("GET", &path, "")?;
            let amount = intent["amount"].as_u64();
            let is_first = self.keys_heard.insert(key.to_owned());
            let method = line.split_once(" method=").filter(|_| is_first);
            self.waiting.push_back(Confirmation {
                block: method.and_then(|(_, method)| methods.block(method)),
                at,
                worker: worker.to_owned(),
                key: IdempotencyKey::parse(key)?,
                customer: text(&intent["customer"]).to_owned(),
                amount: amount.context("a PaymentIntent without an amount")?,
            });
        }
        Ok(())
    }

    /// Checks the queued confirmations that are at least [`RECORDS_READ_AFTER`] old. Each may ask
    /// for no more than was owed at some moment since its lease was granted. For a debt of the API,
    /// it must also name the stated customer. [`Block::check_use`] judges its payment method.
    /// Returns how many it has checked.
    pub fn check(&mut self, world: &World, debts: &[Debt]) -> Result<u64> {
        let mut judged = 0;
        let is_ready = |sent: &Confirmation| sent.at + RECORDS_READ_AFTER <= world.elapsed();
        while self.waiting.front().is_some_and(is_ready)
            && let Some(sent) = self.waiting.pop_front()
        {
            let invoice = sent.key.invoice.as_str();
            let debt = debts.iter().find(|debt| debt.id == invoice);
            let (granted, begun) = lease_and_begin(world, &sent).unwrap_or_default();
            let stated = world.records()[..begun]
                .iter()
                .rev()
                .find_map(|record| statement_in(record, invoice));
            let is_payer = stated.is_none_or(|statement| statement.customer == sent.customer);
            let debt = debt.filter(|debt| debt.way != Way::Api || is_payer);
            let owed = debt.map_or(0, |debt| {
                // The ledger also knows what was recorded between the grant and the begin.
                let in_ledger = debt.rest_after(&world.records()[..begun]);
                debt.chargeable_since(granted).min(in_ledger)
            });
            if sent.amount > owed {
                let what = format!(
                    "{} asks {} for {} at {:?}. At most {owed} was owed under its lease of {granted:?}",
                    sent.worker, sent.customer, sent.amount, sent.at
                );
                return Err(broken("charges_what_is_owed", Some(invoice), what));
            }
            if let Some(block) = &sent.block {
                block.check_use(invoice, granted, &world.records()[..begun])?;
            }
            judged += 1;
        }
        Ok(judged)
    }
}

/// The PaymentIntent, the sender and the ledger's key.
fn confirmation_in(line: &str) -> Option<(&str, &str, &str)> {
    let request = line.strip_prefix("provider hears POST /v1/payment_intents/")?;
    let (intent, rest) = request.split_once("/confirm from ")?;
    let (worker, key) = rest.split_once(" key=")?;
    Some((intent, worker, key.rsplit_once(':')?.0))
}

/// The grant of the sender's first lease under which it could send this key, and the number of
/// records before its BeginCharge. A stalled task may send while its worker has a newer lease.
fn lease_and_begin(world: &World, sent: &Confirmation) -> Option<(Duration, usize)> {
    let mut leases = BTreeMap::new();
    world
        .records()
        .iter()
        .enumerate()
        .find_map(|(before, seen)| {
            let record = &seen.record;
            match &record.what {
                AuditEvent::Acquired { holder, .. } if holder.as_str() == sent.worker => {
                    leases.insert(record.token, seen.not_before);
                    None
                }
                AuditEvent::Begun | AuditEvent::TakenOver
                    if record.key.as_ref() == Some(&sent.key) =>
                {
                    Some((*leases.get(&record.token)?, before))
                }
                _ => None,
            }
        })
}

/// A fact that was out of billingd's reach. None of them excuses a charge or a refund.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exemption {
    /// Without a `payments` query, a transfer of 80 has closed a row, and the customer has also
    /// paid 80 that the shop has not booked. The row looks as if that payment had closed it.
    HiddenTransfer,
    /// A restore of the database has lost billingd's result, so the row may be another debt under
    /// the same id. `reconcile` must name the invoice.
    LostResult,
    /// A restore of the ledger has lost that a customer got the secret of the invoice's object.
    LostSecret,
}

impl Exemption {
    pub const ALL: [Self; 3] = [Self::HiddenTransfer, Self::LostResult, Self::LostSecret];
}

/// Whether the entry `id` is another customer's payment, which counts only if an operator says so.
pub fn asks_about_payer(entries: &[v1::Entry], id: &str) -> bool {
    entries.iter().any(|entry| {
        entry.entry_id == id
            && entry.doubtful
            && entry.void_reason() == v1::VoidReason::OtherCustomer
    })
}

/// One debt as billingd shows it, beside the truth, after billingd has heard all that it can.
pub struct Ending<'a> {
    pub debt: &'a Debt,
    /// The customer's other debt.
    pub sibling: Option<&'a Debt>,
    pub truth: DebtSums,
    pub payments: &'a Payments,
    /// What billingd tells the operator. `None`: the ledger does not have the invoice.
    pub in_ledger: Option<v1::InvoiceBalance>,
    /// The open amount of its row. `None`: it is not from a table.
    pub row_open: Option<u64>,
    pub table: Option<&'a Table>,
    /// The payments and transfers that the row counts.
    pub in_row: BTreeSet<String>,
    /// The invoice's object, by the audit log.
    pub object: Option<&'a ObjectId>,
    /// A restore has lost records of the invoice.
    pub was_lost: bool,
    /// The id was cancelled before a statement said whose debt it is.
    pub was_cancelled_early: bool,
    /// The entries that were recorded after a job's lower amount became the newest statement.
    pub after_lowering: BTreeSet<String>,
    /// `reconcile` names its row.
    pub has_finding: bool,
    /// The objects that a ledger has known, also one that was lost.
    pub attached: &'a BTreeSet<String>,
    /// Every secret that a customer has got.
    pub forms: &'a [Form],
}

impl Ending<'_> {
    /// Checks that billingd advises no refund beyond the overpayment, and asks no question without
    /// a cause. No exemption applies.
    pub fn check_advice(&self) -> Result<()> {
        self.require("overpayment_in_review", self.refund_is_owed())?;
        self.require("questions_have_causes", self.question_has_cause())
    }

    /// Checks a debt after the workers have finished, before the operator helps. The advice must be
    /// right, a PAID invoice must be paid, and no PaymentIntent that a customer can reach may ask
    /// for more than is owed. An undisturbed debt must be paid and booked.
    pub fn check_settled(&self) -> Result<()> {
        self.check_advice()?;
        self.require("paid_means_paid", self.paid_means_paid())?;
        self.require("closed_is_not_payable", self.closed_is_not_payable())?;
        let is_done = self.status() == InvoiceStatus::Paid && self.row_open.unwrap_or(0) == 0;
        let wrong = self.debt.undisturbed && !is_done;
        self.require(
            "every_debt_ends",
            wrong.then(|| "it was undisturbed, and is not paid and booked".to_owned()),
        )
    }

    /// Checks a debt once the operator has answered every question: no payment form is still
    /// payable, every overpayment is refunded, and the status fits the true debt. Returns the
    /// exemptions that it needs to pass.
    pub fn check_end(&self) -> Result<Vec<Exemption>> {
        let mut needed = Vec::new();
        if self.secret_ends(None).is_some() {
            self.require(
                "secret_ends",
                self.secret_ends(self.object.filter(|_| self.was_lost)),
            )?;
            needed.push(Exemption::LostSecret);
        }
        let check_sums = |hidden| {
            self.require("overpayment_in_review", self.excess_is_refunded(hidden))?;
            self.require("every_debt_ends", self.every_debt_ends())
        };
        let lacks_result = self
            .table
            .is_some_and(|table| table.lost_results.contains(&self.debt.id));
        match check_sums(0) {
            Ok(()) => {}
            Err(_) if check_sums(self.hidden()).is_ok() => needed.push(Exemption::HiddenTransfer),
            Err(_) if lacks_result && self.has_finding => needed.push(Exemption::LostResult),
            Err(error) => return Err(error),
        }
        Ok(needed)
    }

    /// Fails with `property` if `wrong` names a fault.
    pub fn require(&self, property: &str, wrong: Option<String>) -> Result<()> {
        let Some(wrong) = wrong else { return Ok(()) };
        let status = self.status();
        let step = self.step();
        let truth = &self.truth;
        let due = self.balance().due_minor;
        let to_refund = self.balance().to_refund_minor;
        let case = (self.collection()).map(|collection| (collection.case(), collection.reason()));
        let step = step.map(|step| (step.kind(), &step.entry_id, step.amount_minor));
        let what = format!(
            "{wrong}: {status:?} with {due} due, {to_refund} to refund, the step {step:?} and the case {case:?}, and truly {truth:?}"
        );
        Err(broken(property, Some(&self.debt.id), what))
    }

    /// How billingd says the invoice gets paid.
    pub fn collection(&self) -> Option<&v1::Collection> {
        self.in_ledger.as_ref()?.collection.as_ref()
    }

    /// Why billingd says the invoice needs a person.
    pub fn person_reason(&self) -> Option<v1::PersonReason> {
        self.in_ledger.as_ref()?.person_reason()
    }

    /// The ledger's question about the invoice.
    pub fn step(&self) -> Option<&v1::NextStep> {
        self.in_ledger.as_ref()?.next_step.as_ref()
    }

    fn lists_payments(&self) -> bool {
        self.table.is_some_and(Table::lists_payments)
    }

    fn invoice(&self) -> Option<&v1::GetInvoiceResponse> {
        self.in_ledger.as_ref()?.invoice.as_ref()
    }

    fn balance(&self) -> v1::Balance {
        let balance = self
            .in_ledger
            .as_ref()
            .and_then(|state| state.balance.clone());
        balance.unwrap_or_default()
    }

    /// The invoice's status in the ledger. `Unspecified` if the ledger does not have it.
    pub fn status(&self) -> InvoiceStatus {
        (self.invoice()).map_or(InvoiceStatus::Unspecified, |invoice| invoice.status())
    }

    /// Reports a question to the operator that has no cause. Without this check, a program that
    /// asked about everything would pass, because it never takes wrong money.
    fn question_has_cause(&self) -> Option<String> {
        let step = self.step()?;
        let debt = self.debt;
        let id = &step.entry_id;
        let payment = self.payments.find(&step.entry_id);
        let has_loss = self.payments.of(&debt.id).any(|payment| payment.lost > 0);
        let is_outside = payment.map_or(debt.transfers.contains_key(id), |paid| !paid.ours);
        let has_cause = match step.kind() {
            NextStepKind::Refund => step.amount_minor > 0,
            NextStepKind::ListPayment => {
                // After a dispute, the shop may also have booked a payment of billingd by hand.
                let is_outside = has_loss || payment.is_none_or(|payment| !payment.ours);
                let is_listed = self.lists_payments() && self.in_row.contains(id);
                let is_unclear = (is_outside && !is_listed) || self.was_lost;
                debt.way == Way::Row && debt.net_amount_of(id, self.payments) > 0 && is_unclear
            }
            NextStepKind::CheckDispute => debt.way == Way::Row && has_loss,
            NextStepKind::SplitPayment | NextStepKind::TakeShare => debt.sibling.is_some(),
            NextStepKind::StateDebt => {
                // A job has lowered 80 to 50, and may have subtracted this deposit or credit note.
                let is_lowered = (debt.statements[..debt.accepted].iter())
                    .any(|earlier| earlier.amount > debt.statements[debt.accepted].amount);
                let may_be_subtracted = debt.way == Way::Api && is_lowered && is_outside;
                let is_late_credit =
                    debt.credit_notes.contains_key(id) && self.after_lowering.contains(id);
                self.was_lost
                    || debt.needs_call
                    || debt.way == Way::Row
                    || may_be_subtracted
                    || is_late_credit
            }
            // The ledger does not know the ids that the customer has had at the provider.
            NextStepKind::ConfirmOrStrike if asks_about_payer(&self.balance().entries, id) => {
                let has_new_id = (debt.payer.provider_customer.iter())
                    .any(|customer| customer.starts_with(NEW_CUSTOMER));
                is_outside && has_new_id && (debt.way != Way::Api || self.was_lost)
            }
            NextStepKind::ConfirmOrStrike => {
                // A credit note of 51 has waited for a debt that is then stated with 22.
                let credited: u64 = debt.credit_notes.values().sum();
                let is_too_large = debt.credit_notes.contains_key(id)
                    && debt
                        .statements
                        .iter()
                        .any(|statement| statement.amount < credited);
                self.was_lost || self.was_cancelled_early || is_too_large
            }
            NextStepKind::RecordLostEntries => self.was_lost,
            NextStepKind::CheckLostChange => {
                self.was_lost && payment.is_some_and(|payment| self.shows_lost_change(payment))
            }
            NextStepKind::KeepOrRefund => {
                is_outside && (self.truth.cancelled || debt.closed_with.is_some())
            }
            // Without an overpayment, real or typed, every refund was a gift.
            NextStepKind::ExplainRefund => {
                self.truth.refunded > 0 && (debt.overpaid_most > 0 || debt.had_mistake)
            }
            NextStepKind::AwaitDispute => {
                (self.payments.of(&debt.id)).any(|payment| payment.open_disputes.contains(id))
            }
            // A row also rises when the shop takes a booked payment out of it.
            NextStepKind::AcceptRise => {
                debt.way == Way::Row && (debt.fees > 0 || has_loss || debt.had_mistake)
            }
            NextStepKind::DecideVoidRow => debt.closed_with.is_some() && debt.sibling.is_some(),
            NextStepKind::AwaitVoidRow => self.sibling.is_some_and(|other| {
                other.closed_with.is_some() && other.id == step.other_invoice_id
            }),
            // No run has an upgrade.
            NextStepKind::AcceptNewRules => false,
            // Stripe can always say how an attempt has ended.
            _ => false,
        };
        (!has_cause).then(|| "nothing calls for this step".to_owned())
    }

    /// Whether this is billingd's payment for the debt, and is as the ledger's sign describes it.
    fn shows_lost_change(&self, payment: &Payment) -> bool {
        let in_ledger = self.in_ledger.as_ref();
        let sign = in_ledger.and_then(|state| state.journal.as_ref()?.lost_change.as_ref());
        let mut of_debt = self.payments.of(&self.debt.id);
        let fits = sign.is_some_and(|sign| match sign.kind() {
            LostChangeKind::Cancelled => payment.status == "canceled",
            LostChangeKind::Unpaid => payment.amount == sign.amount_minor.unsigned_abs(),
            LostChangeKind::DebitRefused => of_debt.any(|payment| payment.was_declined),
            LostChangeKind::Unsettled => true,
            _ => false,
        });
        fits && payment.ours && payment.invoice == self.debt.id
    }

    /// The sum of the transfers of [`Exemption::HiddenTransfer`].
    fn hidden(&self) -> u64 {
        let debt = self.debt;
        let is_paid = self.row_open == Some(0) && debt.closed_with.is_none();
        let is_hidden = |id| debt.booked.contains(id) && !debt.reported.contains(id);
        let hidden = debt
            .transfers
            .iter()
            .filter_map(|(id, sum)| is_hidden(id).then_some(sum));
        if is_paid && !self.lists_payments() {
            hidden.sum()
        } else {
            0
        }
    }

    /// Reports a refund that billingd advises beyond the overpayment, or on a PAID or CANCELLED
    /// invoice. After payments of 80 and 30 for a debt of 80, billingd may name 30 at most.
    fn refund_is_owed(&self) -> Option<String> {
        let given_back = self.truth.refunded.saturating_sub(self.debt.gifts);
        let most = (self.truth.paid).saturating_sub(self.truth.price_least + given_back);
        let about_excess = [
            NextStepKind::Refund,
            NextStepKind::KeepOrRefund,
            NextStepKind::AwaitDispute,
        ];
        let named = self
            .step()
            .filter(|step| about_excess.contains(&step.kind()))
            .map_or(0, |step| step.amount_minor)
            .max(self.balance().to_refund_minor);
        let is_final = [InvoiceStatus::Paid, InvoiceStatus::Cancelled].contains(&self.status());
        (named.unsigned_abs() > most || (named > 0 && is_final))
            .then(|| format!("a REVIEW may name {most} to refund"))
    }

    /// Reports an overpayment that was not refunded. Skips an invoice that the ledger does not
    /// have, such as a row that was closed before it was due.
    fn excess_is_refunded(&self, hidden: u64) -> Option<String> {
        let excess = self.truth.excess_over(self.truth.price + hidden);
        (self.in_ledger.is_some() && excess > 0)
            .then(|| format!("the customer must get {excess} back"))
    }

    fn paid_means_paid(&self) -> Option<String> {
        let is_short = self.truth.paid == 0 || self.truth.unpaid() > 0;
        (self.status() == InvoiceStatus::Paid && is_short).then(|| "it is not paid".to_owned())
    }

    /// Reports a PaymentIntent of billingd that can still be paid and asks for more than is owed. A
    /// closed invoice owes nothing. No customer can reach one that was neither attached nor
    /// confirmed.
    fn closed_is_not_payable(&self) -> Option<String> {
        let closed = [InvoiceStatus::Paid, InvoiceStatus::Cancelled];
        let owed = if closed.contains(&self.status()) {
            0
        } else {
            self.truth.unpaid_most()
        };
        let payable = self
            .payments
            .of(&self.debt.id)
            .filter(|payment| payment.ours)
            .find(|payment| {
                payment.amount > owed
                    && payment.is_payable()
                    && (payment.was_confirmed || self.attached.contains(&payment.id))
            })?;
        Some(format!("{} can still be paid", payable.id))
    }

    /// Reports a payment form that the customer can still pay, other than that of `except`.
    fn secret_ends(&self, except: Option<&ObjectId>) -> Option<String> {
        let except = except.map(ObjectId::as_str);
        let has_secret = |id: &str| {
            self.forms
                .iter()
                .any(|form| form.secret.object.as_str() == id)
        };
        let open = self
            .payments
            .of(&self.debt.id)
            .filter(|payment| payment.is_payable())
            .find(|payment| has_secret(&payment.id) && except != Some(&payment.id))?;
        Some(format!("the customer can still pay {}", open.id))
    }

    fn every_debt_ends(&self) -> Option<String> {
        let truth = &self.truth;
        let status = self.status();
        let payments = || self.payments.of(&self.debt.id);
        let wrong = match status {
            _ if self.step().is_some() => "its step does not help",
            InvoiceStatus::Paid if self.row_open > Some(0) && !self.has_finding => {
                "its row is open, and reconcile does not say so"
            }
            InvoiceStatus::Paid => return None,
            InvoiceStatus::Unspecified | InvoiceStatus::Cancelled if truth.unpaid() > 0 => {
                "no worker and no person will collect it"
            }
            InvoiceStatus::Unspecified | InvoiceStatus::Cancelled => {
                let is_closed = truth.cancelled || self.debt.closed_with.is_some();
                let by_us = payments().any(|payment| payment.ours && payment.paid() > 0);
                (by_us && !is_closed && truth.excess_refunded == 0)
                    .then_some("billingd has collected it")?
            }
            InvoiceStatus::Pending if self.person_reason().is_none() => "it has not ended",
            InvoiceStatus::Failed | InvoiceStatus::Pending
                if !(truth.unpaid().max(1)..=truth.unpaid_most())
                    .contains(&self.balance().due_minor.unsigned_abs()) =>
            {
                "another amount is owed"
            }
            // `collection.rs` checks the reason, and then has the invoice paid.
            InvoiceStatus::Failed | InvoiceStatus::Pending if self.person_reason().is_some() => {
                return None;
            }
            InvoiceStatus::Failed => {
                let has_reason = payments().any(|payment| payment.was_declined || payment.lost > 0)
                    || truth.excess_refunded > 0;
                (!has_reason).then_some("no payment was refused, and none has gone back")?
            }
            InvoiceStatus::Review => "it has no next step",
            InvoiceStatus::Pending
            | InvoiceStatus::Processing
            | InvoiceStatus::Charging
            | InvoiceStatus::InDoubt
            | InvoiceStatus::Waiting => "it has not ended",
        };
        Some(wrong.to_owned())
    }
}
