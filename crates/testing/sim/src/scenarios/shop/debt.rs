//! What a customer truly owes. The amounts come from the shop and the provider's books. The audit
//! log only says which of the operator's requests have reached the ledger.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use billing_core::{ActionKind, AuditEvent, EntryKind, Evidence};
use billing_gate::Payer;

use super::books::{Payment, Payments};
use crate::replay::SeenRecord;

/// In cents.
pub const DOLLAR: u64 = 100;
/// The reason that the operator gives. It tells an operator's cancellation from a worker's.
pub const BY_OPERATOR: &str = "the operator has decided so";
/// Unlike [`BY_OPERATOR`], this reason changes no true debt.
pub const AS_ADVISED: &str = "billingd has advised it";

/// Whether the operator has given this reason, and not a worker or the ledger.
pub fn is_by_operator(reason: Option<&Evidence>) -> bool {
    reason.is_some_and(|reason| [BY_OPERATOR, AS_ADVISED].contains(&reason.as_str()))
}

/// How a debt reaches the ledger.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Way {
    File,
    Row,
    Api,
}

/// Who owes how much, before any payment or credit note.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Statement {
    /// In the ledger. With the API it is the provider's id.
    pub customer: String,
    pub amount: u64,
}

/// The part of another invoice's payment that the customer has meant for this one.
pub struct Share {
    pub payment: String,
    pub paid_invoice: String,
    pub amount: u64,
    /// The payment lists both invoices.
    pub is_listed: bool,
}

/// An invoice of the shop.
pub struct Debt {
    pub id: String,
    /// The index in `Shop::customers`.
    pub customer: usize,
    pub way: Way,
    pub seller: u64,
    /// The customer's other invoice.
    pub sibling: Option<usize>,
    /// The first statement and its corrections. No two are equal.
    pub statements: Vec<Statement>,
    /// The index of the newest statement that a ledger has taken. No restore or late correction
    /// lowers it.
    pub accepted: usize,
    /// The index of the statement that the shop sends.
    pub wanted: usize,
    /// The application must still call for a charge of that statement: it has no result of one.
    pub needs_call: bool,
    /// The job must repeat its newer call once the late one has its answer.
    pub is_lowered_by_late_call: bool,
    /// The part of another invoice's payment that is meant for this one. It stays the other
    /// invoice's money until the operator splits the payment.
    pub share: Option<Share>,
    /// What the operator has given to the other invoice, by payment.
    pub moved: BTreeMap<String, u64>,
    /// The payment and the amount of each refund that did not pass the provider, by its reference.
    pub refunds_by_hand: BTreeMap<String, (String, u64)>,
    /// The transfers that the shop has reported to billingd, even if billingd refused them.
    pub reported: BTreeSet<String>,
    /// The price, which the shop may lower or raise in its table.
    pub total: u64,
    /// The late fees that the shop has added to the row. `total` includes them.
    pub fees: u64,
    /// The shop has voided this paid row, and issued it again as `sibling`.
    pub was_reissued: bool,
    /// In unix seconds.
    pub due_s: u64,
    pub payer: Payer,
    /// The amount of each bank transfer, by its reference.
    pub transfers: BTreeMap<String, u64>,
    pub credit_notes: BTreeMap<String, u64>,
    /// The payments and transfers that the shop itself has booked in its table.
    pub booked: BTreeSet<String>,
    /// The transfers that the table has under another text than billingd: the id of each, by that
    /// text.
    pub other_texts: BTreeMap<String, String>,
    /// The row names no customer, so no worker can use it.
    pub has_bad_row: bool,
    /// The row is void or deleted. The shop keeps these payments, and gives up the rest.
    pub closed_with: Option<BTreeSet<String>>,
    /// The shop has opened its void or deleted row again.
    pub was_reopened: bool,
    /// The customer's payment method works, and no actor has interfered with the invoice. Then
    /// billingd must collect it without an operator.
    pub undisturbed: bool,
    /// No actor has interfered with the invoice, except that its payment method has changed.
    pub only_method_changed: bool,
    /// The payment methods that the customer has had. The last one is that of `payer`.
    pub methods: Vec<String>,
    /// The shop has deleted the customer of `payer` at the provider.
    pub is_customer_deleted: bool,
    /// The same has happened at any time.
    pub was_customer_deleted: bool,
    /// The most that the customer has ever had paid too much.
    pub overpaid_most: u64,
    /// The part of each refund for which there was no overpayment, if it has one. billingd may or
    /// may not set a later overpayment off against such a *gift*.
    pub gift_parts: BTreeMap<String, u64>,
    /// The operator has made a mistake on the invoice, or on the customer's other one.
    pub had_mistake: bool,
    /// Each change of [`DebtSums::chargeable`], with its time.
    pub history: Vec<(Duration, u64)>,
}

