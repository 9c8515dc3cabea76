//! Records earlier payments of the invoice that the ledger may lack, before every attempt. They
//! come from another ledger on the same account, from the merchant's own programs, or from this
//! ledger before a restore. `payment_search.rs` finds them.
//!
//! With single-use payment objects (PaymentIntents), two ledgers that check at the same time cannot
//! both charge: each gate creates its object before it lists the payments, so the later one sees
//! the earlier object and cancels it. With idempotency keys alone both can charge, see
//! docs/stripe/reference/charges.md.
//!
//! A *job* is one charge under a lease. A *finding* is what the gate has learned about its attempt.
//! A *guest* pays without being a customer at the provider.

use std::time::Duration;

use billing_proto::v1;
use billing_types::{Bill, Charged, FencingToken, Finality, Money, ObjectId, rule};
use futures::FutureExt;
use futures::future::{join, try_join};

use super::doubtful_payments::PaymentStanding;
use super::entries::{FoundPayment, IgnoreReason, id_among};
use super::guards::is_guarded;
use super::invoice_matching::{PaymentTarget, payments_meant_for};
use super::lists::{NotListed, PaymentKind};
use super::payer_match::{PayerMatch, StatedPayer};
use super::payment_search::{merge_payments, or_unknown_customer};
use super::waits::{self, CUSTOMER_PRESENT_S};
use super::{ChargeJob, Finding, Gate};
use crate::obstacle::{Obstacle, ObstacleKind};
use crate::port::LedgerPort;
use crate::provider::{CallContext, Payment, PaymentState};
use crate::recorded::{debt, entries, struck_id};
use crate::transactions::{BooksError, ChargeState, ProviderCharge, ReturnKind};
use crate::webhooks::{EventError, try_later};

/// The gate repeats a search that ran during an object's creation if it began longer ago than this.
const SEARCH_AGE_MAX: Duration = Duration::from_secs(30);

/// What a search of one customer's payments has shown about an invoice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PayerPayments {
    /// The ledger lacked no payment, and none is running.
    Nothing,
    /// The ledger lacked a payment, and has it now.
    Recorded,
    /// This payment may still succeed.
    Running(ObjectId),
}

/// What the ledger has learned from another payment of the invoice.
pub(super) enum Learned {
    Nothing,
    Payment,
    /// Another customer has made the payment, so an operator must say whether it counts.
    Question,
    /// The ledger has learned nothing, because a person must first answer this question.
    Doubt(String),
}

impl Gate {
    /// Searches for the bill's payments by this customer of the provider, by a former payer or by a
    /// guest, and records the payments that the ledger lacks. Needs no lease. Returns `Nothing` at
    /// once if the gate does not check for earlier payments.
    ///
    /// Call it before the invoice gets another payer. For example, Ana has just paid 80 in the
    /// shop. A charge of Ben does not list her payment, and would take the 80 again.
    pub async fn record_payments_of(
        &self,
        ledger: &impl LedgerPort,
        bill: &Bill,
        customer: &str,
    ) -> Result<PayerPayments, EventError> {
        if !self.checks_earlier_payments() {
            return Ok(PayerPayments::Nothing);
        }
        let listed = self.payments_of(PaymentKind::Usual, customer, bill);
        let (listed, elsewhere) =
            join(listed, self.find_payments_elsewhere(ledger, bill, customer)).await;
        let payments = merge_payments(ledger, or_unknown_customer(listed), elsewhere).await;
        let mut payments = payments.map_err(try_later)?;
        // The next charge asks a person about an older one.
        payments.retain(|payment| payment.created >= self.search_from(bill));
        self.record_payments_meant_for(ledger, bill, Some(customer), payments)
            .await
    }

