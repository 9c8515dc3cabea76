//! Recognises what spreadsheets and accounting programs write into cells, and quotes cells in
//! messages.

use std::fmt::Display;

use billing_core::{Currency, CustomerId};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use unicode_normalization::UnicodeNormalization;

/// Characters of a wrong value in a message.
const SHOWN_CHARS_MAX: usize = 40;
/// Headings in one message.
const HEADINGS_SHOWN_MAX: usize = 30;
const TOTAL_LABELS: &str = "total totals subtotal grandtotal sum summe gesamt gesamtsumme \
    gesamtbetrag gesamtergebnis ergebnis zwischensumme endsumme insgesamt totaal totale";

/// `amount_minor must be 1..=10^12, not "0"`.
pub fn wrong(value: &str, bound: &impl Display) -> String {
    format!("{bound}, not {}", quoted(value))
}

/// Shortens a cell and escapes its control characters.
pub fn quoted(value: &str) -> String {
    match value.char_indices().nth(SHOWN_CHARS_MAX) {
        Some((end, _)) => format!("{:?}...", &value[..end]),
        None => format!("{value:?}"),
    }
}

/// Removes letter case, accents, spaces and punctuation: `Fällig am:` becomes `falligam`.
pub fn folded(text: &str) -> String {
    let kept = text.nfkd().filter(|c| c.is_alphanumeric() || *c == '#');
    kept.flat_map(char::to_lowercase).collect()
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

/// Whether a cell is one of the [`folded`] words, which are separated by spaces.
pub fn is_one_of(words: &str, cell: &str) -> bool {
    let cell = folded(cell);
    !cell.is_empty() && words.split(' ').any(|word| word == cell)
}

/// Whether a cell looks like `2.02612E+11`. `12E4` does not: it could be a hexadecimal id.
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
/// (`Acme%20Ltd`), so that two customers with similar names never share a payment method.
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
