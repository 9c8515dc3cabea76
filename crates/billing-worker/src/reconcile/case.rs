//! What the ledger and the provider know about one invoice, and the sums that follow from it. Does
//! no I/O.

use billing_client::v1::{self, EntryKind, InvoiceStatus, NextStepKind};
use billing_core::{Currency, IdempotencyKey, InvoiceId, Money};
use billing_gate::{
    ChargeState, OpenObject, PaidBy, ProviderCharge, ProviderReturn, ReturnKind, ReturnState,
};
use billing_source::Row;
use jiff::Timestamp;

use super::next_step::NextStep;
use super::report::{Finding, FindingKind, Payment, PaymentState};

/// References in one finding. The finding's text has the full count.
const REFERENCES_MAX: usize = 20;

/// What both sides know about one invoice.
#[derive(Default)]
pub struct Case {
    /// None: a charge that names no invoice.
    pub id: Option<InvoiceId>,
    pub ledger: LedgerSide,
    /// The oldest first.
    pub charges: Vec<Charge>,
    /// The recorded payments that are not among `charges`.
    pub unmatched: Vec<(String, Unmatched)>,
    /// The unpaid objects that this ledger may have created.
    pub objects: Vec<OpenObject>,
    /// Read only if the invoice was never submitted.
    pub row: Option<Row>,
    /// The payments that the table lists. Read only if the ledger advises a refund, and the debt
    /// does not come from that table.
    pub booked: Vec<String>,
}

/// An invoice as the ledger has it. Empty if the ledger does not know it.
#[derive(Clone, Default)]
pub struct LedgerSide {
    pub invoice: v1::GetInvoiceResponse,
    /// None: the node is of a release without balances.
    pub balance: Option<v1::Balance>,
    /// The recorded object that can still be paid. Empty: none.
    pub object: String,
    /// A worker must cancel `object`.
    pub closing_object: bool,
    /// The ledger knows what the invoice's table counts.
    pub has_source: bool,
    /// Entries or a hold wait for the first statement of the debt.
    pub awaits_debt: bool,
    /// See `Gate::payer_ids`.
    pub payer_ids: Vec<String>,
    pub stop_reason: v1::StopReason,
    pub next_step: Option<v1::NextStep>,
    /// `next_step` in words, with the details that only the whole invoice has.
    sentence: String,
}

impl From<v1::InvoiceBalance> for LedgerSide {
    fn from(read: v1::InvoiceBalance) -> LedgerSide {
        let stop_reason = read.stop_reason();
        let sentence = match read.next_step {
            Some(_) => billing_explain::advice_for(&read.clone().into()),
            None => String::new(),
        };
        let mut invoice = read.invoice.unwrap_or_default();
        // A node of the first release names only the first payment.
        if invoice.charge_references.is_empty() && !invoice.charge_reference.is_empty() {
            invoice
                .charge_references
                .push(invoice.charge_reference.clone());
        }
        let object = match &invoice.open_attempt {
            Some(open) => open.provider_object.clone(),
            None => read.provider_object,
        };
        LedgerSide {
            payer_ids: Vec::new(),
            invoice,
            balance: read.balance,
            object,
            closing_object: read.closing_object,
            has_source: !read.source.is_empty(),
            awaits_debt: read.awaits_debt,
            stop_reason,
            next_step: read.next_step,
            sentence,
        }
    }
}

impl LedgerSide {
    pub fn status(&self) -> InvoiceStatus {
        self.invoice.status()
    }

