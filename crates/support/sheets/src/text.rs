//! Recognises what spreadsheets and accounting programs write into cells, and quotes cells in
//! messages.

use std::fmt::Display;

use billing_types::{Currency, CustomerId};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use unicode_normalization::UnicodeNormalization;

/// Characters of a wrong value in a message.
const SHOWN_CHARS_MAX: usize = 40;
/// Headings in one message.
const HEADINGS_SHOWN_MAX: usize = 30;
const TOTAL_LABELS: &str = "total totals subtotal grandtotal sum summe gesamt gesamtsumme \
    gesamtbetrag gesamtergebnis ergebnis zwischensumme endsumme insgesamt totaal totale";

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

/// Whether a cell is the label of a total: `TOTAL`, `Summe EUR:`, `Total for Acme`.
pub fn is_total(cell: &str) -> bool {
    let label = cell.trim_end_matches(':');
    let label = match label.split_once(' ') {
        Some((word, rest)) if rest.starts_with("for ") || Currency::new(rest).is_ok() => word,
        _ => label,
    };
    label.chars().all(|c| c.is_ascii_alphabetic() || c == ' ') && is_one_of(TOTAL_LABELS, label)
}

/// Whether the [`folded`] cell equals one of `words`, which are folded already and separated by
/// spaces.
pub fn is_one_of(words: &str, cell: &str) -> bool {
    let cell = folded(cell);
    !cell.is_empty() && words.split(' ').any(|word| word == cell)
}

/// Whether a spreadsheet has rounded the cell to scientific notation, such as `2.02612E+11`. `12E4`
/// does not count: it could be a hexadecimal id.
pub fn is_rounded(cell: &str) -> bool {
    let Some((mantissa, exponent)) = cell.split_once('+') else {
        return false;
    };
    is_digits(exponent)
        && match mantissa.as_bytes() {
            [b'1'..=b'9', b'E' | b'e'] => true,
            [b'1'..=b'9', b'.' | b',', rest @ .., b'E' | b'e'] => {
                rest.iter().all(u8::is_ascii_digit)
            }
            _ => false,
        }
}

pub fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Whether a formula failed in this cell, in English or German Excel.
pub fn is_formula_error(cell: &str) -> bool {
    const ERRORS: &str = "#N/A #REF! #VALUE! #NAME? #DIV/0! #NUM! #NV #BEZUG! #WERT! #ZAHL!";
    cell.starts_with('#') && ERRORS.split(' ').any(|error| error == cell)
}

/// Removes the marks with which exports keep a cell as text: `'-7` and `="007"`.
/// `invoice list` also writes the apostrophe after each semicolon inside a cell.
pub fn without_text_marks(cell: &str) -> String {
    if let Some(text) = cell
        .strip_prefix("=\"")
        .and_then(|rest| rest.strip_suffix('"'))
    {
        return text.to_owned();
    }
    let is_formula = |text: &&str| {
        text.trim_start_matches(|c: char| c.is_whitespace() || c == '\'' || c == '"')
            .starts_with(['=', '+', '-', '@'])
    };
    cell.split_inclusive(';')
        .map(|part| part.strip_prefix('\'').filter(is_formula).unwrap_or(part))
        .collect()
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

/// Quotes the first headings or sheet names for a message.
pub fn listed<'a>(headings: impl Iterator<Item = &'a String>) -> String {
    let mut headings = headings
        .filter(|heading| !heading.is_empty())
        .map(|heading| quoted(heading));
    let mut shown: Vec<_> = headings.by_ref().take(HEADINGS_SHOWN_MAX).collect();
    shown.extend(headings.next().map(|_| "...".to_owned()));
    shown.join(", ")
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