/// The sums of a debt, as far as table, ledger or provider show them.
#[derive(Debug)]
pub struct DebtSums {
    /// What the shop may keep.
    pub price: u64,
    /// Less than `price` if the shop and the operator knew of different payments when they closed
    /// the invoice. Then billingd may go by either.
    pub price_least: u64,
    /// Payments and transfers, less what banks took back.
    pub paid: u64,
    /// Bank debits that have not ended, and a share that waits for the operator.
    pub running: u64,
    pub refunded: u64,
    /// The part of `refunded` that the shop has given away.
    pub gifts: u64,
    /// The refunds that may have given back an overpayment. These, and no others, are owed again
    /// if the bank takes back the rest or the invoice is reopened.
    pub excess_refunded: u64,
    /// The operator has cancelled the invoice.
    pub cancelled: bool,
}

impl DebtSums {
    /// The price less the amount paid.
    pub fn unpaid(&self) -> u64 {
        self.price.saturating_sub(self.paid)
    }

    /// What the shop lacks of the price: also an overpayment that it has refunded before a bank took
    /// the rest back.
    pub fn missing(&self) -> u64 {
        let lacking = (self.price_least + self.refunded).saturating_sub(self.paid + self.gifts);
        lacking.max(self.unpaid())
    }

    /// The most that may be unpaid: refunds of an overpayment count as owed again.
    pub fn unpaid_most(&self) -> u64 {
        (self.price + self.excess_refunded).saturating_sub(self.paid)
    }

    /// The most that billingd may charge: [`Self::unpaid_most`] less the payments in progress.
    pub fn chargeable(&self) -> u64 {
        self.unpaid_most().saturating_sub(self.running)
    }

    /// What the customer must get back if the shop keeps `price`.
    pub fn excess_over(&self, price: u64) -> u64 {
        self.paid.saturating_sub(price + self.refunded)
    }
}

/// The customer and amount, if this record states or corrects that invoice.
pub fn statement_in(seen: &SeenRecord, invoice: &str) -> Option<Statement> {
    match &seen.record.what {
        AuditEvent::Submitted {
            customer, amount, ..
        }
        | AuditEvent::Corrected {
            customer, amount, ..
        } if seen.is_of(invoice) => Some(Statement {
            customer: customer.to_string(),
            amount: amount.get(),
        }),
        _ => None,
    }
}

/// Whether one of the records submits or corrects this invoice.
pub fn is_stated(records: &[SeenRecord], invoice: &str) -> bool {
    records
        .iter()
        .any(|record| statement_in(record, invoice).is_some())
}

impl Share {
    /// Whether the provider or the ledger shows that the payment may be meant for `invoice`.
    fn is_visible(&self, invoice: &str, records: &[SeenRecord]) -> bool {
        let recorded = records.iter().position(|seen| match &seen.record.what {
            AuditEvent::Charged { reference } => reference.as_str() == self.payment,
            _ => false,
        });
        let before = &records[..recorded.unwrap_or(0)];
        self.is_listed || (is_stated(before, invoice) && is_stated(before, &self.paid_invoice))
    }
}

