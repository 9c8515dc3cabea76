//! Parses the form of a `POST /v1/payment_intents` into a charge call. It accepts only the
//! parameters that this file or `ChargeDetails` lists. A refusal names every wrong parameter.

use std::fmt::Display;

use billing_gate::{ChargeDetails, MetadataKey, amount_from_stripe};
use billing_types::{AmountMinor, Currency, CustomerId, InvoiceId, MethodId, OutOfBounds};

use super::problem::Problem;
use crate::api::{ChargeCall, Mandate};

const STRIPE_UNITS: &str =
    "a whole amount in Stripe's unit of its currency, such as 4900 for 49.00 EUR";
const INVOICE_ID: &str = "metadata[invoice_id]";

/// The warning at the end of a refusal, for a caller who might send the request to Stripe instead.
pub const LEAVES_GUARANTEE: &str =
    "A payment through a second Stripe client leaves billingd's guarantee: it can be charged twice";

/// Parameters that are accepted but not forwarded, each with its allowed values. An empty list
/// allows all values.
const DROPPED: [(&str, &[&str]); 9] = [
    // Stripe's defaults.
    ("capture_method", &["automatic", "automatic_async"]),
    ("confirmation_method", &["automatic"]),
    (
        "payment_method_options[card][request_three_d_secure]",
        &["automatic"],
    ),
    ("setup_future_usage", &[""]),
    // These concern a customer who is present.
    ("automatic_payment_methods[allow_redirects]", &[]),
    ("error_on_requires_action", &[]),
    ("return_url", &[]),
    ("use_stripe_sdk", &[]),
    // The gate sets it.
    ("automatic_payment_methods[enabled]", &[]),
];

/// The types of bank payment, each with the only currencies that it supports.
const LOCAL_TYPES: [(&str, &[&str]); 7] = [
    ("acss_debit", &["CAD", "USD"]),
    ("au_becs_debit", &["AUD"]),
    ("bacs_debit", &["GBP"]),
    ("bancontact", &["EUR"]),
    ("ideal", &["EUR"]),
    ("sepa_debit", &["EUR"]),
    ("us_bank_account", &["USD"]),
];

/// A form that is being parsed.
struct Form {
    /// The name and value of each parameter that is not read yet.
    pairs: Vec<(String, String)>,
    /// The name of each wrong parameter, and the reason why it is wrong.
    faults: Vec<(String, String)>,
}

/// Parses the form into a call for an exact amount, which only the caller retries. Also returns the
/// paths of the `expand` parameters. `invoice_key` is the value of `--invoice-metadata-key`.
pub fn charge_call(
    body: &[u8],
    invoice_key: Option<&MetadataKey>,
) -> Result<(ChargeCall, Vec<String>), Problem> {
    let mut form = Form {
        pairs: form_urlencoded::parse(body).into_owned().collect(),
        faults: Vec::new(),
    };
    form.need("confirm", |value| one_of(value, &["true"]));
    form.need("off_session", |value| {
        one_of(value, &["true", "recurring", "one_off"])
    });
    let currency = form.need("currency", |code| Currency::new(&code.to_ascii_uppercase()));
    let amount = form.need("amount", |text| amount_in(currency, text));
    let mut details = ChargeDetails::default();
    let invoice = form.invoice(invoice_key, &mut details);
    let customer = form.need("customer", CustomerId::new);
    // The gate sets this pair itself.
    let own = (
        "metadata[customer_id]",
        customer.as_ref().map_or("", CustomerId::as_str),
    );
    form.pairs
        .retain(|(name, value)| (name.as_str(), value.as_str()) != own);
    let method = form.take("payment_method", MethodId::new);
    let mandate = form.take("mandate", Mandate::new);
    if let Some(currency) = currency {
        form.narrow_allowed_types(currency);
    }
    let expand = form.rest(&mut details);
    match (invoice, customer, amount, currency) {
        (Some(invoice), Some(customer), Some(amount), Some(currency)) if form.faults.is_empty() => {
            let mut call = ChargeCall::new(invoice, customer, amount, currency);
            call.method = method;
            call.mandate = mandate;
            call.details = details;
            call.caller_retries = true;
            call.exact_amount = true;
            Ok((call, expand))
        }
        _ => Err(form.refusal()),
    }
}

/// Fails unless the value is allowed. Ignores case, because Python's library used to send `True`.
fn one_of(value: &str, allowed: &[&str]) -> Result<(), OutOfBounds> {
    if allowed.iter().any(|word| word.eq_ignore_ascii_case(value)) {
        Ok(())
    } else {
        Err(must_be(format!("`{}`", allowed.join("` or `"))))
    }
}

/// Converts an amount in Stripe's unit of the currency into the minor unit of ISO 4217.
fn amount_in(currency: Option<Currency>, text: &str) -> Result<AmountMinor, OutOfBounds> {
    let currency = currency.as_ref().map_or("USD", Currency::as_str);
    let minor = text
        .parse()
        .ok()
        .and_then(|amount| amount_from_stripe(amount, currency));
    AmountMinor::new(minor.ok_or_else(|| must_be(STRIPE_UNITS.to_owned()))?)
}

