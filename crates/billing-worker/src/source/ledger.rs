//! An invoice as the ledger has it, and the result that it gives the database.

use billing_client::v1::{self, EntryKind, InvoiceStatus, Owner, StopReason};
use billing_client::{Client, Failure, Rejection};
use billing_core::AmountMinor;
use billing_source::{Debt, Dispute, InvoiceResult, MadeBy, Payment, Row, RowState, Stage};

/// What the ledger has under an id.
pub enum InLedger {
    Nothing,
    /// Money that waits for its debt, as after a restore.
    Awaiting(v1::Awaited, Vec<v1::Entry>),
    Stated(Box<Recorded>),
}

/// An invoice whose debt is stated. Amounts are minor units.
pub struct Recorded {
    pub debt: Debt,
    pub owner: Owner,
    /// Empty unless a source is the owner.
    pub source: String,
    pub invoice: v1::GetInvoiceResponse,
    pub balance: v1::Balance,
    /// The due date that the owner has named, in unix seconds.
    pub due_s: Option<i64>,
    /// The last open amount that the row has shown.
    pub row_open: i64,
    /// The last report has said that the row owes nothing.
    pub row_closed: bool,
    pub stop_reason: StopReason,
    /// What the ledger asks an operator.
    pub next_step: v1::NextStepKind,
    /// The customer can still pay through a provider object.
    pub has_object: bool,
    /// Stored before version 0.4, so `source` may be missing, or the name of two tables.
    pub is_old: bool,
    /// Version 0.2 has cancelled it while it was FAILED or in REVIEW.
    pub had_failed: bool,
}

impl InLedger {
    pub fn new(found: v1::InvoiceBalance) -> InLedger {
        let (owner, stop_reason) = (found.owner(), found.stop_reason());
        let invoice = found.invoice.unwrap_or_default();
        let balance = found.balance.unwrap_or_default();
        if found.awaits_debt {
            return InLedger::Awaiting(found.awaited.unwrap_or_default(), balance.entries);
        }
        let Some(Ok(bill)) = invoice.invoice.as_ref().map(billing_gate::bill_of) else {
            return InLedger::Nothing;
        };
        let due_s = bill.due_at.0.cast_signed() / 1_000;
        InLedger::Stated(Box::new(Recorded {
            debt: Debt::from(&bill),
            owner,
            source: found.source,
            invoice,
            balance,
            due_s: (found.has_due_date == Some(true)).then_some(due_s),
            row_open: found.row_open_minor,
            row_closed: found.row_closed,
            stop_reason,
            next_step: found.next_step.unwrap_or_default().kind(),
            has_object: !found.provider_object.is_empty(),
            is_old: found.has_due_date.is_none(),
            had_failed: false,
        }))
    }

    pub fn stated(&self) -> Option<&Recorded> {
        match self {
            InLedger::Stated(invoice) => Some(invoice),
            InLedger::Nothing | InLedger::Awaiting(..) => None,
        }
    }
}

impl Recorded {
    pub fn status(&self) -> InvoiceStatus {
        self.invoice.status()
    }

    pub fn payments(&self) -> &[String] {
        &self.invoice.charge_references
    }

    /// The payments and transfers that stand, the oldest first.
    pub fn money_in(&self) -> impl Iterator<Item = &v1::Entry> {
        let entries = self.balance.entries.iter().filter(|it| !it.struck);
        entries.filter(|it| matches!(it.kind(), EntryKind::Payment | EntryKind::Transfer))
    }

    pub fn entries(&self, kind: EntryKind) -> impl Iterator<Item = &v1::Entry> {
        let entries = self.balance.entries.iter();
        entries.filter(move |it| it.kind() == kind && !it.struck)
    }

    /// The sum of the refunds or disputes of a payment.
    pub fn taken_from(&self, payment: &v1::Entry, kind: EntryKind) -> i64 {
        let is_of_payment = |it: &&v1::Entry| it.payment_id == payment.entry_id;
        total(self.entries(kind).filter(is_of_payment))
    }

    /// The sum of the chosen payments, without what banks have taken back.
    pub fn sum(&self, is_chosen: impl Fn(&v1::Entry) -> bool) -> i64 {
        let kept = |it: &v1::Entry| total([it]) - self.taken_from(it, EntryKind::Dispute);
        self.money_in().filter(|it| is_chosen(it)).map(kept).sum()
    }

    /// What the row should ask for. Zero after a cancellation.
    pub fn open(&self) -> i64 {
        (self.balance.owed_minor - self.sum(|it| it.counted_by_source)).max(0)
    }

    /// Whether a bank has taken back a part of a payment that still stands.
    pub fn is_partly_disputed(&self) -> bool {
        self.money_in()
            .any(|it| self.taken_from(it, EntryKind::Dispute) > 0)
    }

    /// Whether a bank has taken money back, or an operator has struck a payment.
    pub fn has_loss(&self) -> bool {
        self.balance.disputed_minor > 0 || !self.invoice.struck_references.is_empty()
    }

