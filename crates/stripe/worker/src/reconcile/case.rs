//! What the ledger and the provider know about one invoice, and the sums that follow from it. Does
//! no I/O.
//!
//! A *running debit* is a bank debit that the provider still processes. A `doubtful` entry is one
//! because of which the invoice is in REVIEW.

use billing_explain::facts::InvoiceFacts;
use billing_gate::{
    ChargeState, OpenObject, PaidBy, PayerMatch, ProviderCharge, ProviderReturn, ReturnKind,
    ReturnState,
};
use billing_source::Row;
use billing_types::{IdempotencyKey, InvoiceId, InvoiceStatus, LostChange, Money};

use crate::source::plan::has_booked_payment;
use jiff::Timestamp;

use super::ledger::ComparedInvoice;
use super::next_step::OperatorStep;
use super::report::{Finding, FindingKind, Payment, PaymentState};

/// References in one finding. The finding's text has the full count.
const REFERENCES_MAX: usize = 20;

/// What both sides know about one invoice.
#[derive(Default)]
pub struct InvoiceCase {
    /// None: a charge that names no invoice.
    pub id: Option<InvoiceId>,
    /// The default if the ledger does not know the id.
    pub ledger: InvoiceFacts,
    /// The ids under which the invoice's present and former customers may have paid. See
    /// `Gate::payer_ids`.
    pub payer_ids: Vec<String>,
    /// The oldest first.
    pub charges: Vec<ChargeWithReturns>,
    /// The charges that name the invoice, and that another customer has made or may have made. They
    /// are in no sum: see `other_customers.rs`.
    pub by_others: Vec<ChargeWithReturns>,
    /// The recorded payments that are not among `charges`.
    pub unmatched: Vec<(String, Unmatched)>,
    /// The unpaid objects that this ledger may have created.
    pub objects: Vec<OpenObject>,
    /// After a restore: the provider's sign of a lost change, unless the ledger has heard of it.
    pub lost_change: Option<LostChange>,
    /// Read only if the invoice was never submitted.
    pub row: Option<Row>,
    /// The payments that the table lists. Read only if the ledger advises a refund, and the debt
    /// does not come from that table.
    pub booked: Vec<String>,
}

/// A charge at the provider, with its refunds and disputes.
#[derive(Clone)]
pub struct ChargeWithReturns {
    pub charge: ProviderCharge,
    pub paid_by: PaidBy,
    pub payer: PayerMatch,
    pub returns: Vec<ProviderReturn>,
    pub is_debit: bool,
}

impl ChargeWithReturns {
    /// Returns the sum of the charge's disputes in this state.
    fn disputed(&self, state: ReturnState) -> u64 {
        self.returns
            .iter()
            .filter(|returned| returned.kind == ReturnKind::Dispute && returned.state == state)
            .fold(0, |sum, dispute| dispute.amount_minor.saturating_add(sum))
    }

    /// Returns what the merchant has of this charge, or may still get: its amount less refunds and
    /// lost disputes.
    pub fn kept(&self) -> u64 {
        let ProviderCharge {
            amount_minor,
            refunded_minor,
            ..
        } = self.charge;
        amount_minor
            .saturating_sub(refunded_minor)
            .saturating_sub(self.disputed(ReturnState::Final))
    }

    pub fn is_pending(&self) -> bool {
        self.charge.state == ChargeState::Pending
    }

    /// Whether a dispute or an inquiry can still take its money.
    pub fn has_open_dispute(&self) -> bool {
        self.charge.state == ChargeState::DisputeOpen
            || self.returns.iter().any(ProviderReturn::is_open_dispute)
    }

    /// Returns the refund or dispute with this id.
    pub fn returned(&self, id: &str) -> Option<&ProviderReturn> {
        self.returns
            .iter()
            .find(|returned| returned.id.as_str() == id)
    }

    /// Returns an amount in the charge's currency.
    pub fn money(&self, amount_minor: u64) -> Money {
        Money::new(amount_minor, self.charge.currency)
    }

    /// Whether the charge's metadata has an idempotency key of this ledger for the invoice that it
    /// names.
    pub fn is_of_ledger(&self, ledger_id: &str) -> bool {
        let key = self.charge.idempotency_key.as_deref();
        key.and_then(|key| IdempotencyKey::parse(key).ok())
            .is_some_and(|key| {
                key.ledger.as_str() == ledger_id
                    && Some(&key.invoice) == self.charge.invoice.as_ref()
            })
    }
}

/// Why the provider shows no charge of the invoice for a recorded payment.
pub enum Unmatched {
    /// The customer paid by hand or through another account. The text says which.
    Elsewhere(String),
    /// A part of another invoice's payment, which is compared there.
    Share,
    NotFound,
    /// An operator has resolved it as charged, and it has failed.
    Failed,
    /// The charge belongs to this other invoice.
    OfInvoice(InvoiceId),
}

impl Unmatched {
    /// Whether the provider should show this payment for the invoice.
    fn is_missing(&self) -> bool {
        matches!(
            self,
            Unmatched::NotFound | Unmatched::Failed | Unmatched::OfInvoice(_)
        )
    }
}

