//! Withholds new attempts at a provider that the leader finds down, or that an operator has paused.
//! The count is no part of the ledger. See docs/internals/outages.md.

use billing_leases::Attempt;

use super::request::Begin;
use super::state::own_refusal;
use crate::collection::UnpaidCause;
use crate::command::{Admission, BeginOwnCharge};
use crate::ledger::Ledger;
use crate::ledger::attempt::attempts::check_not_paused;
use crate::ledger::record::context::Context;
use crate::ledger::record::state::Invoice;
use crate::own_charge::OwnChargeState;
use crate::providers::Candidate;

/// Returns the pause or the outage of the caller's provider. An outage lets an open attempt
/// continue, because that risks no further invoice.
pub(super) fn refusal_of_provider(
    cx: &Context,
    invoice: &Invoice,
    begin: &Begin<'_>,
) -> Option<OwnChargeState> {
    let (provider, admission) = begin.provider?;
    if let Err(why) = check_not_paused(cx, provider) {
        return Some(OwnChargeState::Paused(why));
    }
    match admission {
        Admission::Withheld { wait_ms } if invoice.unresolved_attempt().is_none() => {
            Some(OwnChargeState::Withheld {
                provider: provider.clone(),
                wait_ms,
            })
        }
        Admission::Withheld { .. } | Admission::Open | Admission::Probe => None,
    }
}

impl Ledger {
    /// Tells the leader whether this Begin can be a probe. None: it would open no attempt. A wrong
    /// forecast only delays the probe.
    #[must_use]
    pub fn probe_candidate(&self, begin: &BeginOwnCharge) -> Option<Candidate> {
        let known = self.invoice(&begin.invoice);
        let Some(invoice) = known.filter(|invoice| invoice.submission.is_some()) else {
            let is_new = self.archived_number(&begin.invoice).is_none();
            return is_new.then_some(Candidate::Fresh);
        };
        if own_refusal(&self.cx, invoice, begin.token(), false).is_some()
            || invoice.balance().due != begin.amount.get()
        {
            return None;
        }
        let was_unknown = |attempt: &Attempt| attempt.own().is_some_and(|own| own.was_unknown);
        // An invoice without a card is never sent, so it would use up each probe too.
        let cause = invoice.extension.unpaid.map(|unpaid| unpaid.cause);
        let is_troubled = cause == Some(UnpaidCause::Temporary)
            || invoice.slot.attempts().iter().any(was_unknown);
        Some(if is_troubled {
            Candidate::Troubled
        } else {
            Candidate::Fresh
        })
    }
}
