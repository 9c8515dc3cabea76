//! Derives an invoice's listing from its stored fields. A node derives the same from an archived
//! record.

use billing_types::{
    Currency, Day, EntryKind, EntryView, Fact, FactKind, InvoiceStatus, Movement, Reference,
};

use super::listing::{CustomerKeys, DayAmount, Group, Listing};
use super::own_names::OwnNames;
use crate::ledger::own_charge::is_own_excess_unsure;
use crate::ledger::record::Invoice;
use crate::ledger::worker::guesses_excess;

/// An invoice's currency, and its amounts in the order of [`Group::ALL`].
type GroupAmounts = (Currency, [u64; Group::ALL.len()]);

impl Listing {
    /// Derives the listing of an invoice.
    pub(crate) fn of(invoice: &Invoice) -> Self {
        let submission = invoice.submission.as_ref();
        let sequence = submission.map_or(0, |submission| submission.sequence);
        let amounts = amounts(invoice).or_else(|| awaiting(invoice));
        let movements = invoice.movements();
        Self {
            sequence: (!invoice.is_lease_only()).then_some(sequence),
            customer: CustomerKeys::of(invoice),
            references: payment_ids(invoice).cloned().collect(),
            own_names: OwnNames::of(invoice).with_entries(&movements),
            groups: amounts.map(groups_above_zero).unwrap_or_default(),
            due_on: submission.map(|submission| Day::of(submission.due_at)),
            movements: movements.iter().map(DayAmount::of).collect(),
            other_money_months: invoice
                .other_money_changes()
                .iter()
                .map(|change| Day::of(change.at).month())
                .collect(),
        }
    }
}

impl CustomerKeys {
    pub fn of(invoice: &Invoice) -> Self {
        let submission = invoice.submission.as_ref();
        Self {
            id: submission.map(|submission| submission.customer.clone()),
            has_undecided_excess: has_undecided_excess(invoice),
        }
    }
}

impl OwnNames {
    /// Leaves out the invoice's charges. Its other search keys are no reason to leave out a name,
    /// because an earlier release may have indexed its archived record by the charges alone.
    pub fn of(invoice: &Invoice) -> Self {
        if !invoice.has_own_charges() {
            return Self::default();
        }
        let facts = invoice.extension.journal.iter().flatten();
        let recorded = facts.filter_map(|fact| match &fact.kind {
            FactKind::Entry(posting) if posting.kind.is_money_in() => Some(&posting.id),
            _ => None,
        });
        let attempts = invoice.attempts();
        let aliases =
            attempts.filter_map(|attempt| Some(&attempt.own()?.alias.as_ref()?.provider_id));
        let tracked = invoice.tracked_payments().iter().map(|payment| &payment.id);
        let early = invoice.extension.early_news.iter().flatten();
        let is_charge =
            |id: &Reference| invoice.charges.iter().any(|charge| charge.reference == *id);
        let mut payments: Vec<_> = recorded
            .chain(aliases)
            .chain(tracked)
            .chain(invoice.extension.failed_ids.iter().flatten())
            .chain(early.map(|early| &early.news.payment))
            .filter(|id| !is_charge(id))
            .cloned()
            .collect();
        payments.sort_unstable();
        payments.dedup();
        Self {
            attempt_last: invoice.slot.number_last().into(),
            payments: payments.into(),
        }
    }

    /// Adds the ids of the transfers, refunds and returns in small letters, so that a tool finds
    /// the invoice that has an id, in whichever letter case a person types it.
    fn with_entries(self, movements: &[Movement]) -> Self {
        let mut names = self.payments.into_vec();
        for movement in movements {
            if movement.kind != EntryKind::Payment {
                names.extend(Reference::new(&movement.entry.as_str().to_lowercase()));
            }
        }
        names.sort_unstable();
        names.dedup();
        Self {
            attempt_last: self.attempt_last,
            payments: names.into(),
        }
    }
}

impl DayAmount {
    fn of(movement: &Movement) -> Self {
        Self {
            day: movement.day(),
            currency: movement.currency,
            amount: movement.amount,
            test: movement.test,
        }
    }
}

fn groups_above_zero((currency, amounts): GroupAmounts) -> Box<[(Currency, Group, u64)]> {
    Group::ALL
        .into_iter()
        .zip(amounts)
        .filter(|(_, amount)| *amount > 0)
        .map(|(group, amount)| (currency, group, amount))
        .collect()
}

