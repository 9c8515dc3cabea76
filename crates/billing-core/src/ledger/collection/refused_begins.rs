//! Counts a refused Begin as a call of the application, and tells a person if the refusals last.
//! Changes no money, and no answer to a Begin.

use crate::ids::WallTime;
use crate::ledger::Ledger;
use crate::ledger::legacy::Addition;
use crate::ledger::own_charge::request::Begin;
use crate::ledger::record::context::Context;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::Invoice;
use crate::limits::{APPLICATION_AWAITED_MS, BEGINS_REFUSED_MS};
use crate::own_charge::{BeginRefusal, OwnChargeState, RefusedBegins};

/// An invoice keeps the time of its last call to within this, so that polling changes no record.
const CALL_PRECISION_MS: u64 = 3_600_000;

impl Ledger {
    /// Returns when an application has last called Begin, for any invoice.
    #[must_use]
    pub fn last_begin_at(&self) -> Option<WallTime> {
        self.cx.extension.last_begin_at
    }
}

/// Notes a Begin as a call of the application. `refusal` is None if it has got a permission.
pub(crate) fn note_answer_to_begin(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    begin: &Begin<'_>,
    refusal: Option<&OwnChargeState>,
) {
    if !cx.has(Addition::RefusedBegins) {
        return;
    }
    let wall = cx.wall_earliest();
    cx.extension.last_begin_at = Some(wall);
    if !invoice.is_open_debt() {
        return;
    }
    // Another instance may hold the lease only to be refused too.
    let is_held = matches!(refusal, Some(OwnChargeState::Held { .. }));
    let cause = refusal.and_then(|state| lasting_cause(begin, state));
    let before = invoice.refused_begins();
    let refused = cause.map(|cause| RefusedBegins {
        cause,
        since: before.map_or(wall, |before| before.since.min(wall)),
        is_repeated: before.is_some(),
    });
    if !is_held && refused.as_ref() != invoice.extension.refused_begins.as_deref() {
        invoice.change().extension.refused_begins = refused.map(Box::new);
    }
    let called_at = invoice.extension.called_at.unwrap_or_default();
    if called_at.ms_until(wall) >= CALL_PRECISION_MS {
        invoice.change().extension.called_at = Some(wall);
    }
}

/// Returns the cause of a refusal. None: time ends that refusal, or another rule lists the
/// invoice for it.
fn lasting_cause(begin: &Begin<'_>, state: &OwnChargeState) -> Option<BeginRefusal> {
    match state {
        OwnChargeState::OtherAmount { .. } => Some(BeginRefusal::OtherAmount(begin.amount)),
        OwnChargeState::Outdated { version: highest } => Some(BeginRefusal::Outdated {
            version: begin.caller.version?,
            highest: *highest,
        }),
        OwnChargeState::OtherDebt { .. } => Some(BeginRefusal::OtherDebt(begin.debt.clone())),
        OwnChargeState::Paused(_) | OwnChargeState::Withheld { .. } => Some(BeginRefusal::Paused),
        OwnChargeState::WithTotal { .. }
        | OwnChargeState::WithNextCall { .. }
        | OwnChargeState::Paid { .. }
        | OwnChargeState::Held { .. }
        | OwnChargeState::NotBefore { .. }
        | OwnChargeState::OutcomeUnknown { .. }
        | OwnChargeState::NeedsPerson { .. }
        | OwnChargeState::Cancelled
        | OwnChargeState::Pending { .. }
        | OwnChargeState::LookUp { .. } => None,
    }
}

impl Invoice {
    /// Returns the refusals of its newest calls, unless the ledger has come to agree with them.
    pub(crate) fn refused_begins(&self) -> Option<&RefusedBegins> {
        let refused = self.extension.refused_begins.as_deref()?;
        let stands = match &refused.cause {
            BeginRefusal::OtherAmount(amount) => amount.get() != self.balance().due,
            BeginRefusal::OtherDebt(debt) => self.debt().as_ref() != Some(debt),
            BeginRefusal::Outdated { .. } | BeginRefusal::Paused => true,
        };
        stands.then_some(refused)
    }

    /// Whether its calls have been refused for a day. After a single refusal that time is a week,
    /// as for silence, because one instance may have read old data.
    pub(super) fn is_refused_for_long(&self, wall: WallTime) -> bool {
        self.refused_begins().is_some_and(|refused| {
            let patience_ms = if refused.is_repeated {
                BEGINS_REFUSED_MS
            } else {
                APPLICATION_AWAITED_MS
            };
            refused.since.ms_until(wall) >= patience_ms
        })
    }
}
