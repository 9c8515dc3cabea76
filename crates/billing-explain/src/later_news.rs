//! What people read about an application's second ids, its returns and refunds in question, and the
//! news that the ledger could not record. [`crate::choices`] has the answers.

use billing_proto::v1::{self, EntryDoubt, EntryKind, VoidReason};

use crate::cause::Cause;
use crate::facts::{EntryFacts, InvoiceFacts};
use crate::text::{in_quotes, money};

impl InvoiceFacts {
    /// Returns why the ledger asks about this entry of an application's invoice. `Unspecified`: it
    /// does not ask, or the next step says why.
    pub fn doubt_about(&self, entry_id: &str) -> EntryDoubt {
        let mut questions = self.own_charge().into_iter().flat_map(|own| &own.questions);
        let question = questions.find(|question| question.entry_id == entry_id);
        question.map_or(EntryDoubt::Unspecified, v1::EntryQuestion::doubt)
    }

    /// Returns the entry of the payment that a person has joined this second id to.
    pub fn joined_to(&self, entry_id: &str) -> Option<&str> {
        let mut joined = self.own_charge()?.joined.iter();
        let second = joined.find(|second| second.entry_id == entry_id)?;
        Some(&second.same_as_entry_id)
    }

    /// Returns the news that the ledger could not record.
    pub fn unrecorded_news(&self) -> &[v1::UnrecordedNews] {
        self.own_charge().map_or(&[], |own| &own.unrecorded)
    }

    /// Returns the unrecorded news that a person deals with next. It comes before every question
    /// whose sums it may change. But a join may let the ledger record it, and a person can record it
    /// only once its payment has an entry.
    pub fn asked_news(&self) -> Option<&v1::UnrecordedNews> {
        let news = self.unrecorded_news().first()?;
        let cause = self.cause();
        let may_get_payment = cause == Some(Cause::Unreported) || self.asks_about_any_pending();
        let waits = cause.is_some_and(Cause::has_own_answer)
            || (may_get_payment && self.payment_of_news(news).is_none());
        (!waits).then_some(news)
    }

    /// Returns the entry of the payment that the news names, unless it is void.
    pub(crate) fn payment_of_news(&self, news: &v1::UnrecordedNews) -> Option<&EntryFacts> {
        let id = self.joined_to(&news.payment_id).unwrap_or(&news.payment_id);
        self.entry(id)
            .filter(|entry| entry.is_receipt() && !entry.is_void())
    }

    /// Returns the returns and refunds that are neither reversed nor struck, the oldest first.
    pub fn money_back(&self) -> impl Iterator<Item = &EntryFacts> {
        let entries = self.entries.iter();
        entries.filter(|entry| entry.payment.is_some() && !entry.is_void())
    }
}

impl EntryFacts {
    /// Whether the entry is out of the balance. Unlike `struck`, this is false for a payment that a
    /// bank has taken back.
    pub fn is_void(&self) -> bool {
        self.void_reason != VoidReason::Unspecified
    }
}

/// Says what the news is about, in lower case and without a full stop.
pub(crate) fn unrecorded_clause(state: &InvoiceFacts, news: &v1::UnrecordedNews) -> String {
    let id = in_quotes(&news.id);
    let payment = in_quotes(&news.payment_id);
    if !news.other_invoice_id.is_empty() {
        let other = &news.other_invoice_id;
        return format!(
            "news about payment {payment} names both this invoice and invoice {other}, so it may be recorded on the wrong one"
        );
    }
    let currency = state
        .payment_of_news(news)
        .map_or(state.currency_code(), EntryFacts::currency_code);
    let sum = money(news.amount_minor.unsigned_abs().into(), currency);
    let what = match news.kind() {
        EntryKind::Dispute => format!("the return {id} of {sum} from payment {payment}"),
        EntryKind::Refund => format!("the refund {id} of {sum} from payment {payment}"),
        EntryKind::Payment => format!("the payment {payment}"),
        _ => format!("the reversal of {id} of payment {payment}"),
    };
    format!("billingd could not record {what}, which the provider reports")
}
