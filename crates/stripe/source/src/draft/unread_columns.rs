//! Decides from its name and values whether a column that the file does not read may change the
//! amount owed. If so, it builds a question for the operator. A column's *profile* is the
//! statistics of its values.

use super::evidence::Evidence;
use super::fields::usual_columns;
use super::hints::{
    COLLECTED_ELSEWHERE, HOME_CURRENCY, Hint, MONEY, PayerName, SETTLEMENT, has_word, is_measure,
    is_staff,
};
use super::inspector::{has_fraction, is_document};
use super::profile::{AmountComparison, CODE_MAX, ColumnProfile};
use super::question::{Answer, Offer, Question, QuestionRank, SHOWN_VALUES_MAX};
use super::references::Reference;
use crate::schema::Column;
use crate::signs::{ColumnSign, folded, is_among};

/// An unknown list with more values is rather a set of places or products than of kinds.
const KINDS_MAX: usize = 6;
/// A number with one of these words may be the days to pay.
const DAYS: &str = "days* tage* jours* dias giorni* dagen*";
/// So may a number of the invoice with one of these.
const TERMS: &str = "due* term* net frist* ziel* delai* plazo*";
/// More columns that no row has set share one question.
const UNUSED_MAX: usize = 2;
/// The values that are shown of an ordinary column, or of an unknown key.
const EXAMPLES_MAX: usize = 3;

