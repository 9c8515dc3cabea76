//! The exact parameters of a charge and their fingerprint, a hash that the ledger stores. Every
//! gate that continues an attempt must send the same bytes, so nothing here may depend on the time,
//! the token or the worker.

use billing_types::{Bill, Fingerprint};

/// Begins the fingerprint of `ChargeKind::ByKey`. Ledgers store it, so it must never change.
const BY_KEY_PREFIX: &[u8] = b"key:";

/// How an attempt charges. The stored terms have no field for it, so their fingerprint says it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChargeKind {
    /// Creates a single-use object, then confirms it.
    ByObject,
    /// Charges with one request.
    ByKey,
}

impl ChargeKind {
    /// Returns the kind of the attempt with this fingerprint.
    pub fn of(fingerprint: &Fingerprint) -> ChargeKind {
        let bytes = fingerprint.as_bytes();
        // A bare hash may begin with the prefix by chance.
        if bytes.len() != blake3::OUT_LEN && bytes.starts_with(BY_KEY_PREFIX) {
            ChargeKind::ByKey
        } else {
            ChargeKind::ByObject
        }
    }

    /// Returns the fingerprint of an attempt that fails before anything is sent.
    pub fn unsent_fingerprint(self) -> Fingerprint {
        self.fingerprint(b"nothing is sent")
    }

    fn fingerprint(self, content: &[u8]) -> Fingerprint {
        let prefix = match self {
            ChargeKind::ByObject => &[],
            ChargeKind::ByKey => BY_KEY_PREFIX,
        };
        Fingerprint::new(&[prefix, content].concat())
            .expect("15 to 36 bytes are within the bound of 1 to 64")
    }
}

/// The request bodies of one charge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChargeParams {
    /// Creates the object. Empty: the provider has no objects.
    pub create: String,
    /// The body with which versions 0.1 and 0.2 created the object. The fingerprint covers this
    /// body and not `create`, so that workers of all releases continue each other's attempts. The
    /// two must not differ in who pays how much.
    pub released_create: String,
    /// Moves the money: confirms the object, or charges at once.
    pub confirm: String,
    /// In the provider's unit. 0: not known.
    pub amount: u64,
    /// Upper case, as in ISO 4217.
    pub currency: String,
    /// An application has chosen the payment method or details, so a rejection may be its mistake.
    pub by_application: bool,
}

impl ChargeParams {
    /// Charges nothing.
    pub const NONE: ChargeParams = ChargeParams {
        create: String::new(),
        released_create: String::new(),
        confirm: String::new(),
        amount: 0,
        currency: String::new(),
        by_application: false,
    };

    /// Returns parameters for looking up or cancelling a payment whose amount may not be the
    /// bill's. They charge nothing.
    pub fn of_any_amount(bill: &Bill) -> ChargeParams {
        ChargeParams {
            currency: bill.currency.to_string(),
            ..ChargeParams::NONE
        }
    }

    /// Returns the parameters for a provider that charges with one request and has no objects.
    pub fn without_object(body: String, amount: u64, currency: &str) -> ChargeParams {
        ChargeParams {
            create: String::new(),
            released_create: String::new(),
            confirm: body,
            amount,
            currency: currency.to_owned(),
            by_application: false,
        }
    }

    /// Returns the fingerprint that the ledger stores with the attempt: a hash of
    /// `released_create`, `confirm` and their lengths. It has the prefix `key:` if the provider has
    /// no objects. The lengths keep two different pairs of bodies from being the same input.
    pub fn fingerprint(&self) -> Fingerprint {
        let mut hasher = blake3::Hasher::new();
        for body in [&self.released_create, &self.confirm] {
            hasher.update(&(body.len() as u64).to_le_bytes());
            hasher.update(body.as_bytes());
        }
        let kind = if self.create.is_empty() {
            ChargeKind::ByKey
        } else {
            ChargeKind::ByObject
        };
        kind.fingerprint(hasher.finalize().as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::ChargeKind::{ByKey, ByObject};
    use super::*;

    #[test]
    fn a_fingerprint_has_the_released_bytes_and_shows_its_kind() {
        let hash = *b"key:-begins-this-hash-by-chance-";
        for (kind, prefix) in [(ByObject, &b""[..]), (ByKey, b"key:")] {
            for (fingerprint, content) in [
                (kind.unsent_fingerprint(), &b"nothing is sent"[..]),
                (kind.fingerprint(&hash), &hash),
            ] {
                assert_eq!(fingerprint.as_bytes(), [prefix, content].concat());
                assert_eq!(ChargeKind::of(&fingerprint), kind);
            }
        }
    }
}
