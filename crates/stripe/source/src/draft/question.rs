//! A question of `source init` with its answers. Both the dialogue and the printed form are made
//! from this type, and each answer stands for options of the command.
//!
//! Every question needs a true answer for every database, "no" included, and the options of each
//! answer must end the question.

use std::collections::BTreeSet;
use std::fmt;

use super::hints::Hint;

/// The questions that come first. See [`Round`].
pub const QUESTIONS_MAX: usize = 8;
/// Values in a question, and characters of each.
pub const SHOWN_VALUES_MAX: usize = 12;
const SHOWN_CHARS_MAX: usize = 40;

/// How much a question matters. The first rank comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum QuestionRank {
    /// The draft lacks a part, such as the payer, the unit or the due date.
    MissingPart,
    /// A column may name the seller.
    Seller,
    /// A column may be a status, or the kind of document.
    Kind,
    /// A column or table may mean deletion, or another reason not to charge a row.
    Exclusion,
    /// A column or table may mean another way of paying.
    OtherPayment,
    /// A column or table behaves like money that was paid.
    Payments,
    /// Open rows have a tax or another amount that the total may lack.
    Addition,
    /// A short list of an unknown name behaves like a status.
    LikeStatus,
    /// Several columns could rule a row out, but no row has set them yet.
    Unused,
    /// A payment cannot be booked in full. The charges do not depend on the answer.
    Booking,
    /// Some open rows have a mark that paid rows rarely have.
    Unusual,
    /// Open rows have a further amount, or may get one.
    Amount,
    /// A flag or a short list varies among the open rows, as it does among the paid rows. It always
    /// stands in the list, at its top.
    Differs,
    /// Neither name nor data suggest an effect. It always stands in the list.
    Minor,
}

impl QuestionRank {
    /// Returns the rank of a column or table that may rule rows out for the reason `hint`.
    pub(super) fn of_selection(hint: Hint) -> QuestionRank {
        match hint {
            Hint::Seller | Hint::Party => QuestionRank::Seller,
            Hint::Kind | Hint::Status => QuestionRank::Kind,
            Hint::OtherPayment => QuestionRank::OtherPayment,
            _ => QuestionRank::Exclusion,
        }
    }
}

/// An option of `source init`: `--deduct credit` has the flag `deduct` and the value `credit`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    pub flag: String,
    pub value: String,
}

impl Setting {
    pub fn new(flag: &str, value: impl Into<String>) -> Setting {
        Setting {
            flag: flag.to_owned(),
            value: value.into(),
        }
    }

    /// Returns the option as one argument, such as `--deduct=credit`.
    pub fn argument(&self) -> String {
        format!("--{}={}", self.flag, self.value)
    }

    /// The reverse of [`Setting::argument`].
    pub fn parse(argument: &str) -> Option<Setting> {
        let (flag, value) = argument.strip_prefix("--")?.split_once('=')?;
        Some(Setting::new(flag, value))
    }
}

/// Prints the option for a shell, with the quotes that its value needs.
impl fmt::Display for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Setting { flag, value } = self;
        let is_plain = |c: char| c.is_alphanumeric() || "_.,=-+/".contains(c);
        // A terminal must not get these, so the shell has to read them as escapes.
        let is_hidden = |c: char| !"'\"\\".contains(c) && c.escape_debug().len() > 1;
        let space = if value.starts_with('-') { '=' } else { ' ' };
        write!(f, "--{flag}{space}")?;
        if !value.is_empty() && value.chars().all(is_plain) {
            f.write_str(value)
        } else if value.contains(is_hidden) {
            let bytes = value.as_bytes().escape_ascii().to_string();
            write!(f, "$'{}'", bytes.replace('!', r"\x21"))
        } else if value.contains(['"', '$', '`', '\\', '!']) {
            write!(f, "'{}'", value.replace('\'', r"'\''"))
        } else {
            write!(f, "\"{value}\"")
        }
    }
}

