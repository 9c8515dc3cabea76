//! Decides from its values whether a column that the file does not read may change the amount owed.
//! If so, it builds a question for the operator. A column's *profile* is the statistics of its
//! values.

use super::evidence::Evidence;
use super::profile::{AmountComparison, CODE_MAX, ColumnProfile, InvoiceGroup, is_set};
use super::question::{Question, QuestionRank, guess, guess_column, option};
use crate::schema::Column;
use crate::signs::{ColumnSign, folded, words};

/// Values of a list that a question shows with their sums.
const SHOWN_VALUES_MAX: usize = 6;

impl Evidence<'_, '_> {
    /// Returns the question about an unused column, or `None` if its values give no reason to ask.
    /// `sign` is what the column's name suggests. A column with one always gets a question.
    pub fn column_question(
        &self,
        column: &Column,
        profile: &ColumnProfile,
        sign: Option<ColumnSign>,
    ) -> Option<Question> {
        let is_amount = matches!(
            sign,
            Some(ColumnSign::PaidAmount | ColumnSign::OpenAmount | ColumnSign::Credit)
        ) || profile.amounts.equals_total.paid > 0 && column.is_text()
            || self.inspector.may_be_amount(self.inspector.table, column)
                && profile.has_numbers()
                && !(profile.has_dates() || profile.is_flag())
                && (profile.largest > CODE_MAX || !column.is_integer());
        let by_amount = is_amount.then(|| self.amount_question(column, profile, sign));
        let mut question = match by_amount.flatten() {
            Some(question) => question,
            // A number that no open row lacks is a tax or a subtotal, unless it is a code.
            None if is_amount
                && sign.is_none()
                && !(column.is_integer() && profile.largest < 1000.0) =>
            {
                return None;
            }
            None => self.selection_question(column, profile, sign)?,
        };
        let name = &column.name;
        question.finding = match sign {
            Some(sign) => format!(
                "{name:?} may be {}. It {}",
                sign.meaning(),
                question.finding
            ),
            None => format!("{name:?} {}", question.finding),
        };
        if sign.is_some() && question.rank != QuestionRank::NoEffectToday {
            question.rank = question.rank.min(QuestionRank::Unusual);
        }
        Some(question)
    }

    /// Returns the question about a column of numbers that may be an exchange rate, a paid or open
    /// amount, or a further amount. Returns `None` if it looks like a tax or a subtotal, or is set
    /// in no open row.
    fn amount_question(
        &self,
        column: &Column,
        profile: &ColumnProfile,
        sign: Option<ColumnSign>,
    ) -> Option<Question> {
        let name = &column.name;
        let amounts = &profile.amounts;
        let paid = self.paid_word;
        let deduct = option("deduct", name);
        let ignore = option("ignore", name);
        let unset = self.is_unset(column, profile);
        let mut question = Question {
            rank: QuestionRank::Payments,
            weight: amounts.nonzero.weight(),
            finding: format!("has an amount in {}", amounts.nonzero),
            advice: format!(
                "Pass {deduct} to charge that much less, or {ignore} if the amount includes it"
            ),
            answer: guess("deduct", name),
        };
        if profile.looks_like_rate() && !column.is_integer() {
            let condition = format!("{} = 1", self.inspector.name(name));
            question.finding = format!(
                "seems to be an exchange rate, so the amount may be in the company's currency in {}",
                amounts.not_one
            );
            question.advice = format!(
                "Pass {} to leave them out, convert the amount in owed, or pass {ignore} if it is in the invoice's currency",
                option("where", &condition)
            );
            question.answer = guess("where", &condition);
        } else if amounts.looks_paid() {
            question.finding += &self.equals_total(amounts);
            if amounts.uncounted.open == 0 && amounts.nonzero.open > 0 {
                question.advice = format!(
                    "The amount seems to count it already. Pass {ignore} if it does, or else {deduct}"
                );
                question.answer = guess("ignore", name);
            } else if amounts.is_surely_paid() && column.is_number() {
                question.answer = deduct;
            }
        } else if amounts.looks_open() {
            question.finding += &format!(
                ", and in {} of {} {paid} rows",
                amounts.nonzero.paid, amounts.all.paid
            );
            let open = option("columns", &format!("amount_open={name}"));
            question.advice = format!(
                "Pass {open} if it is what remains to be paid, {deduct} to charge that much less, or {ignore}"
            );
            question.answer = guess_column("amount_open", name);
        } else if profile.set.open == 0 {
            sign?;
            question.rank = QuestionRank::NoEffectToday;
            question.answer = guess("where", &unset);
        } else {
            // Without a paid row, a number that is never zero may still be the rest or a deposit.
            let is_unproven = amounts.all.paid == 0 && amounts.equals_total.open < amounts.all.open;
            if profile.unset.rows == 0 && sign.is_none() && !is_unproven {
                return None;
            }
            question.rank = QuestionRank::Amount;
            question.answer = guess("where", &unset);
        }
        Some(question)
    }