    /// Such as `PAID`.
    pub fn status_name(&self) -> &'static str {
        match self.status() {
            InvoiceStatus::Unspecified => "nothing",
            status => status.as_str_name().trim_start_matches("INVOICE_STATUS_"),
        }
    }

    /// None: the invoice was never submitted.
    pub fn bill(&self) -> Option<&v1::Invoice> {
        let bill = self.invoice.invoice.as_ref();
        bill.filter(|bill| bill.amount_minor > 0)
    }

    /// Whether the ledger asks for no more money.
    pub fn is_closed(&self) -> bool {
        use InvoiceStatus::{Cancelled, Paid, Review};
        matches!(self.status(), Paid | Cancelled | Review) && self.invoice.open_attempt.is_none()
    }

    /// Whether only an operator starts another charge. The ledger would refuse a hold.
    pub fn waits_for_operator(&self) -> bool {
        self.status() == InvoiceStatus::Failed
            || (self.status() == InvoiceStatus::Review && self.invoice.open_attempt.is_none())
    }

    /// Whether a worker may charge the invoice, now or once its debt is stated.
    pub fn may_be_charged(&self) -> bool {
        !self.is_closed() && !self.waits_for_operator()
    }

    /// A node without balances does not say which object an open invoice has.
    pub fn shows_object(&self) -> bool {
        self.balance.is_some() || self.bill().is_none() || self.is_closed()
    }

    pub fn advises_refund(&self) -> bool {
        (self.next_step.iter()).any(|it| it.kind() == NextStepKind::Refund)
    }

    /// None: the invoice needs no decision, or the node is too old to name one.
    pub fn advice(&self) -> Option<NextStep> {
        let currency = self.bill().map(|bill| bill.currency.clone());
        let (step, currency) = (self.next_step.clone()?, currency.unwrap_or_default());
        Some(NextStep::Ledger { step, currency })
    }

    /// A sum in the invoice's currency. None: it is zero, or the debt is not stated.
    pub fn money(&self, minor: u64) -> Option<Money> {
        let currency = Currency::new(&self.bill()?.currency).ok()?;
        (minor > 0).then(|| Money::new(minor, currency))
    }

    pub fn entries(&self) -> &[v1::Entry] {
        self.balance
            .as_ref()
            .map_or(&[], |balance| &balance.entries)
    }

    pub fn entry(&self, id: &str) -> Option<&v1::Entry> {
        self.entries().iter().find(|entry| entry.entry_id == id)
    }

    /// The id under which the ledger counts the charge: its own, or that of its object.
    pub fn id_of(&self, charge: &ProviderCharge) -> Option<&str> {
        let mut ids = self.invoice.charge_references.iter().map(String::as_str);
        ids.find(|id| charge.has_reference(id))
    }

    pub fn counts(&self, charge: &ProviderCharge) -> bool {
        self.id_of(charge).is_some()
    }

    pub fn has_struck(&self, charge: &ProviderCharge) -> bool {
        !self.counts(charge) && names(&self.invoice.struck_references, charge)
    }

    /// A recorded payment less its recorded refunds and disputes.
    fn kept_of(&self, payment: &str) -> u64 {
        let entries = self.entries().iter();
        let returns = entries.filter(|entry| entry.payment_id == payment && !entry.struck);
        let returned = returns.map(|entry| entry.amount_minor.unsigned_abs());
        self.amount_of(payment).saturating_sub(returned.sum())
    }

    /// The part of a payment that an operator has given to other invoices.
    pub fn moved_from(&self, payment: &str) -> u64 {
        let entry = self.entry(payment);
        entry.map_or(0, |entry| entry.moved_minor.unsigned_abs())
    }

    /// Whether the entry is a part of another invoice's payment.
    pub fn is_share(&self, id: &str) -> bool {
        self.entry(id).is_some_and(|it| !it.split_from.is_empty())
    }

    /// The amount of a recorded payment. Without a balance that is the amount of the invoice.
    pub fn amount_of(&self, payment: &str) -> u64 {
        let amount = self.entry(payment).map(|entry| entry.amount_minor);
        let amount = amount.or(self.bill().map(|bill| bill.amount_minor));
        amount.unwrap_or(0).unsigned_abs()
    }

    pub fn is_transfer(&self, payment: &str) -> bool {
        let entry = self.entry(payment);
        entry.is_some_and(|entry| entry.kind() == EntryKind::Transfer)
    }

    fn owed(&self) -> u64 {
        let owed = self.balance.as_ref().map(|balance| balance.owed_minor);
        let owed = owed.or(self.bill().map(|bill| bill.amount_minor));
        owed.unwrap_or(0).unsigned_abs()
    }
}

/// A charge at the provider, with its refunds and disputes.
#[derive(Clone)]
pub struct Charge {
    pub charge: ProviderCharge,
    pub paid_by: PaidBy,
    pub returns: Vec<ProviderReturn>,
}

