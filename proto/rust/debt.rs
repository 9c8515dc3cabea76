//! Translates the messages of `DebtService`, owners and next steps to and from the types of the
//! ledger. A debt is an invoice's total, a *statement* is one version of it, and its *owner* is who
//! may change it: an operator, an application or a table.

use billing_types::limits::LISTED_INVOICES_MAX;
use billing_types::{
    Awaited, CancelDebt, CancelInvoice, Command, CustomerId, Evidence, FormerPayer, HoldInvoice,
    InvoiceId, InvoiceNextStep, OutOfBounds, Owner, PayingCustomer, RecordCustomerPayment,
    RecordMoney, Reference, RegisterSource, RegisteredSource, RetryInvoice, SourceId, SplitPayment,
    StateDebt, StopReason,
};

use crate::convert::{WireEnum, amount_or_none, in_field, text_or_empty, value_or_none};
use crate::{request::ITEMS_MAX, v1};

impl v1::DebtStatement {
    /// Creates the first version of an invoice's debt. Set the other fields for a correction.
    #[must_use]
    pub fn new(invoice: v1::Invoice, owner: v1::Owner) -> Self {
        Self {
            invoice: Some(invoice),
            owner: owner.into(),
            ..Self::default()
        }
    }
}

impl v1::Awaited {
    /// Names the owner and the customer that an invoice is expected to have, for a payment that
    /// arrives before the invoice is submitted. `Unspecified` stands for any owner, and an empty id
    /// for any customer.
    #[must_use]
    pub fn new(owner: v1::Owner, customer_id: &str) -> Self {
        Self {
            owner: owner.into(),
            customer_id: customer_id.to_owned(),
            provider_customer_id: String::new(),
        }
    }
}

impl v1::CancelDebtRequest {
    /// Creates the request to cancel an invoice that the ledger knows.
    #[must_use]
    pub fn new(invoice_id: &str, reason: &str, stop_reason: v1::StopReason) -> Self {
        Self {
            invoice_id: invoice_id.to_owned(),
            reason: reason.to_owned(),
            stop_reason: stop_reason.into(),
            even_if_unknown: false,
        }
    }
}

impl v1::SplitPaymentRequest {
    /// Creates the request to give `amount_minor` of the payment `entry_id` to `to_invoice_id`.
    #[must_use]
    pub fn new(invoice_id: &str, entry_id: &str, to_invoice_id: &str, amount_minor: i64) -> Self {
        Self {
            invoice_id: invoice_id.to_owned(),
            entry_id: entry_id.to_owned(),
            to_invoice_id: to_invoice_id.to_owned(),
            amount_minor,
        }
    }
}

impl v1::NextStep {
    /// Creates a next step for the operator that concerns no other invoice.
    #[must_use]
    pub fn new(kind: v1::NextStepKind, entry_id: &str, amount_minor: i64) -> Self {
        Self {
            kind: kind.into(),
            entry_id: entry_id.to_owned(),
            amount_minor,
            other_invoice_id: String::new(),
            metadata_keys: Vec::new(),
        }
    }
}

/// Translates each statement to its command, and returns it with its invoice id as the client sent
/// it. A statement that is out of bounds gets an error of its own. The whole request fails unless
/// it has 1 to [`ITEMS_MAX`] statements.
pub fn statements(
    request: v1::StateDebtsRequest,
) -> Result<impl Iterator<Item = (String, Result<Command, OutOfBounds>)>, OutOfBounds> {
    if !(1..=ITEMS_MAX).contains(&request.statements.len()) {
        return Err(OutOfBounds::new("statements", "1..=1000 statements"));
    }
    Ok(request.statements.into_iter().map(|statement| {
        let id = statement
            .invoice
            .as_ref()
            .map(|invoice| invoice.invoice_id.clone());
        (id.unwrap_or_default(), state_debt(statement))
    }))
}

