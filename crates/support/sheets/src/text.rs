//! Recognises what spreadsheets and accounting programs write into cells.

use billing_explain::typed::{folded, is_digits, quoted};
use billing_types::Currency;

/// Headings in one message.
const HEADINGS_SHOWN_MAX: usize = 30;
const TOTAL_LABELS: &str = "total totals subtotal grandtotal sum summe gesamt gesamtsumme \
    gesamtbetrag gesamtergebnis ergebnis zwischensumme endsumme insgesamt totaal totale";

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

/// Quotes the first headings or sheet names for a message.
pub fn listed<'a>(headings: impl Iterator<Item = &'a String>) -> String {
    let mut headings = headings
        .filter(|heading| !heading.is_empty())
        .map(|heading| quoted(heading));
    let mut shown: Vec<_> = headings.by_ref().take(HEADINGS_SHOWN_MAX).collect();
    shown.extend(headings.next().map(|_| "...".to_owned()));
    shown.join(", ")
}
