//! Reads amounts as spreadsheets write them: `1.234,50 €`, `$1,234.50`. Never rounds.

use billing_types::{Currency, Money};

use super::{
    currencies::{codes_of_sign, of_code_or_sign},
    text::{is_digits, quoted, unanimous, wrong},
};

/// Characters between thousands that are never a decimal mark.
const GROUP_MARKS: [char; 5] = [' ', '\u{a0}', '\u{202f}', '\'', '’'];
const MARKS: [DecimalMark; 2] = [DecimalMark::Point, DecimalMark::Comma];

/// The character before the fraction of an amount.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecimalMark {
    Point,
    Comma,
}

impl DecimalMark {
    /// Infers the decimal mark of a column from its amounts. Returns the mark that some amounts
    /// require, if no other amount contradicts it.
    pub fn proved_by<'a>(amounts: impl Iterator<Item = &'a str>) -> Option<DecimalMark> {
        unanimous(amounts.filter_map(|text| {
            let (_, number, _) = split_affixes(text)?;
            match (Self::Point.split(number), Self::Comma.split(number)) {
                (Some(_), None) => Some(Self::Point),
                (None, Some(_)) => Some(Self::Comma),
                (Some(_), Some(_)) | (None, None) => None,
            }
        }))
    }

    /// Whether `text` may be read with this mark, which other rows suggest. Always true unless both
    /// marks can read it. `1.500` must be a fraction in a currency with three decimal places, and
    /// thousands in any other.
    pub fn is_plausible(self, text: &str, currency: Currency) -> bool {
        let (_, number, _) = split_affixes(text).unwrap_or_default();
        let has_fraction = number.contains(if self == Self::Point { '.' } else { ',' });
        let has_two_readings = MARKS.iter().all(|mark| mark.split(number).is_some());
        !has_two_readings || has_fraction == (currency.decimals() == 3)
    }

    /// The digits before and after this mark. None: the number is not written with this mark.
    fn split(self, number: &str) -> Option<(String, &str)> {
        let (mark, thousands) = match self {
            Self::Point => ('.', ','),
            Self::Comma => (',', '.'),
        };
        let (whole, fraction) = number.split_once(mark).unwrap_or((number, "0"));
        let groups: Vec<_> = whole
            .split(|c| c == thousands || GROUP_MARKS.contains(&c))
            .collect();
        let well_grouped = match &groups[..] {
            // India writes 1,23,456.
            [first, middle @ .., last] => {
                first.len() <= 3
                    && !first.starts_with('0')
                    && middle.iter().all(|group| matches!(group.len(), 2 | 3))
                    && last.len() == 3
            }
            [] | [_] => true,
        };
        (well_grouped && is_digits(fraction) && groups.iter().all(|group| is_digits(group)))
            .then(|| (groups.concat(), fraction.trim_end_matches('0')))
    }
}

/// The text before the first digit, the number, and the text after the last digit.
fn split_affixes(text: &str) -> Option<(&str, &str, &str)> {
    let start = text.find(|c: char| c.is_ascii_digit())?;
    let end = text.rfind(|c: char| c.is_ascii_digit())? + 1;
    Some((text[..start].trim(), &text[start..end], text[end..].trim()))
}

/// Returns the number in a cell in thousandths, read with a decimal point and with a decimal comma.
/// `None` for a reading that is invalid or has more than three places.
pub fn thousandths(text: &str) -> [Option<u64>; 2] {
    MARKS.map(|mark| {
        let (whole, fraction) = mark.split(split_affixes(text)?.1)?;
        format!("{whole}{fraction:0<3}")
            .parse()
            .ok()
            .filter(|_| fraction.len() <= 3)
    })
}

/// Returns the currencies that the code or sign in an amount may stand for: one for `5,00 €` and
/// `-USD 5`, several for `$5`, and none for `5`.
pub fn amount_currencies(text: &str) -> Vec<Currency> {
    let (before, _, after) = split_affixes(text).unwrap_or_default();
    [before, after]
        .into_iter()
        .map(|affix| of_code_or_sign(affix.trim_matches([' ', ',', '-', '−', '(', ')'])))
        .find(|currencies| !currencies.is_empty())
        .unwrap_or_default()
}

/// Whether two cells can be one amount that was split at its comma.
pub fn is_split_amount(first: &str, second: &str) -> bool {
    let Some(("", _, unit)) = split_affixes(second) else {
        return false;
    };
    (unit.is_empty() || !of_code_or_sign(unit).is_empty())
        && !first.is_empty()
        && !first.contains(',')
        && !second.contains(',')
        && thousandths(&format!("{first},{second}")) != [None; 2]
}

