//! Records that an own payment is pending or has failed, and ends the attempt of a failed one.

use billing_leases::{Attempt, Decline, Proof};

use super::tracked::{Order, Report, Source};
use crate::audit::AuditEvent;
use crate::collection::{Unpaid, UnpaidCause};
use crate::command::{Finality, OwnRetry, PaymentFailure};
use crate::ids::{Detail, FencingToken, Reference};
use crate::ledger::Ledger;
use crate::ledger::attempt::settle::{NextAttempt, keep_wait, record_decline};
use crate::ledger::legacy::Addition;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::{Invoice, Phase};
use crate::limits::OTHER_PAYMENT_AWAITED_MS;
use crate::own_payment::{Pending, TrackedPayment};
use crate::rejection::Rejection;
use crate::rule;

impl Ledger {
    /// Whether the attempt can wait days for its pending payment or its look-up.
    pub(crate) fn may_wait_for_days(&self, attempt: &Attempt) -> bool {
        attempt.own().is_some() && self.has(Addition::OwnPayments)
    }

    /// Records that a payment is pending, unless the ledger knows a later status.
    pub(super) fn record_pending(
        &mut self,
        invoice: &mut InvoiceHandle,
        report: Report<'_>,
        expected_in_ms: Option<u64>,
    ) -> Result<(), Rejection> {
        let id = report.payment;
        let entry = invoice.entry_of(id);
        let is_lost = invoice.loss_of(id).is_some();
        let has_ended = is_lost
            || invoice
                .tracked(id)
                .is_some_and(TrackedPayment::has_ended_before);
        let order = invoice.order_of_pending(&report);
        if !is_lost && invoice.holds(&entry) {
            // An operator may yet strike an entry that is in question, and then retry.
            let is_asked = invoice.account().question_about(&entry).is_some();
            if !(has_ended && is_asked) || order == Order::Earlier {
                // The success has overtaken this report, and may have lacked its attempt.
                return self.record_success(invoice, report, None, None);
            }
        } else if invoice.unnamed_payment_of(report.attempt).is_some() {
            return Ok(());
        }
        if has_ended && !invoice.is_pending(id) && order == Order::Earlier {
            return self.record_late_pending(invoice, report);
        }
        let wall = self.wall_earliest();
        let expected_at = expected_in_ms.map(|ms| wall.plus(ms));
        let payment = invoice.change().track(id)?;
        payment.attempt = report.attempt.or(payment.attempt);
        if let Some(pending) = &mut payment.pending {
            pending.expected_at = pending.expected_at.or(expected_at);
            if pending.is_unclear && order == Order::Later && report.source != Source::News {
                pending.is_unclear = false;
                // Its date may be that of the first presentation, whose failure would look later.
                let is_outdated = pending.is_again && rule!(ConfirmedDebitHasNoDate);
                payment.dated.take_if(|_| is_outdated);
            }
            if report.source == Source::News && (report.at.is_none() || report.at > payment.dated) {
                pending.heard_at = Some(self.scalars.now);
            }
            if !pending.is_again || payment.dated.is_some() {
                payment.dated = payment.dated.max(report.at);
            }
            return Ok(());
        }
        payment.date_new_status(report.at);
        payment.pending = Some(Pending {
            since: wall,
            heard_at: (has_ended || report.source == Source::News).then_some(self.scalars.now),
            in_flight_ms: 0,
            expected_at,
            is_again: has_ended,
            is_unclear: report.is_foreign || (has_ended && order == Order::Unclear),
        });
        invoice.give_to_application();
        if invoice.is_unresolved(report.attempt) {
            invoice.change().extension.unpaid = None;
        } else if let Some(number) = report.attempt
            && let Some(own) = invoice.change().own_attempt_mut(number)
        {
            // A request that was reported as not sent has arrived, so its key is not kept.
            own.continued_until = None;
        }
        let expected_by = expected_at.unwrap_or(wall.plus(OTHER_PAYMENT_AWAITED_MS));
        let what = AuditEvent::Pending { expected_by };
        self.append_audit(what, Some(&invoice.id), FencingToken::NONE, report.attempt);
        Ok(())
    }

