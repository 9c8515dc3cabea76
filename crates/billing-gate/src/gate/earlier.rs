//! Looks for payments of the invoice that were made outside this ledger: by another ledger on the
//! same account, by the shop, or by hand. Runs before every attempt. Reads the provider's list of
//! the customer's payments, because a search may lag.
//!
//! With single-use objects, two ledgers that check at the same time cannot both charge: each gate
//! creates its object before it lists the payments, so the later one sees the earlier object and
//! cancels it. With keys alone both can charge, see docs/guarantees.md.

use std::time::Duration;

use billing_core::{Finality, ObjectId, rule};

use super::{ChargeJob, Finding, Gate, Obstacle, waits};
use crate::books::{BooksAnswer, BooksQuery};
use crate::port::{HeldLease, LedgerPort};
use crate::provider::{DisputedCharge, PaymentState, PaymentsQuery, ProviderAnswer, SafeCall};

/// How long before the due date to look. An invoice without a due date is due when it is submitted,
/// and another ledger may have charged it long before.
const LOOK_BACK_S: u64 = 366 * 86_400;
/// Payments of one listing. A customer with more is only charged with --skip-earlier-payments.
const PAYMENTS_MAX: usize = 20_000;
/// Stripe's largest page first. The next size follows a page that could not be read, because it
/// may have exceeded `ANSWER_BYTES_MAX`.
const PAGE_SIZES: [u32; 3] = [100, 25, 5];
/// For this long after its creation, a payment that waits for 3-D Secure delays the charge. Later
/// it counts like any other open payment page.
const CUSTOMER_PRESENT_S: u64 = 3_600;
/// Begins the reason of an invoice whose remainder waits for a decision about another payment.
pub const UNCOUNTED_PAYMENT: &str = "its amount may or may not count the payment";