impl Debt {
    /// A debt of the first seller with which nothing has happened yet. The caller sets its due date.
    pub fn new(id: String, customer: usize, way: Way, first: Statement, payer: Payer) -> Debt {
        Debt {
            id,
            customer,
            way,
            seller: 1,
            sibling: None,
            total: first.amount,
            statements: vec![first],
            accepted: 0,
            wanted: 0,
            needs_call: way == Way::Api,
            is_lowered_by_late_call: false,
            share: None,
            moved: BTreeMap::new(),
            refunds_by_hand: BTreeMap::new(),
            reported: BTreeSet::new(),
            due_s: 0,
            fees: 0,
            was_reissued: false,
            methods: vec![payer.payment_method.clone()],
            payer,
            transfers: BTreeMap::new(),
            credit_notes: BTreeMap::new(),
            booked: BTreeSet::new(),
            other_texts: BTreeMap::new(),
            has_bad_row: false,
            closed_with: None,
            was_reopened: false,
            undisturbed: false,
            only_method_changed: false,
            is_customer_deleted: false,
            was_customer_deleted: false,
            overpaid_most: 0,
            gift_parts: BTreeMap::new(),
            had_mistake: false,
            history: Vec::new(),
        }
    }

    /// The customer and amount that the shop currently sends to billingd.
    pub fn statement(&self) -> &Statement {
        &self.statements[self.wanted]
    }

    /// Notes that an actor has interfered, so that the invoice may need an operator.
    pub fn disturb(&mut self) {
        self.undisturbed = false;
        self.only_method_changed = false;
    }

    /// Updates the true debt if the record shows that a ledger has accepted a newer statement.
    /// Returns false only if the record goes back to an older one.
    pub fn note_correction(&mut self, seen: &SeenRecord) -> bool {
        let taken = statement_in(seen, &self.id);
        let nth = self
            .statements
            .iter()
            .position(|statement| Some(statement) == taken.as_ref());
        if let Some(nth) = nth.filter(|nth| *nth > self.accepted) {
            self.accepted = nth;
            self.wanted = self.wanted.max(nth);
            self.total = self.statements[nth].amount;
            if self.way == Way::Api {
                self.payer.provider_customer = taken.map(|statement| statement.customer);
            }
        }
        nth.is_none_or(|nth| nth == self.accepted)
    }

    /// Lets the record's older statement count again, if it has only a lower amount. The shop still
    /// wants the newer one. Returns whether it did.
    pub fn fall_back_to_lower(&mut self, seen: &SeenRecord) -> bool {
        let taken = statement_in(seen, &self.id);
        let accepted = &self.statements[self.accepted];
        let lower = self.statements.iter().position(|statement| {
            Some(statement) == taken.as_ref()
                && statement.customer == accepted.customer
                && statement.amount < accepted.amount
        });
        if let Some(nth) = lower {
            self.accepted = nth;
            self.total = self.statements[nth].amount;
            self.is_lowered_by_late_call = true;
        }
        lower.is_some()
    }

    /// Whether the debt was lowered, and has a payment from outside, a transfer or a credit note.
    pub fn has_discount_and_entry(&self, payments: &Payments) -> bool {
        let has_entry = payments.of(&self.id).any(|payment| !payment.ours)
            || !self.transfers.is_empty()
            || !self.credit_notes.is_empty();
        has_entry
            && self
                .statements
                .windows(2)
                .any(|pair| pair[1].amount < pair[0].amount)
    }

    /// The text under which the table has this payment or transfer.
    pub fn text_in_table<'a>(&'a self, id: &'a str) -> &'a str {
        let other = self.other_texts.iter().find(|(_, known)| *known == id);
        other.map_or(id, |(text, _)| text)
    }

    /// The payment or transfer that the table has under this text.
    pub fn id_of<'a>(&'a self, text: &'a str) -> &'a str {
        self.other_texts.get(text).map_or(text, String::as_str)
    }

