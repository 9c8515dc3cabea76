//! Compares sums with those that the user has read in their own books.

use std::collections::BTreeMap;

use billing_explain::typed::{decimal_amount, typed_amount};
use billing_sheets::Totals;
use billing_types::{Currency, Money};

/// Parses `412.50 EUR`, `EUR 1.234,50` or `0 EUR`.
pub fn sum(text: &str) -> Result<Money, String> {
    let code = text.trim_matches(|c: char| !c.is_ascii_alphabetic());
    let currency = Currency::new(code).map_err(|_| {
        "write one sum with its currency, such as '412.50 EUR', and repeat the flag for each currency"
    })?;
    let minor = decimal_amount(text, currency, None).or_else(|_| typed_amount(text, currency))?;
    Ok(Money::new(minor, currency))
}

/// One sentence for each currency that differs. Sums of one currency add up, and a currency
/// without a sum is expected to have 0. Without any sum, nothing is compared.
pub fn differences(expected: &[Money], found: &Totals) -> Vec<String> {
    let mut sums = BTreeMap::<Currency, [u128; 2]>::new();
    for sum in expected {
        sums.entry(sum.currency).or_default()[0] += sum.minor;
    }
    for total in found.iter().filter(|_| !expected.is_empty()) {
        sums.entry(total.sum.currency).or_default()[1] = total.sum.minor;
    }
    sums.retain(|_, [expected, found]| expected != found);
    sums.into_iter()
        .map(|(currency, [expected, found])| {
            let word = if found > expected { "more" } else { "less" };
            let [expected, found, difference] = [expected, found, found.abs_diff(expected)]
                .map(|minor| Money::from_sum(minor, currency));
            format!("expected {expected}, found {found}: {difference} {word}")
        })
        .collect()
}