fn amounts(invoice: &Invoice) -> Option<GroupAmounts> {
    let currency = invoice.submission.as_ref()?.currency;
    let balance = invoice.balance();
    let collected = balance.paid.saturating_sub(balance.refunded);
    // An outside payment has an attempt number, and no terms.
    let newest = invoice.newest_begun_attempt();
    let was_declined = newest.is_some_and(|attempt| attempt.decline.is_some());
    let due_in = match invoice.status() {
        InvoiceStatus::Pending if was_declined => Some(Group::Declined),
        InvoiceStatus::Failed => Some(Group::Declined),
        InvoiceStatus::Pending
        | InvoiceStatus::Processing
        | InvoiceStatus::Charging
        | InvoiceStatus::Waiting => Some(Group::Open),
        InvoiceStatus::InDoubt | InvoiceStatus::Review => Some(Group::InDoubt),
        InvoiceStatus::Paid | InvoiceStatus::Cancelled => None,
    };
    let amounts = Group::ALL.map(|group| match group {
        Group::Collected => collected,
        Group::CollectedInTest if collected > 0 => collected_in_test(invoice, currency),
        Group::CollectedInTest => 0,
        Group::Open | Group::Declined | Group::InDoubt if due_in == Some(group) => balance.due,
        Group::Open | Group::Declined | Group::InDoubt => 0,
        Group::ToRefund if balance.to_refund > 0 && is_refund_unsure(invoice) => 0,
        Group::ToRefund => balance.to_refund,
        Group::Gap => balance.gap,
        Group::Awaiting => 0,
    });
    Some((currency, amounts))
}

fn is_refund_unsure(invoice: &Invoice) -> bool {
    let account = invoice.account();
    guesses_excess(&account)
        || account.is_cancelled_debt_paid()
        || is_own_excess_unsure(invoice)
        || offers_whole_excess(invoice)
}

/// Whether another invoice of the customer waits for the excess, and none has got a share yet. The
/// invoice's own page then shows no sum to refund either. The ledger removes such an offer once no
/// invoice waits for it, and keeps only one that has shares or whose payment lists invoices.
fn offers_whole_excess(invoice: &Invoice) -> bool {
    let is_share = |fact: &Fact| matches!(fact.kind, FactKind::Split { amount: 1.., .. });
    invoice.offers().any(|offer| offer.listed.is_none()) && !invoice.journal().iter().any(is_share)
}

fn awaiting(invoice: &Invoice) -> Option<GroupAmounts> {
    if !invoice.awaits_debt() || !invoice.has_balance() {
        return None;
    }
    let entries = invoice.entry_views();
    let waiting = entries
        .iter()
        .filter(|entry| !entry.struck && entry.kind.payment().is_none());
    let currency = waiting.clone().find_map(|entry| entry.currency)?;
    let waiting = waiting.filter(|entry| entry.currency.is_none_or(|named| named == currency));
    let mut amounts = [0; Group::ALL.len()];
    amounts[Group::Awaiting as usize] = waiting.map(|entry| entry.amount).sum();
    Some((currency, amounts))
}

fn collected_in_test(invoice: &Invoice, currency: Currency) -> u64 {
    let mut entries = invoice.entry_views();
    entries.retain(|entry| !entry.struck && entry.currency == Some(currency));
    let left_of = |payment: &EntryView| {
        let returns = entries
            .iter()
            .filter(|entry| entry.kind.payment() == Some(&payment.id));
        let gone = payment.moved + returns.map(|entry| entry.amount).sum::<u64>();
        payment.amount.saturating_sub(gone)
    };
    let payments = entries
        .iter()
        .filter(|entry| entry.test && entry.kind.is_money_in());
    payments.map(left_of).sum()
}

/// Whether the invoice has money above its debt that is neither refunded nor given to another
/// invoice. False for a PAID or CANCELLED invoice.
fn has_undecided_excess(invoice: &Invoice) -> bool {
    !invoice.charges.is_empty() && !invoice.is_settled() && {
        let balance = invoice.balance();
        balance.paid > balance.refunded + balance.owed
    }
}

/// Returns the ids under which a search finds the invoice's money.
pub(super) fn payment_ids(invoice: &Invoice) -> impl Iterator<Item = &Reference> {
    let charged = invoice.charges.iter().map(|charge| &charge.reference);
    charged.chain(later_payment_ids(invoice))
}

/// Returns the provider's ids of the payments that were first recorded without one. Leaves out
/// the attempts of release 6, because their archived records are indexed already.
fn later_payment_ids(invoice: &Invoice) -> impl Iterator<Item = &Reference> {
    invoice
        .attempts()
        .filter(|attempt| attempt.extension.began_at.is_some())
        .filter_map(|attempt| attempt.own()?.alias.as_ref())
        .map(|alias| &alias.provider_id)
        .chain(
            invoice
                .joined_payments()
                .into_iter()
                .map(|(second, _)| second),
        )
}
