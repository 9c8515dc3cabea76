//! Looks for payments of the invoice that the ledger may lack, and records them: those of another
//! ledger on the same account, of the shop, or of this ledger before a restore. Runs before every
//! attempt. Reads the provider's list of the customer's payments, which never lags. A search adds
//! the payments of guests and of former customers.
//!
//! With single-use objects, two ledgers that check at the same time cannot both charge: each gate
//! creates its object before it lists the payments, so the later one sees the earlier object and
//! cancels it. With keys alone both can charge, see docs/guarantees.md.

use std::slice;
use std::time::Duration;

use billing_core::{Bill, Charged, FencingToken, Finality, InvoiceId, ObjectId, rule};
use billing_proto::v1;

use super::entries::{FoundPayment, Ignored, id_among};
use super::several::{Target, meant_for};
use super::waits::{self, CUSTOMER_PRESENT_S};
use super::{ChargeJob, Finding, Gate};
use crate::books::{ChargeState, ReturnKind};
use crate::obstacle::{Obstacle, ObstacleKind};
use crate::port::{HeldLease, LedgerPort};
use crate::provider::{
    CallContext, Payment, PaymentState, PaymentsQuery, ProviderAnswer, Refusal, RetryAdvice,
    SafeCall,
};
use crate::recorded::entries;
use crate::webhooks::{EventError, try_later};

/// How long before the due date to look. An invoice without a due date is due when it is submitted,
/// and another ledger may have charged it long before.
const LOOK_BACK_S: u64 = 366 * 86_400;
/// Payments of one listing. A customer with more is only charged with --skip-earlier-payments.
const PAYMENTS_MAX: usize = 20_000;
/// Stripe's largest page first. The next size follows a page that could not be read, because it
/// may have exceeded `ANSWER_BYTES_MAX`.
const PAGE_SIZES: [u32; 3] = [100, 25, 5];

/// What a look at one customer's payments has shown about an invoice.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PayerPayments {
    /// The ledger lacked no payment, and none is running.
    Nothing,
    /// The ledger lacked a payment, and has it now.
    Recorded,
    /// This payment may still succeed.
    Running(ObjectId),
}

/// Why the gate has no list of a customer's payments.
#[derive(Debug, thiserror::Error)]
enum NotListed {
    #[error("this provider cannot list payments")]
    Unsupported,
    #[error("{}", .0.why)]
    Hindered(Obstacle),
    #[error("the provider refuses to list payments: {}", .0.code)]
    Refused(Refusal),
    #[error("{0}")]
    Unreadable(String),
}

impl Gate {
    /// Records what this customer of the provider or a guest has paid for the bill. Needs no lease.
    ///
    /// Call it before the invoice gets another payer. If Ana has just paid 80 in the shop, a charge
    /// of Ben does not list her payment, and would take the 80 again.
    pub async fn record_payments_of(
        &self,
        ledger: &impl LedgerPort,
        bill: &Bill,
        customer: &str,
    ) -> Result<PayerPayments, EventError> {
        if !self.config.look_for_earlier_payments {
            return Ok(PayerPayments::Nothing);
        }
        let mut payments = match self.payments_of(customer, bill).await {
            Err(NotListed::Unsupported) => return Ok(PayerPayments::Nothing),
            // The provider does not know the customer.
            Err(NotListed::Refused(it)) if it.retry == RetryAdvice::CorrectPayer => Vec::new(),
            listed => listed.map_err(try_later)?,
        };
        self.add_found(bill, &mut payments)
            .await
            .map_err(try_later)?;
        self.record_meant(ledger, bill, payments).await
    }

    /// Records those of a customer's payments that may be for the bill, each on its own invoice.
    async fn record_meant(
        &self,
        ledger: &impl LedgerPort,
        bill: &Bill,
        mut payments: Vec<Payment>,
    ) -> Result<PayerPayments, EventError> {
        payments.retain(|payment| match payment.state {
            PaymentState::Charged(_) | PaymentState::Processing => true,
            // A correction of the invoice closes billingd's own object.
            PaymentState::AwaitsCustomer => !payment.by_billingd && self.is_recent(payment),
            PaymentState::Confirmable | PaymentState::Ended => false,
        });
        let (mut seen, mut running) = (PayerPayments::Nothing, None);
        for (payment, target) in meant_for(ledger, bill, &payments).await? {
            let PaymentState::Charged(charged) = &payment.state else {
                running = Some(payment.id);
                continue;
            };
            let found = self.look_up_payment(payment.id.as_str()).await;
            let Some(FoundPayment { charge, returns }) = found.map_err(try_later)? else {
                continue; // An authorization that was released.
            };
            let ignored = self.record_as(ledger, FencingToken::NONE, &target, &charge, &returns);
            match ignored.await? {
                None => seen = PayerPayments::Recorded,
                Some(Ignored::Known | Ignored::Struck) => {}
                Some(Ignored::Pending) => running = Some(payment.id),
                Some(ignored) => return Err(try_later(not_recorded(charged, ignored.why()))),
            }
        }
        Ok(running.map_or(seen, PayerPayments::Running))
    }

