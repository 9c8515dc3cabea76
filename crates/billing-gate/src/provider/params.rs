//! Builds the exact parameters of a charge and their fingerprint. Every gate that continues an
//! attempt must send the same bytes, so nothing here may depend on the time, the token or the
//! worker.

use billing_core::{Bill, Fingerprint, IdempotencyKey, OutOfBounds};
use form_urlencoded::Serializer;

use crate::payers::Payer;
use crate::profile::Api;

/// The metadata field with the attempt's idempotency key, by which a look-up finds the charge.
pub const KEY_IN_METADATA: &str = "idempotency_key";
/// Begins the fingerprint of a charge without an object. Other fingerprints are a hash of 32 bytes.
const BY_KEY: &[u8] = b"key:";
const HASH_BYTES: usize = 32;

/// The request bodies of one charge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChargeParams {
    /// Creates the object. Empty: the provider has no objects.
    pub create: String,
    /// The same as ff7b829 and 27cb240 sent it. The fingerprint covers this body and not `create`,
    /// so that workers of all releases continue each other's attempts. The two must not differ in
    /// who pays how much.
    pub released_create: String,
    /// Moves the money: confirms the object, or charges at once.
    pub confirm: String,
    /// In the provider's unit, see `amount.rs`.
    pub amount: u64,
    /// Upper case, as in ISO 4217.
    pub currency: String,
}

impl ChargeParams {
    /// Charges nothing.
    pub const NONE: ChargeParams = ChargeParams {
        create: String::new(),
        released_create: String::new(),
        confirm: String::new(),
        amount: 0,
        currency: String::new(),
    };

    /// Parameters for a Stripe PaymentIntent.
    pub fn for_object(bill: &Bill, payer: &Payer, amount: u64) -> ChargeParams {
        let currency = bill.currency.as_str();
        let create = |name: &str, value: &str| {
            let mut create = Serializer::new(String::new());
            create
                .append_pair("amount", &amount.to_string())
                .append_pair("currency", &currency.to_lowercase())
                .append_pair("automatic_payment_methods[enabled]", "true")
                .append_pair(name, value)
                .append_pair("metadata[invoice_id]", bill.invoice.as_str())
                .append_pair("metadata[customer_id]", bill.customer.as_str());
            if let Some(customer) = &payer.provider_customer {
                create.append_pair("customer", customer);
            }
            create.finish()
        };
        let (method, mandate) = payer.method_and_mandate();
        let mut confirm = Serializer::new(String::new());
        // In the confirmation, not in the object: the next attempt may confirm the same object with
        // another payment method.
        confirm
            .append_pair("payment_method", method)
            .append_pair("off_session", "true");
        if let Some(mandate) = mandate {
            confirm.append_pair("mandate", mandate);
        }
        ChargeParams {
            // Stripe shows the description on the customer's receipt.
            create: create("description", &format!("Invoice {}", bill.invoice)),
            // This excludes saved wallets. A confirmation with `off_session` does not need it.
            released_create: create("automatic_payment_methods[allow_redirects]", "never"),
            confirm: confirm.finish(),
            amount,
            currency: currency.to_owned(),
        }
    }

    /// Parameters for a Stripe charge without an object.
    pub fn for_charge(bill: &Bill, payer: &Payer, amount: u64) -> ChargeParams {
        let currency = bill.currency.as_str();
        let mut charge = Serializer::new(String::new());
        charge
            .append_pair("amount", &amount.to_string())
            .append_pair("currency", &currency.to_lowercase())
            .append_pair("source", payer.method_and_mandate().0)
            .append_pair("metadata[invoice_id]", bill.invoice.as_str())
            .append_pair("metadata[customer_id]", bill.customer.as_str());
        if let Some(customer) = &payer.provider_customer {
            charge.append_pair("customer", customer);
        }
        ChargeParams {
            create: String::new(),
            released_create: String::new(),
            confirm: charge.finish(),
            amount,
            currency: currency.to_owned(),
        }
    }

    /// Parameters for a provider with a JSON API.
    pub fn for_json(body: String, amount: u64, currency: &str) -> ChargeParams {
        ChargeParams {
            create: String::new(),
            released_create: String::new(),
            confirm: body,
            amount,
            currency: currency.to_owned(),
        }
    }

    /// Adds the attempt's idempotency key to the payment's metadata.
    pub fn with_key(body: &str, key: &IdempotencyKey) -> String {
        let mut body = Serializer::new(body.to_owned());
        body.append_pair(&format!("metadata[{KEY_IN_METADATA}]"), &key.to_string());
        body.finish()
    }

    /// A hash over both bodies and their lengths. The lengths keep two different pairs of bodies
    /// from being the same input. The prefix `key:` says that the charge has no object.
    pub fn fingerprint(&self) -> Fingerprint {
        let mut hasher = blake3::Hasher::new();
        for body in [&self.released_create, &self.confirm] {
            hasher.update(&(body.len() as u64).to_le_bytes());
            hasher.update(body.as_bytes());
        }
        let mut bytes = if self.create.is_empty() {
            BY_KEY.to_vec()
        } else {
            Vec::new()
        };
        bytes.extend_from_slice(hasher.finalize().as_bytes());
        Fingerprint::new(&bytes).expect("32 or 36 bytes are within the bound of 1 to 64")
    }
}

/// Whether an attempt with this fingerprint charges without an object.
pub fn is_by_key(fingerprint: &Fingerprint) -> bool {
    let bytes = fingerprint.as_bytes();
    bytes.len() != HASH_BYTES && bytes.starts_with(BY_KEY)
}

/// The fingerprint of an attempt that fails before anything is sent.
pub fn unsent_fingerprint(api: Api) -> Result<Fingerprint, OutOfBounds> {
    Fingerprint::new(match api {
        Api::None | Api::PaymentIntents => b"nothing is sent",
        Api::Charges | Api::KeyedHttp => b"key:nothing is sent",
    })
}
