//! Reads the provider's responses: which invoice a payment belongs to, and whether it moved money.

use std::str::FromStr;

use serde_json::Value;

/// The metadata keys that name an invoice by default, in lower case and without separators.
const INVOICE_KEYS: [&str; 3] = ["invoiceid", "invoice", "invoicenumber"];

/// A value of `--invoice-from`.
#[derive(Clone)]
pub enum InvoiceField {
    Metadata(String),
    TopLevel(String),
}

impl FromStr for InvoiceField {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<InvoiceField, Self::Err> {
        match (text, text.strip_prefix("metadata.")) {
            ("description" | "customer" | "amount", _) => {
                Ok(InvoiceField::TopLevel(text.to_owned()))
            }
            (_, Some(key)) if !key.is_empty() => Ok(InvoiceField::Metadata(key.to_owned())),
            _ => Err("expected metadata.KEY, description, customer or amount"),
        }
    }
}

/// A PaymentIntent or a charge.
pub struct Payment<'a>(&'a Value);

impl<'a> Payment<'a> {
    /// The payments in a response: the object itself, the items of a list, or that of an error.
    pub fn all_in(response: &'a Value) -> impl Iterator<Item = Payment<'a>> {
        response["data"]
            .as_array()
            .into_iter()
            .flatten()
            .chain([response, &response["error"]["payment_intent"]])
            .filter(|object| object["object"] == "payment_intent" || object["object"] == "charge")
            .map(Payment)
    }

    /// The id of its charge, if the customer has paid or a bank debit is under way.
    pub fn charge(&self) -> Option<&'a str> {
        let charge = self.0.get("latest_charge").unwrap_or(self.0);
        let charged = matches!(
            self.0["status"].as_str()?,
            "succeeded" | "processing" | "pending"
        );
        charge
            .get("id")
            .unwrap_or(charge)
            .as_str()
            .filter(|_| charged)
    }

    /// Returns the name of its invoice: the values of `fields`, joined by ` / `. Without `fields`,
    /// it is the metadata value of `invoice_id` or a similar key. `None` if a value is missing.
    pub fn invoice(&self, fields: &[InvoiceField]) -> Option<String> {
        let metadata = self.0["metadata"].as_object()?;
        if fields.is_empty() {
            return INVOICE_KEYS.iter().find_map(|wanted| {
                let plain = |key: &str| key.to_lowercase().replace(['_', '-', ' '], "");
                text(metadata.iter().find(|(key, _)| plain(key) == *wanted)?.1)
            });
        }
        Some(
            fields
                .iter()
                .map(|field| match field {
                    InvoiceField::Metadata(key) => text(metadata.get(key)?),
                    InvoiceField::TopLevel(name) => text(&self.0[name]),
                })
                .collect::<Option<Vec<_>>>()?
                .join(" / "),
        )
    }

    /// Describes its amount, currency and customer in words.
    pub fn debt(&self) -> String {
        let [customer, amount, currency] =
            ["customer", "amount", "currency"].map(|name| text(&self.0[name]).unwrap_or_default());
        format!("{amount} minor units of {currency} from {customer}")
    }

    /// The fields that `--invoice-from` could name, with their values.
    pub fn fields(&self) -> String {
        let metadata = self.0["metadata"]
            .as_object()
            .into_iter()
            .flatten()
            .map(|(key, value)| format!("metadata.{key}={value}"));
        let others = ["description", "customer", "amount"]
            .into_iter()
            .filter(|name| !self.0[name].is_null())
            .map(|name| format!("{name}={}", self.0[name]));
        metadata.chain(others).collect::<Vec<_>>().join(", ")
    }
}

fn text(value: &Value) -> Option<String> {
    let number = value.as_u64().map(|number| number.to_string());
    value.as_str().map(str::to_owned).or(number)
}

/// Returns the message of an `invalid_request_error`, which may mean that the sandbox lacks a
/// request, a parameter or an object that Stripe has, or refuses the key. `None` for other
/// responses, and for an unexpected state or too small an amount, which Stripe refuses too.
pub fn refusal(response: &Value) -> Option<&str> {
    let error = &response["error"];
    let refused = error["type"] == "invalid_request_error"
        && error["code"] != "payment_intent_unexpected_state"
        && error["code"] != "amount_too_small";
    error["message"].as_str().filter(|_| refused)
}
