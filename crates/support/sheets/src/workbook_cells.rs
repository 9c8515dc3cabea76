//! Writes the value of a workbook's cell as text. Never rounds an amount to the places that the
//! cell displays.

use calamine::{DataRef, NumberFormat};

/// Spreadsheets keep 15 digits of a number.
const EXACT_BELOW: f64 = 1e15;
/// Formats with lower ids are built in, and show the currency of the viewer's computer.
const CUSTOM_FORMAT_ID_MIN: u32 = 164;
const CURRENCY_SIGNS: [&str; 6] = ["€", "£", "¥", "₹", "R$", "$"];

/// Returns the cell's value as text, or `None` if it has no value. A date becomes `2026-12-31`,
/// with its time if it has one. A number gets the leading zeros, fixed text or currency sign of a
/// custom `format`. Every error becomes `#VALUE!`.
pub fn cell_text(value: &DataRef, format: Option<&NumberFormat>) -> Option<String> {
    let custom = format.filter(|format| format.format_id >= Some(CUSTOM_FORMAT_ID_MIN));
    Some(match value {
        DataRef::Empty => return None,
        DataRef::String(text) | DataRef::DateTimeIso(text) | DataRef::DurationIso(text) => {
            text.clone()
        }
        DataRef::SharedString(text) => (*text).to_owned(),
        DataRef::Bool(value) => value.to_string(),
        DataRef::Int(number) => number.to_string(),
        DataRef::Float(number) => {
            number_text(*number, custom.map_or("", |format| &format.format_code))
        }
        // A formula that refers to an empty date gives 0.
        DataRef::DateTime(time) if time.as_f64() == 0.0 => "0".to_owned(),
        DataRef::DateTime(time) => match time.to_ymd_hms_milli() {
            (year, month, day, 0, 0, 0, _) => format!("{year}-{month:02}-{day:02}"),
            (year, month, day, hour, minute, second, _) => {
                format!("{year}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}")
            }
        },
        // The table knows this error. It would take a newer one, such as #SPILL!, for an id.
        DataRef::Error(_) => "#VALUE!".to_owned(),
    })
}

fn number_text(number: f64, format: &str) -> String {
    if number.abs() >= EXACT_BELOW {
        return format!("{number:E}").replace('E', "E+");
    }
    // Removes the error of binary arithmetic: 1000.1 - 1000 is stored as 0.10000000000002274.
    let whole_digits = format!("{:.0}", number.abs()).len();
    let places = 15_usize.saturating_sub(whole_digits).min(8);
    let number = format!("{number:.places$}").parse().unwrap_or(number);
    let text = if number == 0.0 {
        "0".to_owned()
    } else {
        number.to_string()
    };
    if let Some(id) = formatted_id(&text, format) {
        return id;
    }
    // In `[$€-407]`, the dollar sign only introduces the currency.
    let format = format.replace("[$", "");
    let sign = CURRENCY_SIGNS
        .into_iter()
        .find(|sign| format.contains(sign));
    text + sign.unwrap_or_default()
}

/// Applies a format such as `00000` or `"INV-"0000`, so that an id is the same as in a CSV file of
/// the sheet. None: the number or the format is of another kind.
fn formatted_id(number: &str, format: &str) -> Option<String> {
    let number: u64 = number.parse().ok()?;
    // The text before each digit, and after the last one.
    let mut literals = vec![String::new()];
    let mut format = format.chars();
    while let Some(c) = format.next() {
        match c {
            '0' => literals.push(String::new()),
            '"' => literals
                .last_mut()?
                .extend(format.by_ref().take_while(|c| *c != '"')),
            '\\' => literals.last_mut()?.extend(format.next()),
            '-' => literals.last_mut()?.push(c),
            _ => return None,
        }
    }
    let (prefix, rest) = literals
        .split_first()
        .filter(|(_, rest)| !rest.is_empty())?;
    let digits = format!("{number:0width$}", width = rest.len());
    let (surplus, digits) = digits.split_at(digits.len() - rest.len());
    let mut id = format!("{prefix}{surplus}");
    for (digit, literal) in digits.chars().zip(rest) {
        id.push(digit);
        id.push_str(literal);
    }
    Some(id)
}

/// Whether `text` is a number with a fraction as [`cell_text`] writes it, such as `12.5` or
/// `12.5€`. Its decimal mark is a point in every language.
pub fn is_workbook_number(text: &str) -> bool {
    let number = CURRENCY_SIGNS
        .iter()
        .find_map(|sign| text.strip_suffix(sign))
        .unwrap_or(text);
    number.contains('.')
        && number
            .parse::<f64>()
            .is_ok_and(|parsed| parsed.to_string() == number)
}