impl<'a> Evidence<'_, 'a> {
    /// Returns the question about an unused column of the invoice, or `None` if neither its name
    /// nor its values give a reason to ask.
    pub fn column_question(&self, column: &'a Column, profile: &ColumnProfile) -> Option<Question> {
        let inspector = self.inspector;
        let of_target = || Hint::of_target(&inspector.link(column)?.table.name);
        let of_data = profile.may_name_seller.then_some(Hint::Seller);
        let hint = Hint::of(column).or_else(of_target).or(of_data);
        let is_money = hint.is_some_and(Hint::is_money);
        let is_code = column.is_integer()
            && (profile.largest <= CODE_MAX
                || profile.largest < 1000.0
                    && profile.is_list()
                    && profile.values.len() > 1
                    && !is_money);
        if column.is_integer() && hint.is_none() && self.is_serial(column, profile) {
            return self.selection_question(None, column, profile, Some(Hint::Ordinary), false);
        }
        let is_number = inspector.may_be_amount(inspector.table, column)
            && profile.has_numbers()
            && !(profile.has_dates() || profile.is_flag() || is_code)
            && !matches!(hint, Some(Hint::Seller | Hint::Party | Hint::Status));
        let is_amount = is_number
            || hint == Some(Hint::Percentage)
            || is_money && !(is_code && profile.is_flag() && profile.set.rows > 0)
            || profile.amounts.equals_total.paid > 0 && column.is_text();
        if is_amount {
            return self.amount_question(column, profile, hint);
        }
        let is_flag = profile.is_flag() && (column.is_boolean() || column.is_integer());
        // All open rows may be those of another seller, or be paid in another way.
        let has_alternatives = (hint == Some(Hint::Seller)
            || hint == Some(Hint::OtherPayment) && profile.has_repeats())
            && profile.set.open > 0
            && profile.values.len() > 1;
        let is_always_asked = ColumnSign::of(column).is_some()
            || has_alternatives
            || is_among(&column.name, COLLECTED_ELSEWHERE)
            || matches!(hint, Some(Hint::OtherPayment | Hint::Removal))
                && is_flag
                && !inspector.is_key(inspector.table, column);
        let question = self.selection_question(None, column, profile, hint, is_always_asked)?;
        let is_party = matches!(hint, Some(Hint::Seller | Hint::Party));
        let pays = Answer::column("it names the customer who pays", "customer", &column.name);
        Some(question.answer((is_party && profile.values.len() > 1).then_some(pays)))
    }

    /// Whether a whole number is rather a key than money: it counts up with the rows, has no name
    /// of an amount, and stands beside amounts with decimal places.
    fn is_serial(&self, column: &Column, profile: &ColumnProfile) -> bool {
        profile.is_serial()
            && !has_word(&column.name, MONEY)
            && self.inspector.table.columns.iter().any(has_fraction)
    }

    /// Whether the column repeats another amount in the currency of the seller's books. Its name
    /// says so, the same open rows have both, and their sums are equal in one currency.
    fn is_in_home_currency(&self, column: &Column, amounts: &AmountComparison) -> bool {
        let is_original = |(other, profile): &(&Column, ColumnProfile)| {
            let theirs = &profile.amounts.nonzero;
            !has_word(&other.name, HOME_CURRENCY)
                && theirs.checksum == amounts.nonzero.checksum
                && theirs.shares_a_sum(&amounts.nonzero)
        };
        has_word(&column.name, HOME_CURRENCY) && self.columns.iter().any(is_original)
    }

    /// Returns the question about a column of numbers that may be an exchange rate, a paid or open
    /// amount, or a further amount.
    fn amount_question(
        &self,
        column: &Column,
        profile: &ColumnProfile,
        hint: Option<Hint>,
    ) -> Option<Question> {
        let name = &column.name;
        let amounts = &profile.amounts;
        if profile.looks_like_rate() && !column.is_integer() && hint != Some(Hint::Percentage) {
            let finding = format!(
                "{name:?} seems to be an exchange rate, so the amount may be in the company's currency in {}",
                amounts.not_one
            );
            let topic = "Is the amount in the invoice's currency?";
            let question = Question::new(QuestionRank::Payments, topic, finding)
                .or_ignore("yes", name)
                .answer(Answer::new(
                    "no: leave those rows out",
                    "only",
                    format!("{name}=1"),
                ))
                .answer(Answer::edit("no: I will convert it in owed"));
            return Some(question);
        }
        let mut finding = format!("has a number in {}", amounts.values());
        let is_known = ColumnSign::of(column).or(ColumnSign::of_text(column));
        let totals = usual_columns(self.inspector.table, "amount");
        let is_total = totals.iter().any(|total| total.name == *name);
        if self.is_in_home_currency(column, amounts) {
            return None;
        }
        if amounts.looks_converted()
            && matches!(hint, None | Some(Hint::Tax))
            && !self.is_in_total(column)
        {
            // The operator has preferred the draft's amount to a column with a usual name.
            return (!is_total).then(|| conversion_question(name, amounts));
        }
        let is_part = amounts.misfits.open == 0;
        let may_be_total = 2 * amounts.misfits.open > amounts.all.open;
        let rank = if amounts.looks_paid() && hint != Some(Hint::Net) {
            finding += &self.equals_total(amounts);
            if amounts.uncounted.open == 0 && amounts.nonzero.open > 0 {
                finding += ". The amount seems to count it already";
            }
            QuestionRank::Payments
        } else if amounts.looks_open() {
            let paid = self.paid_word;
            let AmountComparison { nonzero, all, .. } = amounts;
            finding += &format!(", and in {} of {} {paid} rows", nonzero.paid, all.paid);
            QuestionRank::Payments
        } else if profile.set.open == 0 {
            let may_lack_it = !self.is_gross && hint.is_some_and(Hint::is_money);
            (is_known.is_some() || may_lack_it).then_some(QuestionRank::Amount)?
        } else {
            match hint {
                Some(Hint::Net | Hint::Tax) if self.is_in_total(column) => return None,
                // Another total, a copy of the total, or a rate of 1.
                None if is_total && profile.unset.open == 0 => return None,
                None | Some(Hint::Net | Hint::Tax)
                    if amounts.equals_total.open == amounts.all.open =>
                {
                    return None;
                }
                // A net amount is before taxes, unless it is the rest to pay after a withholding.
                Some(Hint::Net) if !may_be_total && !has_word(name, "pay* due paga* zahl*") => {
                    return None;
                }
                None if amounts.not_one.open == 0 => return None,
                Some(Hint::Percentage) if self.is_gross => QuestionRank::Minor,
                Some(Hint::Ordinary | Hint::Stamp)
                    if profile.unset.open == 0 && (!is_part || is_measure(name)) =>
                {
                    return None;
                }
                Some(Hint::Ordinary | Hint::Stamp) => QuestionRank::Minor,
                Some(Hint::PaidAmount | Hint::OpenAmount | Hint::Deduction) => {
                    QuestionRank::Payments
                }
                Some(Hint::Tax | Hint::Surcharge | Hint::Percentage) if !self.is_gross => {
                    QuestionRank::Addition
                }
                None if has_fraction(column) && !self.is_gross => QuestionRank::Addition,
                Some(hint) if hint.excludes() => QuestionRank::of_selection(hint),
                None if column.is_integer() && !is_part => QuestionRank::Minor,
                Some(_) | None => QuestionRank::Amount,
            }
        };
        let topic = "Does it change the amount to charge?";
        let mut question = Question::new(rank, topic, described(name, hint, &finding))
            .or_ignore("no, or the amount includes it", name);
        question.weight = amounts.nonzero.weight();
        if hint == Some(Hint::Tax) && amounts.nonzero.open > 0 {
            question.groups = vec![amounts.nonzero.checksum, question.weight.to_bits()];
        }
        if column.is_number() && hint != Some(Hint::Percentage) {
            let is_named = hint.is_some_and(|hint| hint.is_money() && hint != Hint::OpenAmount);
            let may_be_rest = is_part && profile.set.open > 0 && !is_named;
            let rest = Answer::column("it is what remains to be paid", "amount_open", name);
            let total = Answer::column("it is the invoice's total", "amount", name);
            question = question
                .answer(Answer::new("charge that much less", "deduct", name))
                .answer(Answer::new("add it, with its sign", "add", name))
                .answer(may_be_rest.then_some(rest))
                .answer(may_be_total.then_some(total));
        }
        let skip = Answer::new("do not charge rows that have one", "skip", name);
        let question = question
            .answer((profile.unset.rows > 0).then_some(skip))
            .answer(Answer::edit("I will compute the amount in owed"));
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

    /// Returns the question about a column whose values may select the rows to charge. The column
    /// is in the `related` row, or else in the invoice. Returns `None` if the open rows neither
    /// differ in it nor have an alarming value, unless the column `is_always_asked`.
    pub fn selection_question(
        &self,
        related: Option<Reference<'a>>,
        column: &Column,
        profile: &ColumnProfile,
        hint: Option<Hint>,
        is_always_asked: bool,
    ) -> Option<Question> {
        let ColumnProfile {
            all,
            set,
            unset,
            future,
            ..
        } = profile;
        let table = related.map_or(self.inspector.table, |reference| reference.table);
        // A document that every row has, such as `archived_customer`, marks no row as deleted.
        let may_select = match hint {
            Some(Hint::Removal) => unset.rows > 0,
            Some(hint) => hint.excludes() || hint == Hint::Status,
            None => false,
        };
        if is_document(column, profile.texts()) && !may_select {
            return None;
        }
        let is_key = self.inspector.is_key(table, column) || !profile.labels.0.is_empty();
        let is_mark = profile.is_flag() || profile.has_dates();
        let is_list = !is_mark && (profile.is_list() || is_key && profile.has_repeats());
        // Of `approved_by`, it matters whether it is set, and not which clerk it names.
        let is_signature = hint.is_some_and(Hint::excludes) && is_staff(&column.name);
        let is_by_value = is_list && !is_signature
            || matches!(
                hint,
                Some(Hint::Seller | Hint::Party | Hint::Kind | Hint::Status)
            );
        let open_values = || profile.values.iter().filter(|(_, group)| group.open > 0);
        let value_hint = open_values()
            .filter(|_| is_by_value && hint != Some(Hint::Ordinary))
            .find_map(|(value, _)| {
                // A customer may be called "Cash & Carry".
                let is_name = PayerName::of(&column.name).is_some() || hint == Some(Hint::Seller);
                let label = profile.labels.get(value.as_deref()).filter(|_| !is_name);
                value
                    .as_deref()
                    .into_iter()
                    .chain(label)
                    .find_map(Hint::of_value)
            });
        let is_split = set.open > 0 && (unset.open > 0 || is_mark && set.is_rarely_paid(all));
        let differs = is_by_value && profile.values.values().all(|group| group.open < all.open);
        let is_alarming = value_hint.is_some()
            || matches!(hint, Some(Hint::Removal | Hint::OtherPayment))
                && !(is_by_value || is_key && has_word(&column.name, "method"))
                && set.open > 0;
        let has_effect = differs && all.open > 0 || is_split || future.due > 0 || is_alarming;
        if !has_effect && !is_always_asked {
            return None;
        }
        // The rows in doubt, and what sets them apart.
        let (doubted, finding) = if is_by_value {
            let mut groups: Vec<_> = open_values().map(|(_, group)| group).collect();
            groups.sort_by_key(|group| std::cmp::Reverse((group.paid, group.open)));
            let rare = groups
                .iter()
                .skip(1)
                .max_by_key(|group| (group.is_rarely_paid(all), group.weight() as u64));
            let is_ordinary = hint == Some(Hint::Ordinary)
                || hint.is_none() && (is_key || profile.values.len() > KINDS_MAX);
            let shown = if is_ordinary {
                EXAMPLES_MAX
            } else {
                SHOWN_VALUES_MAX
            };
            (
                *rare.unwrap_or(&all),
                format!("is {}", profile.listed(shown)),
            )
        } else if future.open > 0 && !is_split {
            (future, format!("is in the future in {future}"))
        } else if set.open >= unset.open && unset.is_rarely_paid(all) {
            (unset, format!("is set in {set}, and not in {unset}"))
        } else {
            (set, format!("is set in {set}"))
        };
        let is_unusual = doubted.is_rarely_paid(all) || profile.follows_payment();
        let is_code = !is_key && (is_mark || is_list);
        let hint = hint.or(value_hint);
        let is_short = (is_list || profile.is_flag()) && profile.values.len() <= KINDS_MAX;
        let is_only_list = is_list && is_code && related.is_none() && self.lacks_status();
        let rank = match hint {
            Some(hint) if value_hint.is_some() || hint.excludes() => {
                QuestionRank::of_selection(hint)
            }
            Some(Hint::Kind | Hint::Status) if profile.values.len() > 1 => QuestionRank::Kind,
            None if is_short && (profile.has_unpaid_value() || is_only_list) => {
                QuestionRank::LikeStatus
            }
            Some(hint) if hint.is_money() => QuestionRank::Unusual,
            Some(Hint::Ordinary) if is_mark && is_unusual && all.paid > 0 => QuestionRank::Differs,
            Some(_) => QuestionRank::Minor,
            None if is_code && (is_unusual || all.paid == 0) => QuestionRank::Unusual,
            None if differs && has_word(&column.name, SETTLEMENT) => QuestionRank::Unusual,
            None if is_code && !profile.has_dates() && profile.values.len() <= KINDS_MAX => {
                QuestionRank::Differs
            }
            None if is_unusual && !is_list => QuestionRank::Differs,
            None => QuestionRank::Minor,
        };
        let (subject, selector) = match related {
            Some(reference) => (
                format!("{}.{}", table.name, column.name),
                self.relations.selector(reference, Some(column)),
            ),
            None => (column.name.clone(), column.name.clone()),
        };
        let topic = "Which rows are to be charged?";
        let mut question = Question::new(rank, topic, described(&subject, hint, &finding))
            .or_ignore("all: it does not matter", &subject);
        question.weight = doubted.weight();
        question.stands_alone = hint.is_some_and(|hint| hint.excludes() && hint != Hint::Hold);
        if is_by_value && profile.has_all_values() {
            question.groups = profile
                .open_values()
                .map(|(_, checksum)| checksum)
                .collect();
        } else if set.open > 0 && unset.open > 0 {
            question.groups = vec![set.checksum, unset.checksum];
        }
        question.groups.sort_unstable();
        if is_by_value {
            let values = format!("{selector}=");
            let only = Answer::new("only those with some values", "only", &values);
            let skip = Answer::new("all but those with some values", "skip", &values);
            let other = Answer::new("only those with a value not shown", "only", &values);
            question = question
                .answer(only.some_of(profile.offers()))
                .answer(skip.some_of(profile.offers()))
                .answer((!profile.has_all_values()).then(|| other.typed("VALUE,...")));
        }
        if !is_by_value || is_key && is_split {
            question = question
                .answer(Answer::new("not those where it is set", "skip", &selector))
                .answer(Answer::new("only those where it is set", "only", &selector));
        }
        if future.open > 0 && related.is_none() {
            let condition = self.is_not_in_future(column, profile);
            question = question.answer(Answer::new("none before that day", "where", condition));
        }
        Some(question)
    }

    /// Whether no column has the name of a status, so that any short list could be one.
    fn lacks_status(&self) -> bool {
        let is_status = |column| matches!(Hint::of(column), Some(Hint::Status));
        let table = self.inspector.table;
        usual_columns(table, "status").is_empty() && !table.columns.iter().any(is_status)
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
        dates.sort_by_key(|(column, profile)| {
            let is_stamp = Hint::of(column) == Some(Hint::Stamp);
            (std::cmp::Reverse(profile.future.open), is_stamp)
        });
        let (start, first) = dates.first()?;
        let start = &start.name;
        let days = unread.iter().filter(|(column, profile)| {
            column.is_integer()
                && self.inspector.may_be_amount(self.inspector.table, column)
                && (has_word(&column.name, DAYS) || has_word(&column.name, TERMS))
                && (5.0..=366.0).contains(&profile.largest)
        });
        // A framework's time stamp gives a due date only together with a number of days.
        let alone = dates.iter().filter(|(column, profile)| {
            profile.future.open > 0 || Hint::of(column) != Some(Hint::Stamp)
        });
        let mut choices: Vec<_> = alone.map(|(column, _)| column.name.clone()).collect();
        choices.extend(days.map(|(column, _)| format!("{start}+{}", column.name)));
        for parent in &self.relations.parents {
            let further = self.inspector.customer_links(parent.key, parent.table);
            let further = further.iter().map(|link| link.table);
            for table in [parent.table].into_iter().chain(further) {
                for days in self.inspector.amount_columns(table) {
                    let choice = format!("{start}+{}.{}", table.name, days.name);
                    if has_word(&days.name, DAYS) && !choices.contains(&choice) {
                        choices.push(choice);
                    }
                }
            }
        }
        choices.first()?;
        let effect = match first.future.open {
            0 => format!("the file charges {} at once", first.all),
            _ => format!("{start:?} is in the future in {}", first.future),
        };
        let finding = format!("one of {choices:?} may be the due date: {effect}");
        let offers = choices.iter().map(|name| Offer::name(name)).collect();
        let question = Question::missing_part("When is a row due?", finding)
            .answer(Answer::column("on this date", "due", "").one_of("DATE", offers))
            .answer(Answer::column("some days after a date", "due", "").typed("DATE+DAYS"))
            .answer(Answer::column("at once", "due", ""));
        Some(question)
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

/// Makes one question of the `questions` about columns that could rule a row out, but are set in no
/// row. Returns them as they are if they are few.
pub fn merge_unused(questions: Vec<Question>) -> Vec<Question> {
    if questions.len() <= UNUSED_MAX {
        return questions;
    }
    let subjects = questions.iter().flat_map(|question| &question.subject);
    let names: Vec<_> = subjects.map(String::as_str).collect();
    let finding = format!(
        "{names:?} may mean deletion, another way of paying or another reason not to charge a row. No row has set them yet"
    );
    let all = Answer::edit("not those where one of them is set");
    let all = names.iter().fold(all, |all, name| all.and("skip", *name));
    let offers = names.iter().map(|name| Offer::name(name)).collect();
    let one = Answer::new("not those where this one is set", "skip", "").one_of("NAME", offers);
    let question = Question::new(
        QuestionRank::Unused,
        "Which rows are to be charged?",
        finding,
    )
    .or_ignore("all: they do not matter", &names.join(","));
    vec![question.answer(all).answer(one)]
}

/// Returns the question about a column that seems to be the total in another currency.
fn conversion_question(name: &str, amounts: &AmountComparison) -> Question {
    let finding = format!(
        "{name:?} seems to be the total in another currency. It has a number in {}, and equals the total only in {}",
        amounts.values(),
        amounts.equals_total.open_rows()
    );
    Question::missing_part("Which amount is in the invoice's currency?", finding)
        .or_ignore("the draft's amount", name)
        .answer(Answer::column(format!("{name:?}"), "amount", name))
}

/// Joins a column's name, what it may mean, and what its values show.
fn described(name: &str, hint: Option<Hint>, finding: &str) -> String {
    match hint.and_then(Hint::meaning) {
        Some(meaning) => format!("{name:?} may be {meaning}. It {finding}"),
        None => format!("{name:?} {finding}"),
    }
}