    /// Takes a "pending" that the payment's failure has overtaken. The result is that of the other
    /// order: the failure is the decline of the attempt.
    fn record_late_pending(
        &mut self,
        invoice: &mut InvoiceHandle,
        report: Report<'_>,
    ) -> Result<(), Rejection> {
        let known = invoice.tracked(report.payment);
        if let Some(failure) = known.and_then(|payment| payment.failure.clone())
            && invoice.is_unresolved(report.attempt)
            && matches!(report.source, Source::Holder | Source::News)
        {
            invoice.change().track(report.payment)?.attempt = report.attempt;
            self.decline_attempt(invoice, report.payment, &failure);
        }
        Ok(())
    }

    /// Records that a payment has failed. That ends it if it is pending, and is a question if the
    /// ledger has its money. Any other failure is remembered for a "pending" that it has overtaken.
    pub(super) fn record_failure(
        &mut self,
        invoice: &mut InvoiceHandle,
        report: Report<'_>,
        failure: &PaymentFailure,
    ) -> Result<(), Rejection> {
        let id = report.payment;
        let order = invoice.order_of(&report);
        let known = invoice.tracked(id);
        let pending = known.and_then(|payment| payment.pending);
        let has_failed_before = known.is_some_and(|payment| payment.failure.is_some());
        let may_be_old = match (order, report.source) {
            (Order::Later, _) => false,
            (Order::Earlier, _) => pending.is_some() || has_failed_before,
            (Order::Unclear, Source::News) => pending.is_some() && has_failed_before,
            (Order::Unclear, _) => pending.is_some(),
        };
        if may_be_old && rule!(OldFailureEndsNothing) {
            // It may be the failure of an earlier presentation, so the payment stays pending.
            if report.source == Source::News {
                let payment = invoice.change().track(id)?;
                payment.failure.get_or_insert_with(|| failure.clone());
                if let Some(pending) = &mut payment.pending {
                    pending.is_again = true;
                    pending.is_unclear |= order == Order::Unclear;
                }
            }
            return Ok(());
        }
        let payment = invoice.change().track(id)?;
        payment.attempt = report.attempt.or(payment.attempt);
        if pending.is_some() || !has_failed_before {
            payment.pending = None;
            payment.failure = Some(failure.clone());
            payment.date_new_status(report.at);
        } else {
            payment.dated = payment.dated.max(report.at);
        }
        match pending {
            Some(_) if invoice.is_unresolved(report.attempt) => {
                self.decline_attempt(invoice, id, failure);
            }
            Some(pending) if invoice.is_new_decline(&report, &pending, failure) => {
                self.decline_without_attempt(invoice, id, failure);
            }
            Some(_) | None => {}
        }
        // A provider may have two ids for one payment, unless both were pending.
        let of_attempt = report
            .attempt
            .filter(|_| pending.is_none() && !has_failed_before)
            .and_then(|number| invoice.payment_of_attempt(number).cloned());
        let entry = Some(invoice.entry_of(id)).filter(|entry| invoice.holds(entry));
        if entry.is_some() && order == Order::Earlier {
            let payment = invoice.change().track(id)?;
            payment.assume_pending(self.scalars.now, self.wall_earliest());
        }
        if let Some(entry) = entry.or(of_attempt)
            && rule!(FailureOfPaidIsQuestion)
        {
            self.question_payment(invoice, entry);
        }
        Ok(())
    }

