//! Separates the product code of a Rust file from its unit tests and comments. Relies on rustfmt's
//! layout: an item ends on a line with the same indentation as its first line.

use std::path::Path;

/// Whether the file holds only tests: it is called `tests.rs`, or lies in a folder `tests`.
pub fn is_test_file(path: &Path) -> bool {
    path.with_extension("").iter().any(|part| part == "tests")
}

/// Returns `text` without its comment lines, and without each item, field or statement that is
/// marked `#[cfg(test)]`. The code after such an item stays.
pub fn product_code(text: &str) -> String {
    let blanked = blank_strings_and_comments(text);
    let mut kept = Vec::new();
    // While a test item is skipped: the indentation of its attribute.
    let mut test_item = None;
    for (line, code) in text.lines().zip(blanked.lines()) {
        let indentation = code.len() - code.trim_start().len();
        let code = code.trim();
        match test_item {
            Some(start) if code.is_empty() || indentation > start => {}
            Some(start) if indentation == start => {
                if code.ends_with([';', ',', '}']) {
                    test_item = None;
                }
            }
            // The enclosing block ends, so the item has ended too.
            Some(_) => {
                test_item = None;
                kept.push(line);
            }
            None if code == "#[cfg(test)]" => test_item = Some(indentation),
            None if code.is_empty() && line.trim_start().starts_with("//") => {}
            None => kept.push(line),
        }
    }
    kept.join("\n")
}

/// Removes line comments, and replaces each string literal by one `"`. The number of lines stays.
/// The code after a string of several lines gets the indentation of the string's first line.
fn blank_strings_and_comments(text: &str) -> String {
    let mut blanked = String::new();
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let length = if rest.starts_with("//") {
            rest.find('\n').unwrap_or(rest.len())
        } else if let Some(length) = literal_length(rest) {
            let line = blanked.rsplit('\n').next().unwrap_or_default();
            let indentation = line.len() - line.trim_start().len();
            let line_break = format!("\n{}", " ".repeat(indentation));
            blanked.push('"');
            blanked.push_str(&line_break.repeat(rest[..length].matches('\n').count()));
            length
        } else {
            blanked.push(first);
            first.len_utf8()
        };
        rest = &rest[length..];
    }
    blanked
}

/// The length in bytes of the string literal, or of the literal `'"'`, with which `text` begins.
fn literal_length(text: &str) -> Option<usize> {
    if let Some(quote) = ["'\"'", "'\\\"'"]
        .iter()
        .find(|quote| text.starts_with(**quote))
    {
        return Some(quote.len());
    }
    if let Some(raw) = text.strip_prefix('r') {
        let after_hashes = raw.trim_start_matches('#');
        let contents = after_hashes.strip_prefix('"')?;
        let end = format!("\"{}", "#".repeat(raw.len() - after_hashes.len()));
        return Some(text.len() - contents.len() + contents.find(&end)? + end.len());
    }
    let mut characters = text.strip_prefix('"')?.char_indices();
    while let Some((at, character)) = characters.next() {
        match character {
            '\\' => drop(characters.next()),
            '"' => return Some(at + 2),
            _ => {}
        }
    }
    None
}

#[test]
fn only_test_items_and_comments_are_dropped() {
    let text = r##"
#[cfg(test)]
mod tests; // A comment.
// A comment with one ".
const QUOTE: char = '"';
struct Kept {
    #[cfg(test)]
    dropped: u8,
    kept: u8,
}
#[cfg(test)]
#[derive(Debug)]
struct Dropped {
    dropped: u8,
}
#[cfg(test)]
const DROPPED: &str = "a \" and
two lines";
fn kept_between() {}
#[cfg(test)]
fn dropped<T>(
    value: T,
) where
    T: Clone,
{
    let json = r#"{
"a": 1,
}
"#;
    dropped();
}
const KEPT: &str = "
#[cfg(test)]
";
fn kept_last() {}"##;
    let expected = r#"
const QUOTE: char = '"';
struct Kept {
    kept: u8,
}
fn kept_between() {}
const KEPT: &str = "
#[cfg(test)]
";
fn kept_last() {}"#;
    assert_eq!(product_code(text), expected);
}