    /// Returns the clause of a finding that says in how many paid rows the number equals the total.
    /// Empty if it does in none.
    pub fn equals_total(&self, amounts: &AmountComparison) -> String {
        match (amounts.equals_total.paid, amounts.all.paid) {
            (0, _) => String::new(),
            (equal, all) => format!(
                ", and equals the total in {equal} of {all} {} rows",
                self.paid_word
            ),
        }
    }

    /// Returns the question about a column whose values split the open rows, so that it may select
    /// the rows to charge.
    fn selection_question(
        &self,
        column: &Column,
        profile: &ColumnProfile,
        sign: Option<ColumnSign>,
    ) -> Option<Question> {
        let ColumnProfile {
            all,
            set,
            unset,
            future,
            ..
        } = profile;
        let is_key = self.inspector.is_key(self.inspector.table, column);
        let is_mark = profile.is_flag() || profile.has_dates();
        let is_list = !is_mark && (profile.is_list() || is_key && profile.has_repeats());
        let mut values: Vec<_> = profile
            .values
            .iter()
            .filter(|(_, group)| group.open > 0)
            .collect();
        values.sort_by_key(|(_, group)| std::cmp::Reverse((group.paid, group.open)));
        let differs = values.first().map_or(0, |(_, group)| group.open) < all.open;
        let is_split = set.open > 0 && (unset.open > 0 || is_mark && set.is_rarely_paid(all));
        let is_shown_by_value = is_list
            || matches!(
                sign,
                Some(ColumnSign::Tenant | ColumnSign::Status | ColumnSign::DocumentType)
            );
        // The rows in doubt, what sets them apart, and the condition that leaves them out.
        let (doubted, finding, condition) = match &values[..] {
            [(usual, first), rest @ ..] if is_shown_by_value => {
                let doubted = rest
                    .iter()
                    .map(|(_, group)| *group)
                    .max_by_key(|group| (group.is_rarely_paid(all), group.weight() as u64));
                let condition = match usual {
                    Some(value) => self
                        .inspector
                        .is_one_of(column, std::slice::from_ref(value)),
                    None => self.is_unset(column, profile),
                };
                (
                    doubted.unwrap_or(first),
                    format!("is {}", listed(&values)),
                    condition,
                )
            }
            _ if future.open > 0 && !is_split => (
                future,
                format!("is in the future in {future}"),
                self.is_not_in_future(column, profile),
            ),
            _ if set.open >= unset.open && unset.is_rarely_paid(all) => {
                let finding = format!("is set in {set}, and not in {unset}");
                (
                    unset,
                    finding,
                    format!("NOT ({})", self.is_unset(column, profile)),
                )
            }
            _ => (
                set,
                format!("is set in {set}"),
                self.is_unset(column, profile),
            ),
        };
        let is_unusual = all.paid == 0 || doubted.is_rarely_paid(all) || profile.follows_payment();
        let rank = if !(is_shown_by_value && differs || is_split || future.open > 0) {
            sign.map(|_| QuestionRank::NoEffectToday)?
        } else {
            match (!is_key && (is_mark || is_list), is_unusual) {
                (true, true) => QuestionRank::Unusual,
                (true, false) | (false, true) => QuestionRank::Differs,
                (false, false) => QuestionRank::Minor,
            }
        };
        let select = option("where", &condition);
        let ignore = option("ignore", &column.name);
        Some(Question {
            rank,
            weight: doubted.weight(),
            finding,
            advice: format!("Select the rows to charge, as with {select}, or pass {ignore}"),
            answer: match (sign, rank) {
                // Today this changes nothing, and later it keeps a second seller's rows out.
                (Some(ColumnSign::Tenant), QuestionRank::NoEffectToday)
                    if all.open > 0 && profile.values.len() == 1 =>
                {
                    select
                }
                (None, QuestionRank::Minor) => guess("ignore", &column.name),
                _ => guess("where", &condition),
            },
        })
    }

