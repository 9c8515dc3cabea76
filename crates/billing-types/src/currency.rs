//! The active currency codes of ISO 4217 (list one, 2025). The list applies to requests. A stored
//! currency stays readable when a later list does not have it.

use serde::{Deserialize, Deserializer, Serialize};
use std::fmt;

use crate::ids::OutOfBounds;

/// An ISO 4217 code in upper case. Lower case is accepted, because some providers use it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(into = "String")]
pub struct Currency([u8; 3]);

impl Currency {
    /// ISO 4217's code for no currency. It marks money of which nobody has named the currency yet.
    pub const UNKNOWN: Self = Self(*b"XXX");

    /// Parses a code in upper or lower case. Refuses one that is not on the list of active codes.
    pub fn new(code: &str) -> Result<Self, OutOfBounds> {
        let raised: [u8; 3] = code
            .as_bytes()
            .try_into()
            .map(|bytes: [u8; 3]| bytes.map(|byte| byte.to_ascii_uppercase()))
            .map_err(|_| Self::OUT_OF_BOUNDS)?;
        match CODES.binary_search_by(|known| known.as_bytes().cmp(&raised)) {
            Ok(_) => Ok(Self(raised)),
            Err(_) => Err(Self::OUT_OF_BOUNDS),
        }
    }

    const OUT_OF_BOUNDS: OutOfBounds =
        OutOfBounds::new("currency", "an active ISO 4217 code, such as EUR");

    #[must_use]
    pub fn as_str(&self) -> &str {
        // Cannot fail: every currency has three ASCII letters.
        std::str::from_utf8(&self.0).unwrap_or("???")
    }

    /// Returns the decimal places of the minor unit in ISO 4217: 2 for EUR, 0 for JPY. A payment
    /// provider may count differently.
    #[must_use]
    pub fn decimals(self) -> u32 {
        match self.as_str() {
            "BIF" | "CLP" | "DJF" | "GNF" | "ISK" | "JPY" | "KMF" | "KRW" | "PYG" | "RWF"
            | "UGX" | "UYI" | "VND" | "VUV" | "XAF" | "XOF" | "XPF" => 0,
            "BHD" | "IQD" | "JOD" | "KWD" | "LYD" | "OMR" | "TND" => 3,
            "CLF" | "UYW" => 4,
            _ => 2,
        }
    }
}

impl fmt::Display for Currency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for Currency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl TryFrom<String> for Currency {
    type Error = OutOfBounds;
    /// Only upper case, so that each currency has one spelling.
    fn try_from(code: String) -> Result<Self, OutOfBounds> {
        Self::new(&code).and_then(|known| {
            if known.as_str() == code {
                Ok(known)
            } else {
                Err(Self::OUT_OF_BOUNDS)
            }
        })
    }
}

/// Reads any three upper-case letters: the currency was on the list when its request came in.
impl<'de> Deserialize<'de> for Currency {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let code = String::deserialize(from)?;
        match <[u8; 3]>::try_from(code.as_bytes()) {
            Ok(letters) if letters.iter().all(u8::is_ascii_uppercase) => Ok(Self(letters)),
            Ok(_) | Err(_) => Err(serde::de::Error::custom(Self::OUT_OF_BOUNDS)),
        }
    }
}

impl From<Currency> for String {
    fn from(currency: Currency) -> String {
        currency.as_str().to_owned()
    }
}

/// Sorted for the binary search.
#[rustfmt::skip]
const CODES: &[&str] = &[
    "AED", "AFN", "ALL", "AMD", "AOA", "ARS", "AUD", "AWG", "AZN", "BAM", "BBD", "BDT", "BHD", "BIF", "BMD", "BND",
    "BOB", "BOV", "BRL", "BSD", "BTN", "BWP", "BYN", "BZD", "CAD", "CDF", "CHE", "CHF", "CHW", "CLF", "CLP", "CNY",
    "COP", "COU", "CRC", "CUP", "CVE", "CZK", "DJF", "DKK", "DOP", "DZD", "EGP", "ERN", "ETB", "EUR", "FJD", "FKP",
    "GBP", "GEL", "GHS", "GIP", "GMD", "GNF", "GTQ", "GYD", "HKD", "HNL", "HTG", "HUF", "IDR", "ILS", "INR", "IQD",
    "IRR", "ISK", "JMD", "JOD", "JPY", "KES", "KGS", "KHR", "KMF", "KPW", "KRW", "KWD", "KYD", "KZT", "LAK", "LBP",
    "LKR", "LRD", "LSL", "LYD", "MAD", "MDL", "MGA", "MKD", "MMK", "MNT", "MOP", "MRU", "MUR", "MVR", "MWK", "MXN",
    "MXV", "MYR", "MZN", "NAD", "NGN", "NIO", "NOK", "NPR", "NZD", "OMR", "PAB", "PEN", "PGK", "PHP", "PKR", "PLN",
    "PYG", "QAR", "RON", "RSD", "RUB", "RWF", "SAR", "SBD", "SCR", "SDG", "SEK", "SGD", "SHP", "SLE", "SOS", "SRD",
    "SSP", "STN", "SVC", "SYP", "SZL", "THB", "TJS", "TMT", "TND", "TOP", "TRY", "TTD", "TWD", "TZS", "UAH", "UGX",
    "USD", "USN", "UYI", "UYU", "UYW", "UZS", "VED", "VES", "VND", "VUV", "WST", "XAF", "XCD", "XCG", "XOF", "XPF",
    "YER", "ZAR", "ZMW", "ZWG",
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_sorted_and_every_code_in_it_is_found() {
        assert!(CODES.windows(2).all(|pair| pair[0] < pair[1]));
        for code in CODES {
            assert_eq!(
                Currency::new(code).map(|currency| currency.to_string()),
                Ok((*code).to_owned())
            );
            assert_eq!(Currency::new(&code.to_lowercase()), Currency::new(code));
        }
    }

    #[test]
    fn a_stored_currency_is_read_although_the_list_has_changed_since() {
        let read = |code: &str| {
            let bytes = postcard::to_vec(code).expect("a Vec takes every byte");
            postcard::from_bytes::<Currency>(&bytes).map(|currency| currency.to_string())
        };
        assert_eq!(read("DEM"), Ok("DEM".to_owned()));
        for code in ["dem", "EURO", "EU", "€"] {
            assert!(read(code).is_err(), "{code}");
        }
    }

    #[test]
    fn an_inactive_code_is_refused_with_field_and_bound() {
        for code in ["", "EU", "EURO", "XXX", "DEM", "€12"] {
            let refused = Currency::new(code).map_err(|out| out.to_string());
            assert_eq!(
                refused,
                Err("currency must be an active ISO 4217 code, such as EUR".to_owned()),
                "{code}"
            );
        }
    }
}
