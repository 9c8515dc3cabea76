//! Finds two mistakes that a total hides: a forgotten old invoice, and an invoice that was written
//! twice. Both can be owed, so the callers show them and refuse neither.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::fmt;

use billing_explain::typed::customer_name;
use billing_types::{Currency, Money, money::grouped};
use jiff::civil::Date;

use crate::totals::Totals;

/// Further groups of duplicates are counted, and not named.
const GROUPS_MAX: usize = 20;
/// Further invoices of one group are counted, and not named.
const GROUP_IDS_MAX: usize = 5;

/// The values in which duplicates agree.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct InvoiceTerms {
    pub customer_id: String,
    pub amount_minor: u64,
    pub currency: Currency,
    /// A day and no time: a job that ran twice writes two times.
    pub due: Option<Date>,
}

/// Invoices with equal terms.
#[derive(Clone, Debug)]
pub struct DuplicateGroup {
    pub terms: InvoiceTerms,
    pub count: u64,
    /// The ids of its first invoices.
    pub invoice_ids: Vec<String>,
}

/// The oldest due date and the possible duplicates among some invoices. Keeps one entry in memory
/// for each invoice that is no duplicate.
#[derive(Debug, Default)]
pub struct Anomalies {
    /// The id of the first invoice with these terms. No result depends on this map's order.
    first_ids: HashMap<InvoiceTerms, String>,
    /// With the id of the first invoice that has it.
    pub oldest_due: Option<(Date, String)>,
    /// Of the invoices that repeat an earlier one.
    pub repeats: Totals,
    /// The first groups, in the order of their second invoices.
    pub groups: Vec<DuplicateGroup>,
}

impl Anomalies {
    /// Compares one more invoice with the earlier ones.
    pub fn add(&mut self, invoice_id: &str, terms: InvoiceTerms) {
        if let Some(due) = terms.due
            && self.oldest_due.iter().all(|(oldest, _)| due < *oldest)
        {
            self.oldest_due = Some((due, invoice_id.to_owned()));
        }
        let first = match self.first_ids.entry(terms) {
            Entry::Occupied(first) => first,
            Entry::Vacant(vacant) => {
                vacant.insert(invoice_id.to_owned());
                return;
            }
        };
        // A file may repeat a line, which is still one invoice.
        if first.get() == invoice_id {
            return;
        }
        let terms = first.key();
        self.repeats
            .add(invoice_id, terms.amount_minor, terms.currency);
        if let Some(group) = self.groups.iter_mut().find(|group| group.terms == *terms) {
            group.count += 1;
            if group.invoice_ids.len() < GROUP_IDS_MAX {
                group.invoice_ids.push(invoice_id.to_owned());
            }
        } else if self.groups.len() < GROUPS_MAX {
            self.groups.push(DuplicateGroup {
                terms: terms.clone(),
                count: 2,
                invoice_ids: vec![first.get().clone(), invoice_id.to_owned()],
            });
        }
    }

    /// Returns the findings as lines for the operator. Empty if there is none.
    pub fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if let Some((due, invoice_id)) = &self.oldest_due {
            lines.push(format!("oldest due date: {due} ({invoice_id})"));
        }
        let repeats = self.repeats.count();
        if repeats == 0 {
            return lines;
        }
        let subject = match repeats {
            1 => "1 invoice has".to_owned(),
            count => format!("{} invoices have", grouped(count)),
        };
        lines.push(format!(
            "possible duplicates of {}: {subject} the same customer, amount and due date as another",
            self.repeats
        ));
        lines.extend(self.groups.iter().map(|group| format!("  {group}")));
        let named: u64 = self.groups.iter().map(|group| group.count - 1).sum();
        if repeats > named {
            lines.push(format!("  and {} more", grouped(repeats - named)));
        }
        lines
    }
}

impl fmt::Display for DuplicateGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.invoice_ids.join(", "))?;
        let more = self.count - self.invoice_ids.len() as u64;
        if more > 0 {
            write!(f, " and {} more", grouped(more))?;
        }
        let money = Money::new(self.terms.amount_minor, self.terms.currency);
        let customer = customer_name(&self.terms.customer_id);
        write!(f, ": each {money} from customer {customer}")?;
        match self.terms.due {
            Some(due) => write!(f, ", due {due}"),
            None => write!(f, ", no due date"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each line is an invoice: id, customer, minor units, currency, and perhaps a due date.
    fn lines(invoices: &str) -> Vec<String> {
        let mut anomalies = Anomalies::default();
        for line in invoices.lines() {
            let cells: Vec<_> = line.split_whitespace().collect();
            let terms = InvoiceTerms {
                customer_id: cells[1].to_owned(),
                amount_minor: cells[2].parse().expect("a number"),
                currency: Currency::new(cells[3]).expect("a currency"),
                due: cells.get(4).map(|day| day.parse().expect("a date")),
            };
            anomalies.add(cells[0], terms);
        }
        anomalies.lines()
    }

    #[test]
    fn only_another_invoice_with_all_terms_equal_is_a_duplicate() {
        let invoices = "a ana 80 EUR 2026-12-01
            a ana 80 EUR 2026-12-01
            b ben 80 EUR 2026-12-01
            c ana 81 EUR 2026-12-01
            d ana 80 USD 2026-12-01
            e ana 80 EUR 2023-11-01
            f ana 80 EUR
            g ana 80 EUR 2026-12-01";
        let expected = [
            "oldest due date: 2023-11-01 (e)",
            "possible duplicates of 0.80 EUR: 1 invoice has the same customer, amount and due date as another",
            "  a, g: each 0.80 EUR from customer ana, due 2026-12-01",
        ];
        assert_eq!(lines(invoices), expected);
    }

    #[test]
    fn many_duplicates_are_all_counted_and_only_the_first_are_named() {
        let invoices: Vec<_> = (0..210)
            .map(|id| format!("{id} cus-{} 100 EUR", id % 30))
            .collect();
        let lines = lines(&invoices.join("\n"));
        assert!(lines[0].starts_with("possible duplicates of 180.00 EUR: 180 invoices have"));
        let first =
            "  0, 30, 60, 90, 120 and 2 more: each 1.00 EUR from customer cus-0, no due date";
        assert_eq!(lines[1], first);
        assert_eq!(lines[GROUPS_MAX + 1..], ["  and 60 more"]);
    }
}
