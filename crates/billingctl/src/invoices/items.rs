//! Makes one invoice of all lines with the same id, or says why they are not one.

use billing_proto::v1;
use billing_types::{AmountMinor, Currency};
use serde::{Deserialize, Serialize};

/// What all lines of an invoice must agree on.
#[derive(Clone, Serialize, Deserialize)]
pub struct Terms {
    pub customer_id: String,
    pub currency: Currency,
    /// Seconds and nanoseconds.
    pub due_at: Option<(i64, i32)>,
    pub priority: i32,
    /// What another column says that the items add up to.
    pub invoice_amount: Option<i64>,
    /// The amount may have payments deducted. One such line decides for the invoice.
    pub is_open_amount: bool,
}

impl Terms {
    fn difference(&self, other: &Terms) -> Option<&'static str> {
        let fields = [
            (self.customer_id != other.customer_id, "customer"),
            (self.currency != other.currency, "currency"),
            (self.due_at != other.due_at, "due date"),
            (self.priority != other.priority, "priority"),
            (self.invoice_amount != other.invoice_amount, "total"),
        ];
        fields
            .into_iter()
            .find_map(|(differs, name)| differs.then_some(name))
    }
}

/// Formats minor units with their currency, and with a minus sign if they are negative.
pub fn signed_money(minor: i64, currency: Currency) -> String {
    billing_explain::movements::signed_money(minor.into(), currency.as_str())
}

/// What the amounts of several lines with one id mean.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Rule {
    /// The operator must say.
    Ask,
    /// In billingd's own format a line is a whole invoice, so an equal line is a copy.
    Copies,
    /// Each line repeats the amount of the invoice.
    Once,
    /// Each line has the amount of one item. `even_if_equal`: equal amounts cannot be a repeated
    /// total.
    Sum { even_if_equal: bool },
}

/// The lines of one invoice that owe something. Amounts are in minor units.
pub struct Items {
    pub first_line: u64,
    terms: Terms,
    first_amount: i64,
    sum: i64,
    count: u64,
    pub amounts_differ: bool,
    /// The first line with other terms, and what differs.
    conflict: Option<(u64, &'static str)>,
}

impl Items {
    pub fn new(line: u64, terms: Terms, amount: i64) -> Items {
        Items {
            first_line: line,
            terms,
            first_amount: amount,
            sum: amount,
            count: 1,
            amounts_differ: false,
            conflict: None,
        }
    }

    pub fn customer_id(&self) -> &str {
        &self.terms.customer_id
    }

    pub fn is_open_amount(&self) -> bool {
        self.terms.is_open_amount
    }

    /// Adds a further line of the invoice. Notes the first line whose terms differ, which
    /// [`Items::invoice`] then refuses.
    pub fn add(&mut self, line: u64, terms: &Terms, amount: i64) {
        self.conflict = self
            .conflict
            .or(self.terms.difference(terms).map(|name| (line, name)));
        self.terms.is_open_amount |= terms.is_open_amount;
        self.amounts_differ |= amount != self.first_amount;
        self.sum = self.sum.saturating_add(amount);
        self.count += 1;
    }

    /// Combines the items into one invoice, or returns `None` if they add up to zero. The error is
    /// the rest of a sentence that begins with "invoice ID". It says that the lines disagree, that
    /// `rule` does not decide their amount, or that the amount is out of bounds.
    pub fn invoice(&self, invoice_id: &str, rule: Rule) -> Result<Option<v1::Invoice>, String> {
        let terms = &self.terms;
        let money = |minor| signed_money(minor, terms.currency);
        if let Some((line, name)) = self.conflict {
            return Err(format!(
                "has another {name} in line {line} than in line {}",
                self.first_line
            ));
        }
        let amount = self.amount(rule)?;
        if let Some(stated) = terms.invoice_amount.filter(|stated| *stated != amount) {
            return Err(format!(
                "has items of {}, but a total or open amount of {}: name that column as amount in --columns, with --items once",
                money(amount),
                money(stated)
            ));
        }
        if amount == 0 {
            return Ok(None);
        }
        AmountMinor::new(amount.try_into().unwrap_or(0))
            .map_err(|bound| format!("adds up to {}; {bound}", money(amount)))?;
        Ok(Some(v1::Invoice {
            invoice_id: invoice_id.to_owned(),
            customer_id: terms.customer_id.clone(),
            amount_minor: amount,
            currency: terms.currency.into(),
            due_at: terms
                .due_at
                .map(|(seconds, nanos)| prost_types::Timestamp { seconds, nanos }),
            priority: terms.priority,
        }))
    }

    fn amount(&self, rule: Rule) -> Result<i64, String> {
        let count = self.count;
        if count == 1 {
            return Ok(self.sum);
        }
        let [each, sum] =
            [self.first_amount, self.sum].map(|minor| signed_money(minor, self.terms.currency));
        match (rule, self.amounts_differ) {
            (
                Rule::Sum {
                    even_if_equal: false,
                },
                false,
            ) if self.terms.invoice_amount.is_none() => Err(format!(
                "has {each} in each of {count} lines, which may be its total: pass --items once, or rename the column to \"Line total\" for {sum}"
            )),
            (Rule::Sum { .. }, _) => Ok(self.sum),
            (Rule::Once | Rule::Copies, false) => Ok(self.first_amount),
            (Rule::Once, true) => Err(format!("has {count} lines that differ in its amount")),
            (Rule::Ask | Rule::Copies, true) => Err(format!(
                "has {count} lines with different amounts: keep one, or pass --items sum for {sum}"
            )),
            (Rule::Ask, false) => Err(format!(
                "has {count} lines: it is {sum} with --items sum, or {each} with --items once"
            )),
        }
    }
}
