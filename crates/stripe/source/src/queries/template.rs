//! Finds the parameters such as `:id` in a statement, and binds values to them. No value becomes
//! part of a statement's text.

use std::collections::BTreeSet;

use crate::database::{Dialect, Sql};

/// The value of a parameter.
#[derive(Clone, Copy)]
pub enum Value<'a> {
    Text(Option<&'a str>),
    Integer(&'a str),
    Decimal(&'a str),
    /// Unix seconds.
    Time(Option<&'a str>),
}

/// One statement, without its line comments and its semicolon.
#[derive(Clone, Debug)]
pub struct Template {
    dialect: Dialect,
    /// Each parameter's name, with the text before it.
    pieces: Vec<(String, String)>,
    tail: String,
    /// The first word, in lower case.
    pub verb: String,
    /// All keywords and names, in lower case.
    pub words: BTreeSet<String>,
    /// For an UPDATE or a DELETE, those before its SET or WHERE. They name the table that changes.
    pub targets: BTreeSet<String>,
    /// The parameters whose text stands for 16 bytes.
    pub binary: Vec<&'static str>,
}

impl Template {
    /// Splits one statement at its parameters, drops its comments, and collects its words. Refuses
    /// an open quote or comment, a second statement, and a placeholder such as `$1` or `?`.
    pub fn parse(text: &str, dialect: Dialect) -> Result<Template, String> {
        let mut template = Template {
            dialect,
            pieces: Vec::new(),
            tail: String::new(),
            verb: String::new(),
            words: BTreeSet::new(),
            targets: BTreeSet::new(),
            binary: Vec::new(),
        };
        let mut rest = text;
        let mut ended = false;
        while !rest.is_empty() {
            let (kind, length) =
                next_token(rest, dialect).ok_or("a quote or comment has no end")?;
            let token;
            (token, rest) = rest.split_at(length);
            match kind {
                Token::Blank if ended || template.verb.is_empty() => {}
                Token::Blank => template.tail.push(' '),
                _ if ended => return Err("write each statement as a string of its own".to_owned()),
                Token::Semicolon => ended = true,
                Token::Placeholder => {
                    return Err(format!(
                        "write parameters by name, such as :id, not {token}"
                    ));
                }
                Token::Parameter => {
                    let before = std::mem::take(&mut template.tail);
                    template.pieces.push((before, token[1..].to_owned()));
                }
                Token::Name => {
                    let word = token.trim_matches(['"', '`', '[', ']']).to_lowercase();
                    if template.verb.is_empty() {
                        template.verb.clone_from(&word);
                    }
                    let in_head =
                        !template.words.contains("set") && !template.words.contains("where");
                    if in_head && matches!(&*template.verb, "update" | "delete") {
                        template.targets.insert(word.clone());
                    }
                    template.words.insert(word);
                    template.tail.push_str(token);
                }
                Token::Other => template.tail.push_str(token),
            }
        }
        Ok(template)
    }

    /// Returns the statement with the SQL `before` and `after` around it.
    pub fn wrapped(mut self, before: &str, after: &str) -> Template {
        self.pieces
            .first_mut()
            .map(|(text, _)| text)
            .unwrap_or(&mut self.tail)
            .insert_str(0, before);
        self.tail.push_str(after);
        self
    }

    /// Parses another statement with the same kinds of parameters. `None`: `text` is malformed.
    pub fn with_text(&self, text: &str) -> Option<Template> {
        let mut template = Template::parse(text, self.dialect).ok()?;
        template.binary.clone_from(&self.binary);
        Some(template)
    }

    /// Returns its words, symbols and spaces in order, with the parameters by name.
    pub fn tokens(&self) -> Vec<String> {
        let mut text = String::new();
        for (before, name) in &self.pieces {
            text.extend([before, ":", name]);
        }
        text.push_str(&self.tail);
        let mut tokens = Vec::new();
        let mut rest = text.as_str();
        while let Some((_, length)) = next_token(rest, self.dialect) {
            tokens.push(rest[..length].to_owned());
            rest = &rest[length..];
        }
        tokens
    }

    /// The names of its parameters.
    pub fn parameters(&self) -> impl Iterator<Item = &str> {
        self.pieces.iter().map(|(_, name)| name.as_str())
    }

    /// Returns the statement with placeholders, and `values` as their values. A parameter that
    /// `values` lacks is NULL.
    pub fn bind(&self, values: &[(&str, Value<'_>)]) -> Sql {
        self.append_to(Sql::default(), values)
    }

    /// Like [`Template::bind`], as the next part of `sql`.
    pub fn append_to(&self, mut sql: Sql, values: &[(&str, Value<'_>)]) -> Sql {
        let dialect = self.dialect;
        for (before, name) in &self.pieces {
            let value = values.iter().find(|(known, _)| known == name);
            let placeholder = match value.map_or(Value::Text(None), |(_, value)| *value) {
                Value::Text(Some(text)) if self.binary.contains(&name.as_str()) => {
                    sql.bind_bytes(text)
                }
                Value::Text(text) => sql.bind(dialect, text),
                Value::Integer(digits) => dialect.integer(&sql.bind(dialect, Some(digits))),
                Value::Decimal(digits) => dialect.decimal(&sql.bind(dialect, Some(digits))),
                Value::Time(seconds) => dialect.time(&sql.bind(dialect, seconds)),
            };
            sql.text.extend([before, &placeholder].map(String::as_str));
        }
        sql.text.push_str(&self.tail);
        sql
    }

    /// Like [`Template::bind`], for a statement whose only parameter is `:id`.
    pub fn bind_id(&self, id: Option<&str>) -> Sql {
        self.bind(&[("id", Value::Text(id))])
    }

    /// Returns the statement's text with an SQL expression in place of each parameter.
    /// `expression` gets the parameter's position, from 0.
    pub fn with_expressions(&self, expression: impl Fn(usize) -> String) -> String {
        let mut text = String::new();
        for (nth, (before, _)) in self.pieces.iter().enumerate() {
            text.push_str(before);
            text.push_str(&expression(nth));
        }
        text + &self.tail
    }

    /// Returns a name with which no name in the statement begins. So no name in SQL around the
    /// statement can hide one of its own, or be hidden by it.
    pub fn unused_prefix(&self) -> String {
        let mut number = 0;
        loop {
            let prefix = format!("billingd{number}_");
            if !self.words.iter().any(|word| word.starts_with(&prefix)) {
                return prefix;
            }
            number += 1;
        }
    }
}

enum Token {
    /// A space or a comment.
    Blank,
    Semicolon,
    /// A parameter in the database's own syntax.
    Placeholder,
    Parameter,
    /// A keyword or a name, with or without quotes.
    Name,
    Other,
}

/// The kind and the length of the first token. `None`: it has no end.
fn next_token(text: &str, dialect: Dialect) -> Option<(Token, usize)> {
    let postgres = dialect == Dialect::Postgres;
    let mysql = dialect == Dialect::MySql;
    let word_end = |from: usize| {
        let end = text[from..].find(|c: char| !c.is_alphanumeric() && c != '_');
        end.map_or(text.len(), |end| from + end)
    };
    let after = |from: usize, end: &str| Some(from + text[from..].find(end)? + end.len());
    let line = (Token::Blank, after(0, "\n").unwrap_or(text.len()));
    let mut characters = text.chars();
    Some(
        match (characters.next()?, characters.next().unwrap_or(' ')) {
            // In MySQL, 1--1 is a subtraction.
            ('-', '-') if !mysql || characters.next().is_none_or(char::is_whitespace) => line,
            ('#', _) if mysql => line,
            // These comments are hints and code for the server.
            ('/', '*') if text[2..].starts_with(['+', '!']) => (Token::Other, after(2, "*/")?),
            ('/', '*') => (Token::Blank, after(2, "*/")?),
            ('\'', _) => (Token::Other, quoted_end(text, 0, mysql)?),
            ('e' | 'E', '\'') if postgres => (Token::Other, quoted_end(text, 1, true)?),
            ('"', _) => (Token::Name, quoted_end(text, 0, mysql)?),
            ('`', _) if !postgres => (Token::Name, quoted_end(text, 0, false)?),
            ('[', _) if dialect == Dialect::Sqlite => (Token::Name, after(1, "]")?),
            ('$', '0'..='9') => (Token::Placeholder, word_end(1)),
            ('$', _) if postgres && text[word_end(1)..].starts_with('$') => {
                let tag = &text[..=word_end(1)];
                (Token::Other, after(tag.len(), tag)?)
            }
            ('?', _) if !postgres => (Token::Placeholder, 1),
            (':', ':') => (Token::Other, 2),
            (':', next) if next.is_alphabetic() => (Token::Parameter, word_end(1)),
            (';', _) => (Token::Semicolon, 1),
            (first, _) if first.is_whitespace() => (Token::Blank, first.len_utf8()),
            (first, _) if first.is_alphanumeric() || first == '_' => (Token::Name, word_end(0)),
            (first, _) => (Token::Other, first.len_utf8()),
        },
    )
}

/// The end of the string or name whose quote is at `start`. A doubled quote stands for itself.
fn quoted_end(text: &str, start: usize, backslash_escapes: bool) -> Option<usize> {
    let bytes = text.as_bytes();
    let mut at = start + 1;
    loop {
        match *bytes.get(at)? {
            b'\\' if backslash_escapes => at += 2,
            byte if byte != bytes[start] => at += 1,
            quote if bytes.get(at + 1) == Some(&quote) => at += 2,
            _ => return Some(at + 1),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Dialect::{MySql, Postgres, Sqlite};

    #[test]
    fn only_parameters_outside_quotes_and_comments_are_bound() {
        for (dialect, text, bound) in [
            (
                Postgres,
                r#"SELECT :id::text, ':a''', E'\':b', $x$:c;$x$, ":d", j ? 'k', :id; -- :e"#,
                r#"SELECT $1::text, ':a''', E'\':b', $x$:c;$x$, ":d", j ? 'k', $2"#,
            ),
            (
                MySql,
                "/* :a */ SELECT '\\':b', `:c`, 1--:id, @n := :id # it's",
                "SELECT '\\':b', `:c`, 1--?, @n := ?  ",
            ),
            (
                Sqlite,
                "SELECT '\\', [:ä], :id, :id",
                "SELECT '\\', [:ä], ?, ?",
            ),
        ] {
            let template = Template::parse(text, dialect).expect(text);
            let sql = template.bind_id(Some("'"));
            assert_eq!(sql.text, bound);
            assert_eq!(sql.parameters, vec![Some("'".to_owned()); 2]);
            assert_eq!(template.verb, "select");
        }
    }

    #[test]
    fn a_second_statement_and_an_open_quote_are_refused() {
        for (dialect, text) in [
            (Postgres, "UPDATE a SET b = 1; COMMIT"),
            (Postgres, "SELECT $1"),
            (Postgres, "SELECT $$a"),
            (MySql, "SELECT ?"),
            (MySql, "SELECT 'a\\'"),
            (Sqlite, "SELECT 1 /*"),
        ] {
            assert!(Template::parse(text, dialect).is_err(), "{text}");
        }
    }
}
