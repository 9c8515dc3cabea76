//! Invoices: submitted, corrected, cancelled, requeued and closed. Never changes a charge attempt.

use crate::command::{CancelDebt, RequeueInvoice, SubmitInvoice};
use crate::debt::Owner;
use crate::ids::{FencingToken, WallTime};
use crate::ledger::Ledger;
use crate::ledger::money::rebalance::MoneyChangeCause;
use crate::ledger::record::audit::What;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::{Invoice, Phase, Submission};
use crate::rejection::{Rejection, invalid};
use crate::reply::{InvoiceStatus, Reply, ReviewReason};
use crate::rule;

/// Refuses a submission that differs from the recorded invoice. Names the first field that differs.
/// `due_at`: None if any due date is accepted.
pub(crate) fn check_same_bill(
    known: &Submission,
    submit: &SubmitInvoice,
    due_at: Option<&WallTime>,
) -> Result<(), Rejection> {
    let (field, recorded, presented): (&'static str, &dyn ToString, &dyn ToString) =
        if known.amount != submit.amount {
            ("amount_minor", &known.amount, &submit.amount)
        } else if known.currency != submit.currency {
            ("currency", &known.currency, &submit.currency)
        } else if known.customer != submit.customer {
            ("customer_id", &known.customer, &submit.customer)
        } else if let Some(due_at) = due_at.filter(|due_at| **due_at != known.due_at) {
            ("due_at", &known.due_at.0, &due_at.0)
        } else {
            return Ok(());
        };
    Err(Rejection::SubmittedOtherwise {
        invoice: submit.invoice.clone(),
        field: field.into(),
        recorded: recorded.to_string().into(),
        presented: presented.to_string().into(),
    })
}

impl Ledger {
    /// Stores a first statement or a correction, without a check.
    pub(crate) fn store_submission(
        &mut self,
        invoice: &mut InvoiceHandle,
        submit: &SubmitInvoice,
    ) -> Reply {
        let changed = invoice.change();
        let known = changed
            .submission
            .as_ref()
            .map(|it| (it.due_at, it.sequence));
        self.scalars.sequence_last += u64::from(known.is_none());
        let (due_at, sequence) =
            known.unwrap_or((self.wall_earliest(), self.scalars.sequence_last));
        let (customer, amount, currency) =
            (submit.customer.clone(), submit.amount, submit.currency);
        changed.submission = Some(Submission {
            customer: customer.clone(),
            amount,
            currency,
            due_at: submit.due_at.unwrap_or(due_at),
            priority: submit.priority,
            sequence,
        });
        // A charge may have been reported for the id. The invoice stays in REVIEW while that charge
        // counts.
        if known.is_none() && changed.phase == Phase::Failed && changed.charges.is_empty() {
            changed.phase = Phase::Ready;
        }
        let what = match known {
            Some(_) => What::Corrected {
                customer,
                amount,
                currency,
            },
            None => What::Submitted {
                customer,
                amount,
                currency,
            },
        };
        self.append_audit(what, Some(&submit.invoice), FencingToken::NONE, None);
        known.map_or(Reply::Submitted { unchanged: false }, |_| Reply::Corrected)
    }

    pub(crate) fn cancel(
        &mut self,
        invoice: &mut InvoiceHandle,
        debt: &CancelDebt,
    ) -> Result<Reply, Rejection> {
        let cancel = &debt.cancel;
        if invoice.phase == Phase::Cancelled {
            return Ok(Reply::Status {
                status: InvoiceStatus::Cancelled,
            });
        }
        Self::check_not_charged(invoice)?;
        let changed = invoice.change();
        changed.cancel_rest(debt.stop_reason, self.wall_latest());
        changed.set_phase(Phase::Cancelled);
        self.close_object(invoice);
        let what = What::InvoiceCancelled {
            reason: cancel.reason.clone(),
        };
        self.append_audit(what, Some(&cancel.invoice), FencingToken::NONE, None);
        self.end_lease_by_command(invoice);
        Ok(Reply::Status {
            status: InvoiceStatus::Cancelled,
        })
    }

    pub(crate) fn requeue(
        &mut self,
        invoice: &mut InvoiceHandle,
        requeue: &RequeueInvoice,
    ) -> Result<Reply, Rejection> {
        let now = self.scalars.now;
        let is_checked = match invoice.unresolved_attempt() {
            Some(_) => rule!(RequeueWaitsForAttempt),
            None => !invoice.questions_only_disputes(),
        };
        if is_checked {
            Self::check_not_charged(invoice)?;
        }
        if invoice.submission.is_none() {
            return Err(Rejection::NotSubmitted {
                invoice: requeue.invoice.clone(),
            });
        }
        match invoice.phase {
            Phase::Failed | Phase::Cancelled | Phase::Review(_) => {}
            Phase::Ready | Phase::Paid => {
                return Err(Rejection::WrongStatus {
                    invoice: requeue.invoice.clone(),
                    status: invoice.status(),
                    wanted: "FAILED, CANCELLED or REVIEW".into(),
                });
            }
        }
        let mut owed = Invoice::clone(invoice);
        owed.owe_again();
        // Only a dispute can be in question here. The row's amount then decides.
        for entry in owed.extension.entries.iter_mut().flatten() {
            entry.loss_counted |= entry.question.take().is_some();
        }
        let is_settled = owed.has_entries() && owed.balance().due == 0;
        let what = What::Requeued {
            reason: requeue.reason.clone(),
        };
        let is_answer = invoice.questions_only_disputes() && !invoice.is_of_release_3();
        if is_answer && (is_settled || invoice.has_closed_row()) {
            self.append_audit(what, Some(&requeue.invoice), FencingToken::NONE, None);
            self.change_money(invoice, MoneyChangeCause::Answer, |_, invoice| {
                invoice.change().count_disputes_in_question();
            });
            return invoice.status_reply();
        }
        if is_settled {
            return Err(invalid(
                "invoice_id",
                "an invoice on which something is due",
            ));
        }
        let changed = invoice.change();
        *changed = owed;
        // The way out of an order for a wrong customer or account. Its details are gone already.
        if changed.phase == Phase::Cancelled
            && changed.extension.order.take().is_some()
            && let Some(stated) = &mut changed.extension.stated
        {
            stated.owner = Owner::Operator;
        }
        changed.phase = Phase::Ready;
        if !rule!(RequeueWaitsForAttempt) {
            changed.attempts.retain(|attempt| !attempt.is_unresolved());
        }
        changed.restart_schedule(now);
        self.append_audit(what, Some(&requeue.invoice), FencingToken::NONE, None);
        Ok(Reply::Status {
            status: InvoiceStatus::Pending,
        })
    }

    /// Refuses if an attempt is unresolved, or payments have ended the invoice or are in review.
    pub(crate) fn check_not_charged(invoice: &Invoice) -> Result<(), Rejection> {
        let id = || invoice.id.clone();
        if let Some(attempt) = invoice.unresolved_attempt() {
            return Err(Rejection::AttemptOpen {
                invoice: id(),
                number: attempt.number,
            });
        }
        if let Some((_, payment)) = invoice.share_question() {
            return Err(Rejection::ChargeRecorded {
                invoice: id(),
                reference: payment.clone(),
            });
        }
        match (invoice.charges.first(), invoice.phase) {
            (Some(charge), Phase::Paid) => Err(Rejection::AlreadyPaid {
                invoice: id(),
                reference: charge.reference.clone(),
            }),
            (Some(charge), Phase::Review(_)) => Err(Rejection::ChargeRecorded {
                invoice: id(),
                reference: charge.reference.clone(),
            }),
            (Some(_), Phase::Ready | Phase::Failed | Phase::Cancelled) | (None, _) => Ok(()),
        }
    }

    pub(crate) fn put_in_review(&mut self, invoice: &mut InvoiceHandle, reason: ReviewReason) {
        let changed = invoice.change();
        changed.set_phase(Phase::Review(reason));
        changed.waiting_until = None;
        if reason != ReviewReason::Unanswered {
            self.close_object(invoice);
        }
        let what = What::PutInReview { reason };
        self.append_audit(what, Some(&invoice.id), FencingToken::NONE, None);
        self.end_lease_by_command(invoice);
    }

    /// Sets a final status and ends the lease.
    pub(crate) fn close_invoice(&mut self, invoice: &mut InvoiceHandle, phase: Phase, what: What) {
        let changed = invoice.change();
        changed.set_phase(phase);
        changed.waiting_until = None;
        if phase == Phase::Paid
            && let Some(notes) = &mut changed.notes
        {
            notes.reason = None; // It said why the invoice was not paid.
        }
        if matches!(phase, Phase::Paid | Phase::Cancelled) {
            self.close_object(invoice);
        }
        self.append_audit(what, Some(&invoice.id), FencingToken::NONE, None);
        self.end_lease_by_command(invoice);
    }
}
