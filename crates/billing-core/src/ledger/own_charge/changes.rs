//! Lets an application read, cancel and retry its invoice, and record a transfer or a credit note.
//! Leaves the money to the rules that every invoice has. See docs/internals/own-invoices.md.

use std::borrow::Cow;

use crate::command::{
    CancelDebt, CancelInvoice, ChangeOwnInvoice, OwnChange, OwnEntry, RecordEntry, RetryInvoice,
};
use crate::debt::{Awaited, Owner};
use crate::digest::{Tag, digest};
use crate::entry::EntryKind;
use crate::ids::{Evidence, InvoiceId, Reference};
use crate::ledger::Ledger;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::packed::unpack;
use crate::ledger::record::state::{Invoice, Phase};
use crate::limits::OWN_RETRIES_MAX;
use crate::own_invoice::OwnInvoiceView;
use crate::rejection::{Rejection, invalid};
use crate::reply::{Reply, ReviewReason};
use crate::rule;

impl Ledger {
    /// Applies the change, and replies with the invoice. All but a retry may come before the first
    /// Begin. Refuses an invoice that workers may charge.
    pub(crate) fn change_own_invoice(
        &mut self,
        command: &ChangeOwnInvoice,
    ) -> Result<Reply, Rejection> {
        let id = &command.invoice;
        self.check_not_of_workers(id)?;
        match &command.change {
            OwnChange::Cancel { reason } => self.cancel_own(id, reason.clone())?,
            OwnChange::Retry { id: retry } => self.retry_own(id, retry)?,
            OwnChange::Transfer(entry) => self.record_own(id, entry, EntryKind::Transfer)?,
            OwnChange::CreditNote(entry) => self.record_own(id, entry, EntryKind::CreditNote)?,
        }
        Ok(self.with_existing_invoice(id, |ledger, invoice| {
            if !invoice.has_own_charges() {
                invoice.give_to_application();
                ledger.await_next_call(invoice);
            }
            ledger.follow_version(invoice);
            Reply::OwnInvoice(Box::new(ledger.own_invoice_of(invoice)))
        }))
    }

    /// Cancels the unpaid rest. During a charge, the cancellation counts when the attempt ends. After a
    /// person has reopened the invoice, it gives up nothing, so that the open sum is listed.
    fn cancel_own(&mut self, id: &InvoiceId, reason: Option<Evidence>) -> Result<(), Rejection> {
        let known = self.invoice(id);
        if known.is_some_and(Invoice::is_cancelled) {
            return Ok(());
        }
        // A withdrawal needs an open invoice, and then asks for the missing outcome again.
        let awaits_outcome = known.is_some_and(|invoice| {
            invoice.phase == Phase::Review(ReviewReason::Unanswered)
                && invoice.unresolved_attempt().is_some()
                && invoice.balance().due > 0
        });
        if awaits_outcome {
            self.with_existing_invoice(id, |_, invoice| invoice.change().set_phase(Phase::Ready));
        }
        self.context.act.may_be_repeat = self.invoice(id).is_some_and(Invoice::was_reopened);
        let invoice = id.clone();
        let mut debt = CancelDebt::from(&CancelInvoice { invoice, reason });
        debt.even_if_unknown = rule!(EarlyCancellationHolds);
        self.cancel_debt(&debt).map(drop)
    }

    /// Starts a new round of attempts, or ends the wait after a decline. Each id counts once, also if
    /// there is nothing to retry: its late repeat could otherwise charge returned money.
    fn retry_own(&mut self, id: &InvoiceId, retry: &Reference) -> Result<(), Rejection> {
        let is_failed = |invoice: &Invoice| invoice.phase == Phase::Failed;
        let had_failed = self.invoice(id).is_some_and(is_failed);
        self.on_invoice(id, retry, Self::retry_once)?;
        if had_failed && !self.invoice(id).is_some_and(is_failed) {
            self.note_retry(id);
        }
        Ok(())
    }

