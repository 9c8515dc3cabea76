//! What the ledger has under a row's id, the sums that the rules for rows need, and the result that
//! a worker writes to the database.

use billing_client::v1::{self, EntryKind};
use billing_client::{Client, Failure, Rejection};
use billing_explain::facts::{EntryFacts, InvoiceFacts};
use billing_source::{Debt, Dispute, InvoiceResult, MadeBy, Payment, Row, RowState, Stage};
use billing_types::{AmountMinor, Awaited, Bill, InvoiceStatus, Reference, SourceId};

/// What the ledger has under an id.
pub enum InLedger {
    /// No debt, or one that this version cannot read.
    Nothing,
    /// The debt is not stated yet, but the id has entries, or is postponed for a running payment,
    /// as after a restore.
    Awaiting(Awaited, Vec<EntryFacts>),
    Stated(Box<StatedInvoice>),
}

/// An invoice whose debt is stated, with what the rules for rows derive from its facts.
///
/// Derived sums are minor units and signed, because the rules subtract them from each other.
pub struct StatedInvoice {
    pub facts: InvoiceFacts,
    /// The bill in `facts`, which is known to be there.
    pub bill: Bill,
    /// Customer, amount and currency of `bill`, in the form that a row has.
    pub debt: Debt,
    /// The due date that the owner has named, in Unix seconds.
    pub due_s: Option<i64>,
    /// The last open amount that the row has shown. `released.rs` supplies it where the ledger has
    /// none.
    pub row_open: i64,
    /// Version 0.2 has cancelled the invoice while it was FAILED or in REVIEW.
    pub had_failed: bool,
}

/// The payments that a row lacks, in minor units.
#[derive(Clone, Copy, Default)]
pub struct Unbooked {
    /// billingd's own.
    pub ours: u64,
    /// The transfers that a person has recorded.
    pub typed: u64,
}

impl InLedger {
    /// Classifies an invoice by whether its debt is stated, is still to be stated, or is missing or
    /// unreadable.
    pub fn new(mut facts: InvoiceFacts) -> InLedger {
        if let Some(awaited) = facts.awaited {
            return InLedger::Awaiting(awaited, facts.entries);
        }
        let Some(bill) = facts.bill_within_bounds().cloned() else {
            return InLedger::Nothing;
        };
        // The ledger does not list a debit that has failed as struck, because its object may still
        // succeed. The database must lose its booking all the same. Another customer's payment is
        // no loss: see `struck_in`.
        for entry in facts.entries.iter().filter(|entry| entry.is_receipt()) {
            let is_listed =
                facts.has_payment(entry.id.as_str()) || facts.has_struck_payment(entry.id.as_str());
            if entry.struck && !is_listed && !entry.is_of_other_customer() {
                facts.struck_payments.push(entry.id.clone());
            }
        }
        let due_s = bill.due_at.0.cast_signed() / 1_000;
        InLedger::Stated(Box::new(StatedInvoice {
            debt: Debt::from(&bill),
            bill,
            due_s: (facts.has_due_date == Some(true)).then_some(due_s),
            row_open: facts.row_open.cast_signed(),
            had_failed: false,
            facts,
        }))
    }

    /// Returns the invoice if its debt is stated.
    pub fn stated(&self) -> Option<&StatedInvoice> {
        match self {
            InLedger::Stated(invoice) => Some(invoice),
            InLedger::Nothing | InLedger::Awaiting(..) => None,
        }
    }
}

impl StatedInvoice {
    /// Whether a worker has reported that the row asks for another amount than is due.
    pub fn has_differing_books(&self) -> bool {
        self.facts.books().is_some_and(|books| books.differs)
    }

    pub fn has_status(&self, status: InvoiceStatus) -> bool {
        self.facts.status == Some(status)
    }

    /// Whether it is PAID or CANCELLED.
    pub fn is_settled(&self) -> bool {
        self.has_status(InvoiceStatus::Paid) || self.has_status(InvoiceStatus::Cancelled)
    }