impl Charge {
    /// The sum of its disputes in this state.
    fn disputed(&self, state: ReturnState) -> u64 {
        let returns = self.returns.iter();
        returns
            .filter(|returned| returned.kind == ReturnKind::Dispute && returned.state == state)
            .fold(0, |sum, dispute| dispute.amount_minor.saturating_add(sum))
    }

    /// What the merchant has, or may still get.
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

    pub fn money(&self, amount_minor: u64) -> Money {
        Money::new(amount_minor, self.charge.currency)
    }

    /// Whether its metadata has a key of this ledger for this invoice.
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
    /// The charge belongs to this other invoice.
    OfInvoice(InvoiceId),
}

impl Unmatched {
    fn is_missing(&self) -> bool {
        matches!(self, Unmatched::NotFound | Unmatched::OfInvoice(_))
    }
}

impl Case {
    /// Whether a charge succeeded that a worker is going to record without an operator.
    pub fn is_in_flight(&self) -> bool {
        matches!(
            self.ledger.status(),
            InvoiceStatus::Charging | InvoiceStatus::Waiting
        ) && self.charges.iter().any(|Charge { charge, .. }| {
            charge.state == ChargeState::Succeeded && self.is_of_open_attempt(charge)
        })
    }

    pub fn is_of_open_attempt(&self, charge: &ProviderCharge) -> bool {
        let Some(open) = &self.ledger.invoice.open_attempt else {
            return false;
        };
        match &charge.object {
            Some(object) => object.as_str() == open.provider_object,
            None => charge.idempotency_key.as_deref() == Some(&open.idempotency_key),
        }
    }

    /// Whether the ledger knows the attempt or the object that has made this charge.
    pub fn is_expected(&self, charge: &ProviderCharge) -> bool {
        self.is_of_open_attempt(charge) || charge.has_reference(&self.ledger.object)
    }

    /// Whether a charge with this id has succeeded or is being processed.
    pub fn has_charge(&self, reference: &str) -> bool {
        let mut charges = self.charges.iter();
        charges.any(|known| known.charge.has_reference(reference))
    }

