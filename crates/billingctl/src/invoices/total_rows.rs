//! Finds a total that looks like an invoice, in any language. Read as an invoice, `Razem 2026` with
//! 130 below `FV 1` with 80 and `FV 2` with 50 would take 260.
//!
//! A *series* is the ids with the same letters, such as `FV 1` and `FV 2`. A total begins a new
//! one.

use billing_explain::typed::quoted;
use billing_types::Currency;

/// Further series count as one, and their rows raise no question.
const SERIES_MAX: u8 = 100;

#[derive(Default)]
struct Row {
    /// An index into [`TotalRows::series`].
    series: u8,
    /// None: the line is broken, and its amount is unknown.
    currency: Option<Currency>,
    amount_minor: i64,
    is_owed: bool,
}

#[derive(Default)]
pub struct TotalRows {
    rows: Vec<Row>,
    /// The letters that the ids of each series share. None: the series of single ASCII words.
    series: Vec<Option<String>>,
    /// The rows that begin a series and have an id like a label: index, line and id.
    suspects: Vec<(usize, u64, String)>,
}

impl TotalRows {
    /// Records a line. If it is owed, begins a series and has an id like a label,
    /// [`TotalRows::question`] will test whether it is a total.
    pub fn add(&mut self, line: u64, id: &str, amount: Option<(i64, Currency)>, is_owed: bool) {
        let is_text = id.contains(' ') || !id.is_ascii();
        let is_word = !is_text && !id.contains(char::is_numeric);
        let letters = (!is_word).then(|| id.replace(|c: char| !c.is_alphabetic(), ""));
        // A total may have the number of rows below the ids.
        let may_be_label = is_text || is_word || id.parse() == Ok(self.rows.len());
        let mut series = self.series.iter().position(|known| *known == letters);
        // Random ids such as `in_1Mt7` must leave room for the labels.
        let series_max = if may_be_label {
            SERIES_MAX
        } else {
            SERIES_MAX / 2
        };
        if series.is_none() && self.series.len() < series_max.into() {
            series = Some(self.series.len());
            self.series.push(letters);
            if may_be_label && is_owed {
                self.suspects.push((self.rows.len(), line, quoted(id)));
            }
        }
        self.rows.push(Row {
            series: series.map_or(SERIES_MAX, |series| series as u8),
            currency: amount.map(|(_, currency)| currency),
            amount_minor: amount.map_or(0, |(minor, _)| minor),
            is_owed,
        });
    }

    /// Records a line whose amount is unknown.
    pub fn add_broken(&mut self) {
        self.rows.push(Row {
            series: SERIES_MAX,
            ..Row::default()
        });
    }

    /// Returns a question for the operator if a line may be the total of the lines above or below
    /// it, and not an invoice. `is_export` says that the file is not in billingd's own format, and
    /// may total a single invoice.
    pub fn question(&self, is_export: bool) -> Option<String> {
        self.suspects.iter().rev().find_map(|(nth, line, id)| {
            let above = &self.rows[..*nth];
            let row = &self.rows[*nth];
            let below = &self.rows[nth + 1..];
            let rows_min = |is_first_pair| if is_export && is_first_pair { 1 } else { 2 };
            let side = if row.may_be_sum(above.iter().rev(), rows_min(*nth == 1)) {
                "above"
            } else if row.may_be_sum(below.iter(), rows_min(*nth == 0)) {
                "below"
            } else {
                return None;
            };
            Some(format!(
                "line {line}: {id} may be the total of rows {side} it: delete all totals, or pass \
                 --no-total-rows if the file has none"
            ))
        })
    }
}

impl Row {
    /// Whether the nearest rows of other series add up to this one. A spreadsheet may or may not
    /// count settled rows and other currencies.
    fn may_be_sum<'a>(&self, neighbours: impl Iterator<Item = &'a Row>, rows_min: usize) -> bool {
        let mut sums = [(0_i64, 0); 4];
        let mut has_unknown = false;
        for row in neighbours.take_while(|row| row.series != self.series) {
            let has_currency = row.currency == self.currency;
            let counts = [has_currency && row.is_owed, has_currency, row.is_owed, true];
            for ((sum, rows), _) in sums.iter_mut().zip(counts).filter(|(_, counts)| *counts) {
                *sum = sum.saturating_add(row.amount_minor);
                *rows += 1;
                if *sum == self.amount_minor && *rows >= rows_min {
                    return true;
                }
            }
            has_unknown |= row.currency.is_none();
        }
        // A broken line may have the rest.
        has_unknown && (1..self.amount_minor).contains(&sums[0].0)
    }
}
