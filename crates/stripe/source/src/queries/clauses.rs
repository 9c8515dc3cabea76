//! Splits a plain statement into its table, assignments and conditions. This is no SQL parser: for
//! any other form it returns `None`, and the caller concludes nothing.

use super::template::Template;

/// With one of these, the conditions alone do not decide which rows a statement has.
const UNSUPPORTED: [&str; 9] = [
    "union",
    "intersect",
    "except",
    "limit",
    "fetch",
    "offset",
    "window",
    "for",
    "into",
];
const AFTER_CONDITIONS: [&str; 4] = ["group", "having", "order", "returning"];

#[derive(Clone, Debug)]
struct Token {
    text: String,
    follows_space: bool,
    /// It stands outside all parentheses and CASE expressions.
    is_outer: bool,
    follows_dot: bool,
}

impl Token {
    /// Whether it is one of these keywords or symbols, and belongs to the statement itself.
    fn is(&self, keywords: &[&str]) -> bool {
        let is_listed = |keyword: &&str| self.text.eq_ignore_ascii_case(keyword);
        self.is_outer && !self.follows_dot && keywords.iter().any(is_listed)
    }

    /// Returns a name or keyword in lower case and without quotes. `None` for any other token.
    fn name(&self) -> Option<String> {
        const QUOTES: [char; 4] = ['"', '`', '[', ']'];
        let starts_name = |c: char| c.is_alphabetic() || c == '_' || QUOTES.contains(&c);
        let is_name = self.text.starts_with(starts_name) && !self.text.ends_with('\'');
        is_name.then(|| self.text.trim_matches(QUOTES).to_lowercase())
    }
}

/// A part of a statement.
#[derive(Clone, Debug, Default)]
pub struct Phrase(Vec<Token>);

impl Phrase {
    /// Returns its SQL, with the parameters by name.
    pub fn text(&self) -> String {
        text(&self.0)
    }

    /// Its names and keywords, in lower case.
    pub fn names(&self) -> impl Iterator<Item = String> {
        self.0.iter().filter_map(Token::name)
    }

    /// Returns the SQL by which it first refers to `column`, such as `i.status`.
    pub fn reference_to(&self, column: &str) -> Option<String> {
        let names_it = |token: &Token| token.name().as_deref() == Some(column);
        let end = self.0.iter().position(names_it)?;
        let mut start = end;
        while start >= 2 && self.0[start].follows_dot {
            start -= 2;
        }
        Some(text(&self.0[start..=end]))
    }

    /// Whether it asks which of two values is greater, as conditions on amounts and dates do.
    pub fn compares_order(&self) -> bool {
        let code: String = self
            .0
            .iter()
            .filter(|token| !token.text.ends_with('\''))
            .map(|token| token.text.as_str())
            .collect();
        let code = code.replace("<>", "").replace("->>", "").replace("->", "");
        code.contains(['<', '>']) || self.names().any(|name| name == "between")
    }

    /// Whether these words stand anywhere in `statement`, also in a subquery.
    pub fn occurs_in(&self, statement: &Template) -> bool {
        let own = self.normalized();
        let all = Phrase(tokens(statement)).normalized();
        (0..all.len()).any(|start| all[start..].starts_with(&own))
    }

    /// Returns its tokens without case, quotes, and the table before a column. Two conditions on
    /// one table mean the same if these are equal.
    fn normalized(&self) -> Vec<String> {
        let mut tokens = Vec::new();
        let mut rest = self.0.as_slice();
        while let [first, others @ ..] = rest {
            rest = others;
            match (first.name(), others) {
                (Some(_), [dot, column @ ..]) if dot.is(&["."]) => rest = column,
                (name, _) => tokens.push(name.unwrap_or_else(|| first.text.clone())),
            }
        }
        tokens
    }
}

/// The only table of a statement.
pub struct Table {
    /// Both in lower case.
    pub schema: Option<String>,
    pub name: String,
    /// As the statement has it, with schema and alias.
    pub phrase: Phrase,
}