    /// Returns the question about which column is the due date, for a file that has none. Returns
    /// `None` if no column in `unread` could be one.
    pub fn due_question(&self, unread: &[&(&Column, ColumnProfile)]) -> Option<Question> {
        let is_date = |(column, profile): &&&(&Column, ColumnProfile)| {
            let is_named = column.is_time() && folded(&column.name).contains("due");
            is_named
                || profile.has_dates()
                    && (2 * profile.set.open > profile.all.open || profile.future.open > 0)
        };
        let mut dates: Vec<_> = unread.iter().filter(is_date).collect();
        dates.sort_by_key(|(_, profile)| std::cmp::Reverse(profile.future.open));
        let days = unread.iter().filter(|(column, profile)| {
            column.is_integer()
                && self.inspector.may_be_amount(self.inspector.table, column)
                && (5.0..=366.0).contains(&profile.largest)
        });
        let start = &dates.first()?.0.name;
        let mut choices: Vec<_> = days
            .map(|(column, _)| format!("{start}+{}", column.name))
            .collect();
        let future = &dates[0].1.future;
        // A framework's time stamp gives a due date only together with a number of days.
        let is_stamp = |name: &str| {
            words(name)
                .iter()
                .any(|word| ["created", "inserted", "modified", "updated"].contains(&&**word))
        };
        let alone = dates
            .iter()
            .filter(|(column, profile)| profile.future.open > 0 || !is_stamp(&column.name));
        let at = if future.open > 0 { 0 } else { choices.len() };
        choices.splice(at..at, alone.map(|(column, _)| column.name.clone()));
        let effect = match future.open {
            0 => format!("the file charges {} at once", dates[0].1.all),
            _ => format!("{start:?} is in the future in {future}"),
        };
        Some(Question {
            rank: QuestionRank::MissingPart,
            weight: 0.0,
            answer: guess_column("due", choices.first()?),
            finding: format!("one of {choices:?} may be the due date: {effect}"),
            advice: "Pass --columns due=DATE, due=DATE+DAYS with a column or a number of days, or due= to charge every open row at once".to_owned(),
        })
    }

    /// SQL: the column has NULL, or one of its other spellings of "not set".
    fn is_unset(&self, column: &Column, profile: &ColumnProfile) -> String {
        let name = self.inspector.name(&column.name);
        let spellings: Vec<_> = profile
            .texts()
            .filter(|text| !is_set(text))
            .map(|text| self.inspector.text_literal(text))
            .collect();
        if column.is_boolean() && self.inspector.has_booleans() {
            format!("{name} IS NOT TRUE")
        } else if (column.is_number() || column.is_boolean())
            && profile.texts().all(|text| text.parse::<f64>().is_ok())
        {
            format!("coalesce({}, 0) = 0", self.inspector.number(column))
        } else if spellings.is_empty() {
            format!("{name} IS NULL")
        } else {
            let text = self.inspector.table.dialect.text(&name);
            format!("{name} IS NULL OR {text} IN ({})", spellings.join(", "))
        }
    }

    /// Returns the SQL condition that the time in the column is NULL or not in the future. Reads a
    /// number as unix seconds or milliseconds.
    pub fn is_not_in_future(&self, column: &Column, profile: &ColumnProfile) -> String {
        let name = self.inspector.name(&column.name);
        let dialect = self.inspector.table.dialect;
        let time = match profile.largest {
            1e12.. => dialect.time(&format!("{name} / 1000")),
            1.0.. => dialect.time(&name),
            _ => name.clone(),
        };
        format!("{name} IS NULL OR {time} <= current_timestamp")
    }
}

fn listed(values: &[(&Option<String>, &InvoiceGroup)]) -> String {
    let shown = values
        .iter()
        .take(SHOWN_VALUES_MAX)
        .map(|(value, group)| match value {
            Some(text) => format!("{text:?} in {group}"),
            None => format!("NULL in {group}"),
        });
    let more = (values.len() > SHOWN_VALUES_MAX).then(|| "...".to_owned());
    shown.chain(more).collect::<Vec<_>>().join("; ")
}