    /// Whether a row with a total may still give it another customer or currency.
    pub fn is_freely_corrected(&self) -> bool {
        let is_paid =
            self.has_status(InvoiceStatus::Paid) || self.has_status(InvoiceStatus::Review);
        let is_by_person = self
            .facts
            .row_total()
            .is_some_and(|total| total.is_by_person);
        !is_paid && !is_by_person && !self.has_attempt_or_entry()
    }

    /// Returns the money that the row lacks, and that `on_paid` could still book.
    pub fn unbooked_in(&self, row: &Row) -> Unbooked {
        let mut unbooked = Unbooked::default();
        for payment in self.bookings() {
            let id = &payment.reference;
            if row.counted.contains(id) || row.handled.contains(id) {
                continue;
            }
            let lost = self
                .facts
                .entry(id)
                .map_or(0, |entry| self.taken_from(entry, EntryKind::Dispute));
            let kept = payment.amount.saturating_sub(lost.unsigned_abs());
            match payment.made_by {
                MadeBy::Billingd => unbooked.ours += kept,
                MadeBy::Operator => unbooked.typed += kept,
                MadeBy::OtherProgram => {}
            }
        }
        unbooked
    }

    /// Returns the name of the source that owns the invoice. Empty unless a source is the owner.
    pub fn source_name(&self) -> &str {
        self.facts.source.as_ref().map_or("", SourceId::as_str)
    }

    /// Whether a version before 0.4 has stored the invoice. Its source may then be missing, or have
    /// a name that two tables have used.
    pub fn predates_0_4(&self) -> bool {
        self.facts.has_due_date.is_none()
    }

    /// Returns the ids of the payments and transfers that are not struck, as strings.
    pub fn payment_ids(&self) -> Vec<String> {
        strings(&self.facts.payments)
    }

    /// Whether the ledger has a record of this payment or transfer, even a struck one.
    pub fn knows_payment(&self, id: &str) -> bool {
        let facts = &self.facts;
        // A payment that a version before 0.3 has struck has no entry.
        let mut payments = facts.payments.iter().chain(&facts.struck_payments);
        facts.entry(id).is_some() || payments.any(|known| known.as_str() == id)
    }

    /// Whether the row's reference is the id of a payment or transfer that is not struck.
    pub fn is_payment_named_in(&self, row: &Row) -> bool {
        row.names_any(&self.payment_ids())
    }

    /// Returns the sum of a payment's refunds or of its disputes, without the struck ones.
    pub fn taken_from(&self, payment: &EntryFacts, kind: EntryKind) -> i64 {
        total(
            self.facts
                .standing_entries()
                .filter(|entry| entry.kind == kind && entry.takes_from(payment.id.as_str())),
        )
    }

    /// Returns the sum of the chosen payments and transfers that are not struck, less their
    /// disputes and the shares of other invoices. Refunds are not subtracted.
    pub fn received(&self, is_chosen: impl Fn(&EntryFacts) -> bool) -> i64 {
        self.facts
            .receipts()
            .filter(|payment| is_chosen(payment))
            .map(|payment| total([payment]) - self.taken_from(payment, EntryKind::Dispute))
            .sum()
    }

    /// Returns the amount that the row should ask for: the amount owed, less the payments that the
    /// row has subtracted already. Zero after a cancellation.
    pub fn expected_in_row(&self) -> i64 {
        let counted = self.received(|payment| payment.counted_by_source);
        (self.facts.sums().owed.cast_signed() - counted).max(0)
    }

    /// Whether a bank has taken back a part of a payment, or money from outside has gone. A row's
    /// remainder does not say whether it includes such a loss.
    pub fn has_partial_or_outside_loss(&self) -> bool {
        let is_outside_loss = |entry: &EntryFacts| {
            entry.is_receipt() && entry.struck && !entry.own && !entry.is_of_other_customer()
        };
        self.is_partly_disputed() || self.facts.entries.iter().any(is_outside_loss)
    }

