//! Runs the commands of an application that need the whole ledger: for a lease, a shared payment or
//! the sum to refund. Their steps are rules in `own_charge/`.

use billing_types::{ChangeOwnInvoice, Command, InvoiceId, Rejection, Reply};

use crate::ledger::Ledger;
use crate::ledger::own_charge::{
    Begin, answer_without_new_permission, apply_change, follow_change, follow_version,
    lease_request, own_invoice_of, permit, raise_version, take_debt, with_next_call,
};
use crate::ledger::record::Invoice;

impl Ledger {
    /// Replies with a permission, or with the reason why the caller gets none. A permission comes
    /// with the lease and an open attempt.
    pub(super) fn begin_own_charge(&mut self, begin: &Begin<'_>) -> Result<Reply, Rejection> {
        let id = begin.invoice;
        if let Some(refusal) =
            self.with_invoice_or_new(id, |cx, invoice| take_debt(cx, invoice, begin))?
        {
            return Ok(refusal);
        }
        // Another invoice's payment may name this one.
        self.follow_shared_payments();
        if let Some(version) = begin.caller.version {
            self.with_existing_invoice(id, |cx, invoice| {
                raise_version(cx, invoice, &begin.debt, version)
            });
            self.follow_shared_payments();
        }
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

    /// Applies an application's change, and replies with the invoice.
    pub(super) fn change_own_invoice(
        &mut self,
        command: &ChangeOwnInvoice,
    ) -> Result<Reply, Rejection> {
        self.with_invoice_or_new(&command.invoice, |cx, invoice| {
            apply_change(cx, invoice, &command.change)
        })?;
        // The sum to refund also depends on the customer's other invoices.
        let mut invoice = self.take_or_blank(&command.invoice);
        follow_change(&mut self.cx, &mut invoice);
        let view = own_invoice_of(&self.cx, &invoice, self.sum_to_refund(&invoice));
        self.give_back(invoice);
        Ok(Reply::OwnInvoice(Box::new(view)))
    }

    /// Adds the advice to the reply of a command, if that is the state of an own invoice.
    pub(super) fn add_next_call(&self, command: &Command, reply: Reply) -> Reply {
        let Reply::OwnChargeState(state) = reply else {
            return reply;
        };
        let id = match command {
            Command::GiveBack(back) => Some(&back.invoice),
            // `WithRecords` reads none, and its own command has got the advice.
            other => other.invoices_read().next(),
        };
        Reply::OwnChargeState(match id.and_then(|id| self.invoice(id)) {
            Some(invoice) => Box::new(with_next_call(
                &self.cx,
                invoice,
                *state,
                self.sum_to_refund(invoice),
            )),
            None => state,
        })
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