    /// Whether the customer may still be at the payment's 3-D Secure page.
    fn is_recent(&self, payment: &Payment) -> bool {
        (self.env.clock.wall_ms() / 1_000).saturating_sub(payment.created) < CUSTOMER_PRESENT_S
    }

    /// The Unix second from which payments of the bill are looked for.
    fn look_from(&self, bill: &Bill) -> u64 {
        (self.env.clock.wall_ms().min(bill.due_at.0) / 1_000).saturating_sub(LOOK_BACK_S)
    }

    /// Records the invoice's other payments. Fails if that changes what is due, or if one is being
    /// processed. `ours` is this attempt's object. With one, cancels the invoice's other
    /// unconfirmed objects if billingd created them.
    pub(super) async fn check_no_other_payment<L: LedgerPort, H: HeldLease>(
        &self,
        job: &ChargeJob<'_, L, H>,
        ours: Option<&ObjectId>,
    ) -> Result<(), Finding> {
        // The provider lists payments by customer. Only test cards are charged without one.
        let Some(customer) = job
            .customer
            .filter(|_| self.config.look_for_earlier_payments)
            .filter(|_| rule!(EarlierPaymentsChecked))
        else {
            return Ok(());
        };
        let not_listed = |why| match why {
            NotListed::Hindered(obstacle) => self.held_back(job, obstacle),
            NotListed::Refused(refusal) => Finding::Refused(refusal, self.finality_held_back(job)),
            NotListed::Unsupported | NotListed::Unreadable(_) => {
                self.try_later(job, why.to_string())
            }
        };
        let listed = match self.payments_of(customer, job.bill).await {
            Err(NotListed::Unsupported) => return Ok(()),
            listed => listed.map_err(not_listed)?,
        };
        let names_bill = |payment: &Payment| payment.invoice == job.bill.invoice.as_str();
        let (mut others, for_several): (Vec<_>, _) = listed.into_iter().partition(names_bill);
        // The check that follows the creation of the object searches, too.
        if ours.is_some() || !self.config.profile.single_use_object {
            self.add_found(job.bill, &mut others)
                .await
                .map_err(not_listed)?;
        }
        others.retain(|payment| Some(&payment.id) != ours);
        others.sort_by_key(|payment| payment.created);
        // A payment that has succeeded is recorded even if another one is still running.
        let mut new = None;
        for other in &others {
            if let PaymentState::Charged(charged) = &other.state
                && self.record_other(job, charged).await?
            {
                new = Some(charged.clone());
            }
        }
        if new.is_some() {
            self.check_still_due(job, new).await?;
        }
        if !for_several.is_empty() {
            match self.record_meant(job.ledger, job.bill, for_several).await {
                Ok(PayerPayments::Running(id)) => {
                    return Err(self.other_payment_processing(job, &id));
                }
                // The ledger withdraws this attempt if it asks an operator about a payment.
                Ok(PayerPayments::Nothing | PayerPayments::Recorded) => {
                    self.check_still_due(job, None).await?
                }
                Err(error) => return Err(self.unreadable(job, error.reason())),
            }
        }
        for other in others {
            match other.state {
                PaymentState::Ended | PaymentState::Charged(_) => {}
                PaymentState::Processing => {
                    return Err(self.other_payment_processing(job, &other.id));
                }
                PaymentState::AwaitsCustomer if self.is_recent(&other) => {
                    let why = format!(
                        "the customer is authenticating {}, another payment of this invoice",
                        other.id
                    );
                    return Err(self.try_later(job, why));
                }
                PaymentState::Confirmable | PaymentState::AwaitsCustomer => {
                    // Another program's payment stays as it is. It may never be confirmed.
                    if other.by_billingd && ours.is_some() && rule!(OtherLedgersObjectCancelled) {
                        self.cancel_other_payment(job, &other.id).await?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Records the payment with its refunds and disputes. False: the ledger had all of it.
    async fn record_other<L: LedgerPort, H: HeldLease>(
        &self,
        job: &ChargeJob<'_, L, H>,
        charged: &Charged,
    ) -> Result<bool, Finding> {
        let (invoice, id) = (&job.bill.invoice, &charged.reference);
        let found = match self.look_up_payment(id.as_str()).await {
            Ok(Some(found)) => found,
            Ok(None) => return Ok(false), // An authorization that was released.
            Err(error) => {
                return Err(self.unreadable(job, format!("{id} of this invoice: {error}")));
            }
        };
        let FoundPayment { charge, returns } = &found;
        if charge.state == ChargeState::Pending {
            return Err(self.other_payment_processing(job, &charge.id));
        }
        if charge.state == ChargeState::Refunded && !rule!(RefundedPaymentCounts) {
            return Ok(false);
        }
        let recorded = job.ledger.balance(invoice).await;
        let recorded = recorded.map_err(|failure| self.unreadable(job, failure.to_string()))?;
        if self.is_struck(job, &recorded, &found).await? {
            // An operator may strike an outside payment because the table counts it already.
            let by_table = !recorded.source.is_empty()
                && charge.state == ChargeState::Succeeded
                && entries(&recorded)
                    .any(|entry| charge.has_reference(&entry.entry_id) && !entry.own);
            return match by_table
                || found.is_returned_by(&[ReturnKind::Refund, ReturnKind::Dispute])
            {
                true => Ok(false),
                // The merchant still has the money, so an operator must look again.
                false => Err(Finding::ChargedEarlier(charged.clone())),
            };
        }
        if recorded.balance.is_none() {
            return match found.is_returned_by(&[ReturnKind::Dispute]) {
                true => Ok(false),
                false => Err(Finding::ChargedEarlier(charged.clone())),
            };
        }
        let token = job.lease.token();
        let target = Target::new(invoice, recorded, invoice.as_str());
        let ignored = self.record_as(job.ledger, token, &target, charge, returns);
        match ignored.await {
            Ok(None) => {
                tracing::warn!(%invoice, reference = %id, "recorded another payment of the invoice");
                Ok(true)
            }
            Ok(Some(Ignored::Known | Ignored::Struck)) => Ok(false),
            Ok(Some(ignored)) => Err(self.try_later(job, not_recorded(charged, ignored.why()))),
            Err(EventError::Unusable(why)) => Err(self.try_later(job, not_recorded(charged, &why))),
            // The payment may be recorded without its dispute. The attempt stays open, so that the
            // next holder completes the balance before the ledger decides the status.
            Err(error) => Err(Finding::Unclear(not_recorded(charged, &error.reason()))),
        }
    }

    fn unreadable<L, H>(&self, job: &ChargeJob<'_, L, H>, why: String) -> Finding {
        self.try_later(job, format!("cannot check another payment: {why}"))
    }

    /// Whether the ledger has struck the payment, and counts it under neither of its ids.
    async fn is_struck<L: LedgerPort, H: HeldLease>(
        &self,
        job: &ChargeJob<'_, L, H>,
        recorded: &v1::InvoiceBalance,
        FoundPayment { charge, .. }: &FoundPayment,
    ) -> Result<bool, Finding> {
        if let Some(read) = &recorded.invoice {
            return Ok(id_among(&read.charge_references, charge).is_none()
                && id_among(&read.struck_references, charge).is_some());
        }
        for id in charge.object.iter().chain([&charge.id]) {
            let struck = job.ledger.is_struck(&job.bill.invoice, id).await;
            if struck.map_err(|failure| self.unreadable(job, failure.to_string()))? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn cancel_other_payment<L: LedgerPort, H: HeldLease>(
        &self,
        job: &ChargeJob<'_, L, H>,
        other: &ObjectId,
    ) -> Result<(), Finding> {
        // The other object may have another amount.
        match self.cancel(other, CallContext::NO_CHARGE).await {
            Finding::Cancelled(_) => Ok(()),
            Finding::Charged(charged) => match self.record_other(job, &charged).await? {
                true => self.check_still_due(job, Some(charged)).await,
                false => Ok(()),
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

    /// Waits without using up an attempt, because a bank debit takes days.
    fn other_payment_processing<L, H>(
        &self,
        job: &ChargeJob<'_, L, H>,
        other: &ObjectId,
    ) -> Finding {
        let why = format!("{other}, another payment of this invoice, is being processed");
        self.held_back(job, obstacle(why, self.pending_wait(job.bill)))
    }

    pub(super) fn try_later<L, H>(&self, job: &ChargeJob<'_, L, H>, why: String) -> Finding {
        self.held_back(job, obstacle(why, waits::after_uncounted(job.attempt)))
    }

    fn held_back<L, H>(&self, job: &ChargeJob<'_, L, H>, obstacle: Obstacle) -> Finding {
        Finding::NotHandled(obstacle, self.finality_held_back(job))
    }

    /// An attempt that another gate may have confirmed stays open. Ending it here would lose its
    /// decline.
    fn finality_held_back<L, H>(&self, job: &ChargeJob<'_, L, H>) -> Finality {
        match job.attempt.taken_over && job.attempt.object.is_some() {
            true => Finality::None,
            false => self.finality_unsent(job),
        }
    }

    /// Adds the payments that name the invoice, whichever customer of the provider has made them.
    async fn add_found(&self, bill: &Bill, listed: &mut Vec<Payment>) -> Result<(), NotListed> {
        let (invoice, customer) = (&bill.invoice, bill.customer.as_str());
        let mut found = match self.search_with_others(invoice).await {
            Some(found) => found,
            None => self.search_alone(invoice).await?,
        };
        // A search ignores case, and another program may use the same invoice ids.
        found.retain(|payment| {
            let named = payment.customer.as_ref();
            payment.invoice == invoice.as_str() && named.is_none_or(|named| named == customer)
        });
        let wanted = self.look_from(bill);
        found.retain(|found| found.created >= wanted && listed.iter().all(|it| it.id != found.id));
        listed.extend(found);
        Ok(())
    }

    async fn search_alone(&self, invoice: &InvoiceId) -> Result<Vec<Payment>, NotListed> {
        let mut why = String::new();
        for size in PAGE_SIZES {
            let call = SafeCall::FindPayments(slice::from_ref(invoice), size);
            let reply = self.send_without_lease(call, CallContext::NO_CHARGE).await;
            let answer = match reply {
                Ok(reply) => reply.answer,
                // The provider has just listed payments, so the key only lacks the right to search.
                Err(obstacle) if obstacle.key_refused() => ProviderAnswer::NothingFound,
                Err(obstacle) => return Err(NotListed::Hindered(obstacle)),
            };
            match answer {
                ProviderAnswer::Payments(page) => return Ok(page.payments),
                ProviderAnswer::NothingFound => return Ok(Vec::new()),
                other => why = format!("the search has failed: {other:?}"),
            }
        }
        Err(NotListed::Unreadable(format!(
            "cannot check another payment: {why}"
        )))
    }

    /// The customer's payments that name the bill, or may list or cover it.
    async fn payments_of(&self, customer: &str, bill: &Bill) -> Result<Vec<Payment>, NotListed> {
        let wanted = self.look_from(bill);
        loop {
            self.list_payments(customer, bill, wanted).await?;
            // None: another charge has emptied the cache meanwhile.
            if let Some(payments) = self.payments.of_bill(customer, bill, wanted) {
                return Ok(payments);
            }
        }
    }

    /// Brings the cache up to date.
    async fn list_payments(
        &self,
        customer: &str,
        bill: &Bill,
        wanted: u64,
    ) -> Result<(), NotListed> {
        let now = self.env.clock.boottime();
        let from = self.payments.list_from(customer, bill, wanted, now);
        let mut query = PaymentsQuery {
            customer: customer.to_owned(),
            created_from: from,
            after: None,
            size: PAGE_SIZES[0],
        };
        let mut listed = Vec::new();
        while listed.len() < PAYMENTS_MAX {
            let call = SafeCall::ListPayments(&query);
            let page = match self.send_without_lease(call, CallContext::NO_CHARGE).await {
                Ok(reply) => reply.answer,
                Err(obstacle) => return Err(NotListed::Hindered(obstacle)),
            };
            let page = match page {
                ProviderAnswer::Payments(page) => page,
                ProviderAnswer::Unclear(_) if !self.provider_has(call) => {
                    return Err(NotListed::Unsupported);
                }
                ProviderAnswer::Refused(refusal) => {
                    return Err(NotListed::Refused(refusal));
                }
                other => {
                    if let Some(smaller) = PAGE_SIZES.into_iter().find(|size| *size < query.size) {
                        query.size = smaller;
                        continue;
                    }
                    let why = format!("the customer's earlier payments cannot be read: {other:?}");
                    return Err(NotListed::Unreadable(why));
                }
            };
            listed.extend(page.payments);
            query.after = page.more_after;
            if query.after.is_none() {
                self.payments.add(customer, from, listed, now);
                return Ok(());
            }
        }
        let why = format!(
            "customer {customer} has more than {PAYMENTS_MAX} payments in a year: start the worker with --skip-earlier-payments if no other ledger charges them"
        );
        Err(NotListed::Unreadable(why))
    }
}

fn not_recorded(other: &Charged, why: &str) -> String {
    let id = &other.reference;
    format!("{id}, another payment of this invoice, could not be recorded: {why}")
}

fn obstacle(why: String, retry_in: Duration) -> Obstacle {
    Obstacle {
        kind: ObstacleKind::EarlierPayments,
        why,
        retry_in,
    }
}
