//! Looks for a balance of 0 in the columns that `--ignore-column` names. An operator may ignore a
//! running balance, which includes earlier invoices. But at 0 even that says that nothing is owed.

use billing_explain::typed::{folded, quoted};
use billing_sheets::{Header, is_one_of};

use super::{
    headings::names_open_amount,
    statuses::{SETTLED, is_zero},
};

/// A smaller number is what binary arithmetic has left of 0, such as `1.4E-14`.
const RESIDUE_MAX: f64 = 1e-6;
/// The letters of a currency, as in `CHF -`.
const CURRENCY_LETTERS_MAX: usize = 3;

/// The place and the heading of each such column.
pub struct IgnoredBalances(Vec<(usize, String)>);

impl IgnoredBalances {
    pub fn new(header: &Header, ignored: &[String]) -> IgnoredBalances {
        let is_ignored = |heading: &str| ignored.iter().any(|name| folded(name) == folded(heading));
        let columns = header
            .unused()
            .filter(|(_, heading)| is_ignored(heading) && names_open_amount(heading))
            .map(|(place, heading)| (place, heading.clone()));
        IgnoredBalances(columns.collect())
    }

    /// Fails if one of these columns says that the row owes nothing. `row` has all its cells.
    pub fn check(&self, row: &[String]) -> Result<(), String> {
        for (place, heading) in &self.0 {
            if let Some(cell) = row.get(*place).filter(|cell| says_nothing_is_open(cell)) {
                return Err(format!(
                    "{} is {}, so the invoice may be paid, and --ignore-column does not cover \
                     that: delete the row if it is paid, and record that payment if you have \
                     submitted the invoice before; only if its whole amount is owed, empty that cell",
                    quoted(heading),
                    quoted(cell)
                ));
            }
        }
        Ok(())
    }
}

/// Such as `0,00`, `€0.00`, `paid`, or the dash that accounting formats show for 0.
fn says_nothing_is_open(cell: &str) -> bool {
    // Under a heading such as `Due`, MySQL writes this for a missing date.
    if cell.starts_with("0000-00-00") {
        return false;
    }
    let is_dash = cell.contains(['-', '–', '—', '−'])
        && !cell.contains(char::is_numeric)
        && cell.matches(char::is_alphabetic).count() <= CURRENCY_LETTERS_MAX;
    let has_exponent = cell.contains(['e', 'E']);
    let number = cell.replace(',', ".").parse::<f64>();
    let is_residue = has_exponent && number.is_ok_and(|number| number.abs() < RESIDUE_MAX);
    is_zero(cell) || is_dash || is_residue || is_one_of("nil", cell) || is_one_of(SETTLED, cell)
}

#[test]
fn zero_has_many_spellings() {
    for cell in [
        "0", "0,00", "€0.00", "0,00 €", "-0.00", "(0.00)", "0,-", "USD 0", "-", "–", "$ -", "- €",
        "CHF -.--", "0E-8", "1,4E-14", "nil", "Paid",
    ] {
        assert!(says_nothing_is_open(cell), "{cell}");
    }
    for cell in [
        "",
        "0.01",
        "100",
        "-20.00",
        "12,-",
        "1E+3",
        "0000-00-00",
        "follow-up",
    ] {
        assert!(!says_nothing_is_open(cell), "{cell}");
    }
}
