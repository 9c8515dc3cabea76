//! Compares a row with its invoice in the ledger, and turns the invoice into a result for the
//! database.

use billing_client::v1::{self, InvoiceStatus};
use billing_client::{Client, Failure, Rejection};
use billing_gate::UNCOUNTED_PAYMENT;
use billing_source::{Debt, InvoiceResult, Row, RowState, Stage};
use futures::{StreamExt, TryStreamExt};
use jiff::Timestamp;

const READS_AT_ONCE: usize = 64;

/// A submitted invoice as the ledger has it.
pub struct Recorded {
    pub debt: Debt,
    pub invoice: v1::GetInvoiceResponse,
}

impl Recorded {
    /// `None`: the id was never submitted.
    pub async fn read(client: &Client, id: &str) -> Result<Option<Recorded>, Failure> {
        let invoice = match client.get_invoice(id, false).await {
            Err(Failure::Rejected(Rejection::NotFound { .. })) => return Ok(None),
            invoice => invoice?,
        };
        let bill = invoice.invoice.as_ref().map(billing_gate::bill_of);
        let debt = bill.and_then(Result::ok).map(|bill| Debt::from(&bill));
        Ok(debt.map(|debt| Recorded { debt, invoice }))
    }

    /// In the order of `ids`.
    pub async fn read_all(client: &Client, ids: &[&str]) -> Result<Vec<Option<Recorded>>, Failure> {
        let reads = futures::stream::iter(ids).map(|id| Recorded::read(client, id));
        reads.buffered(READS_AT_ONCE).try_collect().await
    }

    pub fn status(&self) -> InvoiceStatus {
        self.invoice.status()
    }

    pub fn payments(&self) -> &[String] {
        &self.invoice.charge_references
    }

    /// Whether both have a due date, and it is the same.
    pub fn has_due_date_of(&self, row: &Row) -> bool {
        row.due_s.is_some() && row.due_s == self.due_s()
    }

    fn due_s(&self) -> Option<i64> {
        let due = self.invoice.invoice.as_ref()?.due_at?;
        submitted_due_s(due.seconds * 1_000 + i64::from(due.nanos / 1_000_000))
    }

    /// Says why a live worker must keep this outcome out of the database. `None`: it need not.
    pub fn rehearsal(&self, live: bool) -> Option<String> {
        let in_test_mode = self.invoice.last_terms.iter().any(|terms| !terms.live);
        let is_final = self.status() == InvoiceStatus::Failed || !self.payments().is_empty();
        (live && in_test_mode && is_final).then(|| {
            "the ledger has its outcome from test mode, where no money moves: charge live with a new cluster".to_owned()
        })
    }

    /// Says why the ledger would refuse the row's debt as a correction. `None`: it would not.
    pub fn conflict(&self, debt: &Debt) -> Option<String> {
        let known = &self.debt;
        let is_fixed = self.invoice.attempts > 0 || known.customer != debt.customer;
        (known != debt && is_fixed).then(|| {
            let advice = self.advice("if the row is right, cancel the invoice and bill what is owed under a new id");
            format!("the row says {debt}, but the invoice was submitted as {known} and cannot change any more: {advice}")
        })
    }

    /// Says what to do if the gate waits because of a payment that may be a deposit.
    pub fn uncounted_payment(&self) -> Option<String> {
        let reason = &self.invoice.reason;
        (self.status() == InvoiceStatus::Pending && reason.contains(UNCOUNTED_PAYMENT)).then(|| {
            format!("{reason}. If it pays the invoice, book it in the application. If the amount is what remains after it, list it with `payments` in a billing.toml of version 2, and run `billingctl invoice retry`")
        })
    }

    /// `if_unpaid`, unless obeying it would collect the money again.
    fn advice(&self, if_unpaid: &str) -> String {
        match self.payments() {
            [] => if_unpaid.to_owned(),
            payments => format!(
                "the customer has paid with {}; book that, and bill only the rest under a new id",
                payments.join(", ")
            ),
        }
    }

    /// Says why the row may be another invoice with the same id, as after a restore of the
    /// database. An application may postpone a declined invoice, so a row that has a result counts
    /// as the same invoice, unless the first attempt has paid it.
    pub fn reused_id(&self, row: &Row) -> Option<String> {
        let attempts = self.invoice.attempts;
        let is_known = row.is_recognised && !(row.state == RowState::Paid && attempts == 1);
        let is_untouched = attempts == 0 && self.payments().is_empty();
        let (own, known) = (row.due_s?, self.due_s()?);
        let time = |seconds| Timestamp::from_second(seconds).unwrap_or_default();
        (own != known && row.owed && !is_known && !is_untouched).then(|| {
            let (own, known) = (time(own), time(known));
            let payments = self.payments().join(", ");
            let paid = if payments.is_empty() { "attempted".to_owned() } else { format!("paid with {payments}") };
            format!("it is due at {own}, but the invoice with this id was due at {known} and was {paid}. If the row is that invoice, run a worker with --trust-row-ids. Only if it is another debt, give it a new id")
        })
    }

    /// Without the date of the payment. `None`: this version does not know the status.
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
        Some(InvoiceResult {
            debt: self.debt.clone(),
            stage,
            payments: invoice.charge_references.clone(),
            struck: invoice.struck_references.clone(),
            attempts: invoice.attempts,
            is_outside_payment: false,
            reason: (!parts.is_empty()).then(|| parts.join("; ")),
            paid_at_s: None,
            next_attempt_s: (wait_ms > 0).then(|| now_ms.saturating_add(wait_ms) / 1_000),
        })
    }
}

/// The due date that a worker has submitted. Without one, the ledger stores the millisecond of the
/// submission, which is rarely a whole second.
pub fn submitted_due_s(due_ms: i64) -> Option<i64> {
    (due_ms % 1_000 == 0).then_some(due_ms / 1_000)
}

/// The invoice for a row that is due.
pub fn submission(row: &Row, debt: &Debt) -> v1::Invoice {
    let mut invoice = v1::Invoice {
        invoice_id: row.id.clone(),
        customer_id: debt.customer.to_string(),
        amount_minor: debt.amount.get().cast_signed(),
        currency: debt.currency.to_string(),
        ..Default::default()
    };
    if let Some(seconds) = row.due_s {
        invoice.due_at.get_or_insert_default().seconds = seconds;
    }
    invoice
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
