//! A question of `source init`, and the option that answers it.

/// Begins the value of an option that init has only guessed. Init does not apply such an option, so
/// a command that is pasted unread decides nothing.
pub const GUESS_MARK: char = '?';

/// How much a question matters. The first rank comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum QuestionRank {
    /// The draft lacks a part, such as the unit or the due date.
    MissingPart,
    /// A column or table behaves like money that was paid.
    Payments,
    /// Some open rows have a known sign, or a mark that paid rows rarely have.
    Unusual,
    /// Some open rows have a further amount.
    Amount,
    /// A flag, date or list tells the open rows apart, and the paid rows alike.
    Differs,
    /// The same for a key, a free text, or a table that does not look like payments.
    Minor,
    /// No open row is affected today.
    NoEffectToday,
}

pub struct Question {
    pub rank: QuestionRank,
    /// The money at stake, which orders the questions of one rank.
    pub weight: f64,
    /// What the data shows. `source check` prints only this.
    pub finding: String,
    pub advice: String,
    /// Words of a shell command. Empty if the answer is an edit.
    pub answer: String,
}

impl Question {
    pub fn missing_part(answer: String, advice: String) -> Question {
        Question {
            rank: QuestionRank::MissingPart,
            weight: 0.0,
            finding: String::new(),
            advice,
            answer,
        }
    }

    pub fn text(&self) -> String {
        match self.finding.is_empty() {
            true => self.advice.clone(),
            false => format!("{}. {}", self.finding, self.advice),
        }
    }
}

pub fn sort(questions: &mut [Question]) {
    questions.sort_by(|a, b| a.rank.cmp(&b.rank).then(b.weight.total_cmp(&a.weight)));
}

/// An option and its value as words of a shell command.
pub fn option(name: &str, value: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "_.,=-/".contains(c);
    let space = if value.starts_with('-') { '=' } else { ' ' };
    if !value.is_empty() && value.chars().all(is_plain) {
        format!("--{name}{space}{value}")
    } else if value.contains(['"', '$', '`', '\\', '!']) {
        format!("--{name}{space}'{}'", value.replace('\'', r"'\''"))
    } else {
        format!("--{name}{space}\"{value}\"")
    }
}

/// An option that the operator must accept or complete.
pub fn guess(name: &str, value: &str) -> String {
    option(name, &format!("{GUESS_MARK}{value}"))
}

pub fn guess_column(field: &str, name: &str) -> String {
    option("columns", &format!("{field}={GUESS_MARK}{name}"))
}