/// Reads an amount in major units and returns minor units. Without `mark`, an amount with two
/// readings is an error. So is a negative amount, a sign or code of another currency, and more
/// decimal places than the currency has.
pub fn decimal_amount(
    text: &str,
    currency: Currency,
    mark: Option<DecimalMark>,
) -> Result<u64, String> {
    let fault = |fault: &str| format!("amount {} {fault}", quoted(text));
    let malformed = || {
        let example = match mark {
            Some(DecimalMark::Point) => "1,234.50 in this file",
            Some(DecimalMark::Comma) => "1.234,50 in this file",
            None => "1,234.50 or 1.234,50",
        };
        wrong(text, &format!("amount must be a number like {example}"))
    };
    let (before, number, after) = split_affixes(text).ok_or_else(malformed)?;
    // German prices write 12,- for 12,00.
    for affix in [before, after.trim_start_matches(",-").trim()] {
        if affix.contains(['-', '−', '(']) {
            return Err(fault("is negative; billingd cannot charge a credit"));
        }
        let code = currency.as_str();
        let is_sign = codes_of_sign(affix).is_some_and(|codes| codes.contains(code));
        if !(affix.is_empty() || is_sign || affix.eq_ignore_ascii_case(code)) {
            return Err(fault(&format!(
                "has {}, which does not stand for {code}",
                quoted(affix)
            )));
        }
    }
    let read = |tried: DecimalMark| {
        tried
            .split(number)
            .filter(|_| mark.is_none_or(|mark| mark == tried))
    };
    let (whole, fraction) = match (read(DecimalMark::Point), read(DecimalMark::Comma)) {
        (Some(point), Some(comma)) if point != comma => {
            let [point, comma] = [point, comma].map(|(whole, fraction)| match fraction {
                "" => whole,
                fraction => format!("{whole}.{fraction}"),
            });
            return Err(fault(&format!(
                "is {point} {currency} with --amounts decimal-point, or {comma} {currency} with --amounts decimal-comma"
            )));
        }
        (point, comma) => point.or(comma).ok_or_else(malformed)?,
    };
    let places = currency.decimals() as usize;
    if fraction.len() > places {
        let unit = Money::new(1, currency);
        return Err(fault(&format!(
            "is not a multiple of {unit}; round it in the spreadsheet"
        )));
    }
    format!("{whole}{fraction:0<places$}")
        .parse()
        .map_err(|_| fault("is too large"))
}

/// Reads an amount that an operator has typed, such as `40.00`, `40,00` or `40 EUR`, and returns
/// minor units. A bare `4000` is refused, because other flags and files mean minor units by it. A
/// currency without decimal places allows it. Also refuses zero. A number with two readings is read
/// with a decimal point, and is refused unless that fits the currency: `1,500` is 1500 EUR, and
/// `1.500` in EUR is refused.
pub fn typed_amount(text: &str, currency: Currency) -> Result<u64, String> {
    let text = text.trim();
    if let (Ok(number @ 1..), 1..) = (text.parse::<u64>(), currency.decimals()) {
        let major = u128::from(number) * 10_u128.pow(currency.decimals());
        let [major, minor] = [major, number.into()].map(|sum| Money::from_sum(sum, currency));
        return Err(format!(
            "amount {text} could be {major} or {minor}: write it with its decimal places"
        ));
    }
    let (_, number, _) = split_affixes(text).unwrap_or_default();
    let readings = MARKS.map(|mark| mark.split(number));
    let mark = match readings {
        // Amounts are printed with a decimal point, and an operator copies them.
        [Some(point), Some(comma)] if point != comma => {
            if !DecimalMark::Point.is_plausible(text, currency) {
                return Err(format!(
                    "amount {} has two readings: leave out the mark between thousands",
                    quoted(text)
                ));
            }
            Some(DecimalMark::Point)
        }
        _ => None,
    };
    match decimal_amount(text, currency, mark)? {
        0 => Err("amount must be above zero".to_owned()),
        minor => Ok(minor),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_typed_amount_has_one_reading() {
        for (text, code, expected) in [
            ("40.00", "EUR", Ok(4_000)),
            ("40,5", "EUR", Ok(4_050)),
            ("40 EUR", "EUR", Ok(4_000)),
            ("1.234,50 €", "EUR", Ok(123_450)),
            ("1,234.50 EUR", "EUR", Ok(123_450)),
            ("4000", "JPY", Ok(4_000)),
            ("4,000 JPY", "JPY", Ok(4_000)),
            ("1.234", "KWD", Ok(1_234)),
            ("4000", "EUR", Err("could be 4,000.00 EUR or 40.00 EUR")),
            ("50000000000", "EUR", Err("could be")),
            ("1.500", "EUR", Err("two readings")),
            ("1,500", "KWD", Err("two readings")),
            ("40 USD", "EUR", Err("does not stand for EUR")),
            ("0.001", "EUR", Err("not a multiple")),
            ("-4.00", "EUR", Err("negative")),
            ("0.00", "EUR", Err("above zero")),
            ("0", "EUR", Err("above zero")),
        ] {
            let read = typed_amount(text, Currency::new(code).expect("a currency"));
            match (read, expected) {
                (Err(error), Err(words)) => assert!(error.contains(words), "{error}"),
                (read, expected) => assert_eq!(read.ok(), expected.ok(), "{text}"),
            }
        }
    }
}
