//! Makes the id of an instalment from the values of several metadata keys, as in `inv-7~part-1`.
//! The first value names the *whole invoice*, and the others follow in the order of their keys'
//! names. Ledgers store these ids, so the form must never change.

use billing_types::{InvoiceId, OutOfBounds};

/// Needs no quoting in a URL or a shell, and separates no list of invoices.
const SEPARATOR: char = '~';
/// Each of these is written as `%` and its hexadecimal code. So different values give different
/// ids, and no id has a character at which `id_list.rs` splits.
const ESCAPED: [char; 8] = ['%', SEPARATOR, ' ', ',', ';', '|', '+', '&'];

/// Returns the id of an instalment of the invoice `whole`. Fails if that is too long or has an
/// invisible character.
pub(crate) fn instalment_id(whole: &str, values: &[&str]) -> Result<InvoiceId, OutOfBounds> {
    let mut id = escape(whole);
    for value in values {
        id.push(SEPARATOR);
        id.push_str(&escape(value));
    }
    InvoiceId::new(&id)
}

/// Returns the first value of an instalment's id. None: the text does not have that form.
pub(crate) fn whole_invoice(id: &str) -> Option<String> {
    let (escaped, _) = id.split_once(SEPARATOR)?;
    let unescape = |text: String, letter: &char| text.replace(&code(*letter), &letter.to_string());
    Some(ESCAPED.iter().rev().fold(escaped.to_owned(), unescape))
}

/// Returns how many keys have made this id.
pub(crate) fn key_count(id: &InvoiceId) -> usize {
    id.as_str().split(SEPARATOR).count()
}

fn escape(value: &str) -> String {
    let replace = |text: String, letter: &char| text.replace(*letter, &code(*letter));
    ESCAPED
        .iter()
        .fold(InvoiceId::respell(value.trim()), replace)
}

fn code(letter: char) -> String {
    format!("%{:02X}", u32::from(letter))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::id_list::listed_ids;

    #[test]
    fn different_values_give_different_ids_that_are_no_lists() -> Result<(), OutOfBounds> {
        let values = [
            "a", "a~b", "b~a", "a%7Eb", "%", "%25", "a,b", "a b", "a and b", "a;b|c", "a+b&c", "é",
        ];
        let mut ids = BTreeSet::new();
        for whole in values {
            for value in values {
                let id = instalment_id(whole, &[value])?;
                assert_eq!(whole_invoice(id.as_str()).as_deref(), Some(whole));
                assert_eq!(listed_ids(id.as_str()), [], "{id}");
                assert!(ids.insert(id));
            }
        }
        assert_eq!(instalment_id("RE 7", &["1", "x"])?.as_str(), "RE%207~1~x");
        Ok(())
    }
}