/// Returns `value` as the options take it. A backslash makes a comma, or the word NULL, plain text.
pub fn escaped(value: Option<&str>) -> String {
    match value {
        None => "NULL".to_owned(),
        Some("NULL") => r"\NULL".to_owned(),
        Some(text) => text.replace('\\', r"\\").replace(',', r"\,"),
    }
}

/// Returns a value of the database in quotes, for a question. `None` is NULL.
pub fn shown(value: Option<&str>) -> String {
    value.map_or("NULL".to_owned(), |text| {
        let start: String = text.chars().take(SHOWN_CHARS_MAX).collect();
        format!("{start:?}")
    })
}

/// A value that the operator can pick to complete an answer.
#[derive(Clone, Debug)]
pub struct Offer {
    /// The text for the option.
    pub value: String,
    /// The value as the operator reads it, with its counts and sums.
    pub label: String,
}

impl Offer {
    /// Offers the name of a column or table.
    pub fn name(name: &str) -> Offer {
        Offer {
            value: name.to_owned(),
            label: format!("{name:?}"),
        }
    }
}

/// The end of an answer's last option, which the operator supplies.
#[derive(Clone, Debug)]
pub struct Gap {
    /// Stands for the value in the printed form, such as `NAME`.
    pub placeholder: &'static str,
    /// Empty: the operator types the value.
    pub offers: Vec<Offer>,
    /// The operator may pick several offers. Commas join them.
    pub is_list: bool,
}

/// One answer to a [`Question`].
#[derive(Clone, Debug)]
pub struct Answer {
    pub label: String,
    /// The options that it adds to the command.
    pub settings: Vec<Setting>,
    /// The earlier options that it takes back.
    pub withdrawn: Vec<Setting>,
    pub gap: Option<Gap>,
}

impl Answer {
    /// An answer that stands for `--flag value`.
    pub fn new(label: impl Into<String>, flag: &str, value: impl Into<String>) -> Answer {
        Answer::edit(label).and(flag, value)
    }

    /// An answer that no option can give: the operator edits the draft or the database.
    pub fn edit(label: impl Into<String>) -> Answer {
        Answer {
            label: label.into(),
            settings: Vec::new(),
            withdrawn: Vec::new(),
            gap: None,
        }
    }

    /// An answer that takes back earlier options.
    pub fn withdraw(label: impl Into<String>, withdrawn: Vec<Setting>) -> Answer {
        Answer {
            withdrawn,
            ..Answer::edit(label)
        }
    }

    /// An answer that stands for `--columns field=name`.
    pub fn column(label: impl Into<String>, field: &str, name: &str) -> Answer {
        Answer::new(label, "columns", format!("{field}={name}"))
    }

    /// Adds a further option.
    #[must_use]
    pub fn and(mut self, flag: &str, value: impl Into<String>) -> Answer {
        self.settings.push(Setting::new(flag, value));
        self
    }

    /// Lets the operator type the end of the last option.
    #[must_use]
    pub fn typed(self, placeholder: &'static str) -> Answer {
        self.with_gap(placeholder, Vec::new(), false)
    }

    /// Lets the operator pick the end of the last option. Returns `None` without an offer.
    pub fn one_of(mut self, placeholder: &'static str, offers: Vec<Offer>) -> Option<Answer> {
        match &offers[..] {
            [] => None,
            [only] => {
                self.settings = self.completed(&only.value);
                Some(self)
            }
            _ => Some(self.with_gap(placeholder, offers, false)),
        }
    }

    /// Lets the operator pick several values. Returns `None` without an offer.
    pub fn some_of(self, offers: Vec<Offer>) -> Option<Answer> {
        (!offers.is_empty()).then(|| self.with_gap("VALUE,...", offers, true))
    }

    fn with_gap(mut self, placeholder: &'static str, offers: Vec<Offer>, is_list: bool) -> Answer {
        self.gap = Some(Gap {
            placeholder,
            offers,
            is_list,
        });
        self
    }