/// One assignment of an UPDATE.
pub struct Assignment {
    /// In lower case.
    pub column: String,
    /// The value's SQL, if it is a string, a whole number or a boolean.
    pub literal: Option<String>,
}

/// The parts of a SELECT, UPDATE or DELETE.
pub struct Clauses {
    /// All before WHERE.
    pub head: Phrase,
    /// `None`: the statement has several tables, or a subquery in place of one.
    pub table: Option<Table>,
    pub assignments: Vec<Assignment>,
    /// The operands of the outermost ANDs after WHERE.
    pub conditions: Vec<Phrase>,
    /// GROUP BY with its list, or nothing.
    pub grouping: Phrase,
}

impl Clauses {
    /// Splits the statement. `None`: it has no WHERE, or a part such as UNION or LIMIT.
    pub fn of(statement: &Template) -> Option<Clauses> {
        let tokens = tokens(statement);
        if tokens.iter().any(|token| token.is(&UNSUPPORTED)) {
            return None;
        }
        let (head, rest) = split_before(&tokens, &["where"]);
        let (conditions, rest) = split_before(rest.get(1..)?, &AFTER_CONDITIONS);
        let (grouping, _) = split_before(rest, &AFTER_CONDITIONS[1..]);
        let (before_from, from) = split_before(head, &["from"]);
        let (table, assignments) = match statement.verb.as_str() {
            "select" | "delete" => (from.get(1..).and_then(table), Vec::new()),
            "update" => {
                let (target, set) = split_before(before_from.get(1..)?, &["set"]);
                let list = set.get(1..)?.split(|token| token.is(&[","]));
                let assignments = list.map(assignment).collect::<Option<_>>()?;
                (table(target).filter(|_| from.is_empty()), assignments)
            }
            _ => (None, Vec::new()),
        };
        Some(Clauses {
            head: Phrase(head.to_vec()),
            table,
            assignments,
            conditions: operands_of_and(conditions),
            grouping: Phrase(grouping.to_vec()),
        })
    }

    /// Returns the query for `cells` of the rows that the statement selects or changes. `None`: it
    /// has no single table.
    pub fn select(&self, cells: &str) -> Option<String> {
        let table = self.table.as_ref()?.phrase.text();
        let conditions: Vec<_> = self.conditions.iter().map(Phrase::text).collect();
        let conditions = conditions.join(" AND ");
        Some(format!("SELECT {cells} FROM {table} WHERE {conditions}"))
    }

    /// Whether `other` has each row of this statement, in any state of the database: both have the
    /// same single table, and this one repeats each condition of `other`.
    pub fn is_within(&self, other: &Clauses) -> bool {
        let is_repeated = |condition: &Phrase| self.repeats(condition);
        matches!((&self.table, &other.table), (Some(a), Some(b)) if a.name == b.name)
            && other.conditions.iter().all(is_repeated)
    }

    /// Whether one of its conditions has the words of `condition`.
    pub fn repeats(&self, condition: &Phrase) -> bool {
        let words = condition.normalized();
        self.conditions.iter().any(|own| own.normalized() == words)
    }

    /// Returns its conditions without `:id`, such as `type = 10`.
    pub fn scope(&self) -> Vec<&Phrase> {
        self.conditions
            .iter()
            .filter(|condition| condition.0.iter().all(|token| token.text != ":id"))
            .collect()
    }
}

/// The target of an `INSERT INTO`. All names are in lower case.
pub struct Insert {
    pub schema: Option<String>,
    pub table: String,
    /// `None`: the statement lists no columns.
    pub columns: Option<Vec<String>>,
}

impl Insert {
    /// Returns `None` for any other statement, also for `INSERT IGNORE`.
    pub fn of(statement: &Template) -> Option<Insert> {
        let tokens = tokens(statement);
        let [insert, into, rest @ ..] = tokens.as_slice() else {
            return None;
        };
        if !insert.is(&["insert"]) || !into.is(&["into"]) {
            return None;
        }
        let (schema, table, rest) = table_name(rest)?;
        let columns = match rest {
            [open, list @ ..] if open.text == "(" => list
                .iter()
                .take_while(|token| token.text != ")")
                .filter(|token| token.text != ",")
                .map(Token::name)
                .collect(),
            _ => None,
        };
        Some(Insert {
            schema,
            table,
            columns,
        })
    }
}

