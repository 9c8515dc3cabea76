//! Translates the messages of `OwnInvoiceService` to and from the types of the ledger.

use billing_types::limits::EVIDENCE_BYTES_MAX;
use billing_types::{
    ChangeOwnInvoice, Command, Currency, CustomerId, Evidence, InvoiceId, OutOfBounds, OwnChange,
    OwnChargeState, OwnDebt, OwnEntry, OwnInvoiceView, OwnSubmission, OwnSum, ProviderId, WallTime,
    fit_line,
};

use crate::convert::{amount_from_wire, amount_to_wire, text_or_empty, value_or_none};
use crate::own_charge::{id, total};
use crate::own_payment::wall_time;
use crate::v1;

const DUE_AT_MAX: WallTime = WallTime(4_102_444_800_000);

fn command(invoice_id: &str, change: OwnChange) -> Result<Command, OutOfBounds> {
    let invoice = InvoiceId::new(invoice_id)?;
    let command = ChangeOwnInvoice { invoice, change };
    Ok(Command::ChangeOwnInvoice(Box::new(command)))
}

fn entry(
    entry_id: &str,
    amount_minor: i64,
    currency: &str,
    at_unix_ms: i64,
) -> Result<OwnEntry, OutOfBounds> {
    let at = (at_unix_ms != 0).then(|| wall_time(at_unix_ms, "at_unix_ms"));
    Ok(OwnEntry {
        id: id(entry_id, "id")?,
        amount: amount_from_wire(amount_minor)?,
        currency: Currency::new(currency)?,
        at: at.transpose()?,
    })
}

impl TryFrom<v1::SubmitOwnInvoiceRequest> for Command {
    type Error = OutOfBounds;
    fn try_from(request: v1::SubmitOwnInvoiceRequest) -> Result<Self, OutOfBounds> {
        let missing = || OutOfBounds::new("total_minor", "set");
        let due_at = request.due_at_unix_ms;
        let due_at = (due_at != 0).then(|| wall_time(due_at, "due_at_unix_ms"));
        let due_at = due_at.transpose()?;
        // A time in microseconds would put the charge off for good, and nothing would be listed.
        if due_at > Some(DUE_AT_MAX) {
            let bound = "a Unix time in milliseconds, before the year 2100";
            return Err(OutOfBounds::new("due_at_unix_ms", bound));
        }
        let submission = OwnSubmission {
            debt: OwnDebt {
                customer: CustomerId::new(&request.customer_id)?,
                total: total(request.total_minor.ok_or_else(missing)?)?,
                currency: Currency::new(&request.currency)?,
            },
            version: request.version,
            due_at,
            provider: value_or_none(&request.provider, ProviderId::new)?,
        };
        command(&request.invoice_id, OwnChange::Submit(Box::new(submission)))
    }
}

impl TryFrom<v1::CancelOwnInvoiceRequest> for Command {
    type Error = OutOfBounds;
    fn try_from(request: v1::CancelOwnInvoiceRequest) -> Result<Self, OutOfBounds> {
        let reason = Evidence::new(&fit_line(&request.reason, EVIDENCE_BYTES_MAX)).ok();
        command(&request.invoice_id, OwnChange::Cancel { reason })
    }
}

impl TryFrom<v1::RetryOwnInvoiceRequest> for Command {
    type Error = OutOfBounds;
    fn try_from(request: v1::RetryOwnInvoiceRequest) -> Result<Self, OutOfBounds> {
        let id = id(&request.retry_id, "retry_id")?;
        command(&request.invoice_id, OwnChange::Retry { id })
    }
}

impl TryFrom<v1::RetryOwnInvoiceWithAmountRequest> for Command {
    type Error = OutOfBounds;
    fn try_from(request: v1::RetryOwnInvoiceWithAmountRequest) -> Result<Self, OutOfBounds> {
        let id = id(&request.retry_id, "retry_id")?;
        let amount = amount_from_wire(request.amount_minor)?;
        command(&request.invoice_id, OwnChange::ChargeRise { id, amount })
    }
}

impl TryFrom<v1::RecordOwnTransferRequest> for Command {
    type Error = OutOfBounds;
    fn try_from(request: v1::RecordOwnTransferRequest) -> Result<Self, OutOfBounds> {
        let transfer = entry(
            &request.id,
            request.amount_minor,
            &request.currency,
            request.at_unix_ms,
        )?;
        command(&request.invoice_id, OwnChange::Transfer(transfer))
    }
}

impl TryFrom<v1::RecordOwnCreditNoteRequest> for Command {
    type Error = OutOfBounds;
    fn try_from(request: v1::RecordOwnCreditNoteRequest) -> Result<Self, OutOfBounds> {
        let note = entry(
            &request.id,
            request.amount_minor,
            &request.currency,
            request.at_unix_ms,
        )?;
        command(&request.invoice_id, OwnChange::CreditNote(note))
    }
}

impl From<OwnSum> for v1::OwnSum {
    fn from(sum: OwnSum) -> Self {
        Self {
            total_minor: sum.total.cast_signed(),
            credited_minor: sum.credited.cast_signed(),
            given_up_minor: sum.given_up,
            goodwill_minor: sum.goodwill.cast_signed(),
            payments_minor: sum.payments.cast_signed(),
            transfers_minor: sum.transfers.cast_signed(),
            shares_received_minor: sum.shares_received.cast_signed(),
            shares_given_minor: sum.shares_given.cast_signed(),
            returned_minor: sum.returned.cast_signed(),
            refunded_minor: sum.refunded.cast_signed(),
            open_minor: sum.open,
            uncollected_minor: sum.uncollected.cast_signed(),
        }
    }
}

impl v1::GiveUpAction {
    /// Creates the action for this invoice and its open sum.
    #[must_use]
    pub fn new(invoice_id: &str, amount_minor: i64) -> Self {
        Self {
            invoice_id: invoice_id.to_owned(),
            amount_minor,
        }
    }
}

impl v1::ReopenAction {
    /// Creates the action that makes this amount due.
    #[must_use]
    pub fn new(invoice_id: &str, amount_minor: i64, reason: &str) -> Self {
        Self {
            invoice_id: invoice_id.to_owned(),
            amount_minor,
            reason: reason.to_owned(),
        }
    }
}

impl From<OwnInvoiceView> for v1::OwnInvoice {
    fn from(view: OwnInvoiceView) -> Self {
        let minor = |sum: u64| i64::try_from(sum).unwrap_or(i64::MAX);
        let debt = view.debt.as_ref();
        let to_refund = match view.state {
            OwnChargeState::WithNextCall { to_refund, .. } => to_refund,
            _ => 0,
        };
        Self {
            invoice_id: view.invoice.to_string(),
            total_minor: debt.map_or(0, |debt| amount_to_wire(debt.total)),
            currency: text_or_empty(debt.map(|debt| &debt.currency)),
            customer_id: text_or_empty(debt.map(|debt| &debt.customer)),
            state: Some(view.state.into()),
            version: view.version,
            credited_minor: minor(view.credited),
            paid_minor: minor(view.paid),
            refunded_minor: minor(view.refunded),
            returned_minor: minor(view.returned),
            due_minor: minor(view.due),
            needs_person: view.needs_person,
            to_refund_minor: minor(to_refund),
        }
    }
}