    /// Whether the command stays as it is. See [`Answer::edit`].
    pub fn is_edit(&self) -> bool {
        self.settings.is_empty() && self.withdrawn.is_empty()
    }

    /// Returns the options, with `value` in the gap.
    pub fn completed(&self, value: &str) -> Vec<Setting> {
        let mut settings = self.settings.clone();
        if let Some(last) = settings.last_mut() {
            last.value += value;
        }
        settings
    }
}

/// Prints the label and the options, as `charge that much less: --deduct credit`.
impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.label)?;
        if !self.is_edit() {
            f.write_str(":")?;
        }
        for setting in self.completed(self.gap.as_ref().map_or("", |gap| gap.placeholder)) {
            write!(f, " {setting}")?;
        }
        if !self.withdrawn.is_empty() {
            f.write_str(" without")?;
        }
        self.withdrawn
            .iter()
            .try_for_each(|setting| write!(f, " {setting}"))
    }
}

/// A question for the operator. Its texts quote every name and value of the database.
#[derive(Clone, Debug)]
pub struct Question {
    pub rank: QuestionRank,
    /// The money at stake, which orders the questions of one rank.
    pub weight: f64,
    /// The column or table that the file does not read, as `--ignore` takes it.
    pub subject: Option<String>,
    /// The checksums of the groups into which the subject divides the open rows, in order.
    pub(super) groups: Vec<u64>,
    /// The subject may mean seller, deletion or another way of paying, so no twin stands for it.
    pub(super) stands_alone: bool,
    /// The question itself, with its question mark.
    pub topic: String,
    /// What the data shows: values, counts and sums. `source check` prints only this.
    pub finding: String,
    pub answers: Vec<Answer>,
}

impl Question {
    /// Returns a question without answers. `finding` may be empty, and has no final full stop.
    pub fn new(
        rank: QuestionRank,
        topic: impl Into<String>,
        finding: impl Into<String>,
    ) -> Question {
        Question {
            rank,
            weight: 0.0,
            subject: None,
            groups: Vec::new(),
            stands_alone: false,
            topic: topic.into(),
            finding: finding.into(),
            answers: Vec::new(),
        }
    }

    /// Returns a question about a part that the draft lacks.
    pub fn missing_part(topic: impl Into<String>, finding: impl Into<String>) -> Question {
        Question::new(QuestionRank::MissingPart, topic, finding)
    }

    /// Adds an answer, unless it is `None`. That of [`Question::or_ignore`] stays the last, so that
    /// an operator who always takes the first does not dismiss everything.
    #[must_use]
    pub fn answer(mut self, answer: impl Into<Option<Answer>>) -> Question {
        let at = self.answers.len() - usize::from(self.subject.is_some());
        self.answers.splice(at..at, answer.into());
        self
    }

    /// Adds the answer that the column or table `subject` does not change what is owed.
    #[must_use]
    pub fn or_ignore(mut self, label: &str, subject: &str) -> Question {
        self.subject = Some(subject.to_owned());
        self.answers.push(Answer::new(label, "ignore", subject));
        self
    }

    /// Returns the finding and the question in one line.
    pub fn headline(&self) -> String {
        if self.finding.is_empty() {
            self.topic.clone()
        } else {
            format!("{}. {}", self.finding, self.topic)
        }
    }

    /// Returns the question with its answers in one line, for the file and for JSON.
    pub fn text(&self) -> String {
        let answers: Vec<_> = self.answers.iter().map(Answer::to_string).collect();
        format!("{} {}", self.headline(), answers.join("; "))
    }

    /// Whether it is about deletion, another way of paying or a like reason to leave rows out.
    pub(super) fn rules_out(&self) -> bool {
        matches!(
            self.rank,
            QuestionRank::Exclusion | QuestionRank::OtherPayment
        )
    }

    /// Whether it may stand in the list that one answer dismisses.
    pub fn may_be_listed(&self) -> bool {
        self.rank >= QuestionRank::Unusual && self.subject.is_some()
    }
}

