//! Converts amounts between ISO 4217's minor unit and Stripe's unit, which differ for a few
//! currencies. Never rounds: an amount that Stripe cannot express exactly is not charged.

use billing_types::{Currency, Money};

/// Stripe uses two decimals, ISO 4217 none: 5 UGX are sent as 500. See "Special cases" in
/// <https://docs.stripe.com/currencies>.
const TIMES_HUNDRED: &[&str] = &["ISK", "UGX"];
/// Stripe uses no decimals, ISO 4217 two.
const BY_HUNDRED: &[&str] = &["MGA"];
/// Three decimals, and Stripe requires the last one to be zero.
const TENS_ONLY: &[&str] = &["BHD", "JOD", "KWD", "OMR", "TND"];

/// Converts minor units into Stripe's unit. The error says why Stripe cannot charge the amount.
pub fn to_stripe(amount_minor: u64, currency: Currency) -> Result<u64, String> {
    let amount = Money::new(amount_minor, currency);
    let code = currency.as_str();
    if TIMES_HUNDRED.contains(&code) {
        return amount_minor
            .checked_mul(100)
            .ok_or_else(|| format!("{amount} is too large"));
    }
    let divisor = if BY_HUNDRED.contains(&code) {
        100
    } else if TENS_ONLY.contains(&code) {
        10
    } else {
        1
    };
    if !amount_minor.is_multiple_of(divisor) {
        let step = Money::new(divisor, currency);
        return Err(format!(
            "{amount} is not a multiple of {step}, as Stripe requires"
        ));
    }
    Ok(if BY_HUNDRED.contains(&code) {
        amount_minor / 100
    } else {
        amount_minor
    })
}

/// Converts Stripe's unit into ISO 4217's minor unit. None: the result is not a whole number, or
/// overflows.
pub fn from_stripe(amount: u64, currency: &str) -> Option<u64> {
    if TIMES_HUNDRED.contains(&currency) {
        return amount.is_multiple_of(100).then_some(amount / 100);
    }
    if BY_HUNDRED.contains(&currency) {
        amount.checked_mul(100)
    } else {
        Some(amount)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn converted(minor: u64, code: &str) -> Result<u64, String> {
        to_stripe(minor, Currency::new(code).expect("a currency"))
    }

    #[test]
    fn amounts_are_converted_exactly_or_refused() {
        for (minor, currency, stripe) in [
            (1500, "USD", 1500),
            (500, "JPY", 500),
            (5, "ISK", 500),
            (50_000, "UGX", 5_000_000),
            (100_000, "MGA", 1000),
            (5120, "KWD", 5120),
        ] {
            assert_eq!(converted(minor, currency), Ok(stripe), "{minor} {currency}");
            assert_eq!(
                from_stripe(stripe, currency),
                Some(minor),
                "{stripe} {currency}"
            );
        }
        for (minor, currency, why) in [
            (5124, "KWD", "5.124 KWD is not a multiple of 0.010 KWD"),
            (150, "MGA", "1.50 MGA is not a multiple of 1.00 MGA"),
        ] {
            let why = format!("{why}, as Stripe requires");
            assert_eq!(converted(minor, currency), Err(why));
        }
        assert_eq!(from_stripe(150, "ISK"), None);
    }
}
