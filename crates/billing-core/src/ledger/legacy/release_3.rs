//! Submissions up to release 3: a debt has no owner, and is fixed from its first attempt on.

use super::release_4::check_bounds;
use crate::command::{Command, ReportRow, SubmitInvoice};
use crate::debt::Owner;
use crate::ledger::attempt::invoices::check_same_bill;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::{Ledger, UNCHANGED};
use crate::rejection::Rejection;
use crate::reply::Reply;

impl Ledger {
    /// Runs a command under the rules of release 3. They differ from today's in how invoices are
    /// submitted and corrected.
    pub(super) fn run_release_3(&mut self, command: &Command) -> Result<Reply, Rejection> {
        match command {
            Command::SubmitInvoice(submit) => {
                self.on_invoice_or_new(&submit.invoice, submit, Self::submit_once)
            }
            Command::SubmitOrCorrect(submit) => {
                self.on_invoice_or_new(&submit.invoice, submit, Self::submit_or_correct)
            }
            Command::ReportRow(report) => {
                check_bounds(report)?;
                self.on_invoice_or_new(&report.submit.invoice, &**report, Self::take_over_row)
            }
            Command::RequestCharge(request) if !self.takes_request_v4(request)? => Ok(UNCHANGED),
            Command::RequestCharge(request) => {
                self.with_invoice_or_new(&request.submit.invoice, |ledger, invoice| {
                    if invoice.submission.is_none() {
                        ledger.store_submission(invoice, &request.statement().submit);
                    }
                    Ok(ledger.place_order(invoice, request))
                })
            }
            _ => self.run_release_4(command),
        }
    }

    /// Stores the report of a row. An open row takes its invoice from any other source.
    fn take_over_row(
        &mut self,
        invoice: &mut InvoiceHandle,
        report: &ReportRow,
    ) -> Result<Reply, Rejection> {
        invoice.check_owner(Owner::Source)?;
        if report.closed {
            invoice.check_source(&report.source)?;
        }
        let reply = if invoice.follows_row_v4(report)? {
            UNCHANGED
        } else {
            self.submit_or_correct(invoice, &report.submit)?
        };
        Ok(self.follow_row_v4(invoice, report, reply))
    }

    fn submit_once(
        &mut self,
        invoice: &mut InvoiceHandle,
        submit: &SubmitInvoice,
    ) -> Result<Reply, Rejection> {
        match &invoice.submission {
            Some(known) => check_same_bill(known, submit, None).map(|()| UNCHANGED),
            None => Ok(self.store_submission(invoice, submit)),
        }
    }

    /// Accepts corrections until the first charge attempt. A cancelled invoice stays cancelled.
    fn submit_or_correct(
        &mut self,
        invoice: &mut InvoiceHandle,
        submit: &SubmitInvoice,
    ) -> Result<Reply, Rejection> {
        let Some(known) = &invoice.submission else {
            return Ok(self.store_submission(invoice, submit));
        };
        // A submission without a due date keeps the recorded one.
        let same = check_same_bill(known, submit, submit.due_at.as_ref());
        // The same id for another customer is a mistake: two systems may use the same numbers.
        let fixed = invoice.slot.number_last() > 0
            || invoice.has_entries_v4()
            || invoice.extension.order.is_some()
            || known.customer != submit.customer;
        match same {
            Err(refused) if fixed => return Err(refused),
            Ok(()) if fixed || known.priority == submit.priority || invoice.is_leased() => {
                return Ok(Reply::Submitted { unchanged: true });
            }
            Ok(()) | Err(_) => {}
        }
        if invoice.is_leased() {
            // The holder is about to charge the recorded amount.
            return Err(self.held_by_other(invoice));
        }
        Ok(self.store_submission(invoice, submit))
    }
}
