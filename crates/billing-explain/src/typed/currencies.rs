//! Reads a currency as exports write it: `EUR`, `€`, `Euro` or `United States Dollar - USD`.

use billing_types::Currency;

use super::text::folded;

/// Currency signs, and the currencies that use them.
const SIGNS: [(&str, &str); 24] = [
    ("€", "EUR"),
    ("$", "USD CAD AUD NZD SGD HKD TWD MXN ARS CLP COP"),
    ("US$", "USD"),
    ("A$", "AUD"),
    ("AU$", "AUD"),
    ("C$", "CAD NIO"),
    ("CA$", "CAD"),
    ("HK$", "HKD"),
    ("MX$", "MXN"),
    ("NZ$", "NZD"),
    ("R$", "BRL"),
    ("S$", "SGD"),
    ("£", "GBP"),
    ("¥", "JPY CNY"),
    ("￥", "JPY CNY"),
    ("円", "JPY"),
    ("₹", "INR"),
    ("₩", "KRW"),
    ("₪", "ILS"),
    ("₺", "TRY"),
    ("Fr.", "CHF"),
    ("kr", "DKK ISK NOK SEK"),
    ("zł", "PLN"),
    ("Kč", "CZK"),
];
/// One currency a line: its code, the names of its unit, and after `/` the other words of its
/// English and German names. All words are [`folded`].
const NAMES: &str = include_str!("currencies.txt");
/// A longer cell is a sentence.
const NAME_BYTES_MAX: usize = 60;
/// Codes that are also words, names, countries or units.
const CODES_WITH_OTHER_MEANINGS: &str = "ALL AMD BAM BOB BSD BTN CHE COP CRC CUP CVE DOP ERN GEL \
    KGS LAK MAD MKD MOP PEN PHP RON RUB SAR SCR SDG SHP SLE SOS SSP STN SVC TMT TOP TRY WST";

/// The codes of the currencies that use this sign, separated by spaces.
pub(super) fn codes_of_sign(sign: &str) -> Option<&'static str> {
    let found = SIGNS.iter().find(|(known, _)| *known == sign);
    found.map(|(_, codes)| *codes)
}

/// The currencies that a code or a sign may stand for.
pub(super) fn of_code_or_sign(text: &str) -> Vec<Currency> {
    codes_of_sign(text)
        .unwrap_or(text)
        .split(' ')
        .map(Currency::new)
        .collect::<Result<_, _>>()
        .unwrap_or_default()
}

/// Returns the currencies that a cell may stand for: one for `Euro (EUR)`, several for `$`. Every
/// word of the cell must fit the currency, so `Canadian Dollar - USD` and `Bank EUR` have none.
pub fn currencies(cell: &str) -> Vec<Currency> {
    if let Ok(currency) = Currency::new(cell) {
        return vec![currency];
    }
    if cell.len() > NAME_BYTES_MAX || cell.contains(|c: char| c.is_ascii_digit()) {
        return Vec::new();
    }
    let words: Vec<_> = words(cell).map(|word| (word, folded(word))).collect();
    if words.is_empty() {
        return Vec::new();
    }
    let signs: Vec<_> = words.iter().map(|(word, _)| codes_of_sign(word)).collect();
    let fitting = NAMES.lines().filter_map(|line| {
        let (units, others) = line.split_once(" / ").unwrap_or((line, ""));
        let code = units.get(..3)?;
        let mut has_unit = false;
        for ((_, word), sign) in words.iter().zip(&signs) {
            if sign.is_some_and(|codes| codes.contains(code)) || has_word(units, word) {
                has_unit = true;
            } else if !has_word(others, word) {
                return None;
            }
        }
        // `Canada` alone is a country.
        Currency::new(code).ok().filter(|_| has_unit)
    });
    fitting.collect()
}

/// Whether a cell that [`currencies`] accepts may as well be something else, such as `TOP`, `Won`
/// or `pound`.
pub fn has_other_meaning(cell: &str) -> bool {
    if Currency::new(cell).is_ok() {
        return has_word(CODES_WITH_OTHER_MEANINGS, cell);
    }
    words(cell).count() == 1
        && codes_of_sign(cell).is_none()
        && !has_word("euro dollar yen", &folded(cell))
}

fn words(cell: &str) -> impl Iterator<Item = &str> {
    cell.split(|c: char| c.is_whitespace() || "-–—()[],:/|".contains(c))
        .filter(|word| !word.is_empty())
}

/// Whether the list has the word, or its singular.
fn has_word(list: &str, word: &str) -> bool {
    let singular = word.strip_suffix('s').filter(|rest| rest.len() > 3);
    !word.is_empty()
        && list
            .split(' ')
            .any(|known| known.eq_ignore_ascii_case(word) || Some(known) == singular)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_word_must_fit_the_currency() {
        for (cell, expected) in [
            ("usd", "USD"),
            ("United States Dollar - USD", "USD"),
            ("EUR (Euro)", "EUR"),
            ("U.S. Dollars", "USD"),
            ("CAD $", "CAD"),
            ("Schweizer Franken", "CHF"),
            ("¥", "CNY JPY"),
            ("Canadian Dollar - USD", ""),
            ("Euro - USD", ""),
            ("USD/EUR", ""),
            ("USD cents", ""),
            ("Canada", ""),
            ("-", ""),
        ] {
            let codes: Vec<_> = currencies(cell).into_iter().map(String::from).collect();
            assert_eq!(codes.join(" "), expected, "{cell}");
        }
    }

    #[test]
    fn each_name_has_an_active_code_and_folded_words() {
        for line in NAMES.lines() {
            let (code, names) = line.split_once(' ').expect(line);
            assert!(Currency::new(code).is_ok(), "{line}");
            let is_folded = |word: &str| word == "/" || folded(word) == word;
            assert!(names.split(' ').all(is_folded), "{line}");
        }
    }
}
