//! The exact parameters of a charge and their fingerprint. Every gate that continues an
//! attempt must send the same bytes, so nothing here may depend on the time, the token or the
//! worker.

use billing_core::{Fingerprint, OutOfBounds};

use crate::profile::Api;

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
    /// In the provider's unit.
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

    /// Parameters for a provider that charges with one request and has no objects.
    pub fn without_object(body: String, amount: u64, currency: &str) -> ChargeParams {
        ChargeParams {
            create: String::new(),
            released_create: String::new(),
            confirm: body,
            amount,
            currency: currency.to_owned(),
        }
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
