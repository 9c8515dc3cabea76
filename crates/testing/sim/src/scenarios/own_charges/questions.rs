//! Finds the true answer to a question about an entry in the provider's books. Sends nothing.

use billing_client::v1::{self, EntryAnswer, EntryDoubt, EntryKind, VoidReason};

use super::books::{Books, Payment};

/// Returns the answer about a second id, a return or a refund. None: the question has another cause,
/// which a strike or a confirmation answers.
pub fn answer_about_entry(
    invoice: &str,
    question: &v1::EntryQuestion,
    entries: &[v1::Entry],
    books: &Books,
) -> Option<v1::AnswerEntryAction> {
    let id = &question.entry_id;
    let payment = match question.doubt() {
        EntryDoubt::UnclearReversal => return answer_about_money_back(invoice, id, books),
        EntryDoubt::SecondId => id,
        EntryDoubt::OfStruckPayment => {
            &entries
                .iter()
                .find(|entry| entry.entry_id == *id)?
                .payment_id
        }
        _ => return None,
    };
    let Some(other) = other_entry(payment, entries, books) else {
        return Some(v1::AnswerEntryAction::new(invoice, id, EntryAnswer::Stands));
    };
    let mut join = v1::AnswerEntryAction::new(invoice, payment, EntryAnswer::SamePayment);
    join.same_as_entry_id.clone_from(&other.entry_id);
    Some(join)
}

/// Returns whether the return or the refund with this id is reversed. None: the books lack it.
pub fn answer_about_money_back(
    invoice: &str,
    id: &str,
    books: &Books,
) -> Option<v1::AnswerEntryAction> {
    let mut payments = books.payments().iter();
    let payment =
        payments.find(|payment| payment.return_id() == id || payment.refund_id() == id)?;
    let answer = if payment.is_reversed() {
        EntryAnswer::Reversed
    } else {
        EntryAnswer::Stands
    };
    Some(v1::AnswerEntryAction::new(invoice, id, answer))
}

/// Returns the first other entry of the same payment that is not void.
fn other_entry<'a>(id: &str, entries: &'a [v1::Entry], books: &Books) -> Option<&'a v1::Entry> {
    // A key may have made a declined payment first.
    let payment = books
        .payments()
        .iter()
        .rfind(|payment| names(id, payment))?;
    entries.iter().find(|entry| {
        entry.kind() == EntryKind::Payment
            && entry.entry_id != id
            && entry.void_reason() == VoidReason::Unspecified
            && names(&entry.entry_id, payment)
    })
}

/// Whether this entry of the ledger stands for the payment. It has one of the payment's ids, that id
/// with the number of a repeat, or the attempt's key if no report has named an id.
pub fn names(entry: &str, payment: &Payment) -> bool {
    let id = entry.split_once('#').map_or(entry, |(id, _)| id);
    id == payment.id || id == payment.second_id() || entry == payment.request.key
}
