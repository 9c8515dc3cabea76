//! The parameters that an application may add to a PaymentIntent. None of them changes who pays how
//! much, or when.

use std::collections::{BTreeMap, BTreeSet};

use billing_types::InvoiceId;
use billing_types::limits::DETAILS_BYTES_MAX;
use form_urlencoded::Serializer;
use serde_json::Value;

use super::metadata::{MetadataKey, OWN_CUSTOMER, OWN_INVOICE, OWN_KEYS};
use crate::provider::params::ChargeParams;

/// An application may set this key itself. The gate then writes the ledger's customer under
/// `OWN_CUSTOMER`.
const CUSTOMER_ID: &str = "metadata[customer_id]";
/// For an instalment, this key keeps the whole invoice. The gate then writes the ledger's id under
/// `OWN_INVOICE`.
const INVOICE_ID: &str = "metadata[invoice_id]";
/// Stripe allows 50 keys, and the gate sets three.
const METADATA_KEYS_MAX: usize = 47;
/// Stripe's limits, in characters.
const METADATA_KEY_MAX: usize = 40;
const METADATA_VALUE_MAX: usize = 500;
const METHOD_TYPES: &str = "payment_method_types";
/// Line items for the card's issuer, which can lower the fee.
const LEVEL3: &str = "level3";
/// Newer versions of Stripe's API have this instead of `METHOD_TYPES`.
const ALLOWED_METHOD_TYPES: &str = "allowed_payment_method_types";

/// A description, a receipt address and metadata, by Stripe's names for them. They are personal
/// data, so there is no `Debug`.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct ChargeDetails(BTreeMap<String, String>);

/// Why a parameter was not added.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{name} {why}")]
pub struct BadDetail {
    /// As in Stripe's forms, such as `metadata[order]`.
    pub name: String,
    pub why: String,
}

