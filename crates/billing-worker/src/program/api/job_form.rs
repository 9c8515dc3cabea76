//! Reads a job's `POST /v1/payment_intents` as a charge call. Only listed parameters pass: those here,
//! and those of `ChargeDetails`. One answer names all that is wrong.

use std::fmt::Display;

use billing_core::{AmountMinor, Currency, CustomerId, InvoiceId, MethodId, OutOfBounds};
use billing_gate::{ChargeDetails, MetadataKey, amount_from_stripe};

use super::problem::Problem;
use crate::api::{ChargeCall, Mandate};

const INVOICE_ID: &str = "metadata[invoice_id]";

pub const LEAVES_GUARANTEE: &str =
    "A payment through a second Stripe client leaves billingd's guarantee: it can be charged twice";

/// Parameters that are not sent on, each with its allowed values. An empty list allows all.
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

/// Bank payments, with their only currencies.
const LOCAL_TYPES: [(&str, &[&str]); 7] = [
    ("acss_debit", &["CAD", "USD"]),
    ("au_becs_debit", &["AUD"]),
    ("bacs_debit", &["GBP"]),
    ("bancontact", &["EUR"]),
    ("ideal", &["EUR"]),
    ("sepa_debit", &["EUR"]),
    ("us_bank_account", &["USD"]),
];

/// The parameters that are not read yet, and the faults of the others.
struct Form {
    pairs: Vec<(String, String)>,
    faults: Vec<(String, String)>,
}

/// Also returns the query for the `expand` parameters. `invoice_key`: that of the worker's settings.
pub fn charge_call(
    body: &[u8],
    invoice_key: Option<&MetadataKey>,
) -> Result<(ChargeCall, String), Problem> {
    let mut form = Form {
        pairs: form_urlencoded::parse(body).into_owned().collect(),
        faults: Vec::new(),
    };
    form.need("confirm", |it| one_of(it, &["true"]));
    form.need("off_session", |it| {
        one_of(it, &["true", "recurring", "one_off"])
    });
    let currency = form.need("currency", |it| Currency::new(&it.to_ascii_uppercase()));
    let amount = form.need("amount", |it| amount_in(currency, it));
    let mut details = ChargeDetails::default();
    let invoice = form.invoice(invoice_key, &mut details);
    let customer = form.need("customer", CustomerId::new);
    // The gate sets this pair itself.
    let own = (
        "metadata[customer_id]",
        customer.as_ref().map_or("", CustomerId::as_str),
    );
    form.pairs.retain(|it| (&*it.0, &*it.1) != own);
    let method = form.take("payment_method", MethodId::new);
    let mandate = form.take("mandate", Mandate::new);
    if let Some(currency) = currency {
        form.narrow_allowed_types(currency);
    }
    let expand = form.rest(&mut details);
    match (invoice, customer, amount, currency) {
        (Some(invoice), Some(customer), Some(amount), Some(currency)) if form.faults.is_empty() => {
            let mut call = ChargeCall::new(invoice, customer, amount, currency);
            (call.method, call.mandate, call.details) = (method, mandate, details);
            (call.caller_retries, call.exact_amount) = (true, true);
            Ok((call, expand))
        }
        _ => Err(form.refusal()),
    }
}

/// Ignores case, because Python's library used to send `True`.
fn one_of(value: &str, allowed: &[&str]) -> Result<(), OutOfBounds> {
    match allowed.iter().any(|it| it.eq_ignore_ascii_case(value)) {
        true => Ok(()),
        false => Err(must_be(format!("`{}`", allowed.join("` or `")))),
    }
}

fn amount_in(currency: Option<Currency>, text: &str) -> Result<AmountMinor, OutOfBounds> {
    let currency = currency.as_ref().map_or("USD", Currency::as_str);
    let minor = text
        .parse()
        .ok()
        .and_then(|it| amount_from_stripe(it, currency));
    AmountMinor::new(minor.ok_or_else(|| must_be("a whole amount in its currency".to_owned()))?)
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

    /// An empty value counts as none, as at Stripe.
    fn has(&self, name: &str) -> bool {
        self.pairs.iter().any(|it| it.0 == name && !it.1.is_empty())
    }

    fn take<T>(&mut self, name: &str, read: impl Fn(&str) -> Result<T, OutOfBounds>) -> Option<T> {
        let taken = Vec::from_iter(self.pairs.extract_if(.., |it| it.0 == name));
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

    fn need<T>(&mut self, name: &str, read: impl Fn(&str) -> Result<T, OutOfBounds>) -> Option<T> {
        if !self.has(name) {
            self.fault(name, "is missing");
        }
        self.take(name, read)
    }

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

    /// Two calls for 80 have one `order_id` and two values of `invoice_id`. They may be two runs
    /// for one debt of 80, or two instalments of 160.
    fn check_same_invoice(&mut self, key: &MetadataKey, id: &InvoiceId) {
        let name = format!("metadata[{}]", key.as_str());
        let differs = |value: &str| !value.is_empty() && value != id.as_str();
        if self.pairs.iter().any(|it| it.0 == name && differs(&it.1)) {
            let why = format!(
                "and {name} name different invoices (keep the key that names this invoice in every run, and rename the other)"
            );
            self.fault(INVOICE_ID, why);
        }
    }

    /// Stripe skips an allowed type that does not fit the currency. The gate's API version has only
    /// `payment_method_types`, where such a type is an error. An empty list would allow all types.
    fn narrow_allowed_types(&mut self, currency: Currency) {
        let is_type = |name: &str| name.starts_with("allowed_payment_method_types[");
        let fits = |kind: &str| {
            let local = LOCAL_TYPES.iter().find(|it| it.0 == kind);
            local.is_none_or(|it| it.1.contains(&currency.as_str()))
        };
        if self.pairs.iter().any(|it| is_type(&it.0) && fits(&it.1)) {
            self.pairs.retain(|it| !is_type(&it.0) || fits(&it.1));
        }
    }

    fn pass_on(&mut self, details: &mut ChargeDetails, name: &str, value: &str) {
        if let Err(bad) = details.set(name, value) {
            self.fault(name, bad.why);
        }
    }

    /// Reads all other parameters. Returns the query for `expand`.
    fn rest(&mut self, details: &mut ChargeDetails) -> String {
        for (name, allowed) in DROPPED {
            self.take(name, |value| match allowed {
                [] => Ok(()),
                _ => one_of(value, allowed),
            });
        }
        let mut expand = form_urlencoded::Serializer::new(String::new());
        for (name, value) in std::mem::take(&mut self.pairs) {
            match name.split_once('[') {
                Some(("expand", _)) => _ = expand.append_pair("expand[]", &value),
                _ => self.pass_on(details, &name, &value),
            }
        }
        let query = Some(expand.finish()).filter(|query| !query.is_empty());
        query.map(|query| format!("?{query}")).unwrap_or_default()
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
