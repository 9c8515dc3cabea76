//! Gives readers the cases of `collection/case.rs`. Changes nothing.
//!
//! All reads use the ledger's own wall time, so they agree. That time stands still in an idle
//! cluster, until the leader finds with [`Ledger::unannounced`] that it makes a difference.

use billing_types::sums_question::OpenMatters;
use billing_types::{
    Collection, CollectionFilter, InvoiceId, InvoiceView, PersonReason, ScanPage, Unfinished,
    UnpaidCause, WallTime, unnamed,
};

use super::next_step::next_step_for_readers;
use super::reads::scan;
use crate::ledger::Ledger;
use crate::ledger::apply::has_news;
use crate::ledger::collection::{
    asks_about_version, attempted_or_due_at, awaits_customer_since, case_of, open_matter,
    running_workers,
};
use crate::ledger::record::Invoice;
use crate::ledger::worker::awaits_new_method;

impl Ledger {
    /// Returns one item for each record in memory, in no order: the invoice, or None if it is
    /// finished. So a caller can pause after a fixed amount of work. Call it on a copy of the
    /// ledger.
    pub fn unfinished(&self) -> impl Iterator<Item = Option<Unfinished<'_>>> {
        let workers = running_workers(&self.cx);
        self.invoices.plain_values().map(move |invoice| {
            let invoice = invoice?;
            let case = case_of(&self.cx, invoice, &workers, self.cx.wall_earliest())?;
            let mut unfinished = Unfinished::new(&invoice.id, case, invoice.balance().due);
            unfinished.awaits_customer_since = case
                .reason()
                .and_then(|reason| awaits_customer_since(invoice, reason));
            unfinished.is_due_in_question = self.are_sums_in_question(invoice);
            unfinished.currency = invoice.currency();
            unfinished.due_at = invoice.submission.as_ref().map(|debt| debt.due_at);
            unfinished.unknown_since = unknown_since(invoice);
            Some(unfinished)
        })
    }

    /// Whether people are shown a question about the invoice, in place of its amount due.
    pub(super) fn are_sums_in_question(&self, invoice: &Invoice) -> bool {
        let is_held =
            invoice.extension.unpaid.map(|unpaid| unpaid.cause) == Some(UnpaidCause::Held);
        let reason = invoice
            .notes
            .as_ref()
            .and_then(|notes| notes.reason.as_ref());
        let matters = OpenMatters {
            has_payment_in_question: is_held
                && reason.is_some_and(|reason| {
                    !unnamed::payments_in_question(reason.as_str()).is_empty()
                }),
            step: next_step_for_readers(self, invoice).map(|step| step.kind),
            has_finding: invoice.extension.has_finding.is_some(),
            is_changed: asks_about_version(invoice)
                && open_matter(invoice) == Some(PersonReason::InvoiceChanged),
            may_lack_payments: invoice.asks_about_look_up()
                && open_matter(invoice) == Some(PersonReason::NoPaymentFound),
            books_differ: invoice
                .books()
                .is_some_and(|books| books.differs_since.is_some()),
        };
        matters.sums_question().is_some()
    }

    /// Like [`Ledger::unfinished`], with the invoices that [`crate::Command::AnnounceNeeds`] would
    /// change at the time `wall`, each with its case then.
    pub fn unannounced(
        &self,
        wall: WallTime,
    ) -> impl Iterator<Item = Option<(&InvoiceId, Option<Collection>)>> {
        let workers = running_workers(&self.cx);
        let wall = wall.max(self.cx.wall_earliest());
        self.invoices.plain_values().map(move |invoice| {
            let invoice = invoice?;
            let case = case_of(&self.cx, invoice, &workers, wall);
            has_news(&self.cx, invoice, case).then_some((&invoice.id, case))
        })
    }

    /// Whether the invoice's due date or deferral is still ahead by the ledger's own time.
    #[must_use]
    pub fn is_due_later(&self, id: &InvoiceId) -> bool {
        self.invoices
            .peek(id)
            .is_some_and(|invoice| invoice.not_before() > self.cx.wall_earliest())
    }

    /// Returns a function that says why an invoice in memory needs a person, if it does.
    pub fn person_reasons(&self) -> impl Fn(&InvoiceId) -> Option<PersonReason> {
        let workers = running_workers(&self.cx);
        move |id| {
            case_of(
                &self.cx,
                self.invoices.get_plain(id)?,
                &workers,
                self.cx.wall_earliest(),
            )?
            .reason()
        }
    }

    /// Returns a page of the invoices that match the filter. The page is ordered by id, and begins
    /// above `after`. No archived invoice matches.
    #[must_use]
    pub fn list_collection(
        &self,
        filter: CollectionFilter,
        after: Option<&InvoiceId>,
        limit: usize,
    ) -> ScanPage<InvoiceView> {
        let workers = running_workers(&self.cx);
        let matches = |invoice: &Invoice| match filter {
            CollectionFilter::NeedsPerson(wanted) => {
                case_of(&self.cx, invoice, &workers, self.cx.wall_earliest())
                    .and_then(Collection::reason)
                    .is_some_and(|reason| wanted.is_none_or(|wanted| wanted == reason))
            }
            CollectionFilter::AwaitsNewMethod => {
                awaits_new_method(invoice, self.cx.wall_latest()).is_some()
            }
        };
        scan(self.ids_after(after), limit, |id| {
            let invoice = self.invoices.get_plain(id)?;
            matches(invoice).then(|| self.view(invoice))
        })
    }
}

/// Returns since when the outcome of the invoice's own attempt has been unknown. A repeat of its key
/// does not restart that time, unless the earlier holder had sent nothing.
fn unknown_since(invoice: &Invoice) -> Option<WallTime> {
    let attempt = invoice.unresolved_attempt()?;
    if attempt.own().is_none() || invoice.awaited_payment().is_some() {
        return None;
    }
    let is_first_request = attempt.has_had_other_holders() && !attempt.taken_over;
    let began_at = attempt.began_at().filter(|_| !is_first_request);
    began_at.or_else(|| attempted_or_due_at(invoice))
}