    /// Whether a payment that is not struck has a dispute that is not struck. Compares no amounts.
    pub fn is_partly_disputed(&self) -> bool {
        self.facts
            .receipts()
            .any(|payment| self.taken_from(payment, EntryKind::Dispute) > 0)
    }

    /// Whether a bank has yet to decide a dispute of one of its payments.
    pub fn has_open_dispute(&self) -> bool {
        !self.facts.open_disputes().is_empty()
    }

    /// Whether the invoice is PAID and still has money, and no operator has said what becomes of
    /// that money if its row is void.
    pub fn is_paid_without_answer(&self) -> bool {
        let facts = &self.facts;
        self.has_status(InvoiceStatus::Paid)
            && !facts.is_void_row_decided()
            && facts.sums().paid > facts.sums().refunded + facts.other_money()
    }

    /// Whether it has a payment or transfer that only a person has recorded.
    pub fn has_typed_money(&self) -> bool {
        self.facts.receipts().any(|entry| entry.is_typed)
    }

    /// Whether a bank has taken money back, or an operator has struck a payment.
    pub fn has_loss(&self) -> bool {
        self.facts.sums().disputed > 0 || !self.facts.struck_payments.is_empty()
    }

    /// Whether the row still says that it is paid, by a payment that was struck or partly disputed
    /// since, although the invoice is no longer PAID.
    pub fn is_returned_in(&self, row: &Row) -> bool {
        let is_disputed = self.is_partly_disputed() && self.is_payment_named_in(row);
        row.state == RowState::Paid
            && !self.has_status(InvoiceStatus::Paid)
            && (is_disputed || row.names_any(&self.struck_in(row)))
    }

    /// Returns the ids of the payments that the row must not have. Another customer's payment is
    /// among them only if it has counted for a time, and a worker has booked it then.
    pub fn struck_in(&self, row: &Row) -> Vec<String> {
        let is_booked = |id: &String| row.booked.contains(id) || row.reference.as_ref() == Some(id);
        let of_others = self
            .facts
            .entries
            .iter()
            .filter(|entry| entry.is_of_other_customer())
            .map(|entry| entry.id.to_string())
            .filter(is_booked);
        of_others
            .chain(strings(&self.facts.struck_payments))
            .collect()
    }

    /// Whether the invoice is paid, and the row's reference is not the payment that a worker would
    /// write there. False if that payment has no date: an earlier version has recorded it, and may
    /// have booked it under another `billing.toml`.
    pub fn has_newer_payment_than(&self, row: &Row) -> bool {
        let result = self.result(0);
        let to_name = result.as_ref().and_then(InvoiceResult::payment);
        to_name.is_some_and(|payment| {
            payment.paid_at_s.is_some() && row.reference.as_ref() != Some(&payment.reference)
        })
    }

    /// Whether the invoice has an attempt or an entry. From then on a row can no longer correct the
    /// debt freely.
    pub fn has_attempt_or_entry(&self) -> bool {
        self.facts.attempts > 0 || !self.facts.entries.is_empty()
    }

    /// Returns the debt with the amount `minor`. If that is no valid amount, such as 0, returns the
    /// debt as it was submitted.
    pub fn debt_with_amount(&self, minor: i64) -> Debt {
        let amount = AmountMinor::new(minor.max(0).cast_unsigned());
        Debt {
            amount: amount.unwrap_or(self.debt.amount),
            ..self.debt.clone()
        }
    }

    /// Returns the payments as the database should book them: without the refunds that gave back an
    /// overpayment. If 80 was paid for a debt of 50, and 30 was refunded, the database gets 50.
    fn bookings(&self) -> Vec<Payment> {
        let sums = self.facts.sums();
        let mut excess = sums.paid.saturating_sub(sums.owed).cast_signed();
        let booking = |entry: &EntryFacts| {
            let refunded = self.taken_from(entry, EntryKind::Refund).min(excess);
            excess -= refunded;
            Payment {
                reference: entry.id.to_string(),
                amount: (total([entry]) - refunded).max(0).cast_unsigned(),
                paid_at_s: unix_second(entry),
                made_by: match entry.kind {
                    _ if entry.own => MadeBy::Billingd,
                    EntryKind::Transfer => MadeBy::Operator,
                    _ => MadeBy::OtherProgram,
                },
                is_counted: entry.counted_by_source,
            }
        };
        self.facts.receipts().map(booking).collect()
    }

