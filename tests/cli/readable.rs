//! Reads the transcripts as a person would: no table or message shows minor units as if they were
//! money or a percent-encoded name, and each suggested command is one that `billingctl` knows.

use std::{fs, path::Path};

use anyhow::{Result, ensure};
use billing_core::Currency;

/// The lines that `billingctl` has written for people: all of stderr, and stdout unless the command
/// asks for a format for programs.
fn lines_for_people() -> Result<Vec<String>> {
    let mut lines = Vec::new();
    for entry in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden"))? {
        let path = entry?.path();
        if path.extension().is_none_or(|extension| extension != "txt") {
            continue;
        }
        let mut is_for_programs = false;
        for line in fs::read_to_string(&path)?.lines() {
            if line.starts_with("$ billingctl ") {
                is_for_programs = line.contains(" -o json") || line.contains(" -o csv");
            } else if line.starts_with("2> ") || !(is_for_programs || line.starts_with("< ")) {
                lines.push(line.to_owned());
            }
        }
    }
    Ok(lines)
}

/// Whether the line has a number before a currency's code, without that currency's decimal places.
fn has_minor_units(line: &str) -> bool {
    let words: Vec<&str> = line.split_whitespace().collect();
    words.windows(2).any(|pair| {
        let number = pair[0].trim_start_matches(['(', '\'', '"']);
        let code = pair[1].trim_end_matches(|c: char| c.is_ascii_punctuation());
        let is_number = number.starts_with(|c: char| c.is_ascii_digit())
            && number.ends_with(|c: char| c.is_ascii_digit());
        let places = number.rsplit_once('.').map_or(0, |(_, part)| part.len());
        Currency::new(code).is_ok_and(|currency| {
            is_number && currency.as_str() == code && places != currency.decimals() as usize
        })
    })
}

fn has_percent_encoding(line: &str) -> bool {
    line.as_bytes()
        .windows(3)
        .any(|bytes| bytes[0] == b'%' && bytes[1..].iter().all(u8::is_ascii_hexdigit))
}

#[test]
fn the_checks_find_minor_units_and_encoded_names() {
    for wrong in ["4900 EUR owed", "(49.00 KWD)", "of 49.00 JPY."] {
        assert!(has_minor_units(wrong), "{wrong}");
    }
    assert!(!has_minor_units("1,249.00 EUR, 4,900 JPY, 4.900 KWD"));
    assert!(has_percent_encoding("M%C3%BCller"));
    assert!(!has_percent_encoding("100% of Müller"));
}

#[test]
fn people_see_money_as_money_and_names_as_names() -> Result<()> {
    let mut lines = lines_for_people()?;
    ensure!(
        lines.iter().any(|line| line.contains("Müller & Söhne")),
        "no transcript has a name that needs encoding"
    );
    lines.retain(|line| has_minor_units(line) || has_percent_encoding(line));
    ensure!(lines.is_empty(), "{}", lines.join("\n"));
    Ok(())
}

#[test]
fn each_suggested_command_parses() -> Result<()> {
    let mut suggested = 0;
    for line in lines_for_people()? {
        let tip = line.strip_prefix("2>   tip: ");
        let Some((_, arguments)) = tip.and_then(|tip| tip.split_once(": billingctl ")) else {
            continue;
        };
        suggested += 1;
        let words = ["billingctl"].into_iter().chain(arguments.split(' '));
        if let Err(error) = billingctl::command().try_get_matches_from(words) {
            // clap also returns `--help` and `--version` as errors.
            ensure!(error.exit_code() == 0, "{line}\n{error}");
        }
    }
    ensure!(suggested > 0, "no transcript has a suggestion");
    Ok(())
}