    /// The refunds and lost disputes of a charge that the ledger lacks.
    pub fn unrecorded_returns<'a>(
        &self,
        known: &'a Charge,
    ) -> impl Iterator<Item = &'a ProviderReturn> {
        known.returns.iter().filter(|returned| {
            let mut struck = self.ledger.invoice.struck_references.iter();
            returned.state == ReturnState::Final
                && self.ledger.entry(returned.id.as_str()).is_none()
                && !struck.any(|id| id == returned.id.as_str())
        })
    }

    /// The recorded refunds and disputes of a charge for which no money has gone back after all.
    pub fn void_returns(&self, known: &Charge) -> impl Iterator<Item = &v1::Entry> {
        self.ledger.entries().iter().filter(|entry| {
            let mut returns = known.returns.iter();
            let is_void = match returns.find(|it| it.id.as_str() == entry.entry_id) {
                Some(returned) => returned.state == ReturnState::Void,
                // A charge shows no trace of a failed refund or of a won dispute.
                None => known.kept() == known.charge.amount_minor,
            };
            is_void && !entry.struck && known.charge.has_reference(&entry.payment_id)
        })
    }

    /// The payments in the invoice's currency, each with the part that remains for this invoice. Of
    /// 130, a refund of 10 and a share of 50 for another invoice leave 70.
    pub fn kept_payments(&self) -> Vec<(&str, u64)> {
        let (ledger, mut payments) = (&self.ledger, Vec::new());
        let currency = ledger.bill().map(|bill| bill.currency.as_str());
        for known @ Charge { charge, .. } in &self.charges {
            if Some(charge.currency.as_str()) == currency {
                let moved = ledger.id_of(charge).map_or(0, |id| ledger.moved_from(id));
                payments.push((charge.reference(), known.kept().saturating_sub(moved)));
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
        let is_equal = |known: &Charge| {
            let id = self.ledger.id_of(&known.charge);
            known.kept() == id.map_or(0, |id| self.ledger.kept_of(id))
        };
        self.charges.iter().all(is_equal) && !self.unmatched.iter().any(|(_, it)| it.is_missing())
    }

    /// The newest payment from outside, if the table lists it. A file has stated 80, we have charged
    /// them, and the table lists 10 more: they may be a fee that only the shop knows.
    pub fn possible_fee(&self) -> Option<&str> {
        let ledger = &self.ledger;
        let is_outside = |it: &&v1::Entry| {
            matches!(it.kind(), EntryKind::Payment | EntryKind::Transfer) && !it.own && !it.struck
        };
        let id = &ledger.entries().iter().rfind(is_outside)?.entry_id;
        let mut charges = self.charges.iter().map(|it| &it.charge);
        let is_booked = self.booked.contains(id)
            || charges.any(|it| it.has_reference(id) && names(&self.booked, it));
        // A cancelled debt takes no correction.
        let credited = ledger.balance.as_ref()?.credited_minor.unsigned_abs();
        let is_whole = ledger.owed() + credited >= ledger.bill()?.amount_minor.unsigned_abs();
        (is_booked && is_whole && ledger.owed() > 0).then_some(id)
    }

    /// What the customer has paid too much, once all debits have arrived. The provider's books give
    /// an upper bound: 30 and 50 for a row of 50 look like 30 too much. The ledger knows whether the
    /// row may have subtracted the 30, so its sum holds if it has all payments or asks about one.
    pub fn excess(&self) -> Option<Money> {
        let payments = self.kept_payments().into_iter();
        let paid = payments.fold(0, |sum, (_, kept)| kept.saturating_add(sum));
        let mut excess = paid.saturating_sub(self.ledger.owed());
        if let Some(balance) = &self.ledger.balance
            && (self.has_equal_sides() || balance.entries.iter().any(|entry| entry.doubtful))
        {
            excess = excess.min(balance.to_refund_minor.unsigned_abs());
        }
        self.ledger.money(excess)
    }

    /// As [`Finding::advise`]. The invoice's own step gets the words of `billingctl invoice get`.
    pub fn advise(&self, finding: Finding, step: NextStep) -> Finding {
        let mut finding = finding.advise(step);
        if finding.next_step == self.ledger.advice() {
            finding.advice = Some(self.ledger.sentence.clone());
        }
        finding
    }

    pub fn finding(&self, kind: FindingKind, references: &[&str], detail: String) -> Finding {
        let references = references.iter().take(REFERENCES_MAX);
        let references = references.map(ToString::to_string).collect();
        Finding::new(kind, self.id.clone(), references, detail)
    }
}

pub fn names(references: &[String], charge: &ProviderCharge) -> bool {
    references
        .iter()
        .any(|reference| charge.has_reference(reference))
}

impl Payment {
    /// A payment that only the ledger knows. None: it counts in the totals of another invoice.
    pub fn of_ledger(case: &Case, reference: &str, why: &Unmatched) -> Option<Payment> {
        let (state, paid) = match why {
            Unmatched::Share => return None,
            Unmatched::Elsewhere(how) => (PaymentState::Elsewhere, Some(how.clone())),
            Unmatched::NotFound | Unmatched::OfInvoice(_) => (PaymentState::Missing, None),
        };
        Some(Payment {
            paid,
            ..Payment::new(case, reference, state)
        })
    }

    pub fn of_charge(case: &Case, known: &Charge) -> anyhow::Result<Payment> {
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

    fn new(case: &Case, reference: &str, state: PaymentState) -> Payment {
        let bill = case.ledger.bill();
        Payment {
            invoice_id: case.id.clone(),
            customer_id: bill.map(|bill| bill.customer_id.clone()),
            invoice_status: bill.map(|_| case.ledger.status_name()),
            reference: reference.to_owned(),
            charge_id: None,
            charged_at: None,
            state,
            paid: None,
            amount_minor: case.ledger.amount_of(reference),
            returned_minor: 0,
            currency: bill.and_then(|bill| Currency::new(&bill.currency).ok()),
            charged_in_period: false,
            recorded_in_period: false,
        }
    }
}
