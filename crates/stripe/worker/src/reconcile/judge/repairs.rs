//! Decides what `--fix` changes about one invoice. Does no I/O, and derives no debt from a payment.
//!
//! A *hold* postpones an invoice while a *lost debit* runs: a bank debit of this ledger whose
//! attempt a restore has lost.

use std::time::Duration;

use billing_client::v1::EntryKind;
use billing_explain::prose;
use billing_gate::{ReturnKind, ReturnState, listed_ids};
use billing_source::RowState;
use billing_types::{
    CustomerId, InvoiceStatus, LostChange, LostChangeKind, ObjectId, Reference, StopReason, rule,
};

use super::InvoiceJudge;
use crate::reconcile::case::{ChargeWithReturns, InvoiceCase, is_result_of};
use crate::reconcile::ledger::ComparedInvoice;
use crate::reconcile::report::{Finding, FindingKind};

/// The longest wait that the ledger accepts. `--fix` renews a hold when half of this time has
/// passed.
pub const HOLD_FOR: Duration = Duration::from_millis(billing_types::limits::RETRY_IN_MS_MAX);

/// One step of `--fix`.
pub enum RepairAction<'a> {
    /// Records the payment with its refunds and disputes.
    Record(&'a ChargeWithReturns),
    /// Records that the payments which an operator has resolved as charged have failed.
    RecordFailures,
    /// Tells the ledger that a restore has lost a change of the invoice.
    ReportLostChange(&'a LostChange),
    /// Cancels the object that the ledger has recorded.
    CloseObject,
    /// Cancels an unpaid object with this ledger's key that the ledger has not recorded.
    CancelStray(&'a ObjectId),
    /// Keeps workers from charging the invoice while this payment runs.
    Hold(&'a ChargeWithReturns),
    /// Ends that hold, because the payment has failed. Asks an operator about a refused debit.
    EndHold,
}

/// A step, and each thing that it changes.
pub struct Repair<'a> {
    pub action: RepairAction<'a>,
    pub changes: Vec<Finding>,
}

impl InvoiceJudge {
    /// Returns all that `--fix` has to do, in order: record payments, report a lost change,
    /// cancel objects that must not be paid, and begin, renew or end a hold.
    pub fn repairs<'a>(&self, case: &'a InvoiceCase) -> Vec<Repair<'a>> {
        use FindingKind::{Payable, Running};
        let mut repairs = self.payments_to_record(case);
        let failed: Vec<_> = case.failed_payments().collect();
        if !failed.is_empty() {
            let what = "recorded that a payment has failed".to_owned();
            repairs.push(Repair {
                action: RepairAction::RecordFailures,
                changes: vec![case.finding(FindingKind::Missing, &failed, what)],
            });
            // The invoice opens again, and may then need the object of that payment.
            return repairs;
        }
        let mut add = |action, kind, references: &[&str], what: &str| {
            let changes = vec![case.finding(kind, references, what.to_owned())];
            repairs.push(Repair { action, changes });
        };
        if let Some(change) = case.lost_change.as_ref() {
            add(
                RepairAction::ReportLostChange(change),
                FindingKind::LostChange,
                &[],
                &format!("recorded that {change}"),
            );
            // A cancellation before that report would look like a lost change to the next run.
            return repairs;
        }
        if let Some(id) = self.outdated_object(case) {
            add(
                RepairAction::CloseObject,
                Payable,
                &[id],
                "cancelled its object",
            );
        }
        for id in self.stray_objects(case) {
            let what = "cancelled an object that the ledger had not recorded";
            add(RepairAction::CancelStray(id), Payable, &[id.as_str()], what);
        }
        if let Some(debit) = self.debit_to_hold(case) {
            let id = debit.charge.reference();
            let what = "it waits for a running payment";
            add(RepairAction::Hold(debit), Running, &[id], what);
        }
        if self.is_held_for_nothing(case) {
            let what = "ended its wait, because the running payment has failed";
            add(RepairAction::EndHold, Running, &[], what);
        }
        repairs
    }

    /// Returns the sign that keeps an invoice from being charged if the repairs after a restore
    /// have not settled it: a payment of ours is still unrecorded, a lost debit runs without a
    /// hold, or a repair has failed. `None` also if the ledger has such a sign already.
    pub fn unsettled(&self, case: &InvoiceCase) -> Option<LostChange> {
        let ledger = &case.ledger;
        let asked = ledger.lost_change().map(|change| &change.kind);
        let is_settled = matches!(
            ledger.status,
            Some(InvoiceStatus::Paid | InvoiceStatus::Cancelled)
        );
        if is_settled || asked == Some(&LostChangeKind::Unsettled) {
            return None;
        }
        let payment = self.lost_payments(case).find(|known| {
            if known.is_pending() {
                ledger.waits_for_operator()
            } else {
                known.kept() > 0
            }
        });
        let changes = self
            .repairs(case)
            .into_iter()
            .flat_map(|repair| repair.changes);
        let left = changes.flat_map(|change| change.references).next();
        let reference = payment
            .map(|known| known.charge.reference())
            .or(left.as_deref())?;
        Some(LostChange {
            reference: Reference::new(reference).ok()?,
            kind: LostChangeKind::Unsettled,
        })
    }

    /// Returns a repair for each payment of the invoice that the ledger lacks, or whose refunds and
    /// disputes differ.
    pub(super) fn payments_to_record<'a>(&self, case: &'a InvoiceCase) -> Vec<Repair<'a>> {
        let mut payments: Vec<_> = case
            .charges
            .iter()
            .filter(|known| self.pays(case, known))
            .collect();
        if case.ledger.bill.is_none() {
            // Our payments are recorded first. With a deposit of 30 and our 50, a debt of 80 may be
            // stated between the two records, and 50 must not be due then.
            payments.sort_by_key(|known| !self.is_ours(known));
        }
        payments
            .into_iter()
            .map(|known| Repair {
                action: RepairAction::Record(known),
                changes: self.entries_to_change(case, known),
            })
            .chain(self.other_customers_to_record(case))
            .filter(|repair| !repair.changes.is_empty())
            .collect()
    }

    /// Whether `--fix` records this charge of the case.
    pub fn records(&self, case: &InvoiceCase, known: &ChargeWithReturns) -> bool {
        self.payments_to_record(case).iter().any(|repair| {
            matches!(repair.action, RepairAction::Record(other) if other.charge.id == known.charge.id)
        })
    }

    /// Returns a repair for each undecided payment by another customer. The ledger hears of its
    /// customer, so that it asks or stops asking, and of its refunds and lost disputes.
    fn other_customers_to_record<'a>(&self, case: &'a InvoiceCase) -> Vec<Repair<'a>> {
        let repair = |known: &'a ChargeWithReturns| {
            let charge = &known.charge;
            let mut changes = Vec::new();
            if let Some(customer) = known.payer.news(case.ledger.message(), charge) {
                let money = known.money(charge.amount_minor);
                let what = format!("recorded that {} has paid {money}", customer.provider_id);
                let change = case.finding(FindingKind::NotPaid, &[charge.reference()], what);
                changes.push(change.about(money));
            }
            for returned in case.unrecorded_returns(known) {
                let money = known.money(returned.amount_minor);
                let what = format!("recorded that {money} went back");
                let change = case.finding(FindingKind::Returned, &[returned.id.as_str()], what);
                changes.push(change.about(money));
            }
            let action = RepairAction::Record(known);
            Repair { action, changes }
        };
        case.undecided_payments()
            .filter(|known| self.fits_mode(case, known))
            .map(repair)
            .collect()
    }

    /// Whether the charge is a payment of this invoice. A struck one gets its refunds and disputes
    /// if the ledger can bring it back, and stays struck.
    fn pays(&self, case: &InvoiceCase, known: &ChargeWithReturns) -> bool {
        let charge = &known.charge;
        let ledger = &case.ledger;
        if known.is_pending() {
            return false;
        }
        if ledger.has_struck(charge) {
            return ledger.entry_of(charge).is_some() && self.fits_mode(case, known);
        }
        let fits_invoice = match ledger.bill {
            Some(_) => known.paid_by.is_among(&case.payer_ids),
            None => self.pays_unstated_debt(case, known) && rule!(RestoreAdoptsUnknownInvoices),
        };
        let fits = fits_invoice && self.fits_mode(case, known);
        fits || ledger.counts(charge)
    }

    /// Whether a charge of the compared mode may pay the invoice. A live charge always may. A test
    /// charge pays only a test invoice, and only if no other ledger has made it.
    ///
    /// For example, a rehearsal leaves a test charge of 80 with the invoice's id. It must not pay
    /// the real 80.
    fn fits_mode(&self, case: &InvoiceCase, known: &ChargeWithReturns) -> bool {
        let has_ours = case.charges.iter().any(|other| self.is_ours(other));
        let is_test_invoice = match &case.ledger.last_account {
            Some(account) => !account.live,
            None => !self.ledger.live && (has_ours || self.ledger.has_test_attempts),
        };
        let is_of_other_ledger = !self.is_ours(known) && known.charge.idempotency_key.is_some();
        self.live || (is_test_invoice && !is_of_other_ledger)
    }

    /// Whether to keep a payment for an invoice that the ledger lacks. The account may also have
    /// sales that never become invoices of this ledger.
    fn pays_unstated_debt(&self, case: &InvoiceCase, known: &ChargeWithReturns) -> bool {
        let Some(id) = &case.id else {
            return false;
        };
        // Our charge of 50 proves the invoice, so the customer's deposit of 30 belongs to it too.
        if let Some(ours) = case.charges.iter().find(|other| self.is_ours(other)) {
            let payer = ours.charge.customer.as_ref().map(CustomerId::as_str);
            let ids: Vec<_> = payer
                .into_iter()
                .chain(ours.paid_by.at_provider())
                .collect();
            return self.is_ours(known) || payer.is_none() || known.paid_by.is_among(&ids);
        }
        // So does a row that a worker has closed with this payment.
        if is_result_of(case.row.as_ref(), &known.charge) {
            return true;
        }
        let may_be_stated = match &case.row {
            Some(row) => row.owed || row.state == RowState::Missing,
            // An id that lists several invoices is never stated. If 130 waited for an invoice
            // `a,b`, both `a` and `b` would be charged again.
            None => listed_ids(id.as_str()).is_empty(),
        };
        let may_be_lost = self
            .lost_since
            .is_some_and(|since| since <= known.charge.created);
        case.ledger.awaits_debt() || (may_be_lost && may_be_stated)
    }

    /// Returns the entries that recording the charge would add to the ledger, or reverse.
    fn entries_to_change(&self, case: &InvoiceCase, known: &ChargeWithReturns) -> Vec<Finding> {
        use FindingKind::{NotPaid, Returned};
        let mut changes = Vec::new();
        let mut add = |kind, id: &str, what: &str, amount| {
            let money = known.money(amount);
            let change = case.finding(kind, &[id], format!("{what} of {money}"));
            changes.push(change.about(money));
        };
        let charge = &known.charge;
        let ledger = &case.ledger;
        // An older worker has recorded our payment as an unexpected one, which is a REVIEW.
        let must_await_debt = self.is_ours(known)
            && ledger.is_closed()
            && !(ledger.bill.is_some() || ledger.awaits_debt());
        if !ledger.has_struck(charge) && (!ledger.counts(charge) || must_await_debt) {
            let what = "recorded a payment";
            add(NotPaid, charge.reference(), what, charge.amount_minor);
        }
        for returned in case.unrecorded_returns(known) {
            let what = match returned.kind {
                ReturnKind::Refund => "recorded a refund",
                _ => "recorded a lost dispute",
            };
            add(Returned, returned.id.as_str(), what, returned.amount_minor);
        }
        for dispute in case.lowered_disputes(known) {
            let what = "lowered a lost dispute to a loss";
            add(Returned, dispute.id.as_str(), what, dispute.amount_minor);
        }
        for returned in case.unconfirmed_returns(known) {
            let what = "confirmed an operator's entry";
            add(Returned, returned.id.as_str(), what, returned.amount_minor);
        }
        for open in case.unheard_disputes(known) {
            let what = "recorded an open dispute";
            add(Returned, open.id.as_str(), what, open.amount_minor);
        }
        for open in case.unheard_stages(known) {
            let what = if open.state == ReturnState::Inquiry {
                "recorded an inquiry"
            } else {
                "recorded a chargeback"
            };
            add(Returned, open.id.as_str(), what, open.amount_minor);
        }
        for won in case.unheard_wins(known) {
            let amount = won.amount_minor.unsigned_abs();
            add(Returned, &won.entry_id, "recorded a won dispute", amount);
        }
        for entry in case.void_returns(known) {
            let id = &entry.entry_id;
            let amount = entry.amount_minor.unsigned_abs();
            if entry.kind() == EntryKind::Refund {
                add(Returned, id, "recorded a failed refund", amount);
            } else if known.returned(id).is_some() {
                add(Returned, id, "recorded a won dispute", amount);
            }
        }
        changes
    }

    /// Returns the recorded object if it is unpaid and must not be paid any more: the ledger wants
    /// it cancelled, the invoice is closed, or a lost debit has replaced it. `None` also for an
    /// object of the other mode, test or live.
    pub(super) fn outdated_object<'a>(&self, case: &'a InvoiceCase) -> Option<&'a str> {
        let ledger = &case.ledger;
        let id = ledger.recorded_object()?.as_str();
        let is_payable = case.objects.iter().any(|open| open.id.as_str() == id);
        // The lost log has gone on with another object, whose debit is running.
        let is_replaced = ledger.open_attempt.is_some() && self.debit_to_hold(case).is_some();
        let is_outdated =
            ledger.closing_object || (ledger.is_closed() && is_payable) || is_replaced;
        let is_in_mode = ledger
            .last_account
            .iter()
            .all(|account| account.live == self.live);
        (is_outdated && is_in_mode && !case.has_charge(id)).then_some(id)
    }

    /// Returns the unpaid objects with this ledger's idempotency key that the ledger has not
    /// recorded. Returns none while a worker may be about to record one, or if the node does not
    /// show the recorded object.
    pub(super) fn stray_objects<'a>(
        &self,
        case: &'a InvoiceCase,
    ) -> impl Iterator<Item = &'a ObjectId> {
        let ledger = &case.ledger;
        // A worker may be about to record the object of its attempt.
        let is_busy =
            ledger.is_leased || (ledger.open_attempt.is_some() && self.ledger.charges_allowed);
        case.objects
            .iter()
            .filter(move |open| open.key.is_some() && !is_busy)
            .map(|open| &open.id)
            .filter(move |id| {
                Some(*id) != ledger.recorded_object() && !case.has_charge(id.as_str())
            })
    }

    /// Returns a running debit that this ledger has begun, and whose attempt a restore has lost.
    fn lost_debit<'a>(&self, case: &'a InvoiceCase) -> Option<&'a ChargeWithReturns> {
        case.charges
            .iter()
            .filter(|known| known.is_pending())
            .find(|known| self.is_ours(known) && !case.is_expected(&known.charge))
    }

    /// Returns a lost debit for which the invoice needs a hold, or a renewal of its hold. While a
    /// lost debit of 80 is running, a worker would otherwise take another 80.
    pub(super) fn debit_to_hold<'a>(&self, case: &'a InvoiceCase) -> Option<&'a ChargeWithReturns> {
        let ledger = &case.ledger;
        let needs_hold = ledger.may_be_charged() && hold_left(case) <= HOLD_FOR / 2;
        self.lost_debit(case).filter(|_| needs_hold)
    }

    /// Whether the invoice is held for a debit that has failed, and no other payment has taken its
    /// place.
    fn is_held_for_nothing(&self, case: &InvoiceCase) -> bool {
        let is_unrecorded =
            |known: &ChargeWithReturns| known.kept() > 0 && !case.ledger.counts(&known.charge);
        !hold_left(case).is_zero()
            && case.ledger.may_be_charged()
            && self.lost_debit(case).is_none()
            && !case.charges.iter().any(is_unrecorded)
    }
}

/// Returns how long the invoice is still held for a running payment. Zero: it is not.
fn hold_left(case: &InvoiceCase) -> Duration {
    let invoice = &case.ledger;
    let stop_reason = invoice
        .stop_reason
        .or_else(|| prose::stop_reason(&invoice.reason));
    let is_held = stop_reason == Some(StopReason::PaymentRunning);
    let left_ms = is_held.then_some(invoice.next_attempt_in_ms);
    Duration::from_millis(left_ms.unwrap_or(0))
}
