//! Runs the commands of an application that need the whole ledger: for a lease, a shared payment or
//! the sum to refund. Their steps are rules in `own_charge/`.

use billing_types::{
    AmountMinor, ChangeOwnInvoice, Command, InvoiceId, OwnChange, OwnDebt, OwnSubmission,
    Rejection, Reply,
};

use crate::ledger::Ledger;
use crate::ledger::own_charge::{
    Begin, answer_without_new_permission, apply_change, check_due_date, follow_change,
    follow_version, lease_request, own_invoice_of, permit, raise_version, schedule, take_debt,
    take_submitted_debt, with_next_call,
};
use crate::ledger::record::Invoice;

impl Ledger {
    /// Replies with a permission, or with the reason why the caller gets none. A permission comes
    /// with the lease and an open attempt.
    pub(super) fn begin_own_charge(&mut self, mut begin: Begin<'_>) -> Result<Reply, Rejection> {
        let id = begin.invoice;
        if let Some(refusal) =
            self.with_invoice_or_new(id, |cx, invoice| take_debt(cx, invoice, &begin))?
        {
            return Ok(refusal);
        }
        self.follow_statement(id, &begin.debt, begin.caller.version);
        if begin.is_at_most
            && let Ok(due) = AmountMinor::new(self.known_invoice(id)?.balance().due)
        {
            begin.amount = begin.amount.min(due);
        }
        let begin = &begin;
        if let Some(answer) = self.with_existing_invoice(id, |cx, invoice| {
            answer_without_new_permission(cx, invoice, begin)
        })? {
            return Ok(answer);
        }
        if let Some(acquire) = lease_request(&self.cx, begin)? {
            billing_leases::acquire(self, &acquire)?;
        }
        self.with_existing_invoice(id, |cx, invoice| permit(cx, invoice, begin))
    }

    /// Lets the version of a stated debt count.
    fn follow_statement(&mut self, id: &InvoiceId, debt: &OwnDebt, version: Option<u64>) {
        // Another invoice's payment may name this one.
        self.follow_shared_payments();
        if let Some(version) = version {
            self.with_existing_invoice(id, |cx, invoice| raise_version(cx, invoice, debt, version));
            self.follow_shared_payments();
        }
    }

    /// States or corrects the debt as a Begin does, and stores when it is due.
    fn submit_own_invoice(
        &mut self,
        id: &InvoiceId,
        submission: &OwnSubmission,
    ) -> Result<(), Rejection> {
        let is_newest = self.with_invoice_or_new(id, |cx, invoice| {
            check_due_date(cx, invoice, submission)?;
            take_submitted_debt(cx, invoice, submission)
        })?;
        if is_newest {
            self.follow_statement(id, &submission.debt, submission.version);
            self.with_existing_invoice(id, |cx, invoice| schedule(cx, invoice, submission));
        }
        Ok(())
    }

    /// Applies an application's change, and replies with the invoice.
    pub(super) fn change_own_invoice(
        &mut self,
        command: &ChangeOwnInvoice,
    ) -> Result<Reply, Rejection> {
        self.with_invoice_or_new(&command.invoice, |cx, invoice| {
            apply_change(cx, invoice, &command.change)
        })?;
        if let OwnChange::Submit(submission) = &command.change {
            self.submit_own_invoice(&command.invoice, submission)?;
        }
        // The sum to refund also depends on the customer's other invoices.
        let mut invoice = self.take_or_blank(&command.invoice);
        follow_change(&mut self.cx, &mut invoice);
        let view = own_invoice_of(&self.cx, &invoice, self.sum_to_refund(&invoice));
        self.give_back(invoice);
        Ok(Reply::OwnInvoice(Box::new(view)))
    }

    /// Adds the advice to the reply of a command, if that is the state of an own invoice.
    pub(super) fn add_next_call(&self, command: &Command, reply: Reply) -> Reply {
        let Reply::OwnChargeState(mut state) = reply else {
            return reply;
        };
        let id = match command {
            Command::GiveBack(back) => Some(&back.invoice),
            // `WithRecords` reads none, and its own command has got the advice.
            other => other.invoices_read().next(),
        };
        if let Some(invoice) = id.and_then(|id| self.invoice(id)) {
            *state = with_next_call(&self.cx, invoice, *state, self.sum_to_refund(invoice));
        }
        Reply::OwnChargeState(state)
    }

    /// Follows the versions of the invoices that the current command has changed. An operator's
    /// answer, for example, can end the attempt for which a correction has waited.
    pub(super) fn follow_versions(&mut self) {
        let waits = |id: &&InvoiceId| self.invoice(id).and_then(Invoice::next_debt).is_some();
        let changed = self.work.changed_debts.iter();
        let waiting: Vec<InvoiceId> = changed.filter(waits).cloned().collect();
        for id in waiting {
            self.with_existing_invoice(&id, follow_version);
        }
    }
}
