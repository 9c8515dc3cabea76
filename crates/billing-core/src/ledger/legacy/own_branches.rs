//! The places at which releases 6 and 7 leave today's rules for own charges. Each is one named
//! branch. Rejections and reasons are part of a replay, so their words must not change either.

use super::Addition;
use crate::ids::AmountMinor;
use crate::journal::Doubt;
use crate::ledger::own_charge::versions::way_without_version;
use crate::ledger::record::context::Context;
use crate::ledger::record::state::{Invoice, Phase};
use crate::rejection::{Rejection, invalid};

/// Returns an earlier release's advice for a Begin with another debt, if it differs from today's.
/// No version corrects a paid invoice in release 7, or any invoice in release 6.
pub(crate) fn former_way_to_correct(
    cx: &Context,
    invoice: &Invoice,
    field: &str,
) -> Option<&'static str> {
    match invoice.phase {
        Phase::Paid if !cx.has(Addition::OneSum) => {
            Some("It is paid, so charge only a further debt, under an id of its own")
        }
        Phase::Ready | Phase::Failed | Phase::Review(_) if !cx.has(Addition::OwnPayments) => {
            Some(way_without_version(field))
        }
        _ => None,
    }
}

/// Refuses a Begin with another debt in release 6, whose refusal lacks the invoice's state.
pub(crate) fn refuse_without_state(
    cx: &Context,
    field: &'static str,
    bound: &str,
) -> Result<(), Rejection> {
    if cx.has(Addition::OwnPayments) {
        Ok(())
    } else {
        Err(invalid(field, bound.to_owned()))
    }
}

/// Returns the doubt as the release in use stores it. Release 7 has one for all causes.
pub(crate) fn stored_doubt(cx: &Context, doubt: Doubt) -> Doubt {
    if cx.has(Addition::LaterNews) {
        doubt
    } else {
        Doubt::AttemptNotOpen
    }
}

/// Returns the doubt of a payment whose amount may be a `guess`. That doubt comes before any
/// other. Release 7 puts it last, and drops it if the `implied` amount overpays the invoice,
/// because it relies on the question about the overpayment.
pub(crate) fn doubt_with_guess(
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
pub(crate) fn failed_payment_article(cx: &Context) -> &'static str {
    if cx.has(Addition::LaterNews) {
        "the"
    } else {
        "the pending"
    }
}

impl Invoice {
    /// Whether the question about a version waits until the review has ended, as in release 7.
    pub(crate) fn defers_version_question(&self) -> bool {
        matches!(self.phase, Phase::Review(_)) && !self.has_one_sum()
    }
}