    /// Returns what a worker writes to the database about this invoice. `now_ms` is the Unix time,
    /// which turns the wait for the next attempt into a date. `None`: this version does not know
    /// the status.
    pub fn result(&self, now_ms: u64) -> Option<InvoiceResult> {
        let facts = &self.facts;
        let (stage, headline) = match facts.status? {
            InvoiceStatus::Paid => (Stage::Paid, ""),
            InvoiceStatus::Failed => (Stage::Failed, "no further attempt"),
            InvoiceStatus::Review => (Stage::Review, "an operator must review it"),
            InvoiceStatus::Cancelled => (Stage::Unpaid, "cancelled in billingd"),
            InvoiceStatus::Waiting if facts.has_payment_form() => {
                (Stage::Unpaid, "the customer has a payment form")
            }
            InvoiceStatus::Waiting => (Stage::Unpaid, "the provider is processing the payment"),
            InvoiceStatus::InDoubt => (Stage::Unpaid, "the outcome is not known yet"),
            InvoiceStatus::Pending | InvoiceStatus::Processing | InvoiceStatus::Charging => {
                (Stage::Unpaid, "")
            }
        };
        let mut parts = vec![headline, &facts.note, &facts.reason];
        parts.retain(|part| !part.is_empty() && stage != Stage::Paid);
        let wait_ms = facts.next_attempt_in_ms;
        let disputes = facts
            .standing_entries()
            .filter(|entry| entry.kind == EntryKind::Dispute)
            .map(|entry| Dispute {
                id: entry.id.to_string(),
                payment: entry
                    .payment
                    .as_ref()
                    .map(Reference::to_string)
                    .unwrap_or_default(),
                amount: entry.amount,
            });
        Some(InvoiceResult {
            debt: self.debt_with_amount(facts.sums().owed.cast_signed()),
            due: facts.sums().due,
            stage,
            payments: self.bookings(),
            disputes: disputes.collect(),
            struck: strings(&facts.struck_payments),
            attempts: facts.attempts,
            reason: (!parts.is_empty()).then(|| parts.join("; ")),
            next_attempt_s: (wait_ms > 0).then(|| now_ms.saturating_add(wait_ms) / 1_000),
        })
    }
}

fn strings(ids: &[Reference]) -> Vec<String> {
    ids.iter().map(Reference::to_string).collect()
}

/// Returns the sum of the entries, without the parts that an operator has given to other invoices.
pub fn total<'a>(entries: impl IntoIterator<Item = &'a EntryFacts>) -> i64 {
    entries
        .into_iter()
        .map(|entry| entry.amount.cast_signed() - entry.moved.cast_signed())
        .sum()
}

/// Returns the Unix second in which the entry's money moved. `None`: a version before 0.3 has
/// recorded it.
pub fn unix_second(entry: &EntryFacts) -> Option<i64> {
    entry.at.map(|at| (at.0 / 1_000).cast_signed())
}

/// Reads the audit records of an invoice, the oldest first. Empty if the log no longer has them.
pub async fn history(client: &Client, id: &str) -> Result<Vec<v1::AuditRecord>, Failure> {
    match client.get_invoice_history(id, false).await {
        Err(Failure::Rejected(Rejection::NotFound { .. })) => Ok(Vec::new()),
        history => history,
    }
}

/// Whether the audit record is that of a payment, by a worker or by hand.
pub fn is_payment(record: &v1::AuditRecord) -> bool {
    matches!(&*record.what, "charged" | "marked paid")
}