fn must_be(bound: String) -> OutOfBounds {
    OutOfBounds {
        field: "".into(),
        bound: bound.into(),
    }
}

impl Form {
    fn fault(&mut self, name: &str, why: impl Display) {
        self.faults.push((name.to_owned(), format!("{name} {why}")));
    }

    /// Whether the form has this parameter. An empty value counts as none, as at Stripe.
    fn has(&self, name: &str) -> bool {
        self.pairs
            .iter()
            .any(|(given, value)| given == name && !value.is_empty())
    }

    /// Removes an optional parameter from the form, and parses it. Notes a fault if it is invalid
    /// or repeated.
    fn take<T>(&mut self, name: &str, read: impl Fn(&str) -> Result<T, OutOfBounds>) -> Option<T> {
        let taken: Vec<_> = self
            .pairs
            .extract_if(.., |(given, _)| given == name)
            .collect();
        let result = match &taken[..] {
            [] => return None,
            [(_, value)] if value.is_empty() => return None,
            [(_, value)] => read(value),
            _ => Err(must_be("given once".to_owned())),
        };
        result
            .map_err(|out| self.fault(name, format!("must be {}", out.bound)))
            .ok()
    }

    /// As [`Form::take`], and also notes a fault if the parameter is missing.
    fn need<T>(&mut self, name: &str, read: impl Fn(&str) -> Result<T, OutOfBounds>) -> Option<T> {
        if !self.has(name) {
            self.fault(name, "is missing");
        }
        self.take(name, read)
    }

    /// Takes the invoice's id from `metadata[invoice_id]`, or else from the metadata under `key`.
    fn invoice(
        &mut self,
        key: Option<&MetadataKey>,
        details: &mut ChargeDetails,
    ) -> Option<InvoiceId> {
        let is_named = self.has(INVOICE_ID);
        let named = self.take(INVOICE_ID, InvoiceId::new);
        match key {
            Some(key) if is_named => named.inspect(|id| self.check_same_invoice(key, id)),
            None if is_named => named,
            Some(key) => {
                let name = format!("metadata[{}]", key.as_str());
                let invoice = self.need(&name, InvoiceId::new)?;
                self.pass_on(details, &name, invoice.as_str());
                Some(invoice)
            }
            None => {
                let why = "is missing (if another key names the invoice in every run, start the workers with --invoice-metadata-key KEY)";
                self.fault(INVOICE_ID, why);
                None
            }
        }
    }

    /// Notes a fault if the metadata under `key` names another invoice than `id`.
    ///
    /// For example, two calls for 80 have one `order_id` and two values of `invoice_id`. The worker
    /// cannot tell whether they are two runs for one debt of 80, or two instalments of 160.
    fn check_same_invoice(&mut self, key: &MetadataKey, id: &InvoiceId) {
        let name = format!("metadata[{}]", key.as_str());
        let differs = |value: &str| !value.is_empty() && value != id.as_str();
        if self
            .pairs
            .iter()
            .any(|(given, value)| *given == name && differs(value))
        {
            let why = format!(
                "and {name} name different invoices (keep the key that names this invoice in every run, and rename the other)"
            );
            self.fault(INVOICE_ID, why);
        }
    }

    /// Removes the allowed payment method types that do not support the currency, unless none would
    /// remain: an empty list would allow all types.
    ///
    /// Stripe skips such a type in `allowed_payment_method_types`. But the gate's version of the
    /// API has only `payment_method_types`, where it is an error.
    fn narrow_allowed_types(&mut self, currency: Currency) {
        let is_type = |name: &str| name.starts_with("allowed_payment_method_types[");
        let fits = |kind: &str| {
            LOCAL_TYPES
                .iter()
                .find(|(local, _)| *local == kind)
                .is_none_or(|(_, currencies)| currencies.contains(&currency.as_str()))
        };
        if self
            .pairs
            .iter()
            .any(|(name, kind)| is_type(name) && fits(kind))
        {
            self.pairs
                .retain(|(name, kind)| !is_type(name) || fits(kind));
        }
    }

    /// Adds a parameter to the parameters that the gate sends to Stripe, or notes why it may not.
    fn pass_on(&mut self, details: &mut ChargeDetails, name: &str, value: &str) {
        if let Err(bad) = details.set(name, value) {
            self.fault(name, bad.why);
        }
    }

    /// Reads all remaining parameters. Returns the paths of the `expand` parameters.
    fn rest(&mut self, details: &mut ChargeDetails) -> Vec<String> {
        for (name, allowed) in DROPPED {
            self.take(name, |value| match allowed {
                [] => Ok(()),
                _ => one_of(value, allowed),
            });
        }
        let mut expand = Vec::new();
        for (name, value) in std::mem::take(&mut self.pairs) {
            match name.split_once('[') {
                Some(("expand", _)) => expand.push(value),
                _ => self.pass_on(details, &name, &value),
            }
        }
        expand
    }

    fn refusal(self) -> Problem {
        let (names, faults): (Vec<_>, Vec<_>) = self.faults.into_iter().unzip();
        let why = format!(
            "billingd has charged nothing: {}. {LEAVES_GUARANTEE}",
            faults.join("; ")
        );
        Problem::invalid(why).with_param(names.into_iter().next())
    }
}