    fn retry_once(
        &mut self,
        invoice: &mut InvoiceHandle,
        id: &Reference,
    ) -> Result<Reply, Rejection> {
        let digest = digest(Tag::RetryId, id, &mut self.context.scratch) as u64;
        let known = invoice.extension.retry_ids.as_deref().unwrap_or_default();
        if known.contains(&digest) && rule!(RetryCountsOnce) {
            return Ok(Reply::Done);
        }
        if known.len() >= OWN_RETRIES_MAX {
            let bound = format!(
                "that of an invoice with fewer than {OWN_RETRIES_MAX} retries by its application"
            );
            return Err(invalid("invoice_id", bound));
        }
        // The ledger may lack payments or a won dispute, or an operator may be correcting a mistake.
        let is_for_operator = invoice.asks_about_look_up()
            || invoice.check_news_recorded().is_err()
            || invoice.extension.grace_until > Some(self.scalars.now);
        let is_open = matches!(invoice.phase, Phase::Ready | Phase::Failed);
        if is_open && !invoice.may_be_charged() && !is_for_operator {
            let retry = RetryInvoice {
                invoice: invoice.id.clone(),
                reason: Evidence::new(&format!("its application has asked, for {id}")).ok(),
                only_waiting: false,
            };
            self.retry(invoice, &retry)?;
        }
        let known = invoice.change().extension.retry_ids.get_or_insert_default();
        known.reserve_exact(1);
        known.push(digest);
        Ok(Reply::Done)
    }

    fn record_own(
        &mut self,
        id: &InvoiceId,
        entry: &OwnEntry,
        kind: EntryKind,
    ) -> Result<(), Rejection> {
        let mut record = RecordEntry::new(id, &entry.id, kind);
        record.amount = Some(entry.amount);
        record.currency = Some(entry.currency);
        record.at = entry.at;
        let awaited = Awaited {
            owner: Some(Owner::Api),
            ..Awaited::default()
        };
        self.record_early(&record, &awaited).map(drop)
    }

    /// Refuses an invoice in memory that workers charge, or may charge.
    pub fn check_not_of_workers(&self, id: &InvoiceId) -> Result<(), Rejection> {
        let known = self.invoices.peek(id);
        known.map_or(Ok(()), |invoice| invoice.check_is_own())
    }

    /// Returns what an application sees of its invoice. `archived` is its record, if it has left the
    /// memory. Refuses an unknown invoice, and one that workers may charge.
    pub fn own_invoice(
        &self,
        id: &InvoiceId,
        archived: Option<&[u8]>,
    ) -> Result<OwnInvoiceView, Rejection> {
        let archived = archived.and_then(unpack).map(Cow::Owned);
        let known = archived.or_else(|| self.invoices.peek(id));
        let Some(invoice) =
            known.filter(|invoice| !invoice.is_lease_only() || invoice.has_own_charges())
        else {
            let invoice = id.clone();
            return Err(Rejection::NotFound { invoice });
        };
        invoice.check_is_own()?;
        Ok(self.own_invoice_of(&invoice))
    }

    fn own_invoice_of(&self, invoice: &Invoice) -> OwnInvoiceView {
        let balance = invoice.balance();
        let state = self.with_next_call(invoice, self.own_state(invoice, true));
        let mut view = OwnInvoiceView::new(invoice.id.clone(), state);
        view.debt = invoice.debt();
        view.version = invoice.extension.version.as_ref().map(|known| known.number);
        view.credited = balance.credited;
        view.paid = balance.paid;
        view.refunded = balance.refunded;
        view.returned = balance.disputed;
        view.due = balance.due;
        view.needs_person = self.needs_person(invoice);
        view
    }
}

impl Invoice {
    /// Refuses an invoice that another program has stated, unless a Begin has taken it over.
    pub(super) fn check_is_own(&self) -> Result<(), Rejection> {
        self.check_not_for_workers()?;
        let awaited = self.extension.awaited.as_ref();
        let is_of_table = awaited.is_some_and(|awaited| awaited.owner == Some(Owner::Source));
        if !self.has_own_charges() && (self.submission.is_some() || is_of_table) {
            let bound = "that of an invoice which no worker charges: another program has stated it";
            return Err(invalid("invoice_id", bound));
        }
        Ok(())
    }
}
