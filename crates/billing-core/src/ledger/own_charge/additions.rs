//! The places at which releases 6 and 7 leave today's rules for own charges. Rejections and reasons
//! are part of a replay, so their words must not change either.

use billing_types::{Addition, AmountMinor, Doubt, MoneyBack, Reference, Rejection, invalid};

use crate::ledger::money::BackKind;
use crate::ledger::record::{Context, Invoice};

/// Returns the doubt as the release in use stores it. Release 7 has one for all causes.
pub(super) fn stored_doubt(cx: &Context, doubt: Doubt) -> Doubt {
    if cx.has(Addition::LaterNews) {
        doubt
    } else {
        Doubt::AttemptNotOpen
    }
}

/// Returns the doubt of a payment whose amount may be a `guess`. That doubt comes before any
/// other. Release 7 puts it last, and drops it if the `implied` amount overpays the invoice,
/// because it relies on the question about the overpayment.
pub(super) fn doubt_with_guess(
    cx: &Context,
    invoice: &Invoice,
    implied: Option<AmountMinor>,
    guess: Option<Doubt>,
    other: Option<Doubt>,
) -> Option<Doubt> {
    if cx.has(Addition::GuessedAmounts) {
        return guess.or(other);
    }
    let is_overpaid = implied.is_some() && invoice.balance().due == 0;
    other.or(guess.filter(|_| !is_overpaid))
}

/// Returns the words before "payment" in the reason of an attempt whose payment has failed. In
/// release 7, only a pending payment can fail in that way.
pub(super) fn failed_payment_article(cx: &Context) -> &'static str {
    if cx.has(Addition::LaterNews) {
        "the"
    } else {
        "the pending"
    }
}

/// Whether the journal has this return or refund of the payment, by the rule of release 7. Refuses
/// the id of any other entry, and another amount than the recorded one.
pub(super) fn is_repeat_in_release_7(
    invoice: &Invoice,
    payment: &Reference,
    back: &MoneyBack,
    kind: BackKind,
) -> Result<bool, Rejection> {
    let account = invoice.account();
    let Some(known) = account.book.line(&back.id) else {
        return Ok(false);
    };
    let of = known
        .kind()
        .payment()
        .and_then(|entry| account.book.line(entry));
    let is_same = |entry: &Reference| {
        *known.kind() == kind.of(entry)
            && (entry == payment || invoice.provider_id_of(entry) == payment)
    };
    let Some(of) = of.filter(|of| is_same(of.id())) else {
        let bound = format!("new: it names another {}", known.kind().word());
        return Err(invalid("id", bound));
    };
    let recorded = known.posting.amount.map_or(0, AmountMinor::get);
    if back.amount.get().min(of.amount) != recorded {
        let bound = format!("{recorded}, as recorded for {}", back.id);
        return Err(invalid("amount_minor", bound));
    }
    Ok(true)
}
