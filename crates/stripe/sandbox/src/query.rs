//! Reads the part of Stripe's search language that matches strings exactly. See
//! <https://docs.stripe.com/search>.

use serde_json::Value;

use crate::error::ApiError;
use crate::limits::CLAUSES_MAX;

/// A search. Stripe joins all clauses by AND or all by OR, and has no parentheses.
pub struct Query {
    /// Each field with its wanted value.
    pub clauses: Vec<(String, String)>,
    /// The clauses are joined by OR.
    pub any: bool,
}

impl Query {
    /// Parses clauses such as `status:'succeeded'`, on `customer`, `status` or a metadata key.
    /// Refuses other fields, a mix of AND and OR, and more than `CLAUSES_MAX` clauses.
    pub fn parse(text: &str) -> Result<Query, ApiError> {
        let invalid = |why: String| ApiError::invalid_value("query", why);
        let mut clauses = Vec::new();
        let mut any = None;
        let mut rest = text.trim();
        loop {
            let read = first_clause(rest);
            let (clause, after) = read.ok_or_else(|| invalid(format!("Not understood: {rest}")))?;
            clauses.push(clause);
            if after.is_empty() {
                let any = any == Some(true);
                return Ok(Query { clauses, any });
            }
            if clauses.len() == CLAUSES_MAX {
                return Err(invalid(format!(
                    "A query has at most {CLAUSES_MAX} clauses."
                )));
            }
            // A space alone means AND.
            let (is_or, next) = match after.trim_start().split_once(' ') {
                Some((word, next)) if word.eq_ignore_ascii_case("OR") => (true, next),
                Some((word, next)) if word.eq_ignore_ascii_case("AND") => (false, next),
                Some(_) | None => (false, after),
            };
            if any.replace(is_or) == Some(!is_or) {
                return Err(invalid("A query cannot have both AND and OR.".to_owned()));
            }
            rest = next.trim_start();
        }
    }

    pub fn matches(&self, object: &Value) -> bool {
        let holds = |(field, wanted): &(String, String)| match metadata_key(field) {
            Some(key) => object["metadata"][key] == *wanted,
            None => object[field] == *wanted,
        };
        if self.any {
            self.clauses.iter().any(holds)
        } else {
            self.clauses.iter().all(holds)
        }
    }
}

/// Reads `field:"value"`, and returns the text after it. A backslash escapes the next character.
fn first_clause(text: &str) -> Option<((String, String), &str)> {
    let (field, quoted) = text.split_once(':')?;
    let known = matches!(field, "customer" | "status") || metadata_key(field).is_some();
    let mut letters = quoted.trim_start().chars();
    let quote = letters
        .next()
        .filter(|quote| known && matches!(quote, '\'' | '"'))?;
    let mut value = String::new();
    loop {
        match letters.next()? {
            '\\' => value.push(letters.next()?),
            letter if letter == quote => break,
            letter => value.push(letter),
        }
    }
    let after = letters.as_str();
    (after.is_empty() || after.starts_with(' ')).then(|| ((field.to_owned(), value), after))
}

/// The key in `metadata['key']` or `metadata["key"]`.
pub fn metadata_key(field: &str) -> Option<&str> {
    field
        .strip_prefix("metadata[")?
        .strip_suffix(']')
        .map(|key| key.trim_matches(['\'', '"']))
}