    /// Whether the row still shows a payment of which money has gone back.
    pub fn is_returned_in(&self, row: &Row) -> bool {
        let is_disputed = self.is_partly_disputed() && row.names_any(self.payments());
        row.state == RowState::Paid
            && self.status() != InvoiceStatus::Paid
            && (is_disputed || row.names_any(&self.invoice.struck_references))
    }

    /// Whether the row of this paid invoice should name a payment that it does not. Payments of an
    /// earlier release do not count, because another mapping may have booked them.
    pub fn has_newer_payment_than(&self, row: &Row) -> bool {
        let result = self.result(0);
        let to_name = result.as_ref().and_then(InvoiceResult::payment);
        to_name.is_some_and(|it| {
            it.paid_at_s.is_some() && row.reference.as_ref() != Some(&it.reference)
        })
    }

    /// Whether it is too late to correct the submission.
    pub fn is_fixed(&self) -> bool {
        self.invoice.attempts > 0 || !self.balance.entries.is_empty()
    }

    /// The submitted debt if `minor` is no amount.
    pub fn with_amount(&self, minor: i64) -> Debt {
        let amount = AmountMinor::new(minor.max(0).cast_unsigned());
        Debt {
            amount: amount.unwrap_or(self.debt.amount),
            ..self.debt.clone()
        }
    }

    /// The payments for the database. If 80 was paid for a debt of 50 and 30 refunded, it gets 50.
    fn bookings(&self) -> Vec<Payment> {
        let mut excess = (self.balance.paid_minor - self.balance.owed_minor).max(0);
        let booking = |entry: &v1::Entry| {
            let refunded = self.taken_from(entry, EntryKind::Refund).min(excess);
            excess -= refunded;
            Payment {
                reference: entry.entry_id.clone(),
                amount: (total([entry]) - refunded).max(0).cast_unsigned(),
                paid_at_s: entry.at.map(|at| at.seconds),
                made_by: match entry.kind() {
                    _ if entry.own => MadeBy::Billingd,
                    EntryKind::Transfer => MadeBy::Operator,
                    _ => MadeBy::OtherProgram,
                },
                is_counted: entry.counted_by_source,
            }
        };
        self.money_in().map(booking).collect()
    }

    /// `None`: this version does not know the status.
    pub fn result(&self, now_ms: u64) -> Option<InvoiceResult> {
        let invoice = &self.invoice;
        let (stage, headline) = match self.status() {
            InvoiceStatus::Paid => (Stage::Paid, ""),
            InvoiceStatus::Failed => (Stage::Failed, "no further attempt"),
            InvoiceStatus::Review => (Stage::Review, "an operator must review it"),
            InvoiceStatus::Cancelled => (Stage::Unpaid, "cancelled in billingd"),
            InvoiceStatus::Waiting => (Stage::Unpaid, "the provider is processing the payment"),
            InvoiceStatus::InDoubt => (Stage::Unpaid, "the outcome is not known yet"),
            InvoiceStatus::Pending | InvoiceStatus::Processing | InvoiceStatus::Charging => {
                (Stage::Unpaid, "")
            }
            InvoiceStatus::Unspecified => return None,
        };
        let mut parts = vec![headline, &invoice.note, &invoice.reason];
        parts.retain(|part| !part.is_empty() && stage != Stage::Paid);
        let wait_ms = invoice.next_attempt_in_ms;
        let dispute = |entry: &v1::Entry| Dispute {
            id: entry.entry_id.clone(),
            payment: entry.payment_id.clone(),
            amount: entry.amount_minor.cast_unsigned(),
        };
        Some(InvoiceResult {
            debt: self.with_amount(self.balance.owed_minor),
            due: self.balance.due_minor.cast_unsigned(),
            stage,
            payments: self.bookings(),
            disputes: self.entries(EntryKind::Dispute).map(dispute).collect(),
            struck: invoice.struck_references.clone(),
            attempts: invoice.attempts,
            reason: (!parts.is_empty()).then(|| parts.join("; ")),
            next_attempt_s: (wait_ms > 0).then(|| now_ms.saturating_add(wait_ms) / 1_000),
        })
    }
}

/// The sum of the entries, without the parts that an operator has given to other invoices.
pub fn total<'a>(entries: impl IntoIterator<Item = &'a v1::Entry>) -> i64 {
    let entries = entries.into_iter();
    entries.map(|it| it.amount_minor - it.moved_minor).sum()
}

/// The audit records of an invoice, the oldest first. Empty if the log no longer has them.
pub async fn history(client: &Client, id: &str) -> Result<Vec<v1::AuditRecord>, Failure> {
    match client.get_invoice_history(id, false).await {
        Err(Failure::Rejected(Rejection::NotFound { .. })) => Ok(Vec::new()),
        history => history,
    }
}

pub fn is_payment(record: &v1::AuditRecord) -> bool {
    matches!(&*record.what, "charged" | "marked paid")
}