/// Sorts questions by rank, and within a rank by the money at stake, the most first.
pub fn sort(questions: &mut [Question]) {
    questions.sort_by(|a, b| a.rank.cmp(&b.rank).then(b.weight.total_cmp(&a.weight)));
}

/// Holds back each question whose subject divides the open rows exactly as an earlier one does.
/// An answer that selects rows ends both. After any other answer, the next draft asks the twin.
pub fn merge_twins(questions: &mut Vec<Question>) {
    let mut seen = BTreeSet::new();
    questions.retain(|question| {
        question.groups.len() < 2
            || question.rank >= QuestionRank::Differs
            || seen.insert(question.groups.clone())
            || question.stands_alone
    });
}

/// Divides the open questions into a few to ask now, and a list that one answer dismisses.
#[derive(Debug, Default)]
pub struct Round {
    /// At most [`QUESTIONS_MAX`].
    pub first: Vec<Question>,
    /// These found no place, and must not be dismissed with the list.
    pub later: Vec<Question>,
    pub listed: Vec<Question>,
}

impl Round {
    /// Divides sorted `questions`. One that may be listed comes first only while fewer than
    /// `places` do. The list waits for the last questions, because their answers change it.
    pub fn new(questions: &[Question], places: usize) -> Round {
        let mut round = Round::with_list(questions, places);
        if !round.later.is_empty() {
            round.listed.clear();
        }
        round
    }

    /// As [`Round::new`], for a reader who also sees the later questions.
    pub(super) fn with_list(questions: &[Question], places: usize) -> Round {
        let mut round = Round::default();
        for question in questions.iter().cloned() {
            let has_place = question.rank < QuestionRank::Differs && round.first.len() < places;
            if question.may_be_listed() && !has_place {
                round.listed.push(question);
            } else if round.first.len() < QUESTIONS_MAX {
                round.first.push(question);
            } else {
                round.later.push(question);
            }
        }
        round
    }

    /// Returns each question in one line, and then the whole list in one line.
    pub fn texts(&self) -> Vec<String> {
        let asked = self.first.iter().chain(&self.later);
        let mut texts: Vec<_> = asked.map(Question::text).collect();
        if !self.listed.is_empty() {
            let findings: Vec<_> = self.listed.iter().map(|entry| &*entry.finding).collect();
            texts.push(format!("{}. If {}", findings.join(". "), self.dismissal()));
        }
        texts
    }

    /// Returns the answer to the whole list. It names each entry, so that it does not dismiss a
    /// column that is added later.
    pub fn dismissal(&self) -> Answer {
        let subjects = self
            .listed
            .iter()
            .flat_map(|entry| entry.subject.as_deref());
        let names = subjects.collect::<Vec<_>>().join(",");
        Answer::new("none of these changes what is owed", "ignore", names)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_question_about_an_exclusion_waits_and_is_never_listed() {
        let ranks = [
            [QuestionRank::Exclusion; 9].as_slice(),
            &[QuestionRank::Unusual, QuestionRank::Minor],
        ];
        let questions: Vec<_> = ranks
            .concat()
            .into_iter()
            .zip(1..)
            .map(|(rank, nth)| Question::new(rank, "", "").or_ignore("", &format!("c{nth}")))
            .collect();
        let round = Round::new(&questions, QUESTIONS_MAX);
        assert_eq!([round.first.len(), round.later.len()], [8, 1]);
        assert!(round.listed.is_empty());
        let round = Round::new(&questions[1..], QUESTIONS_MAX);
        assert_eq!(round.dismissal().settings[0].value, "c10,c11");
    }

    #[test]
    fn an_option_is_quoted_for_a_shell() {
        for (value, printed) in [
            ("a,b", "--only a,b"),
            ("-1", "--only=-1"),
            ("it's", r#"--only "it's""#),
            ("it's $x", r"--only 'it'\''s $x'"),
            ("a\x1b[2J'", r"--only $'a\x1b[2J\''"),
        ] {
            assert_eq!(Setting::new("only", value).to_string(), printed);
        }
    }
}