/// A table or view as a statement names it, in lower case.
pub struct Relation {
    pub schema: Option<String>,
    pub name: String,
}

impl Relation {
    /// Returns the target of any form of `INSERT`, `REPLACE` or `MERGE`.
    pub fn filled_by(statement: &Template) -> Option<Relation> {
        let tokens = tokens(statement);
        let into = tokens
            .iter()
            .position(|token| token.text.eq_ignore_ascii_case("into"))?;
        let (schema, name, _) = table_name(&tokens[into + 1..])?;
        Some(Relation { schema, name })
    }

    /// Returns the names in each list of tables, also in a subquery.
    pub fn read_by(query: &Template) -> Vec<Relation> {
        const LIST_ENDS: [&str; 5] = ["select", "where", "group", "having", "order"];
        let tokens = tokens(query);
        let mut relations = Vec::new();
        // For each open parenthesis, whether the tokens before it were in a FROM clause.
        let mut outer = Vec::new();
        let mut is_in_from = false;
        for (at, token) in tokens.iter().enumerate() {
            let word = token.text.to_lowercase();
            match word.as_str() {
                _ if token.follows_dot => continue,
                "(" => outer.push(std::mem::take(&mut is_in_from)),
                ")" => is_in_from = outer.pop().unwrap_or_default(),
                "from" | "join" => is_in_from = true,
                word if LIST_ENDS.contains(&word) => is_in_from = false,
                _ => {}
            }
            if is_in_from
                && matches!(word.as_str(), "from" | "join" | ",")
                && let Some((schema, name, _)) = table_name(&tokens[at + 1..])
            {
                relations.push(Relation { schema, name });
            }
        }
        relations
    }

    /// Whether both may be the same. A name without a schema may be in any.
    pub fn may_be(&self, other: &Relation) -> bool {
        self.name == other.name
            && (self.schema.is_none() || other.schema.is_none() || self.schema == other.schema)
    }
}

fn tokens(statement: &Template) -> Vec<Token> {
    let mut tokens: Vec<Token> = Vec::new();
    // The token that ends each open parenthesis or CASE.
    let mut ends = Vec::new();
    let mut follows_space = false;
    for text in statement.tokens() {
        if text.trim().is_empty() {
            follows_space = true;
            continue;
        }
        let follows_dot = tokens.last().is_some_and(|last| last.text == ".");
        let is_outer = ends.is_empty();
        match text.to_lowercase().as_str() {
            _ if follows_dot => {}
            "(" => ends.push(")"),
            "case" => ends.push("end"),
            word if ends.last() == Some(&word) => ends.truncate(ends.len() - 1),
            _ => {}
        }
        tokens.push(Token {
            text,
            follows_space: std::mem::take(&mut follows_space),
            is_outer,
            follows_dot,
        });
    }
    tokens
}

fn text(tokens: &[Token]) -> String {
    let mut text = String::new();
    for token in tokens {
        if token.follows_space && !text.is_empty() {
            text.push(' ');
        }
        text.push_str(&token.text);
    }
    text
}

/// Splits before the first of these keywords. Without one, the second part is empty.
fn split_before<'a>(tokens: &'a [Token], keywords: &[&str]) -> (&'a [Token], &'a [Token]) {
    let at = tokens.iter().position(|token| token.is(keywords));
    tokens.split_at(at.unwrap_or(tokens.len()))
}

/// Reads `NAME` or `SCHEMA.NAME`, and also returns the tokens after it.
fn table_name(tokens: &[Token]) -> Option<(Option<String>, String, &[Token])> {
    match tokens {
        [schema, dot, name, rest @ ..] if dot.text == "." => {
            Some((schema.name(), name.name()?, rest))
        }
        [name, rest @ ..] => Some((None, name.name()?, rest)),
        [] => None,
    }
}

