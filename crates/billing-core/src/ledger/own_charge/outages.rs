//! Withholds new attempts at a provider that the leader finds down, or that an operator has paused.
//! The count is no part of the ledger. See docs/internals/outages.md.

use billing_leases::Attempt;

use crate::collection::UnpaidCause;
use crate::command::{Admission, BeginAtProvider, BeginOwnCharge};
use crate::ledger::Ledger;
use crate::own_charge::OwnChargeState;
use crate::providers::Candidate;
use crate::rejection::Rejection;
use crate::reply::Reply;

impl Ledger {
    pub(crate) fn begin_at_provider(
        &mut self,
        named: &BeginAtProvider,
    ) -> Result<Reply, Rejection> {
        let pause = match (self.check_not_paused(&named.provider), named.admission) {
            (Err(why), _) => Some(OwnChargeState::Paused(why)),
            (Ok(()), Admission::Withheld { wait_ms }) => Some(OwnChargeState::Withheld {
                provider: named.provider.clone(),
                wait_ms,
            }),
            (Ok(()), Admission::Open | Admission::Probe) => None,
        };
        self.begin_own_charge(&named.attempt.begin, named.attempt.caller, pause)
    }

    /// Tells the leader whether this Begin can be a probe. None: it would open no attempt. A wrong
    /// forecast only delays the probe.
    #[must_use]
    pub fn probe_candidate(&self, begin: &BeginOwnCharge) -> Option<Candidate> {
        let known = self.invoice(&begin.invoice);
        let Some(invoice) = known.filter(|invoice| invoice.submission.is_some()) else {
            let is_new = self.archived_number(&begin.invoice).is_none();
            return is_new.then_some(Candidate::Fresh);
        };
        if self.own_refusal(invoice, begin.token(), false).is_some()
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
