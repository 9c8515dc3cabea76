//! Finds the examples on a page of the manual, and compares their output with the page.
//!
//! | block | is | its output |
//! |---|---|---|
//! | `console` | a command after each `$` | the lines below the command |
//! | `python`, `js` | a program | the comments that begin with `Prints:` |
//!
//! A Python block without an `import` continues the previous program. Other blocks, such as `sh`,
//! are no examples: they need the reader's own files, or start a server.
//!
//! In the output, a line `...` stands for any number of lines, and `...` within a line for any
//! text. Blank lines at the end, and spaces that align columns, are ignored.

use pulldown_cmark::{CodeBlockKind, Event, Parser, Tag, TagEnd};

const ANY: &str = "...";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Language {
    Shell,
    Python,
    JavaScript,
}

/// A command or a program, with the output that the page shows for it.
#[derive(Debug, PartialEq, Eq)]
pub struct Example {
    pub language: Language,
    pub code: String,
    pub shown: String,
}

impl Example {
    /// Parses the text after a `$`. A backslash at the end of a line continues the command.
    fn command(typed: &str) -> Example {
        let typed = typed.replace("\\\n", "");
        let (code, shown) = typed.split_once('\n').unwrap_or((&typed, ""));
        Example {
            language: Language::Shell,
            code: code.to_owned(),
            shown: shown.to_owned(),
        }
    }

    fn program(language: Language, code: String) -> Example {
        let shown = code
            .lines()
            .filter_map(|line| line.split_once(" Prints: "))
            .map(|(_, shown)| shown)
            .collect::<Vec<_>>()
            .join("\n");
        Example {
            language,
            code,
            shown,
        }
    }
}

/// Returns the tag and the text of each fenced block of code.
pub fn code_blocks(page: &str) -> Vec<(String, String)> {
    let mut blocks = Vec::new();
    let mut open = None;
    for event in Parser::new(page) {
        match (event, &mut open) {
            (Event::Start(Tag::CodeBlock(CodeBlockKind::Fenced(tag))), _) => {
                open = Some((tag.to_string(), String::new()));
            }
            (Event::Text(text), Some((_, code))) => code.push_str(&text),
            (Event::End(TagEnd::CodeBlock), _) => blocks.extend(open.take()),
            _ => {}
        }
    }
    blocks
}

/// Returns the examples of a page, from top to bottom.
pub fn examples(page: &str) -> Vec<Example> {
    let mut examples: Vec<Example> = Vec::new();
    for (tag, code) in code_blocks(page) {
        match tag.as_str() {
            "console" => {
                let lines = format!("\n{code}");
                examples.extend(lines.split("\n$ ").skip(1).map(Example::command));
            }
            "js" => examples.push(Example::program(Language::JavaScript, code)),
            "python" => {
                let continues = !code.contains("import ");
                let previous =
                    examples.pop_if(|last| continues && last.language == Language::Python);
                let start = previous.map(|previous| previous.code).unwrap_or_default();
                examples.push(Example::program(Language::Python, start + &code));
            }
            _ => {}
        }
    }
    examples
}

/// Returns the flags of the page's first line `make dev ARGS='FLAGS'`.
pub fn make_dev_flags(page: &str) -> Option<&str> {
    let rest = page
        .lines()
        .find_map(|line| line.strip_prefix("make dev ARGS='"))?;
    rest.split('\'').next()
}

fn line_matches(shown: &str, printed: &str) -> bool {
    let Some((start, rest)) = shown.split_once(ANY) else {
        return shown == printed;
    };
    printed.strip_prefix(start).is_some_and(|printed| {
        (0..=printed.len())
            .filter_map(|skipped| printed.get(skipped..))
            .any(|end| line_matches(rest, end))
    })
}

fn lines_match(shown: &[String], printed: &[String]) -> bool {
    match (shown, printed) {
        ([first, rest @ ..], _) if first == ANY => {
            (0..=printed.len()).any(|skipped| lines_match(rest, &printed[skipped..]))
        }
        ([first, rest @ ..], [line, lines @ ..]) => {
            line_matches(first, line) && lines_match(rest, lines)
        }
        _ => shown.is_empty() && printed.is_empty(),
    }
}

/// Whether `printed` is the output that the page shows.
pub fn output_matches(shown: &str, printed: &str) -> bool {
    let words = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
    let lines = |text: &str| text.trim_end().lines().map(words).collect::<Vec<_>>();
    lines_match(&lines(shown), &lines(printed))
}

#[test]
fn only_dots_stand_for_other_output() {
    assert!(output_matches("a  ...\n...\nd", "a b\nc\nd\n"));
    assert!(output_matches("...\na...c", "abc\n"));
    for printed in ["", "a\n", "a b\nc\n", "a b\nd\ne\n", "b a\nd\n"] {
        assert!(!output_matches("a ...\nd", printed), "{printed}");
    }
}

#[test]
fn a_page_has_commands_and_programs_with_their_output() {
    let page = "```sh\nskipped\n```\n\
        ```console\n$ a \\\n-b\none\n$ c\n```\n\
        ```python\nimport d # Prints: two\n```\n\
        ```python\ne # Prints: three\n```\n\
        ```python\nimport f\n```\n";
    let found = examples(page);
    let found: Vec<_> = found
        .iter()
        .map(|example| (example.code.trim(), example.shown.trim()))
        .collect();
    let continued = "import d # Prints: two\ne # Prints: three";
    assert_eq!(
        found,
        [
            ("a -b", "one"),
            ("c", ""),
            (continued, "two\nthree"),
            ("import f", ""),
        ]
    );
}
