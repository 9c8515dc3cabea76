//! Finds the comparisons of columns in the conditions that PostgreSQL and MySQL print in a plan.

use crate::database::Cells;

/// The value that a column must equal. A later variant is more likely to select few rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Term {
    /// A value in the statement's text, such as `'open'`.
    Constant,
    /// A column of another table, or the result of a subquery.
    Computed,
    /// A parameter, such as `:id`.
    Parameter,
}

/// A condition that a column equals a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Comparison {
    pub column: String,
    /// PostgreSQL converts the column to another type first.
    pub is_cast: bool,
    pub with: Term,
}

/// Returns the comparisons that each row of the table `alias` must pass to meet the conditions.
/// `parameters` are the statement's values, which a plan shows as constants.
pub fn comparisons(conditions: &[&str], alias: &str, parameters: &Cells) -> Vec<Comparison> {
    let mut found = Vec::new();
    for term in conditions.iter().flat_map(|condition| terms(condition)) {
        let [left, right] = split(term, " = ")[..] else {
            continue;
        };
        let (own, other) = match (column(left, alias), column(right, alias)) {
            (Some(own), None) => (own, right),
            (None, Some(own)) => (own, left),
            (Some(_), Some(_)) | (None, None) => continue,
        };
        let (column, is_cast) = own;
        found.push(Comparison {
            column,
            is_cast,
            with: operand(other, parameters),
        });
    }
    found
}

/// Whether an expression is one of the parameters, or has one as a string.
pub fn has_parameter(expression: &str, parameters: &Cells) -> bool {
    parameters
        .iter()
        .flatten()
        .any(|value| expression == value || expression.contains(&format!("'{value}'")))
}

fn operand(expression: &str, parameters: &Cells) -> Term {
    let start = expression.trim_start_matches(['(', '-']);
    if has_parameter(expression, parameters) {
        Term::Parameter
    } else if start.starts_with(|c: char| c == '\'' || c.is_ascii_digit()) {
        Term::Constant
    } else {
        Term::Computed
    }
}

/// Returns the parts of a condition that AND joins. Omits each part with an OR.
fn terms(condition: &str) -> Vec<&str> {
    let condition = without_parentheses(condition);
    if split(condition, " or ").len() > 1 {
        return Vec::new();
    }
    match &split(condition, " and ")[..] {
        [term] => vec![*term],
        parts => parts.iter().flat_map(|part| terms(part)).collect(),
    }
}

/// Returns the column of `alias` that the expression names, and whether it has a cast.
fn column(expression: &str, alias: &str) -> Option<(String, bool)> {
    let casts = split(without_parentheses(expression), "::");
    let path = split(without_parentheses(casts.first()?), ".");
    let [.., table, column] = path[..] else {
        return None;
    };
    (name(table)? == alias).then_some((name(column)?, casts.len() > 1))
}

/// Returns a name without its quotes, or `None` if the text is no name.
fn name(text: &str) -> Option<String> {
    for quote in ["\"", "`"] {
        if let Some(inner) = text.strip_prefix(quote) {
            return Some(inner.strip_suffix(quote)?.replace(&quote.repeat(2), quote));
        }
    }
    let is_plain = text.chars().all(|c| c.is_alphanumeric() || c == '_');
    is_plain.then(|| text.to_owned())
}

fn without_parentheses(text: &str) -> &str {
    let inner = text
        .strip_prefix('(')
        .and_then(|rest| rest.strip_suffix(')'));
    match inner {
        Some(inner) if top_level(text).len() == 1 => without_parentheses(inner),
        Some(_) | None => text,
    }
}

/// Splits at each `separator` outside quotes and parentheses, in upper or lower case.
fn split<'a>(text: &'a str, separator: &str) -> Vec<&'a str> {
    let mut parts = Vec::new();
    let mut start = 0;
    for at in top_level(text) {
        let next = text.get(at..at + separator.len());
        if at >= start && next.is_some_and(|next| next.eq_ignore_ascii_case(separator)) {
            parts.push(&text[start..at]);
            start = at + separator.len();
        }
    }
    parts.push(&text[start..]);
    parts
}

/// Returns the positions of the characters before which all quotes and parentheses are closed.
fn top_level(text: &str) -> Vec<usize> {
    let mut positions = Vec::new();
    let mut depth = 0_usize;
    let mut quote = None;
    for (at, character) in text.char_indices() {
        if depth == 0 && quote.is_none() {
            positions.push(at);
        }
        match (quote, character) {
            (Some(open), _) if open == character => quote = None,
            (None, '\'' | '"' | '`') => quote = Some(character),
            (None, '(') => depth += 1,
            (None, ')') => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    positions
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_column_that_must_equal_a_value_counts() {
        for (condition, expected) in [
            ("(p.invoice_id = $0)", "invoice_id Computed"),
            ("(i.id = p.\"Invoice Id\")", "Invoice Id Computed"),
            ("((p.number)::text = '7'::text)", "(number) Parameter"),
            (
                "((`shop`.`p`.`kind` = 'a and b') and (`shop`.`p`.`bill` = 7))",
                "kind Constant, bill Parameter",
            ),
            ("p.bill = '7' and (p.a = 1 or p.b = 2)", "bill Parameter"),
            ("p.bill = '7' or p.bill is null", ""),
            ("(lower(p.number) = '7'::text)", ""),
            ("(p.paid = p.total)", ""),
            ("(q.bill = 7)", ""),
        ] {
            let found: Vec<_> = comparisons(&[condition], "p", &vec![Some("7".to_owned())])
                .into_iter()
                .map(|found| {
                    if found.is_cast {
                        format!("({}) {:?}", found.column, found.with)
                    } else {
                        format!("{} {:?}", found.column, found.with)
                    }
                })
                .collect();
            assert_eq!(found.join(", "), expected, "{condition}");
        }
    }
}
