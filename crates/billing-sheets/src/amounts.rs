//! Reads amounts as spreadsheets write them: `1.234,50 €`, `$1,234.50`. Never rounds.

use billing_core::{Currency, Money};

use crate::text::{is_digits, quoted, unanimous, wrong};

/// Characters between thousands that are never a decimal mark.
const GROUP_MARKS: [char; 5] = [' ', '\u{a0}', '\u{202f}', '\'', '’'];
const MARKS: [DecimalMark; 2] = [DecimalMark::Point, DecimalMark::Comma];
/// Currency signs, and the currencies that use them.
const SIGNS: [(&str, &str); 11] = [
    ("€", "EUR"),
    ("$", "USD CAD AUD NZD SGD HKD TWD MXN ARS CLP COP"),
    ("US$", "USD"),
    ("R$", "BRL"),
    ("£", "GBP"),
    ("¥", "JPY CNY"),
    ("₹", "INR"),
    ("Fr.", "CHF"),
    ("kr", "DKK ISK NOK SEK"),
    ("zł", "PLN"),
    ("Kč", "CZK"),
];

/// The character before the fraction of an amount.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecimalMark {
    Point,
    Comma,
}

impl DecimalMark {
    /// The mark that some of these amounts prove, and none contradicts.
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

    /// Whether other rows can prove this mark for an amount. They cannot make `1.500` a fraction in
    /// a currency without three decimal places, or thousands in a currency with them.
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

/// The number in a cell in thousandths, read with each decimal mark.
pub(crate) fn thousandths(text: &str) -> [Option<u64>; 2] {
    MARKS.map(|mark| {
        let (whole, fraction) = mark.split(split_affixes(text)?.1)?;
        format!("{whole}{fraction:0<3}")
            .parse()
            .ok()
            .filter(|_| fraction.len() <= 3)
    })
}

/// Whether two cells can be one amount that was split at its comma.
pub(crate) fn is_split_amount(first: &str, second: &str) -> bool {
    let Some(("", _, unit)) = split_affixes(second) else {
        return false;
    };
    let is_sign = SIGNS.iter().any(|(sign, _)| *sign == unit);
    (unit.is_empty() || is_sign || Currency::new(unit).is_ok())
        && !first.contains(',')
        && !second.contains(',')
        && thousandths(&format!("{first},{second}")) != [None; 2]
}

/// Reads an amount in major units and returns minor units. Without `mark`, an amount with two
/// readings is an error.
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
        let is_sign = SIGNS
            .iter()
            .any(|(sign, codes)| *sign == affix && codes.contains(code));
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