    /// Records those of a customer's payments that may be for the bill, each on its own invoice.
    /// Returns `Running` if one of them may still succeed. `customer` is the provider's id of the
    /// bill's customer.
    async fn record_payments_meant_for(
        &self,
        ledger: &impl LedgerPort,
        bill: &Bill,
        customer: Option<&str>,
        mut payments: Vec<Payment>,
    ) -> Result<PayerPayments, EventError> {
        payments.retain(|payment| match payment.state {
            PaymentState::Charged(_) | PaymentState::Processing | PaymentState::AwaitsTransfer => {
                true
            }
            // Do not wait for billingd's own object: a correction of the invoice cancels it.
            PaymentState::AwaitsCustomer => !payment.by_billingd && self.is_recent(payment),
            PaymentState::Confirmable | PaymentState::Ended => false,
        });
        let mut seen = PayerPayments::Nothing;
        let mut running = None;
        for (payment, mut target) in payments_meant_for(ledger, bill, &payments).await? {
            let PaymentState::Charged(charged) = &payment.state else {
                if self.is_running(&payment).await {
                    running = Some(payment.id);
                }
                continue;
            };
            let found = self.look_up_payment(payment.id.as_str()).await;
            let Some(found) = found.map_err(try_later)? else {
                continue; // An authorization that was released.
            };
            let payer = self.compare_with_bill(&found, &target.recorded, bill, customer);
            target.payer = payer.await.map_err(try_later)?;
            let ignored = self.record_as(ledger, FencingToken::NONE, &target, &found);
            match ignored.await? {
                None => seen = PayerPayments::Recorded,
                Some(
                    IgnoreReason::Known
                    | IgnoreReason::Struck
                    | IgnoreReason::OtherDebt
                    | IgnoreReason::LeftToPerson,
                ) => {}
                Some(IgnoreReason::Pending) => running = Some(payment.id),
                Some(ignored) => return Err(try_later(not_recorded(charged, ignored.why()))),
            }
        }
        Ok(running.map_or(seen, PayerPayments::Running))
    }

    /// Compares the customer of a payment with the payers of `recorded`, and with the customer whom
    /// the gate charges for the bill.
    async fn compare_with_bill(
        &self,
        found: &FoundPayment,
        recorded: &v1::InvoiceBalance,
        bill: &Bill,
        provider_id: Option<&str>,
    ) -> Result<PayerMatch, BooksError> {
        let stated = StatedPayer {
            customer: bill.customer.as_str(),
            provider_id,
        };
        self.compare_payer(&found.charge, &found.paid_by, recorded, Some(stated))
            .await
    }

    /// Whether the customer may still be at the payment's 3-D Secure page.
    fn is_recent(&self, payment: &Payment) -> bool {
        self.age_s(payment.created) < CUSTOMER_PRESENT_S
    }

    /// Whether the payment may still succeed without a further request from a gate.
    async fn is_running(&self, payment: &Payment) -> bool {
        match payment.state {
            PaymentState::Processing => true,
            PaymentState::AwaitsCustomer => self.is_recent(payment),
            // The gate cannot cancel another program's payment, so its transfer may come at any time.
            PaymentState::AwaitsTransfer if !payment.by_billingd => true,
            PaymentState::AwaitsTransfer => {
                self.is_transfer_awaited(&payment.id, payment.created).await
            }
            PaymentState::Charged(_) | PaymentState::Confirmable | PaymentState::Ended => false,
        }
    }