impl Gate {
    /// Fails if another payment of the invoice succeeded or is being processed. `ours` is this
    /// attempt's object. With one, cancels the invoice's other unconfirmed objects if billingd
    /// created them.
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
        let invoice = job.bill.invoice.as_str();
        let now_s = self.env.clock.wall_ms() / 1_000;
        let due = now_s.min(job.bill.due_at.0 / 1_000);
        let wanted = due.saturating_sub(LOOK_BACK_S);
        let mut others = loop {
            if !self.list_payments(job, customer, wanted).await? {
                return Ok(());
            }
            // None: another charge has emptied the cache meanwhile.
            if let Some(payments) = self.payments.of_invoice(customer, invoice, wanted) {
                break payments;
            }
        };
        others.retain(|payment| Some(&payment.id) != ours);
        // A payment that has succeeded decides, even if another one is still running.
        others.sort_by_key(|payment| !matches!(payment.state, PaymentState::Charged(_)));
        for other in others {
            match other.state {
                PaymentState::Ended => {}
                PaymentState::Charged(charged) => {
                    // A returned debit keeps the status `succeeded`, but pays nothing.
                    if let Some(charge) = &other.disputed
                        && (self.is_struck(job, &other.id).await?
                            || self.is_struck(job, &charge.id).await?)
                        && self.is_lost_in_full(job, charge).await?
                    {
                        continue;
                    }
                    if let Some(counted) = job.counted.filter(|_| !other.by_billingd) {
                        let names = [other.id.as_str(), charged.reference.as_str()];
                        if counted.iter().any(|known| names.contains(&known.as_str())) {
                            continue;
                        }
                        let why = format!("{UNCOUNTED_PAYMENT} {} of another program", other.id);
                        tracing::warn!(%invoice, "not charged: {why}");
                        return Err(self.try_later(job, why));
                    }
                    tracing::warn!(%invoice, reference = %charged.reference, "the invoice was charged outside this ledger; recording that payment");
                    return Err(Finding::ChargedEarlier(charged));
                }
                PaymentState::Processing => {
                    return Err(self.other_payment_processing(job, &other.id));
                }
                PaymentState::AwaitsCustomer
                    if now_s.saturating_sub(other.created) < CUSTOMER_PRESENT_S =>
                {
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

    /// A charge stays marked as disputed after the merchant has won, so this reads its disputes.
    async fn is_lost_in_full<L: LedgerPort, H: HeldLease>(
        &self,
        job: &ChargeJob<'_, L, H>,
        charge: &DisputedCharge,
    ) -> Result<bool, Finding> {
        let query = BooksQuery::Disputes(charge.id.clone());
        let call = SafeCall::ReadBooks(&query);
        let reply = self.send_without_lease(call, job.context()).await;
        match reply.map(|reply| reply.answer) {
            Ok(ProviderAnswer::Books(BooksAnswer::Disputes { lost, .. })) => {
                Ok(lost >= charge.amount)
            }
            Ok(other) => {
                let why = format!("cannot read the disputes of {}: {other:?}", charge.id);
                Err(self.try_later(job, why))
            }
            Err(obstacle) => Err(self.held_back(job, obstacle)),
        }
    }

    async fn is_struck<L: LedgerPort, H: HeldLease>(
        &self,
        job: &ChargeJob<'_, L, H>,
        payment: &ObjectId,
    ) -> Result<bool, Finding> {
        let struck = job.ledger.is_struck(&job.bill.invoice, payment).await;
        struck.map_err(|failure| {
            let why = format!("cannot read whether {payment} was struck: {failure}");
            self.try_later(job, why)
        })
    }

    async fn cancel_other_payment<L: LedgerPort, H: HeldLease>(
        &self,
        job: &ChargeJob<'_, L, H>,
        other: &ObjectId,
    ) -> Result<(), Finding> {
        let call = SafeCall::CancelObject(other);
        let reply = self.send_without_lease(call, job.context()).await;
        match reply.map(|reply| reply.answer) {
            Ok(ProviderAnswer::Cancelled(_)) => Ok(()),
            Ok(ProviderAnswer::Charged(charged)) => Err(Finding::ChargedEarlier(charged)),
            Ok(ProviderAnswer::Processing(_)) => Err(self.other_payment_processing(job, other)),
            // Its state has changed since it was listed. The next attempt lists it again.
            Ok(answer) => {
                let why = format!(
                    "{other}, another payment of this invoice, could not be cancelled: {answer:?}"
                );
                Err(self.try_later(job, why))
            }
            Err(obstacle) => Err(self.held_back(job, obstacle)),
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

    fn try_later<L, H>(&self, job: &ChargeJob<'_, L, H>, why: String) -> Finding {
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

    /// Brings the cache up to date. False: this provider cannot list payments.
    async fn list_payments<L: LedgerPort, H: HeldLease>(
        &self,
        job: &ChargeJob<'_, L, H>,
        customer: &str,
        wanted: u64,
    ) -> Result<bool, Finding> {
        let invoice = job.bill.invoice.as_str();
        let from = self.payments.list_from(customer, invoice, wanted);
        let mut query = PaymentsQuery {
            customer: customer.to_owned(),
            created_from: from,
            after: None,
            size: PAGE_SIZES[0],
        };
        let mut listed = Vec::new();
        while listed.len() < PAYMENTS_MAX {
            let call = SafeCall::ListPayments(&query);
            let page = match self.send_without_lease(call, job.context()).await {
                Ok(reply) => reply.answer,
                Err(obstacle) => return Err(self.held_back(job, obstacle)),
            };
            let page = match page {
                ProviderAnswer::Payments(page) => page,
                ProviderAnswer::Unclear(_) if !self.provider_has(call) => {
                    return Ok(false);
                }
                ProviderAnswer::Refused(refusal) => {
                    return Err(Finding::Refused(refusal, self.finality_held_back(job)));
                }
                other => {
                    if let Some(smaller) = PAGE_SIZES.into_iter().find(|size| *size < query.size) {
                        query.size = smaller;
                        continue;
                    }
                    let why = format!("the customer's earlier payments cannot be read: {other:?}");
                    return Err(self.try_later(job, why));
                }
            };
            listed.extend(page.payments);
            query.after = page.more_after;
            if query.after.is_none() {
                self.payments.add(customer, from, listed);
                return Ok(true);
            }
        }
        let why = format!(
            "customer {customer} has more than {PAYMENTS_MAX} payments in a year: start the worker with --skip-earlier-payments if no other ledger charges them"
        );
        Err(self.try_later(job, why))
    }
}

fn obstacle(why: String, retry_in: Duration) -> Obstacle {
    Obstacle {
        code: "earlier_payments",
        why,
        retry_in,
    }
}
