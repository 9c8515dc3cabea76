//! What a row's total changes in the sums of its invoice: which money a void row keeps, and how
//! much of an excess is sure. Changes nothing. See docs/stripe/internals/totals.md.

use billing_types::books::RowTotal;
use billing_types::entry::{Balance, EntryKind};
use billing_types::ids::WallTime;
use billing_types::journal::{Fact, FactKind};
use billing_types::rule;

use crate::book::{Book, TotalLine};
use crate::line::Line;

/// Returns the money that stays owed of a debt that is given up, or None if the whole debt stands.
/// `kept`: the entries that an operator's cancellation keeps.
///
/// A void row keeps the payments that it lists, or all up to a person's total. Other money always
/// stays, because the table has taken it for this debt. For example, a row of 80 is voided with a
/// deposit of 30 while we charge 50. Then 30 are owed, and our 50 are to be refunded.
pub(crate) fn kept_with_total(book: &Book, total: &RowTotal, kept: Option<u64>) -> Option<u64> {
    if keeps_nothing(book) {
        return Some(total.other);
    }
    let listed = book
        .payments()
        .filter(|line| total.is_by_person || book.total_lists(line.id()));
    let by_row = total.is_void.then(|| listed.map(Line::worth).sum());
    kept.max(by_row).map(|kept| kept + total.other)
}

/// Whether an operator has said that none of a void row's payments was owed.
pub fn keeps_nothing(book: &Book) -> bool {
    book.cancellation
        .is_some_and(|cancelled| cancelled.keeps_nothing)
}

/// The money above the amount owed.
pub(crate) struct Excess {
    /// The part that may be named as a sum to refund.
    pub(crate) sure: u64,
    /// A person or a new reading must tell whether the rest really came.
    pub(crate) is_unsure: bool,
}

impl Excess {
    /// Only the provider's payments are sure, and only above a total that was read after them. A
    /// person's total vouches for all money so far. Without a total, all of the excess is sure.
    ///
    /// For example, we charged 80, and the row has 80 of other money. That is a second payment, or
    /// ours under another text. So no refund is named.
    pub(crate) fn new(book: &Book, balance: &Balance, is_total_current: bool) -> Self {
        let excess = balance.to_refund;
        let Some(total) = book
            .total
            .as_ref()
            .filter(|_| rule!(OnlySureExcessRefunded))
        else {
            return Self {
                sure: excess,
                is_unsure: false,
            };
        };
        let at_provider = book.payments().filter(|line| !line.is_typed_transfer());
        let sure = if keeps_nothing(book) || (is_total_current && total.stated.is_by_person) {
            excess
        } else if is_total_current && total.stated.is_read {
            let held: u64 = at_provider.map(Line::left).sum();
            excess.min(held.saturating_sub(balance.owed))
        } else {
            0
        };
        // While something is due, the comparison with the row finds money that counts twice.
        let may_count_twice = balance.due == 0
            && balance.owed > 0
            && book.payments().any(|line| may_be_other_money(total, line));
        Self {
            sure,
            is_unsure: sure < excess || may_count_twice,
        }
    }
}

/// Whether the other money may be this payment under another text. For example, a row of 80 has a
/// transfer of 40 as "4711", and a clerk records 40 as "transfer 4711".
fn may_be_other_money(total: &TotalLine, payment: &Line) -> bool {
    let stated = &total.stated;
    let fits =
        (1..=stated.other).contains(&payment.left()) && !stated.listed.contains(payment.id());
    let may_be_earlier = if payment.position < total.position {
        !stated.is_by_person
    } else {
        // A typed date proves nothing.
        let is_later = payment.at().map(WallTime::second) > total.recorded_at.map(WallTime::second);
        !payment.posting.own && (payment.is_typed_transfer() || !is_later)
    };
    fits && may_be_earlier
}

/// Whether money has come or gone since the fact at this position. A refund does not count, because
/// it only follows the advice.
pub(crate) fn has_money_changed_since(journal: &[Fact], position: usize) -> bool {
    journal[position + 1..].iter().any(|fact| match &fact.kind {
        FactKind::Entry(posting) => !matches!(posting.kind, EntryKind::Refund { .. }),
        FactKind::Corrected { .. }
        | FactKind::Struck { .. }
        | FactKind::Retracted { .. }
        | FactKind::Reversed { .. }
        | FactKind::OtherCustomerAccepted { .. }
        | FactKind::Undone { .. } => true,
        _ => false,
    })
}
