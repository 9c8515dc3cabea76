//! Works out the gap: the part of a debt whose transfer or credit note a restore may have lost.
//! Changes nothing.

use billing_types::entry::EntryKind;
use billing_types::journal::Doubt;
use billing_types::reply::InvoiceStatus;
use billing_types::rule;

use crate::book::{Book, Returned};
use crate::line::Line;

/// The gap: what stays unpaid after a payment of ours that came before the debt was stated, or
/// before a PAID invoice was corrected. Both happen only after a restore.
///
/// Each payment of ours took all that was due. If we charged 6 and the debt is 10, the restore has
/// lost a transfer or credit note of 4. Those 4 are not charged, unless an operator says that the
/// debt has risen since.
pub(crate) fn shortfall(book: &Book, returned: &Returned, whole: u64) -> u64 {
    let statements = &book.statements;
    let nth = statements
        .iter()
        .rposition(|statement| statement.status == InvoiceStatus::Paid && !statement.is_version)
        .unwrap_or(0);
    if book.shortfall_owed_at > Some(statements[nth].position) {
        return 0;
    }
    let is_foreign = |line: &Line| {
        matches!(
            line.doubt,
            Some((Doubt::OtherDebt | Doubt::NotSubmitted, _))
        )
    };
    let ours = book
        .payments()
        .filter(|line| line.posting.own && !is_foreign(line))
        .filter(|line| line.position < statements[nth].position)
        .max_by_key(|line| line.at());
    // A later rise of the debt is due.
    let lowest = statements[nth..].iter().map(|later| later.amount).min();
    let rise = book.debt().unwrap_or(0) - lowest.unwrap_or(0);
    match ours {
        Some(payment) if rule!(GapNeverCharged) => {
            least_unpaid_since(book, returned, payment, whole.saturating_sub(rise))
        }
        _ => 0,
    }
}

/// The least that was unpaid of `whole` at any date from this payment on. So later money lowers it,
/// and a later dispute does not raise it again.
pub(crate) fn least_unpaid_since(
    book: &Book,
    returned: &Returned,
    payment: &Line,
    whole: u64,
) -> u64 {
    let effect = |line: &Line| match line.kind() {
        EntryKind::Payment | EntryKind::Transfer => {
            line.amount.saturating_sub(line.moved).cast_signed()
        }
        EntryKind::CreditNote => line.amount.cast_signed(),
        EntryKind::Refund { .. } => -returned.by(line).cast_signed(),
        EntryKind::Dispute { .. } => -line.amount.cast_signed(),
    };
    let is_later =
        |line: &&Line| line.at() > payment.at() || line.kind().payment() == Some(payment.id());
    let (mut later, earlier): (Vec<_>, Vec<_>) = book.counted().partition(is_later);
    // At the same time, a loss comes first, so that less is charged.
    later.sort_by_key(|line| (line.at(), effect(line) > 0));

    let credited: u64 = book.credit_notes().map(|note| note.amount).sum();
    let mut unpaid =
        (whole + credited).cast_signed() - earlier.into_iter().map(effect).sum::<i64>();
    let mut least = unpaid;
    for line in later {
        unpaid -= effect(line);
        least = least.min(unpaid);
    }
    least.max(0).unsigned_abs()
}