    /// Makes the failure of a pending payment the decline of the unresolved attempt, and ends the
    /// attempt if no other request with its key can charge.
    fn decline_attempt(
        &mut self,
        invoice: &mut InvoiceHandle,
        payment: &Reference,
        failure: &PaymentFailure,
    ) {
        let next = self.next_after_decline(invoice, failure.retry);
        let decline = Decline {
            code: failure.code.clone(),
            retryable: next.retry_in.is_some(),
        };
        record_decline(invoice, FencingToken::NONE, Finality::None, Some(decline));
        let extension = invoice.attempt_extension();
        keep_wait(extension, next.retry_in);
        extension.cause = Some(UnpaidCause::Declined);
        let is_final = invoice
            .unresolved_attempt()
            .is_some_and(|attempt| self.is_only_payment(attempt))
            && invoice.awaited_payment().is_none();
        self.note_failure(invoice, payment, failure, next, is_final);
        if is_final {
            let payment = payment.clone();
            let proof = Proof::PaymentFailed { payment };
            self.end_own_attempt(invoice, proof, next);
        }
    }

    /// Whether no request of the attempt can have made, or still make, a second payment.
    fn is_only_payment(&self, attempt: &Attempt) -> bool {
        !attempt.has_had_other_holders()
            || self.is_key_honoured(attempt)
            || attempt.has_ended_within_key_life()
            || !rule!(FailureWaitsForOtherHolders)
    }

    /// Counts the failure of a payment that no unresolved attempt has made, such as one that was
    /// presented again.
    fn decline_without_attempt(
        &mut self,
        invoice: &mut InvoiceHandle,
        payment: &Reference,
        failure: &PaymentFailure,
    ) {
        let next = self.next_after_decline(invoice, failure.retry);
        self.note_failure(invoice, payment, failure, next, true);
        invoice.change().count_failure(true);
        match next.retry_in {
            Some(wait) => {
                let changed = invoice.change();
                changed.next_try = changed.next_try.max(self.scalars.now.plus(wait.get()));
                self.await_next_call(invoice);
            }
            None => self.close_invoice(invoice, Phase::Failed, AuditEvent::Failed),
        }
    }

    /// Tells people and the audit log why the invoice is unpaid.
    fn note_failure(
        &mut self,
        invoice: &mut InvoiceHandle,
        payment: &Reference,
        failure: &PaymentFailure,
        next: NextAttempt,
        proven: bool,
    ) {
        let reason = Detail::new(&format!("the pending payment {payment} has failed")).ok();
        let number = invoice.attempt_of(payment);
        let changed = invoice.change();
        changed.notes_mut().reason = reason.clone();
        changed.extension.unpaid = Some(Unpaid {
            cause: UnpaidCause::Declined,
            since: self.wall_earliest(),
            held_up_since: None,
        });
        let what = AuditEvent::NotCharged {
            code: failure.code.clone(),
            reason,
            finality: Finality::Sticky,
            proven,
            retry_in: next.retry_in,
            counted: next.counted,
        };
        self.append_audit(what, Some(&invoice.id), FencingToken::NONE, number);
    }
}

impl Invoice {
    /// Like [`Invoice::order_of`]. A holder sees the first status of its payment, unless its request
    /// has presented an earlier attempt's payment again. A look-up may lag, and its attempt stays
    /// blocked anyway.
    fn order_of_pending(&self, report: &Report<'_>) -> Order {
        let earlier = self.attempt_of(report.payment);
        match report.source {
            Source::Holder if earlier.is_none() || earlier == report.attempt => Order::Earlier,
            Source::LookUp(_) if !self.is_pending(report.payment) => Order::Earlier,
            _ => self.order_of(report),
        }
    }

    /// Whether the failure of this pending payment must delay the next attempt, although it ends
    /// none. That of an unclear one may be a repeat, and a holder may have reported the decline.
    /// A final failure always stops the attempts.
    fn is_new_decline(
        &self,
        report: &Report<'_>,
        pending: &Pending,
        failure: &PaymentFailure,
    ) -> bool {
        let attempt = report.attempt.and_then(|number| self.attempt(number));
        let is_counted = !pending.is_again && attempt.is_some_and(|ended| ended.decline.is_some());
        self.phase == Phase::Ready
            && self.unresolved_attempt().is_none()
            && (failure.retry == OwnRetry::Never || !(pending.is_unclear || is_counted))
    }
}