fn state_debt(statement: v1::DebtStatement) -> Result<Command, OutOfBounds> {
    let invoice = statement
        .invoice
        .ok_or(OutOfBounds::new("invoice", "set"))?;
    let owner = owner(statement.owner)?.filter(|owner| *owner != Owner::Source);
    let former_customer = value_or_none(&statement.former_customer_id, CustomerId::new);
    let debt = Box::new(StateDebt {
        submit: invoice.try_into()?,
        owner: owner.ok_or(OutOfBounds::new("owner", "OPERATOR or API"))?,
        replaces_revision: statement.replaces_revision,
        correct_attempted: statement.correct_attempted,
        former_customer: former_customer.map_err(in_field("former_customer_id"))?,
    });
    match (statement.lacks_payment_method, statement.is_open_amount) {
        (false, false) => Ok(Command::StateDebt(debt)),
        (false, true) => Ok(Command::StateOpenAmount(debt)),
        (true, false) if debt.owner == Owner::Api => {
            Ok(Command::ReportMissingMethod(Box::new(debt.submit)))
        }
        (true, _) => Err(OutOfBounds::new(
            "lacks_payment_method",
            "set only with the owner API and a whole amount",
        )),
    }
}

/// Translates the request to a command. Uses the older `RecordEntry` if that holds all fields of
/// the request, and otherwise `RecordMoney` or `RecordCustomerPayment`.
pub fn entry_command(request: &v1::RecordEntryRequest) -> Result<Command, OutOfBounds> {
    let money = record_money(request)?;
    if let Some(paid_by) = &request.paid_by {
        let paid_by = paying_customer(paid_by).map_err(in_field("paid_by"))?;
        let report = RecordCustomerPayment { money, paid_by };
        return Ok(Command::RecordCustomerPayment(Box::new(report)));
    }
    if money.awaited.is_none() && money.other_invoices.is_empty() {
        return Ok(Command::RecordEntry(Box::new(money.record)));
    }
    Ok(Command::RecordMoney(Box::new(money)))
}

pub(crate) fn record_money(request: &v1::RecordEntryRequest) -> Result<RecordMoney, OutOfBounds> {
    let record = request.try_into()?;
    let others = &request.other_invoice_ids;
    if others.len() > LISTED_INVOICES_MAX {
        return Err(OutOfBounds::new("other_invoice_ids", "at most 16 ids"));
    }
    let others: Result<_, _> = others.iter().map(|id| InvoiceId::new(id)).collect();
    Ok(RecordMoney {
        record,
        awaited: request.awaited.as_ref().map(awaited).transpose()?,
        other_invoices: others.map_err(in_field("other_invoice_ids"))?,
    })
}

fn paying_customer(customer: &v1::PayingCustomer) -> Result<PayingCustomer, OutOfBounds> {
    Ok(PayingCustomer {
        provider_id: CustomerId::new(&customer.provider_customer_id)?,
        known_as: value_or_none(&customer.customer_id, CustomerId::new)?,
    })
}

fn awaited(awaited: &v1::Awaited) -> Result<Awaited, OutOfBounds> {
    Ok(Awaited {
        owner: owner(awaited.owner)?,
        customer: value_or_none(&awaited.customer_id, CustomerId::new)?,
        provider_customer: value_or_none(&awaited.provider_customer_id, CustomerId::new)?,
    })
}

fn owner(number: i32) -> Result<Option<Owner>, OutOfBounds> {
    Owner::or_none(number, OutOfBounds::new("owner", "one of Owner"))
}

fn stop_reason(number: i32) -> Result<Option<StopReason>, OutOfBounds> {
    StopReason::or_none(number, OutOfBounds::new("stop_reason", "one of StopReason"))
}

impl TryFrom<v1::CancelDebtRequest> for CancelDebt {
    type Error = OutOfBounds;
    fn try_from(request: v1::CancelDebtRequest) -> Result<CancelDebt, OutOfBounds> {
        let invoice = InvoiceId::new(&request.invoice_id)?;
        let reason = value_or_none(&request.reason, Evidence::new).map_err(in_field("reason"))?;
        Ok(CancelDebt {
            cancel: CancelInvoice { invoice, reason },
            stop_reason: stop_reason(request.stop_reason)?,
            even_if_unknown: request.even_if_unknown,
        })
    }
}