    /// The amount of this payment or bank transfer, less lost disputes and less the share that went
    /// to another invoice. Refunds do not lower it. Zero if it is unknown or has not succeeded.
    pub fn net_amount_of(&self, id: &str, payments: &Payments) -> u64 {
        let paid = self
            .transfers
            .get(id)
            .copied()
            .or(payments.find(id).map(Payment::paid));
        paid.unwrap_or(0) - self.moved.get(id).unwrap_or(&0)
    }

    /// The overpayments that were refunded from this payment or transfer.
    pub fn excess_refunded_from(&self, id: &str, payments: &Payments) -> u64 {
        let at_provider = payments.of(&self.id).find(|payment| payment.id == id);
        let gifts: u64 = at_provider
            .iter()
            .flat_map(|payment| payment.returns.keys())
            .filter_map(|refund| self.gift_parts.get(refund))
            .sum();
        let by_hand: u64 = self
            .refunds_by_hand
            .values()
            .filter_map(|(payment, amount)| (payment == id).then_some(amount))
            .sum();
        at_provider.map_or(0, |payment| payment.refunded) + by_hand - gifts
    }

    /// Computes the debt's true sums from the shop's data, the provider's payments and the audit
    /// log.
    pub fn standing(&self, payments: &Payments, records: &[SeenRecord]) -> DebtSums {
        let (recorded, cancelled_with) = self.requests_in(records);
        let mut money: BTreeMap<_, _> = self
            .transfers
            .iter()
            .filter(|(id, _)| {
                [&recorded, &self.booked, &self.reported]
                    .iter()
                    .any(|ids| ids.contains(*id))
            })
            .map(|(id, amount)| (id, *amount))
            .collect();
        money.extend(
            payments
                .of(&self.id)
                .map(|payment| (&payment.id, self.net_amount_of(&payment.id, payments))),
        );
        let credited = self
            .credit_notes
            .iter()
            .filter_map(|(id, sum)| recorded.contains(id).then_some(sum));
        let total = self.total.saturating_sub(credited.sum());
        let net_amount = |kept: &BTreeSet<String>| -> u64 {
            total.min(kept.iter().filter_map(|id| money.get(id)).sum())
        };
        let (price, price_least) = match (&self.closed_with, &cancelled_with) {
            (None, None) => (total, total),
            (Some(by_shop), None) => (net_amount(by_shop), net_amount(by_shop)),
            (None, Some(by_operator)) => (
                net_amount(&(by_operator | &self.booked)),
                net_amount(by_operator),
            ),
            (Some(by_shop), Some(by_operator)) => (
                net_amount(&(by_shop | by_operator)),
                net_amount(&(by_shop & by_operator)),
            ),
        };
        let running = payments.of(&self.id).filter(|payment| payment.is_running());
        let refunded: u64 = payments.of(&self.id).map(|payment| payment.refunded).sum();
        let by_hand: u64 = self
            .refunds_by_hand
            .values()
            .map(|(_, amount)| amount)
            .sum();
        let refunded = refunded + by_hand;
        let share = self
            .share
            .iter()
            .filter(|share| share.is_visible(&self.id, records));
        DebtSums {
            price,
            price_least,
            paid: money.values().sum(),
            running: running
                .map(|payment| payment.amount)
                .chain(share.map(|share| share.amount))
                .sum(),
            refunded,
            gifts: self.gift_parts.values().sum(),
            excess_refunded: refunded.min(self.overpaid_most),
            cancelled: cancelled_with.is_some(),
        }
    }

