//! Checks amounts against Stripe's limits for each currency, or against one minimum for all. An
//! unlisted currency has no limit of its own.

use crate::error::ApiError;
use crate::limits::AMOUNT_MAX;

/// Stripe accepts up to 12 digits for most cards. American Express and bank debits accept fewer,
/// which the sandbox does not check.
const STRIPE_MAX: u64 = 999_999_999_999;

/// A currency with Stripe's minimum, in minor units, and its format in messages.
struct ListedCurrency {
    currency: &'static str,
    minimum: u64,
    /// `#` is replaced by the number.
    written: &'static str,
}

const fn listed(currency: &'static str, minimum: u64, written: &'static str) -> ListedCurrency {
    ListedCurrency {
        currency,
        minimum,
        written,
    }
}

/// From Stripe's page on currencies. They hold for accounts that settle in the same currency.
const LISTED: [ListedCurrency; 31] = [
    listed("usd", 50, "$#"),
    listed("aed", 200, "#"),
    listed("ars", 50, "#"),
    listed("aud", 50, "$#"),
    listed("brl", 50, "R$#"),
    listed("cad", 50, "$#"),
    listed("chf", 50, "# Fr"),
    listed("cop", 50, "#"),
    listed("czk", 1_500, "#Kč"),
    listed("dkk", 250, "# kr."),
    listed("eur", 50, "€#"),
    listed("gbp", 30, "£#"),
    listed("hkd", 400, "$#"),
    listed("huf", 17_500, "# Ft"),
    listed("idr", 50, "#"),
    listed("ils", 50, "#"),
    listed("inr", 50, "₹#"),
    listed("jpy", 50, "¥#"),
    listed("krw", 50, "#"),
    listed("mxn", 1_000, "$#"),
    listed("myr", 200, "RM #"),
    listed("nok", 300, "# kr."),
    listed("nzd", 50, "$#"),
    listed("php", 50, "#"),
    listed("pln", 200, "# zł"),
    listed("ron", 200, "lei#"),
    listed("rub", 50, "#"),
    listed("sek", 300, "# kr."),
    listed("sgd", 50, "$#"),
    listed("thb", 1_000, "฿#"),
    listed("zar", 50, "#"),
];

/// Listed currencies without cents.
const ZERO_DECIMAL: [&str; 2] = ["jpy", "krw"];

/// The limits that a sandbox checks.
#[derive(Clone, Copy, Debug)]
pub enum Limits {
    /// One minimum for all currencies, in minor units, and `AMOUNT_MAX`.
    AtLeast(u64),
    Stripe,
}

impl Limits {
    /// Refuses an amount that is 0 or outside the limits of `currency`, which must be in lower
    /// case.
    pub(crate) fn check(self, amount: u64, currency: &str) -> Result<(), ApiError> {
        let found = LISTED.iter().find(|listed| listed.currency == currency);
        let (minimum, maximum) = match self {
            Limits::AtLeast(minimum) => (minimum, AMOUNT_MAX),
            Limits::Stripe => (found.map_or(1, |listed| listed.minimum), STRIPE_MAX),
        };
        let written = |amount| match found {
            Some(listed) => format!("{} {currency}", listed.write(amount)),
            None => format!("{amount} in the smallest unit of {currency}"),
        };
        if amount == 0 {
            return Err(ApiError::invalid_integer(
                "amount",
                "The amount must not be 0.",
            ));
        }
        if amount < minimum {
            let message = format!("Amount must be at least {}", written(minimum));
            return Err(ApiError::amount_too_small(message));
        }
        if amount > maximum {
            let message = format!("Amount must be no more than {}", written(maximum));
            return Err(ApiError::invalid("amount_too_large", "amount", message));
        }
        Ok(())
    }
}

impl ListedCurrency {
    /// `$999,999.99`
    fn write(&self, amount: u64) -> String {
        let (whole, cents) = if ZERO_DECIMAL.contains(&self.currency) {
            (amount, String::new())
        } else {
            (amount / 100, format!(".{:02}", amount % 100))
        };
        let digits = whole.to_string();
        let mut number = String::new();
        for (position, digit) in digits.chars().enumerate() {
            if position > 0 && (digits.len() - position).is_multiple_of(3) {
                number.push(',');
            }
            number.push(digit);
        }
        self.written.replace('#', &(number + &cents))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(limits: Limits, amount: u64, currency: &str) -> Option<String> {
        let error = limits.check(amount, currency).err()?;
        let error = &error.to_json()["error"];
        let text = |field: &str| error[field].as_str().unwrap_or_default().to_owned();
        Some(format!("{}: {}", text("code"), text("message")))
    }

    #[test]
    fn stripe_limits_depend_on_the_currency_and_unlisted_currencies_have_no_minimum() {
        for (currency, minimum, written) in [
            ("usd", 50, "$0.50 usd"),
            ("gbp", 30, "£0.30 gbp"),
            ("jpy", 50, "¥50 jpy"),
            ("huf", 17_500, "175.00 Ft huf"),
        ] {
            assert_eq!(
                refused(Limits::Stripe, minimum - 1, currency),
                Some(format!(
                    "amount_too_small: Amount must be at least {written}"
                ))
            );
            assert_eq!(refused(Limits::Stripe, minimum, currency), None);
        }
        assert_eq!(refused(Limits::Stripe, 1, "isk"), None);
        assert_eq!(
            refused(Limits::Stripe, 0, "isk").as_deref(),
            Some("parameter_invalid_integer: The amount must not be 0.")
        );
        assert_eq!(refused(Limits::Stripe, 999_999_999_999, "idr"), None);
        assert!(refused(Limits::Stripe, 1_000_000_000_000, "idr").is_some());
    }

    #[test]
    fn a_single_minimum_applies_to_every_currency() {
        assert_eq!(refused(Limits::AtLeast(1), 1, "usd"), None);
        assert_eq!(
            refused(Limits::AtLeast(100), 99, "eur").as_deref(),
            Some("amount_too_small: Amount must be at least €1.00 eur")
        );
        assert_eq!(
            refused(Limits::AtLeast(1), AMOUNT_MAX + 1, "usd").as_deref(),
            Some("amount_too_large: Amount must be no more than $999,999.99 usd")
        );
    }
}
