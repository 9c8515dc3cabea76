//! Compares names, turns them into ids, and quotes a wrong value in a message.

use std::fmt::Display;

use billing_types::CustomerId;
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use unicode_normalization::UnicodeNormalization;

/// Characters of a wrong value in a message.
const SHOWN_CHARS_MAX: usize = 40;

/// Returns the message for a value that breaks `bound`, such as
/// `amount_minor must be 1..=1000000000000, not "0"`.
pub fn wrong(value: &str, bound: &impl Display) -> String {
    format!("{bound}, not {}", quoted(value))
}

/// Quotes a cell for a message. Cuts it after `SHOWN_CHARS_MAX` characters, and escapes its control
/// characters.
pub fn quoted(value: &str) -> String {
    match value.char_indices().nth(SHOWN_CHARS_MAX) {
        Some((end, _)) => format!("{:?}...", &value[..end]),
        None => format!("{value:?}"),
    }
}

/// Removes letter case, accents, spaces and punctuation except `#`: `Fällig am:` becomes
/// `falligam`.
pub fn folded(text: &str) -> String {
    // A search folds every id of the ledger, and normalization would take most of its time.
    if text.is_ascii() {
        let mut folded = text.to_ascii_lowercase();
        folded.retain(|c| c.is_ascii_alphanumeric() || c == '#');
        return folded;
    }
    text.nfkd()
        .filter(|c| c.is_alphanumeric() || *c == '#')
        .flat_map(char::to_lowercase)
        .collect()
}

/// Whether `text` is one or more ASCII digits.
pub fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// The id for a customer's id or name. A valid id stays as it is. A name is percent-encoded
/// (`Acme%20Ltd`), so that two customers with similar names never share a payment method. Fails for
/// control characters, and if the result is not a valid id.
pub fn customer_id(name: &str) -> Result<CustomerId, String> {
    const ENCODED: &AsciiSet = &CONTROLS.add(b' ').add(b'%');
    CustomerId::new(name).or_else(|bound| {
        if name.contains(char::is_control) {
            return Err(wrong(name, &bound));
        }
        let composed: String = name.nfc().collect();
        let id = utf8_percent_encode(&composed, ENCODED).to_string();
        CustomerId::new(&id).map_err(|bound| wrong(&id, &bound))
    })
}

/// The name for which [`customer_id`] gives this id. Any other id stays as it is.
pub fn customer_name(id: &str) -> String {
    let name = percent_decode_str(id).decode_utf8().ok();
    // Files and the search drop spaces around a name, and a reader would not see them.
    let gives_id = |name: &str| customer_id(name.trim()).is_ok_and(|back| back.as_str() == id);
    name.filter(|name| gives_id(name))
        .map_or_else(|| id.to_owned(), String::from)
}

/// The value that all items have. None: they differ, or there are none.
pub fn unanimous<T: PartialEq>(mut items: impl Iterator<Item = T>) -> Option<T> {
    items
        .next()
        .filter(|first| items.all(|item| item == *first))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_encoded_name_is_decoded() {
        for name in ["Müller & Söhne", "100% Bio", "cus-7"] {
            let id = customer_id(name).expect("an id");
            assert_eq!(customer_name(id.as_str()), name);
        }
        // Decoded, these would look like the ids of other customers.
        for id in ["%41na", "50%25", "M%c3%bcller", "%FF", "a%0Ab", "ana%20"] {
            assert_eq!(customer_name(id), id);
        }
    }
}
