//! Adds up amounts per currency.

use std::{collections::BTreeMap, fmt};

use billing_types::{Currency, Money, money::grouped};

/// The invoices of one currency. Prints as
/// `81,220.50 EUR in 1,204 invoices, largest 990.00 EUR (inv-7)`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Total {
    pub count: u64,
    pub sum: Money,
    pub largest: Money,
    /// The first invoice with the largest amount.
    pub largest_invoice_id: String,
}

impl fmt::Display for Total {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sum = self.sum;
        let largest = self.largest;
        let id = &self.largest_invoice_id;
        if self.count == 1 {
            return write!(f, "{sum} in 1 invoice ({id})");
        }
        let count = grouped(self.count);
        write!(f, "{sum} in {count} invoices, largest {largest} ({id})")
    }
}

/// Totals per currency. Prints the sums, as `81,220.50 EUR, 500 JPY`, or `nothing`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Totals(BTreeMap<Currency, Total>);

impl Totals {
    /// Adds one invoice to the total of its currency.
    pub fn add(&mut self, invoice_id: &str, amount_minor: u64, currency: Currency) {
        let amount = Money::new(amount_minor, currency);
        let total = self.0.entry(currency).or_insert_with(|| Total {
            count: 0,
            sum: Money::new(0, currency),
            largest: amount,
            largest_invoice_id: invoice_id.to_owned(),
        });
        total.count += 1;
        total.sum.minor += amount.minor;
        if amount.minor > total.largest.minor {
            total.largest = amount;
            invoice_id.clone_into(&mut total.largest_invoice_id);
        }
    }

    /// The number of invoices in all currencies.
    pub fn count(&self) -> u64 {
        self.iter().map(|total| total.count).sum()
    }

    /// Returns the total of each currency, sorted by currency.
    pub fn iter(&self) -> impl Iterator<Item = &Total> {
        self.0.values()
    }
}

impl fmt::Display for Totals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_str("nothing");
        }
        let sums: Vec<_> = self.iter().map(|total| total.sum.to_string()).collect();
        f.write_str(&sums.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_currency_has_its_own_total_and_decimal_places() {
        let mut totals = Totals::default();
        for (id, minor, code) in [
            ("a", 5, "KWD"),
            ("b", 50, "EUR"),
            ("c", 8_122_000, "EUR"),
            ("d", 1_000_007, "JPY"),
        ] {
            totals.add(id, minor, Currency::new(code).expect("a currency"));
        }
        assert_eq!(
            totals.to_string(),
            "81,220.50 EUR, 1,000,007 JPY, 0.005 KWD"
        );
        let euros = totals.iter().next().expect("a total").to_string();
        assert_eq!(
            euros,
            "81,220.50 EUR in 2 invoices, largest 81,220.00 EUR (c)"
        );
    }
}
