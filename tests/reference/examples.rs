//! Checks the examples in the help texts of a program.

use std::mem;

use anyhow::{Context, Result, ensure};

use super::help::{Help, help_in_columns};

/// An example may call any of these.
const PROGRAMS: [&str; 4] = [
    "billingctl",
    "billing-worker",
    "billingd",
    "billing-sandbox",
];

/// Fails unless a user can paste each example of these programs into a shell, from a terminal of 80
/// columns or more.
pub fn check_all_examples(programs: &[&str]) -> Result<()> {
    let mut wrong = Vec::new();
    for program in programs {
        let checked = check_examples(program, "", &mut wrong)?;
        ensure!(checked > 0, "{program} has no examples");
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    Ok(())
}

/// Adds a line to `wrong` for each bad example of a command and of its subcommands. Returns the
/// number of examples.
fn check_examples(program: &str, words: &str, wrong: &mut Vec<String>) -> Result<usize> {
    let wide = long_help(program, words, 1_000)?;
    let narrow = long_help(program, words, 80)?;
    let examples = examples(&wide);
    for example in &examples {
        let flaw = if narrow.contains(&format!("\n{example}\n")) {
            flaw(example)
        } else {
            Some("is wrapped at 80 columns".to_owned())
        };
        wrong.extend(flaw.map(|flaw| format!("{program} {words}: this {flaw}:\n{example}")));
    }
    let mut checked = examples.len();
    for (command, _) in Help::read(program, words)?.list("Commands") {
        checked += check_examples(program, &format!("{words} {command}"), wrong)?;
    }
    Ok(checked)
}

fn long_help(program: &str, words: &str, columns: u32) -> Result<String> {
    if program != "billingctl" {
        return help_in_columns(program, words, "--help", columns);
    }
    // billingctl takes its width only from a terminal.
    let line = format!("billingctl {words} --help");
    let parsed = billingctl::command()
        .term_width(columns.try_into()?)
        .try_get_matches_from(line.split_whitespace());
    Ok(parsed.err().context("no help")?.to_string())
}

/// The indented shell commands and comments of a help text, each with its continuation lines.
fn examples(help: &str) -> Vec<String> {
    let is_example = |line: &str| {
        let text = line.strip_prefix("  ").unwrap_or_default();
        let names_program = text
            .split([' ', '('])
            .any(|word| word == "curl" || PROGRAMS.contains(&word));
        // Options, arguments and exit codes begin with other characters.
        text.starts_with('#')
            || (text.starts_with(|c: char| c.is_alphabetic() || c == '(') && names_program)
    };
    let mut examples: Vec<String> = Vec::new();
    let blocks = help.split("\n\n");
    for block in blocks.filter(|block| !block.starts_with("Commands")) {
        for line in block.lines() {
            match examples.last_mut() {
                Some(last) if last.ends_with('\\') => *last += &format!("\n{line}"),
                _ if is_example(line) => examples.push(line.to_owned()),
                _ => {}
            }
        }
    }
    examples
}

/// Says why a shell or billingctl would not take an example as it is meant. None: they would.
fn flaw(example: &str) -> Option<String> {
    let lines: Vec<&str> = example
        .lines()
        .map(|line| line.trim_end_matches('\\').trim())
        .collect();
    let line = lines.join(" ");
    let code = line.split('#').next().unwrap_or_default().trim_end();
    if code.contains("  ") || code.contains("...") {
        return Some("has prose that a shell takes as arguments".to_owned());
    }
    simple_commands(code)
        .into_iter()
        .filter(|words| words.first().is_some_and(|first| first == "billingctl"))
        .find_map(|words| billingctl::command().try_get_matches_from(words).err())
        // clap also returns `--help` as an error.
        .filter(|error| error.exit_code() != 0)
        .map(|error| format!("does not parse: {error}"))
}

/// Splits a shell's line at its operators, and each part into words without their quotes.
fn simple_commands(line: &str) -> Vec<Vec<String>> {
    let mut commands = Vec::new();
    let mut words = Vec::new();
    let mut word = String::new();
    let mut quote = None;
    for c in line.chars().chain([';']) {
        match (quote, c) {
            (Some(open), _) if c == open => quote = None,
            (None, '\'' | '"') => quote = Some(c),
            (None, ' ' | '|' | '<' | '>' | '&' | ';' | '(' | ')') => {
                if !word.is_empty() {
                    words.push(mem::take(&mut word));
                }
                if c != ' ' {
                    commands.push(mem::take(&mut words));
                }
            }
            _ => word.push(c),
        }
    }
    commands
}
