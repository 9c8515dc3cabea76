//! Lists an own invoice for news that has named it together with another one. For example, a
//! chargeback has the payment of inv-1 and the id of inv-2. Only a person knows which is right.

use billing_types::limits::UNRECORDED_NEWS_MAX;
use billing_types::own_payment::CrossedNews;
use billing_types::{Awaited, NoteCrossedNews, Owner, Reference, Reply};

use crate::ledger::own_charge::state::{check_is_own, give_to_application};
use crate::ledger::record::{Context, InvoiceHandle};

/// Keeps the note until a person has checked it. Changes nothing for a worker's invoice. A full
/// list forgets its oldest checked note, or else keeps what it has: the invoice is listed then.
pub(crate) fn note_crossed_news(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    note: &NoteCrossedNews,
) -> Reply {
    let mut known = invoice.extension.crossed_news.iter().flatten();
    let is_known =
        known.any(|news| news.payment == note.payment && news.other_invoice == note.other_invoice);
    if is_known || check_is_own(invoice).is_err() {
        return Reply::Done;
    }
    let words = format!(
        "news about payment {} also names invoice {}",
        note.payment, note.other_invoice
    );
    cx.audit_decision(&invoice.id, &words);
    give_to_application(invoice);
    let changed = invoice.change();
    changed.await_debt(&Awaited {
        owner: Some(Owner::Api),
        ..Awaited::default()
    });
    let all = changed.extension.crossed_news.get_or_insert_default();
    if all.len() >= UNRECORDED_NEWS_MAX
        && let Some(oldest) = all.iter().position(|news| news.is_checked)
    {
        all.remove(oldest);
    }
    if all.len() < UNRECORDED_NEWS_MAX {
        all.push(CrossedNews {
            payment: note.payment.clone(),
            other_invoice: note.other_invoice.clone(),
            is_checked: false,
        });
    }
    Reply::Done
}

/// Takes a person's word that the news about this payment is checked. Returns false without any.
pub(super) fn check_crossed_news(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    payment: &Reference,
) -> bool {
    if invoice
        .open_crossed_news()
        .any(|news| news.payment == *payment)
    {
        let all = invoice.change().extension.crossed_news.iter_mut().flatten();
        for news in all.filter(|news| news.payment == *payment) {
            news.is_checked = true;
        }
        let words = format!("a person has checked the news about {payment}");
        cx.audit_decision(&invoice.id, &words);
    }
    let mut all = invoice.extension.crossed_news.iter().flatten();
    all.any(|news| news.payment == *payment)
}