impl ChargeDetails {
    /// Adds `description`, `receipt_email`, `statement_descriptor`, `statement_descriptor_suffix`,
    /// `transfer_group`, `shipping[FIELD]`, `level3[FIELD]`, `metadata[KEY]` or a list of payment
    /// method types. An empty value adds nothing, as at Stripe.
    ///
    /// Refuses any other name, a metadata key that billingd reserves, and a value beyond Stripe's
    /// limits. Also fails if the details exceed `DETAILS_BYTES_MAX` in all, but keeps the value
    /// then.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), BadDetail> {
        self.set_allowing(&[CUSTOMER_ID], name, value)
    }

    /// Lets the payment of an instalment keep the id of its whole invoice under `invoice_id`, as
    /// the job has sent it. A worker that knows no instalments then finds the payment too.
    pub(crate) fn keep_invoice_id(&mut self, invoice: &InvoiceId) -> Result<(), BadDetail> {
        self.set_allowing(&[INVOICE_ID], INVOICE_ID, invoice.as_str())
    }

    /// Returns the details with `whole` under `invoice_id`, for an instalment that no job's call
    /// has requested.
    pub(crate) fn with_invoice_id(mut self, whole: String) -> ChargeDetails {
        self.0.entry(INVOICE_ID.to_owned()).or_insert(whole);
        self
    }

    /// Adds a parameter as `set` does. `allowed` has the reserved names that it accepts.
    fn set_allowing(&mut self, allowed: &[&str], name: &str, value: &str) -> Result<(), BadDetail> {
        let bad = |why: &str| BadDetail {
            name: name.to_owned(),
            why: why.to_owned(),
        };
        let in_brackets = |list| {
            name.strip_prefix(list)?
                .strip_prefix('[')?
                .strip_suffix(']')
        };
        let count = |list| self.0.keys().filter(|key| key.starts_with(list)).count();
        let mut stored = name.to_owned();
        let type_index = in_brackets(METHOD_TYPES).or(in_brackets(ALLOWED_METHOD_TYPES));
        let max = match (name, in_brackets("metadata"), type_index) {
            ("description" | "transfer_group", ..) => 1_000,
            _ if in_brackets("shipping").is_some_and(is_shipping_field) => 1_000,
            _ if in_brackets(LEVEL3).is_some() => 1_000,
            ("receipt_email", ..) if value.is_empty() || value.contains('@') => 254,
            ("receipt_email", ..) => return Err(bad("must be an email address")),
            ("statement_descriptor" | "statement_descriptor_suffix", ..) => 22,
            (_, Some(key), _) if OWN_KEYS.contains(&key) && !allowed.contains(&name) => {
                return Err(bad("is set by billingd: choose another key"));
            }
            (_, Some(key), _) => {
                let length = key.chars().count();
                if !(1..=METADATA_KEY_MAX).contains(&length) || key.contains(['[', ']']) {
                    return Err(bad("needs a key of 1 to 40 characters without brackets"));
                }
                if count("metadata") >= METADATA_KEYS_MAX {
                    return Err(bad("is one too many: metadata has at most 47 keys"));
                }
                METADATA_VALUE_MAX
            }
            (_, _, Some(index)) if index.bytes().all(|byte| byte.is_ascii_digit()) => {
                stored = format!("{METHOD_TYPES}[{}]", count(METHOD_TYPES));
                METADATA_KEY_MAX
            }
            (..) => return Err(bad("is not supported by billingd")),
        };
        if value.chars().count() > max {
            return Err(bad(&format!("has more than {max} characters")));
        }
        if !value.is_empty() {
            self.0.insert(stored, value.to_owned());
        }
        if self.encode().len() <= DETAILS_BYTES_MAX {
            Ok(())
        } else {
            Err(bad("makes the details longer than 4,096 bytes in all"))
        }
    }

    /// Returns the value of this metadata key.
    pub fn metadata(&self, key: &MetadataKey) -> Option<&str> {
        let name = format!("metadata[{}]", key.as_str());
        self.0.get(&name).map(String::as_str)
    }

    /// Returns the metadata keys under which these details and a PaymentIntent or charge differ,
    /// also by lacking one. The keys that only the gate has set make no difference.
    pub fn differing_metadata(&self, payment: &Value) -> BTreeSet<String> {
        let own: BTreeMap<_, _> = self.metadata_pairs().collect();
        let metadata = &payment["metadata"];
        let of_payment = metadata
            .as_object()
            .into_iter()
            .flat_map(|pairs| pairs.keys().map(String::as_str))
            .filter(|key| !OWN_KEYS.contains(key));
        own.keys()
            .copied()
            .chain(of_payment)
            .filter(|key| own.get(key).copied() != metadata[*key].as_str())
            .map(str::to_owned)
            .collect()
    }

    /// Returns the description that the application has given, if any.
    pub fn description(&self) -> Option<&str> {
        self.0.get("description").map(String::as_str)
    }

    /// Returns a hash of the metadata together with the id of a payment.
    pub fn metadata_digest(&self, payment: &str) -> u64 {
        let form = Serializer::new(String::new())
            .append_key_only(payment)
            .extend_pairs(self.metadata_pairs())
            .finish();
        let mut first = [0; 8];
        first.copy_from_slice(&blake3::hash(form.as_bytes()).as_bytes()[..8]);
        u64::from_le_bytes(first)
    }

    fn metadata_pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().filter_map(|(name, value)| {
            let key = name.strip_prefix("metadata[")?.strip_suffix(']')?;
            Some((key, value.as_str()))
        })
    }

    /// Returns the details as a URL-encoded form, which is how the ledger stores them.
    pub fn encode(&self) -> String {
        Serializer::new(String::new())
            .extend_pairs(&self.0)
            .finish()
    }

    /// Returns the details without their `level3` line items. Stripe refuses line items that do not
    /// add up to the amount, as after a part payment.
    pub(crate) fn without_line_items(mut self) -> ChargeDetails {
        self.0.retain(|name, _| !name.starts_with(LEVEL3));
        self
    }

    /// Parses what `encode` has written. Checks each parameter again, because any client of the
    /// ledger may have stored them.
    pub(crate) fn decode(form: &str) -> Result<ChargeDetails, BadDetail> {
        let mut details = ChargeDetails::default();
        for (name, value) in form_urlencoded::parse(form.as_bytes()) {
            details.set_allowing(&[CUSTOMER_ID, INVOICE_ID], &name, &value)?;
        }
        Ok(details)
    }

    /// Adds the details to the request that creates the PaymentIntent, and so to the attempt's
    /// fingerprint (the hash of its parameters). Sets `by_application`.
    ///
    /// A detail replaces the gate's parameter of the same name, but the gate's `customer_id` moves
    /// to `OWN_CUSTOMER`, and its `invoice_id` to `OWN_INVOICE`. A list of payment method types
    /// turns the automatic choice off.
    pub(crate) fn add_to(&self, params: &mut ChargeParams) {
        let has_types = self.0.keys().any(|name| name.starts_with(METHOD_TYPES));
        let mut create = Serializer::new(String::new());
        for (name, value) in form_urlencoded::parse(params.create.as_bytes()) {
            // Stripe refuses a list of types beside the automatic choice.
            let is_excluded = has_types && name.starts_with("automatic_payment_methods");
            if !is_excluded && !self.0.contains_key(&*name) {
                create.append_pair(&name, &value);
            } else if name == CUSTOMER_ID {
                create.append_pair(&format!("metadata[{OWN_CUSTOMER}]"), &value);
            } else if name == INVOICE_ID {
                create.append_pair(&format!("metadata[{OWN_INVOICE}]"), &value);
            }
        }
        params.create = create.extend_pairs(&self.0).finish();
        params.released_create.clone_from(&params.create);
        params.by_application = true;
    }
}

