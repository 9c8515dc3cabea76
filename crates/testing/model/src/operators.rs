//! What operators do: resolve, requeue, back up, restore, allow charges. They report truthfully,
//! but their reading of the provider's books (its list of charges) may be out of date. A step
//! returns `None` if it is not possible.

use crate::config::Rule;
use crate::model::InvoiceModel;
use crate::state::{InvoicePhase, NONE, OBJECTS, Object, ProtocolState, only_if, stage};

impl InvoiceModel {
    /// An operator finds no charge for the unresolved attempt, and remembers that for a later
    /// `not_charged`. Possible only in a search with `slow_operators`.
    pub fn operator_looks(&self, state: &mut ProtocolState) -> Option<()> {
        let opening = state.live_opening()?;
        only_if(self.config.slow_operators && self.shows_nothing(state, opening))?;
        state.operator_saw_nothing_for = opening as u8;
        Some(())
    }

    /// Applies ResolveCharge "not charged", which ends the unresolved attempt. An invoice without a
    /// recorded charge becomes FAILED.
    ///
    /// The operator must have found no charge. The ledger refuses while the invoice is leased, and
    /// before `not_after` + `in_flight_max`. Only ClusterTime decides that, so that a wrong wall
    /// clock cannot block the operator.
    pub fn not_charged(&self, state: &mut ProtocolState) -> Option<()> {
        let config = &self.config;
        let ledger = state.ledger;
        let number = ledger.live()?;
        let opening = state.live_opening()?;
        let leased = ledger.leased && config.has(Rule::ResolveNotWhileLeased);
        let early = ledger.cluster_stage != stage::DRAINED && config.has(Rule::ResolveAfterDrain);
        let seen =
            state.operator_saw_nothing_for == opening as u8 || self.shows_nothing(state, opening);
        only_if(
            config.operators && !leased && !early && seen && ledger.phase != InvoicePhase::Paid,
        )?;
        state.attempt_dead(number);
        state.operator_saw_nothing_for = NONE;
        if ledger.recorded == 0 {
            state.ledger.phase = InvoicePhase::Failed;
            state.end_lease();
        }
        Some(())
    }

    /// Applies ResolveCharge "charged": an invoice in REVIEW with exactly one recorded charge
    /// becomes PAID. Refused while an attempt is unresolved.
    pub fn charge_confirmed(&self, state: &mut ProtocolState) -> Option<()> {
        let ledger = &state.ledger;
        let payable = ledger.phase == InvoicePhase::Review
            && ledger.recorded.count_ones() == 1
            && ledger.live().is_none();
        only_if(self.config.operators && payable)?;
        state.ledger.phase = InvoicePhase::Paid;
        Some(())
    }

    /// Applies RequeueInvoice: a FAILED or REVIEW invoice without a recorded charge can be charged
    /// again. Refused while an attempt is unresolved.
    pub fn requeue(&self, state: &mut ProtocolState) -> Option<()> {
        let ledger = &state.ledger;
        let over = matches!(ledger.phase, InvoicePhase::Failed | InvoicePhase::Review)
            && ledger.recorded == 0;
        let live = ledger.live();
        only_if(self.config.operators && over)?;
        only_if(live.is_none() || !self.config.has(Rule::RequeueNotWhileOpen))?;
        if let Some(number) = live {
            state.attempt_dead(number);
        }
        state.ledger.phase = InvoicePhase::Ready;
        Some(())
    }

    /// Takes the search's one backup of the ledger, without the lease.
    pub fn back_up(&self, state: &mut ProtocolState) -> Option<()> {
        only_if(self.config.restore && !state.restored && state.backup.is_none())?;
        let mut backup = state.ledger;
        backup.leased = false;
        backup.granted_after_drain = false;
        state.backup = Some(backup);
        Some(())
    }

    /// Replaces the ledger with the backup, ClusterTime included. Ends the lease, and forbids
    /// charges until AllowCharges. The provider keeps everything that happened since the backup.
    pub fn restore(&self, state: &mut ProtocolState) -> Option<()> {
        state.ledger = state.backup.take()?;
        state.restored = true;
        state.end_lease();
        state.ledger.charges_closed = self.config.has(Rule::RestoreClosesCharges);
        state.operator_saw_nothing_for = NONE;
        Some(())
    }

    /// Applies AllowCharges, which permits charges again after a restore. The operator first waits
    /// for the longest `valid_for` + `in_flight_max`, and compares the ledger with the provider's
    /// books. With `leftovers_cancelled`, the operator also cancels each unpaid PaymentIntent that
    /// the ledger does not know.
    pub fn allow_charges(&self, state: &mut ProtocolState) -> Option<()> {
        let config = &self.config;
        let quiet = state.stages.iter().all(|stage| *stage == stage::DRAINED)
            || !config.has(Rule::AllowAfterDrain);
        let books =
            state.charged & !state.ledger.recorded == 0 || !config.has(Rule::AllowAfterBooks);
        only_if(state.ledger.charges_closed && quiet && books)?;
        state.ledger.charges_closed = false;
        if config.leftovers_cancelled {
            for object in 0..OBJECTS {
                let recorded = state.ledger.standing_object() == Some(object as u8);
                if state.objects[object] == Object::Confirmable && !recorded {
                    state.objects[object] = Object::Cancelled;
                }
            }
        }
        Some(())
    }
}