    /// The ids of the entries that the ledger was told of, and of those before the operator's
    /// cancellation, if one stands.
    fn requests_in(&self, records: &[SeenRecord]) -> (BTreeSet<String>, Option<BTreeSet<String>>) {
        let by_operator = |reason: &Option<Evidence>| {
            reason
                .as_ref()
                .is_some_and(|reason| reason.as_str() == BY_OPERATOR)
        };
        let mut recorded = BTreeSet::new();
        let mut cancelled_with = None;
        for seen in records.iter().filter(|seen| seen.is_of(&self.id)) {
            match &seen.record.what {
                AuditEvent::Charged { reference: id }
                | AuditEvent::MarkedPaid { reference: id }
                | AuditEvent::EntryRecorded { id, .. } => {
                    recorded.insert(id.as_str().to_owned());
                }
                AuditEvent::InvoiceCancelled { reason }
                | AuditEvent::WithdrawalAsked { reason }
                    if by_operator(reason) =>
                {
                    cancelled_with.get_or_insert_with(|| recorded.clone());
                }
                AuditEvent::Requeued { reason } if by_operator(reason) => cancelled_with = None,
                _ => {}
            }
        }
        (recorded, cancelled_with)
    }

    /// What banks have taken back, and the ledger has not been told yet.
    pub fn unrecorded_losses(&self, payments: &Payments, records: &[SeenRecord]) -> u64 {
        let is_recorded = |id: &str| {
            records.iter().any(|seen| {
                matches!(&seen.record.what, AuditEvent::EntryRecorded { kind: EntryKind::Dispute { payment }, .. }
                    if payment.as_str() == id)
            })
        };
        payments
            .of(&self.id)
            .filter(|payment| payment.lost > 0)
            .filter(|payment| !is_recorded(&payment.id))
            .map(|payment| payment.lost)
            .sum()
    }

    /// The stated amount, less the bank transfers and credit notes that these records show and that
    /// were not struck or refunded. Payments at the provider do not lower it.
    ///
    /// The stated amount is that of the last statement in the records. For a row, or if the records
    /// have none, it is that of the shop's first statement, with the late fees.
    pub fn rest_after(&self, records: &[SeenRecord]) -> u64 {
        let (mut recorded, _) = self.requests_in(records);
        let mut refunds = Vec::new();
        for seen in records.iter().filter(|seen| seen.is_of(&self.id)) {
            match &seen.record.what {
                AuditEvent::PaymentStruck { reference, .. } => {
                    recorded.remove(reference.as_str());
                }
                AuditEvent::Undone {
                    action: ActionKind::Strike,
                    entry: Some(id),
                    ..
                }
                | AuditEvent::EntryCorrected { id, .. } => {
                    recorded.insert(id.to_string());
                }
                // The operator refunds a transfer only if it was not owed.
                AuditEvent::EntryRecorded {
                    id,
                    kind: EntryKind::Refund { payment },
                    amount,
                    ..
                } if self.transfers.contains_key(payment.as_str()) => {
                    refunds.push(([id, payment], amount))
                }
                _ => {}
            }
        }
        refunds.retain(|(ids, _)| ids.iter().all(|id| recorded.contains(id.as_str())));
        let given_back: u64 = refunds.iter().map(|(_, amount)| *amount).sum();
        let amounts = self
            .transfers
            .iter()
            .chain(&self.credit_notes)
            .filter_map(|(id, amount)| recorded.contains(id).then_some(amount));
        let stated = records
            .iter()
            .rev()
            .find_map(|record| statement_in(record, &self.id));
        // A row states only its open amount.
        stated
            .as_ref()
            .filter(|_| self.way != Way::Row)
            .unwrap_or(&self.statements[0])
            .amount
            .saturating_add(self.fees)
            .saturating_sub(amounts.sum::<u64>().saturating_sub(given_back))
    }

    /// The highest value that [`DebtSums::chargeable`] has had from `since` until now.
    pub fn chargeable_since(&self, since: Duration) -> u64 {
        let first = self.history.partition_point(|(at, _)| *at < since);
        self.history[first.saturating_sub(1)..]
            .iter()
            .map(|(_, amount)| *amount)
            .max()
            .unwrap_or(0)
    }
}