/// Whether Stripe's `shipping` has this field. `field` is the text between the outer brackets of a
/// name such as `shipping[address][city]`.
fn is_shipping_field(field: &str) -> bool {
    match field.strip_prefix("address][") {
        Some(part) => ["city", "country", "line1", "line2", "postal_code", "state"].contains(&part),
        None => ["carrier", "name", "phone", "tracking_number"].contains(&field),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_detail_changes_the_money_or_the_gate_s_metadata() {
        for form in [
            "amount=1",
            "confirm=true",
            "customer=cus_2",
            "transfer_data[destination]=acct_1",
            "metadata[billingd_invoice_id]=inv-2",
            "metadata[billingd_customer_id]=cus_2",
            "capture_method=manual",
            "metadata[a][b]=1",
            "metadata[]=1",
            "payment_method_types[x]=card",
        ] {
            assert!(ChargeDetails::decode(form).is_err(), "{form}");
        }
    }

    #[test]
    fn a_rest_goes_without_the_line_items() -> Result<(), BadDetail> {
        let details = ChargeDetails::decode("description=Rest&metadata[order]=7&level3[a]=1")?;
        let rest = details.without_line_items().encode();
        assert_eq!(rest, "description=Rest&metadata%5Border%5D=7");
        Ok(())
    }

    #[test]
    fn details_replace_the_gate_s_description_and_stay_text() -> Result<(), BadDetail> {
        let mut details = ChargeDetails::default();
        details.set("description", "A&amount=1")?;
        details.set("payment_method_types[]", "card")?;
        let mut params = ChargeParams {
            create: "amount=5&automatic_payment_methods%5Benabled%5D=true&description=x".to_owned(),
            ..ChargeParams::NONE
        };
        ChargeDetails::decode(&details.encode())?.add_to(&mut params);
        assert_eq!(
            params.create,
            "amount=5&description=A%26amount%3D1&payment_method_types%5B0%5D=card"
        );
        Ok(())
    }
}
