//! Says when a row without a total needs one, and which excess the ledger would have to guess.
//! Changes nothing.

use billing_account::{Account, Book, Line, keeps_nothing};
use billing_types::{Doubt, EntryKind, Fact, FactKind, Origin, rule};

use crate::ledger::money::takes_totals;
use crate::ledger::record::{Context, Invoice};

/// Whether the invoice's row has no total, and a history that is not plain. An invoice that was
/// settled before the upgrade needs none until its journal grows.
pub(crate) fn needs_total(cx: &Context, invoice: &Invoice, account: &Account) -> bool {
    let Some(since) = cx.extension.totals_since else {
        return false;
    };
    let journal = invoice.journal();
    let changed_at = journal.last().and_then(Fact::recorded_at);
    // Once a worker has asked for the total, the ledger no longer follows the remainder.
    let was_asked = invoice.lacks_total(account) && !invoice.has_read_sums();
    account.row.is_some()
        && !keeps_nothing(&account.book)
        && (!invoice.is_settled() || changed_at >= Some(since))
        && (was_asked || !is_plain(&journal, account))
        && rule!(OnlyPlainHistoryRuns)
}

/// Whether a row's remainder is enough to know its debt. It is not once money has gone back or was
/// taken back, because the remainder does not say whether the table knows of that.
///
/// For example, a row of 50 counts a deposit of 30, which the bank then takes. If the row next asks
/// for 70, it has booked the loss and a transfer of 10, or only a fee of 20.
fn is_plain(journal: &[Fact], account: &Account) -> bool {
    let book = &account.book;
    let is_plain_fact = |(position, fact): (usize, &Fact)| match &fact.kind {
        FactKind::Entry(posting) => match &posting.kind {
            EntryKind::Dispute { payment } => book.line(payment).is_some_and(|payment| {
                book.is_of_other_customer(payment) || is_loss_of_our_only_payment(book, position)
            }),
            EntryKind::Payment
            | EntryKind::Transfer
            | EntryKind::CreditNote
            | EntryKind::Refund { .. } => true,
        },
        // The ledger may hear only of the win, while the table has booked the loss before it. After
        // our own payment, that shows as a rise. After another, the loss looks like more debt.
        FactKind::Reversed { entry, .. } => {
            let is_disputable = |line: &Line| {
                line.position < position && line.is_from_outside() && !line.is_typed_transfer()
            };
            let has_grown = Some(account.sums.whole + account.balance.credited) > book.debt();
            let may_be_debt = account.balance.due > 0 || has_grown;
            let may_be_in_row =
                account.rise.is_some() || (may_be_debt && book.payments().any(is_disputable));
            !may_be_in_row && book.line(entry).is_none_or(|line| line.position > position)
        }
        // Another customer's payment has never counted.
        FactKind::Struck { entry } => book
            .line(entry)
            .is_some_and(|line| book.is_of_other_customer(line)),
        FactKind::Corrected { .. } | FactKind::Retracted { .. } | FactKind::Undone { .. } => false,
        // These show that a restore has lost a change of the amount.
        FactKind::Doubted { doubt, .. } => *doubt != Doubt::UnexplainedAmount,
        FactKind::LostChangeEnded { .. } => fact.origin == Origin::Ledger,
        FactKind::ShortfallOwed { .. } => false,
        FactKind::Debt { .. }
        | FactKind::RowReported(_)
        | FactKind::RowAssumed(_)
        | FactKind::RiseAccepted(_)
        | FactKind::Total(_)
        | FactKind::Cancelled { .. }
        | FactKind::Requeued
        | FactKind::RowReturned
        | FactKind::DisputeOpened(_)
        | FactKind::Inquiry { .. }
        | FactKind::SamePayment { .. }
        | FactKind::Answered { .. }
        | FactKind::OneSum
        | FactKind::PlainSum
        | FactKind::Waived(_)
        | FactKind::Dated { .. }
        | FactKind::Chargeback(_)
        | FactKind::Debit { .. }
        | FactKind::Claimed { .. }
        | FactKind::Verified { .. }
        | FactKind::PaidBy { .. } => true,
        // The ledger asks about these by itself, or a person has answered.
        FactKind::Confirmed { .. }
        | FactKind::Split { .. }
        | FactKind::Kept { .. }
        | FactKind::Accepted { .. }
        | FactKind::PartWasOwed
        | FactKind::RefundExplained { .. }
        | FactKind::RefundAssumed { .. }
        | FactKind::GiftConfirmed { .. }
        | FactKind::RulesChanged { .. }
        | FactKind::RulesAccepted
        | FactKind::VoidRowDecided(_)
        | FactKind::NotDeducted { .. }
        | FactKind::OtherCustomerAccepted { .. }
        | FactKind::LostChangeFound(_) => true,
    };
    // A row that has risen and closed again after a loss may only have booked another loss and its
    // win.
    let is_closed = account.row().is_some_and(|row| row.closed_by.is_some());
    let is_rise_unclear = is_closed && account.rise.is_some() && account.has_lost_money();
    !is_rise_unclear
        && !may_have_paid_loss(account)
        && journal.iter().enumerate().all(is_plain_fact)
}

/// Whether a loss has left money due, while the closed row lists a new payment that the ledger
/// lacks. For example, a bank takes our 80 back, and the customer transfers 80 before the next
/// scan.
fn may_have_paid_loss(account: &Account) -> bool {
    let has_new_payment = account.row().is_some_and(|row| {
        let mut listed = row.closed_by.iter().flatten();
        listed.any(|id| account.book.line(id).is_none() && !row.counted.contains(id))
    });
    has_new_payment && account.has_lost_money() && account.balance.due > 0
}

/// Whether all money before the dispute at this position was ours, and is lost in full. A returned
/// debit is such a loss, and a worker has booked both the debit and its return.
fn is_loss_of_our_only_payment(book: &Book, position: usize) -> bool {
    let is_lost_by_then = |payment: &Line| {
        let mut returns = book.returns_of(payment.id());
        payment.is_all_lost() && returns.all(|line| line.is_refund() || line.position <= position)
    };
    book.lines
        .iter()
        .filter(|line| line.kind().is_money_in() && line.position < position)
        .filter(|line| !book.is_of_other_customer(line))
        .all(|payment| payment.posting.own && is_lost_by_then(payment))
}

/// Whether an excess of this invoice rests on a row's remainder. A fee that was added and paid
/// between two scans looks like one.
pub(crate) fn guesses_excess(account: &Account) -> bool {
    account.row.is_some() && !keeps_nothing(&account.book)
}

pub(crate) fn hides_excess(cx: &Context, account: &Account) -> bool {
    takes_totals(cx) && guesses_excess(account) && rule!(NoRefundWithoutTotal)
}
