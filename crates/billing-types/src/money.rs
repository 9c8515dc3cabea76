//! An amount with its currency, and how it is written in major units. Never rounds.

use std::fmt;

use crate::currency::Currency;

/// An amount that prints as `81,220.50 EUR`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Money {
    /// In the minor unit of ISO 4217: see [`Currency::decimals`].
    pub minor: u128,
    pub currency: Currency,
}

impl Money {
    /// Creates an amount from minor units, such as cents.
    #[must_use]
    pub fn new(minor: u64, currency: Currency) -> Money {
        Money::from_sum(minor.into(), currency)
    }

    /// Like [`Money::new`], for a sum that may exceed 64 bits.
    #[must_use]
    pub fn from_sum(minor: u128, currency: Currency) -> Money {
        Money { minor, currency }
    }
}

impl fmt::Display for Money {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let places = self.currency.decimals();
        let unit = 10_u128.pow(places);
        f.write_str(&grouped(self.minor / unit))?;
        if places > 0 {
            write!(f, ".{:01$}", self.minor % unit, places as usize)?;
        }
        write!(f, " {}", self.currency)
    }
}

/// Formats a number with commas between its thousands: `1,204`.
pub fn grouped(number: impl Into<u128>) -> String {
    match number.into() {
        number @ ..1_000 => number.to_string(),
        number => format!("{},{:03}", grouped(number / 1_000), number % 1_000),
    }
}