    /// Returns the customer whose payments the gate must check before this charge. None: the check
    /// is off, or the payer has no customer at the provider, as with a test card.
    pub(super) fn customer_to_check<'a, L>(&self, job: &ChargeJob<'a, L>) -> Option<&'a str> {
        job.customer
            .filter(|_| self.checks_earlier_payments() && rule!(EarlierPaymentsChecked))
    }

    /// Awaits `creation` of the attempt's object, and meanwhile searches for other payments.
    /// Returns the object, and the result that `check_no_other_payment` would give.
    ///
    /// Only the list of the customer's objects waits for the creation, so that two ledgers see each
    /// other's objects.
    pub(super) async fn create_and_check(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        creation: impl Future<Output = Result<ObjectId, Finding>>,
    ) -> Result<(ObjectId, Result<(), Finding>), Finding> {
        let creation = Box::pin(creation);
        let Some(customer) = self.customer_to_check(job) else {
            let ours = creation.await?;
            let checked = self.check_guards(job, Some(&ours), Vec::new()).await;
            return Ok((ours, checked));
        };
        let fresh_until = self.env.clock.boottime() + SEARCH_AGE_MAX;
        let create_then_list = async {
            let ours = creation.await?;
            let listed = self.payments_of(PaymentKind::Usual, customer, job.bill);
            Ok::<_, Finding>((ours, listed.await))
        };
        let elsewhere = self.find_payments_elsewhere(job.ledger, job.bill, customer);
        let ((ours, listed), elsewhere) = try_join(create_then_list, elsewhere.map(Ok)).await?;
        let checked = match merge_payments(job.ledger, listed, elsewhere).await {
            Ok(_) if self.env.clock.boottime() > fresh_until => {
                self.check_no_other_payment(job, Some(&ours)).await
            }
            payments => Box::pin(self.check_payments(job, Some(&ours), payments)).await,
        };
        Ok((ours, checked))
    }

    /// Searches for the invoice's other payments and records them. Fails if that changes the amount
    /// due, if one of them may still succeed, or if the search fails. The error is the finding to
    /// report. Then runs `check_guards`, and only that if the search is off or the payer has no
    /// customer at the provider.
    ///
    /// `ours` is this attempt's object. If there is one, the gate also cancels the invoice's other
    /// unconfirmed objects that billingd has created.
    pub(super) async fn check_no_other_payment(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        ours: Option<&ObjectId>,
    ) -> Result<(), Finding> {
        let Some(customer) = self.customer_to_check(job) else {
            return self.check_guards(job, ours, Vec::new()).await;
        };
        let listed = self.payments_of(PaymentKind::Usual, customer, job.bill);
        let (listed, elsewhere) = if ours.is_none() && self.config.profile.single_use_object {
            // The other searches follow later, during the creation of the object.
            (listed.await, Ok(Vec::new()))
        } else {
            join(
                listed,
                self.find_payments_elsewhere(job.ledger, job.bill, customer),
            )
            .await
        };
        let payments = merge_payments(job.ledger, listed, elsewhere).await;
        Box::pin(self.check_payments(job, ours, payments)).await
    }

    /// Does the work of `check_no_other_payment` for payments that the caller has found.
    async fn check_payments(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        ours: Option<&ObjectId>,
        payments: Result<Vec<Payment>, NotListed>,
    ) -> Result<(), Finding> {
        let listed = payments.map_err(|why| match why {
            NotListed::Blocked(obstacle) => self.held_back(job, obstacle),
            NotListed::Refused(refusal) => Finding::Refused(refusal, self.finality_held_back(job)),
            NotListed::Unreadable(why) => self.try_later(job, why),
            NotListed::Ledger(failure) => self.unreadable(job, failure.to_string()),
        })?;
        let (unnamed, listed): (Vec<_>, _) = listed.into_iter().partition(Payment::is_unnamed);
        let (listed, under_other_id) = self.split_off_same_money(job.bill, ours, listed);
        let names_bill = |payment: &Payment| payment.invoice == job.bill.invoice.as_str();
        let (mut others, for_several): (Vec<_>, _) = listed.into_iter().partition(names_bill);
        others.retain(|payment| Some(&payment.id) != ours);
        others.sort_by_key(|payment| payment.created);
        // A payment that has succeeded is recorded even if another one is still running.
        let mut new = None;
        let mut is_asked = false;
        let mut doubt = None;
        let mut shown = Vec::new();
        for other in &others {
            if let PaymentState::Charged(charged) = &other.state {
                match self.record_other(job, charged, &mut shown).await? {
                    Learned::Nothing => {}
                    Learned::Payment => new = Some(charged.clone()),
                    Learned::Question => is_asked = true,
                    Learned::Doubt(question) => doubt = Some(question),
                }
            }
        }
        if new.is_some() || is_asked {
            self.check_still_due(job, new).await?;
        }
        if !for_several.is_empty() {
            match self
                .record_payments_meant_for(job.ledger, job.bill, job.customer, for_several.clone())
                .await
            {
                Ok(PayerPayments::Running(id)) => {
                    return Err(self.other_payment_processing(job, &id));
                }
                // The ledger withdraws this attempt if an operator must review a payment.
                Ok(PayerPayments::Nothing | PayerPayments::Recorded) => {
                    self.check_still_due(job, None).await?
                }
                Err(error) => return Err(self.unreadable(job, error.reason())),
            }
            Box::pin(self.check_texts(job, &for_several)).await?;
        }
        for other in others.into_iter().chain(under_other_id) {
            match other.state {
                _ if !names_bill(&other) && self.is_stopped_by(job.bill, &other) => {
                    return Err(self.unassigned(job, &other));
                }
                PaymentState::Ended | PaymentState::Charged(_) => {}
                PaymentState::Processing => {
                    return Err(self.other_payment_processing(job, &other.id));
                }
                PaymentState::AwaitsCustomer if self.is_recent(&other) => {
                    let why = format!(
                        "the customer is authenticating {}, another payment of this invoice",
                        other.id
                    );
                    return Err(self.put_off(job, ObstacleKind::OtherPaymentRunning, why));
                }
                PaymentState::AwaitsTransfer if self.is_running(&other).await => {
                    return Err(self.other_payment_processing(job, &other.id));
                }
                PaymentState::Confirmable
                | PaymentState::AwaitsCustomer
                | PaymentState::AwaitsTransfer => {
                    // Another program's payment stays as it is. It may never be confirmed.
                    if other.by_billingd && ours.is_some() && rule!(OtherLedgersObjectCancelled) {
                        self.cancel_other_payment(job, &other, &mut shown).await?;
                    }
                }
            }
        }
        if let Some(question) = doubt
            && is_guarded(job, &self.read_balance(job).await?)
        {
            return Err(Box::pin(self.ask_about_payment(job, question)).await);
        }
        self.check_guards(job, ours, shown).await?;
        Box::pin(self.check_unnamed_payments(job, unnamed)).await
    }

    /// Records another payment of the invoice with its refunds and disputes, and adds it to `shown`
    /// unless another customer may have made it. Fails if the gate must not charge now.
    pub(super) async fn record_other(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        charged: &Charged,
        shown: &mut Vec<FoundPayment>,
    ) -> Result<Learned, Finding> {
        let invoice = &job.bill.invoice;
        let id = &charged.reference;
        let found = match self.look_up_payment(id.as_str()).await {
            Ok(Some(found)) => found,
            Ok(None) => return Ok(Learned::Nothing), // An authorization that was released.
            Err(error) => {
                return Err(self.unreadable(job, format!("{id} of this invoice: {error}")));
            }
        };
        let charge = &found.charge;
        if charge.state == ChargeState::Pending {
            return Err(self.other_payment_processing(job, &charge.id));
        }
        if charge.state == ChargeState::Refunded && !rule!(RefundedPaymentCounts) {
            return Ok(Learned::Nothing);
        }
        let recorded = job
            .ledger
            .balance(invoice)
            .await
            .map_err(|failure| self.unreadable(job, failure.to_string()))?;
        let payer = self
            .compare_with_bill(&found, &recorded, job.bill, job.customer)
            .await
            .map_err(|error| self.unreadable(job, error.to_string()))?;
        if payer == PayerMatch::NamesOtherCustomer {
            let reported = self.report_other_debt(job.ledger, invoice, &recorded, charge);
            let reported = reported.await;
            reported.map_err(|failure| self.unreadable(job, failure.to_string()))?;
            return Ok(Learned::Nothing);
        }
        if !payer.is_in_doubt() {
            match Box::pin(self.standing_of(job, &recorded, &found)).await? {
                PaymentStanding::Counts => shown.push(found.clone()),
                PaymentStanding::InQuestion(question) => return Ok(Learned::Doubt(question)),
                PaymentStanding::Dismissed => return Ok(Learned::Nothing),
            }
        }
        if self.is_struck(job, &recorded, &found).await? {
            if self.counts_again(job, &recorded, &found).await? {
                return Ok(Learned::Payment);
            }
            // An operator may strike (void) an outside payment because the merchant's SQL table
            // counts it already.
            let by_table = !recorded.source.is_empty()
                && charge.state == ChargeState::Succeeded
                && entries(&recorded)
                    .any(|entry| charge.has_reference(&entry.entry_id) && !entry.own);
            let is_returned = found.is_returned_by(&[ReturnKind::Refund, ReturnKind::Dispute]);
            return if by_table || is_returned || payer.is_in_doubt() {
                Ok(Learned::Nothing)
            } else {
                // The merchant still has the money, so an operator must review it again.
                Err(Finding::ChargedEarlier(charged.clone()))
            };
        }
        let needs_operator = |why| self.put_off(job, ObstacleKind::OtherPaymentUnrecorded, why);
        if is_understated(&recorded, charge) {
            let paid = Money::new(charge.amount_minor, charge.currency);
            let why = format!(
                "{id} has paid {paid}, but an operator has recorded less: record the difference under another reference"
            );
            return Err(needs_operator(why));
        }
        let token = job.lease.token();
        let target = PaymentTarget {
            payer,
            ..PaymentTarget::new(invoice, recorded, invoice.as_str())
        };
        let ignored = self.record_as(job.ledger, token, &target, &found);
        match ignored.await {
            Ok(None) if target.payer.is_in_doubt() => Ok(Learned::Question),
            Ok(None) => {
                tracing::warn!(%invoice, reference = %id, "recorded another payment of the invoice");
                Ok(Learned::Payment)
            }
            Ok(Some(IgnoreReason::Known | IgnoreReason::Struck | IgnoreReason::OtherCustomer)) => {
                Ok(Learned::Nothing)
            }
            Ok(Some(IgnoreReason::Pending)) => Err(self.other_payment_processing(job, &charge.id)),
            Ok(Some(ignored)) => Err(needs_operator(not_recorded(charged, ignored.why()))),
            Err(EventError::Unusable(why)) => Err(needs_operator(not_recorded(charged, &why))),
            // The payment may be recorded without its dispute. The attempt stays open, so that the
            // next holder completes the balance before the ledger decides the status.
            Err(error) => Err(Finding::Unclear(not_recorded(charged, &error.reason()))),
        }
    }

    /// Records the refunds and disputes of a struck payment, and returns whether it counts again.
    /// It does if the bank had taken all of it, and the merchant has won since.
    async fn counts_again(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        recorded: &v1::InvoiceBalance,
        found: &FoundPayment,
    ) -> Result<bool, Finding> {
        let invoice = &job.bill.invoice;
        let target = PaymentTarget::new(invoice, recorded.clone(), invoice.as_str());
        let ignored = self.record_as(job.ledger, job.lease.token(), &target, found);
        match ignored.await {
            Ok(None) => {}
            Ok(Some(_)) => return Ok(false),
            Err(error) => return Err(self.unreadable(job, error.reason())),
        }
        let changed = job.ledger.balance(invoice).await;
        let changed = changed.map_err(|failure| self.unreadable(job, failure.to_string()))?;
        Ok(!self.is_struck(job, &changed, found).await?)
    }

    /// Returns the finding for a payment under another id that may have paid the bill.
    fn unassigned<L>(&self, job: &ChargeJob<'_, L>, payment: &Payment) -> Finding {
        let why = self.why_stopped_by(job.bill, payment);
        self.put_off(job, ObstacleKind::PaymentUnassigned, why)
    }

    pub(super) fn unreadable<L>(&self, job: &ChargeJob<'_, L>, why: String) -> Finding {
        self.try_later(job, format!("cannot check another payment: {why}"))
    }

    /// Whether the ledger has struck (voided) the payment, and counts it neither under the id of
    /// its charge nor under that of its object.
    async fn is_struck(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        recorded: &v1::InvoiceBalance,
        FoundPayment { charge, .. }: &FoundPayment,
    ) -> Result<bool, Finding> {
        if let Some(read) = &recorded.invoice {
            return Ok(id_among(&read.charge_references, charge).is_none()
                && struck_id(recorded, charge).is_some());
        }
        for id in charge.object.iter().chain([&charge.id]) {
            let struck = job.ledger.is_struck(&job.bill.invoice, id).await;
            if struck.map_err(|failure| self.unreadable(job, failure.to_string()))? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Cancels another unconfirmed object of the invoice, or records its payment if that has just
    /// succeeded. Fails if the object may still be paid.
    async fn cancel_other_payment(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        payment: &Payment,
        shown: &mut Vec<FoundPayment>,
    ) -> Result<(), Finding> {
        let other = &payment.id;
        // The other object may have another amount.
        match self.cancel(other, CallContext::NO_CHARGE).await {
            Finding::Cancelled(_) => Ok(()),
            Finding::Charged(_) if payment.invoice != job.bill.invoice.as_str() => {
                Err(self.unassigned(job, payment))
            }
            Finding::Charged(charged) => match self.record_other(job, &charged, shown).await? {
                Learned::Nothing => Ok(()),
                Learned::Payment => self.check_still_due(job, Some(charged)).await,
                Learned::Question => self.check_still_due(job, None).await,
                Learned::Doubt(question) => Err(self.ask_about_payment(job, question).await),
            },
            Finding::Processing => Err(self.other_payment_processing(job, other)),
            Finding::NotHandled(obstacle, _) => Err(self.held_back(job, obstacle)),
            // The next attempt lists it again.
            finding => {
                let why = format!(
                    "{other}, another payment of this invoice, could not be cancelled: {finding:?}"
                );
                Err(self.try_later(job, why))
            }
        }
    }

    /// Returns a finding that makes the invoice wait for the payment `other`. That uses up no
    /// attempt, because a bank debit takes days.
    pub(super) fn other_payment_processing<L>(
        &self,
        job: &ChargeJob<'_, L>,
        other: &ObjectId,
    ) -> Finding {
        let why = format!("{other}, another payment of this invoice, is being processed");
        let kind = ObstacleKind::OtherPaymentRunning;
        self.held_back(job, Obstacle::new(kind, why, self.pending_wait(job.bill)))
    }

    /// Returns a finding that puts the charge off because a check has failed for this reason.
    pub(super) fn try_later<L>(&self, job: &ChargeJob<'_, L>, why: String) -> Finding {
        let wait = waits::after_outage_max(job.attempt);
        self.held_back(job, Obstacle::new(ObstacleKind::CheckFailed, why, wait))
    }

    /// Returns a finding that puts the charge off for this reason, without using up an attempt.
    fn put_off<L>(&self, job: &ChargeJob<'_, L>, kind: ObstacleKind, why: String) -> Finding {
        let wait = waits::after_uncounted(job.attempt);
        self.held_back(job, Obstacle::new(kind, why, wait))
    }

    /// Returns the finding for a charge that the gate puts off. `obstacle` has the reason and the
    /// wait.
    pub(super) fn held_back<L>(&self, job: &ChargeJob<'_, L>, obstacle: Obstacle) -> Finding {
        Finding::NotHandled(obstacle, self.finality_held_back(job))
    }

    /// Returns the proof of "not charged" for a charge that the gate puts off. An attempt that
    /// another gate may have confirmed gets none and stays open, because ending it here would lose
    /// its decline.
    fn finality_held_back<L>(&self, job: &ChargeJob<'_, L>) -> Finality {
        if job.attempt.taken_over && job.attempt.object.is_some() {
            Finality::None
        } else {
            self.finality_unsent(job)
        }
    }
}

/// Whether an operator has recorded this payment by hand with less than it has paid.
///
/// For example, the shop has taken 80, and an operator has recorded that payment's id with 30. The
/// ledger then shows 50 as due, which the gate must not charge.
fn is_understated(recorded: &v1::InvoiceBalance, charge: &ProviderCharge) -> bool {
    let by_hand = || {
        entries(recorded).filter(|entry| entry.kind() == v1::EntryKind::Transfer && !entry.struck)
    };
    let sum: u64 = by_hand()
        .map(|entry| entry.amount_minor.unsigned_abs())
        .sum();
    by_hand().any(|entry| charge.has_reference(&entry.entry_id) && entry.split_from.is_empty())
        && debt(recorded).is_some_and(|debt| debt.currency == charge.currency.as_str())
        && sum < charge.amount_minor.saturating_sub(charge.refunded_minor)
}

pub(super) fn not_recorded(other: &Charged, why: &str) -> String {
    let id = &other.reference;
    format!("{id}, another payment of this invoice, could not be recorded: {why}")
}