fn table(tokens: &[Token]) -> Option<Table> {
    let (schema, name, rest) = table_name(tokens)?;
    let is_single = match rest {
        [] | [_] => true,
        [keyword, _] => keyword.is(&["as"]),
        _ => false,
    };
    is_single.then(|| Table {
        schema,
        name,
        phrase: Phrase(tokens.to_vec()),
    })
}

fn assignment(tokens: &[Token]) -> Option<Assignment> {
    let (column, value) = split_before(tokens, &["="]);
    let is_literal = |token: &Token| {
        token
            .text
            .starts_with(|c: char| c == '\'' || c.is_ascii_digit())
            || token.is(&["true", "false"])
    };
    Some(Assignment {
        column: column.last()?.name()?,
        literal: match value {
            [_, value] if is_literal(value) => Some(value.text.clone()),
            _ => None,
        },
    })
}

/// Splits a condition at its ANDs. With an OR beside them it stays whole, because OR binds less
/// tightly. MySQL also writes OR as `||`.
fn operands_of_and(tokens: &[Token]) -> Vec<Phrase> {
    if tokens.iter().any(|token| token.is(&["or", "xor", "|"])) {
        return vec![Phrase(tokens.to_vec())];
    }
    let mut in_between = false;
    let separates = |token: &Token| {
        in_between |= token.is(&["between"]);
        token.is(&["and"]) && !std::mem::take(&mut in_between)
    };
    let operands = tokens.split(separates);
    operands.map(|operand| Phrase(operand.to_vec())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::Dialect;

    fn clauses(text: &str) -> Option<Clauses> {
        Clauses::of(&Template::parse(text, Dialect::MySql).expect(text))
    }

    #[test]
    fn only_the_outermost_ands_separate_conditions() {
        let query = "SELECT id FROM t WHERE t.order = ' AND ' AND n BETWEEN 1 AND 2.5
            AND (a OR b AND c) AND CASE WHEN d AND e THEN 1 END GROUP BY id HAVING f AND g";
        let clauses = clauses(query).expect("a plain query");
        let conditions: Vec<_> = clauses.conditions.iter().map(Phrase::text).collect();
        let expected = [
            "t.order = ' AND '",
            "n BETWEEN 1 AND 2.5",
            "(a OR b AND c)",
            "CASE WHEN d AND e THEN 1 END",
        ];
        assert_eq!(conditions, expected);
        assert_eq!(clauses.grouping.text(), "GROUP BY id");
    }

    #[test]
    fn a_statement_is_within_a_lock_only_if_it_repeats_all_its_conditions() {
        let lock = clauses("SELECT 1 FROM t x WHERE x.kind = 1.5 AND no = :id").expect("plain");
        for (is_within, statement) in [
            (true, "UPDATE t SET a=1 WHERE no=:id AND `KIND`=1.5 AND a=0"),
            (true, "DELETE FROM t WHERE t.kind = 1.5 AND t.no = :id"),
            (false, "UPDATE t SET kind = 1.5 WHERE no = :id"),
            (false, "UPDATE t SET a=1 WHERE kind = 2.5 AND no = :id"),
            (false, "UPDATE u SET a=1 WHERE kind = 1.5 AND no = :id"),
            (false, "UPDATE t, u SET a=1 WHERE u.kind=1.5 AND no=:id"),
            (false, "UPDATE t SET a=1 FROM u WHERE u.kind=1.5 AND no=:id"),
            (false, "DELETE FROM t WHERE kind=1.5 AND no=:id AND a OR b"),
            (false, "DELETE FROM t WHERE kind=1.5 AND no=:id AND a || b"),
            (false, "DELETE FROM t WHERE NOT kind = 1.5 AND no = :id"),
        ] {
            let found = clauses(statement).is_some_and(|own| own.is_within(&lock));
            assert_eq!(found, is_within, "{statement}");
        }
        assert!(clauses("SELECT 1 FROM t WHERE no = :id LIMIT 1").is_none());
    }
}
