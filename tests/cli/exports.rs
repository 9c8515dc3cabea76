//! Submits the exports of other programs as an operator would: adds each flag that `billingctl`
//! advises, and then compares the totals and the refused open amounts with the open sum.

use std::collections::BTreeMap;

use crate::{
    run::{CliResult, Terminal, run_billingctl},
    script::Script,
};

/// The flags that the operator copies from a message, each with the words that may stand before it.
/// The operator ignores a column only as part of the advice to read another.
const COPIED_FLAGS: [(&str, &[&str]); 5] = [
    ("--columns", &["pass", "need"]),
    ("--amounts", &["pass", "need", "with", "'"]),
    ("--open", &["pass"]),
    ("--items", &["pass"]),
    ("--ignore-column", &["'"]),
];
const RUNS_MAX: usize = 5;

type Flags<'a> = BTreeMap<&'a str, String>;

/// The value after the first `flag` in the text, without its quotes.
fn value_of(flag: &str, text: &str) -> Option<String> {
    let (_, rest) = text.split_once(&format!("{flag} "))?;
    let value = match rest.strip_prefix('\'') {
        Some(quoted) => quoted.split('\'').next()?,
        None => rest.split([' ', ';', '\n']).next()?.trim_end_matches(','),
    };
    Some(value.to_owned())
}

fn dry_run(file: &str, flags: &Flags) -> CliResult {
    let terminal = Terminal {
        stdin: file.into(),
        ..Terminal::default()
    };
    let mut line = vec!["invoice", "submit", "-", "--dry-run"];
    line.extend(flags.iter().flat_map(|(flag, value)| [*flag, value]));
    run_billingctl(&Script::default(), &terminal, &line)
}

/// Returns the last result, and the messages of all runs.
fn follow_advice(file: &str, own_flags: &str) -> (CliResult, String) {
    let mut flags: Flags = COPIED_FLAGS
        .into_iter()
        .map(|(flag, _)| flag)
        .chain(["--currency"])
        .filter_map(|flag| Some((flag, value_of(flag, own_flags)?)))
        .collect();
    let mut messages = String::new();
    for _ in 0..RUNS_MAX {
        let result = dry_run(file, &flags);
        messages += &result.stderr;
        let before = flags.clone();
        for (flag, words) in COPIED_FLAGS {
            let advice = words
                .iter()
                .find_map(|word| value_of(&format!("{word} {flag}"), &result.stderr));
            flags.extend(advice.map(|value| (flag, value)));
        }
        if result.code == 0 || flags == before {
            return (result, messages);
        }
    }
    panic!("the advice does not end:\n{messages}");
}

#[test]
#[ignore = "long"]
fn following_the_advice_gives_the_open_sum() {
    let mut failures = Vec::new();
    for case in include_str!("exports.txt").split("\n\n").skip(1) {
        let lines = |mark| case.lines().filter_map(move |line| line.strip_prefix(mark));
        let file: String = lines("< ").flat_map(|line| [line, "\n"]).collect();
        let (result, messages) = follow_advice(&file, lines("$ ").next().unwrap_or_default());
        let totals: Vec<_> = result
            .stdout
            .lines()
            .filter_map(|line| line.strip_prefix("total")?.trim().split(" in ").next())
            .collect();
        let refused: String = result
            .stderr
            .lines()
            .filter_map(|line| line.split_once(" open, and ")?.0.split_once(" has "))
            .flat_map(|(_, amount)| [" | ", amount])
            .collect();
        let outcome = format!("[{}] {}{refused}", result.code, totals.join(" + "));
        let outcome = outcome.replace("  ", " ");
        let is_right = lines("= ").next() == Some(outcome.trim())
            && lines("? ").all(|text| messages.contains(text))
            && lines("! ").all(|text| !messages.contains(text));
        if !is_right {
            failures.push(format!("{case}\ngot {outcome}\n{messages}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
