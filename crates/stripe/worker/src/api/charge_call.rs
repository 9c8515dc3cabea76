//! The arguments and the result of a charge call.

use billing_client::v1;
use billing_gate::{BadDetail, ChargeDetails};
use billing_types::{
    AmountMinor, AttemptNumber, Currency, CustomerId, InvoiceId, MethodId, OutOfBounds,
};

/// What a customer owes under one invoice id, before payments, transfers and credit notes.
#[derive(Clone, Debug)]
pub struct Debt {
    pub invoice: InvoiceId,
    /// The provider's id of the customer.
    pub customer: CustomerId,
    pub amount: AmountMinor,
    pub currency: Currency,
}

impl Debt {
    pub fn new(
        invoice: InvoiceId,
        customer: CustomerId,
        amount: AmountMinor,
        currency: Currency,
    ) -> Debt {
        Debt {
            invoice,
            customer,
            amount,
            currency,
        }
    }

    /// Returns the debt as the message that the ledger takes.
    pub(super) fn to_invoice(&self) -> v1::Invoice {
        v1::Invoice {
            invoice_id: self.invoice.to_string(),
            customer_id: self.customer.to_string(),
            amount_minor: self.amount.get().cast_signed(),
            currency: self.currency.to_string(),
            ..v1::Invoice::default()
        }
    }
}

/// Stripe's id of a mandate. Cards from India and Canadian bank debits need one.
#[derive(Clone, Debug)]
pub struct Mandate(String);

impl Mandate {
    /// Fails unless `id` is a valid id that begins with `mandate_`.
    pub fn new(id: &str) -> Result<Mandate, OutOfBounds> {
        if id.starts_with("mandate_") && MethodId::new(id).is_ok() {
            Ok(Mandate(id.to_owned()))
        } else {
            Err(OutOfBounds::new("mandate", "an id such as mandate_1"))
        }
    }
}

/// A request to charge an invoice once.
#[derive(Clone)]
pub struct ChargeCall {
    pub debt: Debt,
    /// The payment method. `None`: the customer's default at the provider.
    pub method: Option<MethodId>,
    /// Further parameters for the provider, such as a description and metadata.
    pub details: ChargeDetails,
    pub mandate: Option<Mandate>,
    /// `debt.amount` is the only amount that may be charged, and need not be the whole invoice.
    /// After a decline, it may lower a debt that a call has stated. Needs `caller_retries`.
    pub exact_amount: bool,
    /// Only the caller retries after a decline. No worker does so by its schedule.
    pub caller_retries: bool,
    /// Skips the wait after a decline, if this is the newest attempt.
    pub after_attempt: Option<AttemptNumber>,
}

impl ChargeCall {
    /// Returns a call with the default payment method, no details, and retries by the schedule.
    pub fn new(
        invoice: InvoiceId,
        customer: CustomerId,
        amount: AmountMinor,
        currency: Currency,
    ) -> ChargeCall {
        ChargeCall {
            debt: Debt::new(invoice, customer, amount, currency),
            method: None,
            details: ChargeDetails::default(),
            mandate: None,
            exact_amount: false,
            caller_retries: false,
            after_attempt: None,
        }
    }

    /// Appends the call's mandate to `method`, as in `pm_1+mandate_2`. The ledger stores both as
    /// one id, so no other method is ever charged under this mandate.
    pub(super) fn with_mandate(&self, method: MethodId) -> Result<MethodId, OutOfBounds> {
        match &self.mandate {
            Some(Mandate(mandate)) => MethodId::new(&format!("{method}+{mandate}")),
            None => Ok(method),
        }
    }

    /// Whether each scheduled retry reads the customer's default payment method anew. It does if
    /// the call names neither a method nor a mandate.
    pub(super) fn follows_default(&self) -> bool {
        self.method.is_none() && self.mandate.is_none()
    }

    /// Adds metadata for the provider. Fails for a key or value that `ChargeDetails` refuses. It
    /// ignores an `invoice_id` or `customer_id` with the call's own value, because the gate adds
    /// those itself.
    pub fn set_metadata(&mut self, key: &str, value: &str) -> Result<(), BadDetail> {
        let own = [
            ("invoice_id", self.debt.invoice.as_str()),
            ("customer_id", self.debt.customer.as_str()),
        ];
        if own.contains(&(key, value)) {
            return Ok(());
        }
        self.details.set(&format!("metadata[{key}]"), value)
    }
}

/// The answer to a charge call that has succeeded.
#[derive(Clone, Debug)]
pub struct Charged {
    /// The invoice, which is PAID, or WAITING for a bank debit.
    pub invoice: v1::InvoiceBalance,
    /// The result is that of an earlier or concurrent call. False in at most one answer.
    pub replayed: bool,
    /// The newest PaymentIntent that has paid the call's amount, and has not all gone back.
    pub payment: Option<String>,
}

/// Splits the result of [`ChargeCall::with_mandate`] into the payment method and the mandate. The
/// mandate is empty if there is none.
pub(super) fn split_mandate(method: &MethodId) -> (&str, &str) {
    let method = method.as_str();
    method.split_once('+').unwrap_or((method, ""))
}