impl InvoiceCase {
    /// Whether the open attempt's charge has succeeded while the invoice is CHARGING or WAITING. A
    /// worker then records it without an operator.
    pub fn is_in_flight(&self) -> bool {
        matches!(
            self.ledger.status,
            Some(InvoiceStatus::Charging | InvoiceStatus::Waiting)
        ) && self.charges.iter().any(|ChargeWithReturns { charge, .. }| {
            charge.state == ChargeState::Succeeded && self.is_of_open_attempt(charge)
        })
    }

    /// Whether the invoice's open attempt has made this charge. A charge with an object must have
    /// the attempt's object. The idempotency key is compared only for a charge without one.
    pub fn is_of_open_attempt(&self, charge: &ProviderCharge) -> bool {
        let Some(open) = &self.ledger.open_attempt else {
            return false;
        };
        match &charge.object {
            Some(object) => open.object.as_ref() == Some(object),
            None => charge.idempotency_key.as_deref() == Some(&open.idempotency_key),
        }
    }

    /// Whether the charge is of the invoice's open attempt, or of the object that the ledger has
    /// recorded.
    pub fn is_expected(&self, charge: &ProviderCharge) -> bool {
        let object = self.ledger.recorded_object();
        self.is_of_open_attempt(charge)
            || object.is_some_and(|id| charge.has_reference(id.as_str()))
    }

    /// Whether `charges` has a charge with this id or object, even a pending or a refunded one.
    pub fn has_charge(&self, reference: &str) -> bool {
        self.charges
            .iter()
            .any(|known| known.charge.has_reference(reference))
    }

    /// Returns the payments in the invoice's currency, each with the part that remains for this
    /// invoice. For example, a refund of 10 and a share of 50 for another invoice leave 70 of 130.
    ///
    /// Includes running debits, and recorded payments that were made by hand or through another
    /// account. Leaves out a payment of which nothing remains.
    pub fn kept_payments(&self) -> Vec<(&str, u64)> {
        let ledger = &self.ledger;
        let mut payments = Vec::new();
        let currency = ledger.bill.as_ref().map(|bill| bill.currency);
        for known @ ChargeWithReturns { charge, .. } in &self.charges {
            if Some(charge.currency) == currency {
                let moved = ledger.id_of(charge).map_or(0, |id| ledger.moved_from(id));
                payments.push((charge.reference(), self.kept(known).saturating_sub(moved)));
            }
        }
        for (id, _) in self.unmatched.iter().filter(|(_, why)| !why.is_missing()) {
            payments.push((id, ledger.kept_of(id).saturating_sub(ledger.moved_from(id))));
        }
        payments.retain(|(_, kept)| *kept > 0);
        payments
    }

    /// Whether the ledger and the provider show the same money for each payment.
    pub fn has_equal_sides(&self) -> bool {
        let is_equal = |known: &ChargeWithReturns| {
            let id = self.ledger.id_of(&known.charge);
            self.kept(known) == id.map_or(0, |id| self.ledger.kept_of(id))
        };
        self.charges.iter().all(is_equal) && !self.unmatched.iter().any(|(_, why)| why.is_missing())
    }

    /// Returns the id of the newest payment that billingd has not made, if the user's table lists
    /// it and the debt is not cancelled. It may then be no overpayment.
    ///
    /// For example, a file has stated 80, we have charged them, and the table lists 10 more. Those
    /// 10 may be a fee that only the shop knows.
    pub fn possible_fee(&self) -> Option<&str> {
        let ledger = &self.ledger;
        let id = ledger.receipts().rfind(|payment| !payment.own)?.id.as_str();
        let mut charges = self.charges.iter().map(|known| &known.charge);
        let is_booked = self.booked.iter().any(|booked| booked == id)
            || charges.any(|charge| charge.has_reference(id) && names(&self.booked, charge));
        // A cancelled debt takes no correction.
        let credited = ledger.balance?.credited;
        let is_whole = ledger.owed() + credited >= ledger.bill.as_ref()?.amount.get();
        (is_booked && is_whole && ledger.owed() > 0).then_some(id)
    }

    /// Returns what the customer has paid too much, once all running debits have arrived. `None`:
    /// nothing, or the invoice's currency is unknown.
    ///
    /// The provider's charges give only an upper bound. For example, 30 and 50 for a row of 50 look
    /// like 30 too much, but the row may have had the 30 subtracted. The ledger knows that, so its
    /// lower sum holds if it has all payments or asks an operator about one.
    pub fn excess(&self) -> Option<Money> {
        let paid = self
            .kept_payments()
            .into_iter()
            .fold(0, |sum, (_, kept)| kept.saturating_add(sum));
        let mut excess = paid.saturating_sub(self.ledger.owed());
        if self.ledger.balance.is_some()
            && (self.has_equal_sides() || self.ledger.entries.iter().any(|entry| entry.doubtful))
        {
            excess = excess.min(self.ledger.overpaid());
        }
        self.ledger.money(excess)
    }