impl TryFrom<v1::HoldInvoiceRequest> for HoldInvoice {
    type Error = OutOfBounds;
    fn try_from(request: v1::HoldInvoiceRequest) -> Result<HoldInvoice, OutOfBounds> {
        let unset = |field| OutOfBounds::new(field, "set");
        Ok(HoldInvoice {
            postpone: (&request.postpone.ok_or(unset("postpone"))?).try_into()?,
            stop_reason: stop_reason(request.stop_reason)?.ok_or(unset("stop_reason"))?,
            awaited: awaited(&request.awaited.unwrap_or_default())?,
        })
    }
}

impl TryFrom<v1::SplitPaymentRequest> for SplitPayment {
    type Error = OutOfBounds;
    fn try_from(request: v1::SplitPaymentRequest) -> Result<SplitPayment, OutOfBounds> {
        Ok(SplitPayment {
            invoice: InvoiceId::new(&request.invoice_id)?,
            payment: Reference::new(&request.entry_id).map_err(in_field("entry_id"))?,
            to: InvoiceId::new(&request.to_invoice_id).map_err(in_field("to_invoice_id"))?,
            amount: amount_or_none(request.amount_minor)?,
        })
    }
}

impl TryFrom<v1::RetryWithDefaultMethodRequest> for RetryInvoice {
    type Error = OutOfBounds;
    fn try_from(request: v1::RetryWithDefaultMethodRequest) -> Result<RetryInvoice, OutOfBounds> {
        (&request.retry.ok_or(OutOfBounds::new("retry", "set"))?).try_into()
    }
}

impl TryFrom<v1::RegisterSourceRequest> for RegisterSource {
    type Error = OutOfBounds;
    fn try_from(request: v1::RegisterSourceRequest) -> Result<RegisterSource, OutOfBounds> {
        let source = request.source.ok_or(OutOfBounds::new("source", "set"))?;
        let former_name = value_or_none(&source.former_name, SourceId::new);
        let replaced = value_or_none(&request.replaces_identity, Reference::new);
        Ok(RegisterSource {
            source: RegisteredSource {
                name: SourceId::new(&source.name).map_err(in_field("name"))?,
                identity: Reference::new(&source.identity).map_err(in_field("identity"))?,
                former_name: former_name.map_err(in_field("former_name"))?,
            },
            replaces_identity: replaced.map_err(in_field("replaces_identity"))?,
        })
    }
}

/// Translates a RegisterSource to its command.
pub fn register_command(request: v1::RegisterSourceRequest) -> Result<Command, OutOfBounds> {
    let lists_payments = request.source.iter().any(|source| source.lists_payments);
    let register = RegisterSource::try_from(request)?;
    Ok(if lists_payments {
        Command::RegisterSourceWithPayments(register)
    } else {
        Command::RegisterSource(register)
    })
}

/// Leaves `lists_payments` false, which the ledger stores apart.
impl From<&RegisteredSource> for v1::RegisteredSource {
    fn from(source: &RegisteredSource) -> Self {
        Self {
            name: source.name.to_string(),
            identity: source.identity.to_string(),
            former_name: text_or_empty(source.former_name.as_ref()),
            lists_payments: false,
        }
    }
}

impl From<&Awaited> for v1::Awaited {
    fn from(awaited: &Awaited) -> Self {
        Self {
            owner: awaited.owner.map_or(0, WireEnum::number),
            customer_id: text_or_empty(awaited.customer.as_ref()),
            provider_customer_id: text_or_empty(awaited.provider_customer.as_ref()),
        }
    }
}

impl From<&PayingCustomer> for v1::PayingCustomer {
    fn from(customer: &PayingCustomer) -> Self {
        Self {
            provider_customer_id: customer.provider_id.to_string(),
            customer_id: text_or_empty(customer.known_as.as_ref()),
        }
    }
}

impl From<&FormerPayer> for v1::FormerPayer {
    fn from(payer: &FormerPayer) -> Self {
        Self {
            customer_id: payer.customer.to_string(),
            owner: payer.owner.number(),
        }
    }
}

impl From<&InvoiceNextStep> for v1::NextStep {
    fn from(step: &InvoiceNextStep) -> Self {
        Self {
            kind: step.kind.number(),
            entry_id: text_or_empty(step.entry.as_ref()),
            amount_minor: step.amount.cast_signed(),
            other_invoice_id: text_or_empty(step.other_invoice.as_ref()),
            metadata_keys: Vec::new(),
        }
    }
}
