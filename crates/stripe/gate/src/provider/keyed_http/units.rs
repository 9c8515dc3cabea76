//! Converts amounts between ISO 4217's minor unit and the unit of a `keyed_http` provider. Never
//! rounds.

use std::collections::BTreeMap;

use billing_types::Currency;

/// Adyen, Checkout.com or Stripe count these with other decimals than ISO 4217. The gate charges
/// them only if the profile states their decimals.
const AMBIGUOUS_DECIMALS: &[&str] = &["CLF", "CLP", "CVE", "IDR", "ISK", "MGA", "UGX"];
const DECIMALS_MAX: u32 = 4;

/// The decimals that the provider's profile (its TOML table) states, by currency.
pub struct ProviderUnits(BTreeMap<Currency, u32>);

impl ProviderUnits {
    /// Checks and stores the profile's `http.decimals`. Refuses an invalid or repeated currency,
    /// and more than `DECIMALS_MAX` decimals. The error names the wrong entry.
    pub fn new(decimals: &BTreeMap<String, u32>) -> Result<ProviderUnits, String> {
        let mut units = BTreeMap::new();
        for (code, &places) in decimals {
            let currency = Currency::new(code)
                .map_err(|_| format!("http.decimals: {code} is not a currency code"))?;
            if places > DECIMALS_MAX || units.insert(currency, places).is_some() {
                return Err(format!(
                    "http.decimals: {currency} needs one value from 0 to {DECIMALS_MAX}"
                ));
            }
        }
        Ok(ProviderUnits(units))
    }

    /// Whether the provider's unit of the currency is certain: the profile states it, or providers
    /// are not known to differ in it.
    pub fn knows(&self, currency: Currency) -> bool {
        self.0.contains_key(&currency) || !AMBIGUOUS_DECIMALS.contains(&currency.as_str())
    }

    /// Returns the provider's decimals of the currency: those in the profile, or else ISO 4217's.
    pub fn decimals(&self, currency: Currency) -> u32 {
        self.0
            .get(&currency)
            .copied()
            .unwrap_or_else(|| currency.decimals())
    }

    /// Converts minor units into the provider's unit. None: the provider cannot express the amount
    /// exactly.
    pub fn to_provider(&self, amount_minor: u64, currency: Currency) -> Option<u64> {
        rescale(amount_minor, currency.decimals(), self.decimals(currency))
    }

    /// Converts the provider's unit into minor units. None: the amount is not a whole number of
    /// them.
    pub fn to_minor(&self, amount: u64, currency: Currency) -> Option<u64> {
        rescale(amount, self.decimals(currency), currency.decimals())
    }
}

fn rescale(amount: u64, from_decimals: u32, to_decimals: u32) -> Option<u64> {
    let factor = 10_u64.pow(from_decimals.abs_diff(to_decimals));
    if to_decimals >= from_decimals {
        amount.checked_mul(factor)
    } else {
        amount.is_multiple_of(factor).then_some(amount / factor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn units(entries: &[(&str, u32)]) -> Result<ProviderUnits, String> {
        let entries = entries.iter().map(|&(code, places)| (code.into(), places));
        ProviderUnits::new(&entries.collect())
    }

    #[test]
    fn amounts_are_converted_exactly_or_not_at_all() {
        let adyen = units(&[("IDR", 0), ("clp", 2)]).expect("valid");
        for (minor, code, expected) in [
            (15_000_000, "IDR", Some(150_000)),
            (15_000_050, "IDR", None),
            (500, "CLP", Some(50_000)),
            (u64::MAX, "CLP", None),
            (1_500, "EUR", Some(1_500)),
        ] {
            let currency = Currency::new(code).expect("a currency");
            assert_eq!(adyen.to_provider(minor, currency), expected, "{code}");
            let back = expected.and_then(|amount| adyen.to_minor(amount, currency));
            assert_eq!(back, expected.map(|_| minor), "{code}");
        }
    }

    #[test]
    fn wrong_decimals_are_refused() {
        for wrong in [
            &[("IRD", 0)][..],
            &[("IDR", 100)],
            &[("IDR", 0), ("idr", 2)],
        ] {
            assert!(units(wrong).is_err(), "{wrong:?}");
        }
    }
}