    /// Adds the next step to a finding, as [`Finding::advise`] does. If it is the ledger's own
    /// step, uses the more detailed words of `billingctl invoice get`.
    pub fn advise(&self, finding: Finding, step: OperatorStep) -> Finding {
        let mut finding = finding.advise(step);
        if finding.next_step == self.ledger.advice() {
            let mut advice = billing_explain::advice_for(&self.ledger);
            if self.advises_refund_of_unknown_debit() {
                advice += "; it is a bank debit, which the bank can return even after a refund";
            }
            finding.advice = Some(advice);
        }
        finding
    }

    /// Whether the ledger names a payment to refund without knowing that it is a bank debit, as it
    /// does for the payments of an earlier version.
    fn advises_refund_of_unknown_debit(&self) -> bool {
        let ledger = &self.ledger;
        let Some(step) = ledger
            .named_step
            .as_ref()
            .filter(|_| ledger.advises_refund())
        else {
            return false;
        };
        self.charges.iter().any(|known| {
            known.charge.has_reference(step.entry_id()) && self.is_unknown_debit(known)
        })
    }

    /// Whether the charge is a bank debit, and the ledger has not heard that.
    pub fn is_unknown_debit(&self, known: &ChargeWithReturns) -> bool {
        let entry = self.ledger.entry_of(&known.charge);
        known.is_debit && !entry.is_some_and(|entry| entry.is_debit)
    }

    /// Returns the ids of the payments that an operator has resolved as charged, and that have
    /// failed.
    pub fn failed_payments(&self) -> impl Iterator<Item = &str> {
        self.unmatched
            .iter()
            .filter(|(_, why)| matches!(why, Unmatched::Failed))
            .map(|(id, _)| id.as_str())
    }

    /// Returns a finding about this invoice, without a next step. It keeps the first
    /// `REFERENCES_MAX` references.
    pub fn finding(&self, kind: FindingKind, references: &[&str], detail: String) -> Finding {
        let references = references
            .iter()
            .take(REFERENCES_MAX)
            .map(ToString::to_string)
            .collect();
        Finding::new(kind, self.id.clone(), references, detail)
    }
}

/// Whether one of the references is the id of the charge or of its object.
pub fn names(references: &[String], charge: &ProviderCharge) -> bool {
    references
        .iter()
        .any(|reference| charge.has_reference(reference))
}

impl Payment {
    /// Returns the report's line for a payment that only the ledger knows. `None`: it counts in the
    /// totals of another invoice.
    pub fn of_ledger(case: &InvoiceCase, reference: &str, why: &Unmatched) -> Option<Payment> {
        let (state, paid) = match why {
            Unmatched::Share => return None,
            Unmatched::Elsewhere(how) => (PaymentState::Elsewhere, Some(how.clone())),
            Unmatched::NotFound | Unmatched::Failed | Unmatched::OfInvoice(_) => {
                (PaymentState::Missing, None)
            }
        };
        Some(Payment {
            paid,
            ..Payment::new(case, reference, state)
        })
    }

    /// Returns the report's line for a charge at the provider.
    pub fn of_charge(case: &InvoiceCase, known: &ChargeWithReturns) -> anyhow::Result<Payment> {
        let charge = &known.charge;
        let (state, kept) = match (charge.state, known.disputed(ReturnState::Open)) {
            (ChargeState::Succeeded, _) => (PaymentState::Succeeded, known.kept()),
            (ChargeState::Pending, _) => (PaymentState::Pending, charge.amount_minor),
            (ChargeState::Refunded, _) => (PaymentState::Refunded, 0),
            // The provider lists no disputes, so nothing shows how much the bank holds.
            (ChargeState::DisputeOpen, 0) => (PaymentState::Disputed, 0),
            (ChargeState::DisputeOpen | ChargeState::Disputed, held) => {
                (PaymentState::Disputed, known.kept().saturating_sub(held))
            }
        };
        Ok(Payment {
            charge_id: Some(charge.id.clone()),
            charged_at: Some(Timestamp::from_second(charge.created.try_into()?)?),
            amount_minor: charge.amount_minor,
            returned_minor: charge.amount_minor - kept,
            currency: Some(charge.currency),
            ..Payment::new(case, charge.reference(), state)
        })
    }

    fn new(case: &InvoiceCase, reference: &str, state: PaymentState) -> Payment {
        let bill = case.ledger.bill.as_ref();
        Payment {
            invoice_id: case.id.clone(),
            customer_id: bill.map(|bill| bill.customer.to_string()),
            invoice_status: bill.map(|_| case.ledger.status_name()),
            reference: reference.to_owned(),
            charge_id: None,
            charged_at: None,
            state,
            paid: None,
            amount_minor: case.ledger.amount_of(reference),
            returned_minor: 0,
            currency: case.ledger.known_currency(),
            charged_in_period: false,
            recorded_in_period: false,
        }
    }
}

/// Whether a worker has marked the row as paid by this charge. The ledger then had the invoice and
/// the payment, so the charge is no deposit from before the debt.
pub fn is_result_of(row: Option<&Row>, charge: &ProviderCharge) -> bool {
    let reference = row
        .filter(|row| has_booked_payment(row))
        .and_then(|row| row.reference.as_deref());
    reference.is_some_and(|reference| charge.has_reference(reference))
}
