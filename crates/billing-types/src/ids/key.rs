//! The idempotency key of a charge attempt, and its one spelling as text.

use std::borrow::Cow;
use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{AttemptNumber, InvoiceId, LedgerId, OutOfBounds, is_invoice_id, is_word};
use crate::limits::*;
use crate::shared_text::SharedText;

/// `<ledger id>.<attempt number>.<invoice id>`: the ledger issues one per charge attempt. The
/// provider gets it with a suffix: `:create`, `:confirm` or `:cancel`.
///
/// A key goes into an HTTP header. So an id with a space or a letter outside ASCII is written in
/// base64url, and a `u` after the number marks that: `shop.1u.TsK6IDE3` is a key of `Nº 17`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct IdempotencyKey {
    pub ledger: LedgerId,
    pub number: AttemptNumber,
    pub invoice: InvoiceId,
}

impl IdempotencyKey {
    /// Parses a key in exactly the spelling in which a ledger issues it. Does not check that it was
    /// issued. The caller must remove the gate's suffix first.
    pub fn parse(text: &str) -> Result<Self, OutOfBounds> {
        let out = || {
            OutOfBounds::new(
                "idempotency_key",
                "<ledger id>.<attempt number>.<invoice id>, as BeginCharge returned it",
            )
        };
        let (ledger, rest) = text.split_once('.').ok_or_else(out)?;
        let (number, invoice) = rest.split_once('.').ok_or_else(out)?;
        let (number, invoice, encoded) = match number.strip_suffix('u') {
            Some(number) => (number, from_base64(invoice).ok_or_else(out)?.into(), true),
            None => (number, Cow::Borrowed(invoice), false),
        };
        // Log entries contain keys, so the spelling of the id is not checked.
        let is_id = (1..=TEXT_BYTES_MAX).contains(&invoice.len()) && is_invoice_id(&invoice);
        if !is_id || encoded == is_word(&invoice) {
            return Err(out());
        }
        // Each key has one spelling: "+1" and "01" would parse as numbers, but were never issued.
        if number.starts_with('0') || !number.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(out());
        }
        Ok(Self {
            ledger: LedgerId::new(ledger).map_err(|_| out())?,
            number: number
                .parse()
                .ok()
                .and_then(|n| AttemptNumber::new(n).ok())
                .ok_or_else(out)?,
            invoice: InvoiceId(SharedText::from(&*invoice)),
        })
    }

    /// Returns a short name of the attempt, for a provider that would cut the key: 20 capital
    /// letters and digits, with 99 bits of the key's hash. It begins with a letter, so that no
    /// spreadsheet takes it for a number. Providers store it, so it never changes.
    #[must_use]
    pub fn reference(&self) -> String {
        const ALPHABET: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
        let hash = blake3::hash(self.to_string().as_bytes());
        let bytes = hash.as_bytes().iter().take(crate::limits::REFERENCE_LENGTH);
        bytes
            .enumerate()
            .map(|(nth, byte)| if nth == 0 { byte % 16 } else { byte % 32 })
            .map(|index| char::from(ALPHABET[usize::from(index)]))
            .collect()
    }
}

impl std::str::FromStr for IdempotencyKey {
    type Err = OutOfBounds;
    fn from_str(text: &str) -> Result<Self, OutOfBounds> {
        Self::parse(text)
    }
}

impl fmt::Display for IdempotencyKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ledger = &self.ledger;
        let number = self.number;
        let invoice = self.invoice.as_str();
        if is_word(invoice) {
            write!(f, "{ledger}.{number}.{invoice}")
        } else {
            write!(f, "{ledger}.{number}u.{}", to_base64(invoice))
        }
    }
}

impl fmt::Debug for IdempotencyKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Serialize for IdempotencyKey {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for IdempotencyKey {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let text = String::deserialize(from)?;
        Self::parse(&text).map_err(serde::de::Error::custom)
    }
}

const BASE64_URL: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/// Without padding.
fn to_base64(text: &str) -> String {
    let byte = |at: usize| usize::from(text.as_bytes().get(at).copied().unwrap_or(0));
    let digit = |bit: usize| {
        let pair = byte(bit / 8) << 8 | byte(bit / 8 + 1);
        char::from(BASE64_URL[(pair >> (10 - bit % 8)) & 63])
    };
    (0..text.len() * 8).step_by(6).map(digit).collect()
}

/// Accepts only what `to_base64` writes.
fn from_base64(digits: &str) -> Option<String> {
    let digit = |at: usize| {
        let letter = digits.as_bytes().get(at)?;
        BASE64_URL.iter().position(|known| known == letter)
    };
    let byte = |bit: usize| {
        let pair = digit(bit / 6)? << 6 | digit(bit / 6 + 1)?;
        u8::try_from((pair >> (4 - bit % 6)) & 255).ok()
    };
    let bytes = (0..digits.len() * 6 / 8).map(|at| byte(at * 8));
    let text = String::from_utf8(bytes.collect::<Option<_>>()?).ok()?;
    (to_base64(&text) == digits).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_has_one_spelling_of_an_id_and_a_stored_key_any() {
        for (other, accepted) in [
            ("Cafe\u{301} 17", "Caf\u{e9} 17"),
            ("Nº\u{a0}17", "Nº 17"),
            ("\u{212a}-17", "K-17"), // The Kelvin sign.
        ] {
            assert!(InvoiceId::new(other).is_err() && InvoiceId::new(accepted).is_ok());
            assert_eq!(InvoiceId::respell(other), accepted);
            assert!(IdempotencyKey::parse(&format!("L.1u.{}", to_base64(other))).is_ok());
        }
    }

    #[test]
    fn a_key_reads_back_as_it_was_written_and_has_one_spelling() {
        let key = |ledger: &str, number, invoice: &str| IdempotencyKey {
            ledger: LedgerId::new(ledger).unwrap(),
            number: AttemptNumber::new(number).unwrap(),
            invoice: InvoiceId::new(invoice).unwrap(),
        };
        for (invoice, text, release) in [
            ("2026.11/inv.7", "prod-eu.3.2026.11/inv.7", 1),
            ("TsK6IDE3", "prod-eu.3.TsK6IDE3", 1),
            ("Nº 17", "prod-eu.3u.TsK6IDE3", 4),
            ("RE 2026/17", "prod-eu.3u.UkUgMjAyNi8xNw", 4),
            ("ü", "prod-eu.3u.w7w", 4),
        ] {
            let key = key("prod-eu", 3, invoice);
            assert_eq!(key.to_string(), text);
            assert_eq!(key.invoice.min_release(), release);
            assert_eq!(IdempotencyKey::parse(text), Ok(key));
        }
        let longest = key(&"l".repeat(32), 1_000_000, &"ü".repeat(64));
        assert!(format!("{longest}{KEY_SUFFIX}").len() <= KEY_BYTES_MAX);
        for bad in [
            "",
            "prod",
            "prod.1",
            "prod.0.i",
            "prod.01.i",
            "prod.+1.i",
            "prod.1000001.i",
            "pr od.1.i",
            "prod.1.",
            "prod.1.Nº 17",
            "prod.1u.aQ", // "i" needs no encoding.
            "prod.1u.w7x",
            "prod.1u.w7w=",
            "prod.u.w7w",
        ] {
            assert!(IdempotencyKey::parse(bad).is_err(), "{bad:?}");
        }
    }
}
