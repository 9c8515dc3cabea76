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
    /// A flag, date or list varies among the open rows, as it does among the paid rows.
    Differs,
    /// The same for a key, a free text, or a table that does not look like payments.
    Minor,
    /// No open row is affected today.
    NoEffectToday,
}

/// A question for the operator, with the option that answers it.
pub struct Question {
    pub rank: QuestionRank,
    /// The money at stake, which orders the questions of one rank.
    pub weight: f64,
    /// What the data shows. `source check` prints only this.
    pub finding: String,
    /// What the operator can do about it.
    pub advice: String,
    /// Words of a shell command. Empty if the answer is an edit.
    pub answer: String,
}

impl Question {
    /// Returns a question about a part that the draft lacks.
    pub fn missing_part(answer: String, advice: String) -> Question {
        Question {
            rank: QuestionRank::MissingPart,
            weight: 0.0,
            finding: String::new(),
            advice,
            answer,
        }
    }

    /// Returns the question as the operator reads it: the finding, then the advice.
    pub fn text(&self) -> String {
        if self.finding.is_empty() {
            self.advice.clone()
        } else {
            format!("{}. {}", self.finding, self.advice)
        }
    }
}

/// Sorts questions by rank, and within a rank by the money at stake, the most first.
pub fn sort(questions: &mut [Question]) {
    questions.sort_by(|a, b| a.rank.cmp(&b.rank).then(b.weight.total_cmp(&a.weight)));
}

/// Formats `--name value` for a shell, with the quotes that the value needs.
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

/// Formats an option whose value has the [`GUESS_MARK`], so the operator must accept or complete
/// it.
pub fn guess(name: &str, value: &str) -> String {
    option(name, &format!("{GUESS_MARK}{value}"))
}

/// Like [`guess`], for `--columns FIELD=NAME`.
pub fn guess_column(field: &str, name: &str) -> String {
    option("columns", &format!("{field}={GUESS_MARK}{name}"))
}
