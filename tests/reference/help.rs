//! Reads the help texts of a program, and turns them into the sections of a page.

use std::{collections::BTreeMap, process::Command};

use anyhow::{Context, Result, ensure};
use billing_testkit::harness::{binary, run};

use super::page::{code, table};

/// The help text of a command, as clap prints it.
pub struct Help {
    /// The full description, without a heading.
    pub about: String,
    usage: String,
    /// The commands, arguments and options by heading, each with its description.
    pub lists: BTreeMap<String, Vec<(String, String)>>,
    /// Examples and exit codes.
    after: String,
}

impl Help {
    /// `words` are the subcommands, separated by spaces.
    pub fn read(program: &str, words: &str) -> Result<Help> {
        let long = help_text(program, words, "--help")?;
        let (about, rest) = long.split_once("\nUsage: ").context("no usage")?;
        let mut blocks = blocks(rest).into_iter().peekable();
        let usage = format!("Usage: {}", blocks.next().unwrap_or_default());
        let mut lists: BTreeMap<String, Vec<_>> = BTreeMap::new();
        while let Some(block) = blocks.next_if(|block| is_list(block)) {
            let (heading, rows) = block.split_once(":\n").context("no heading")?;
            // Commands may be grouped under several headings.
            let heading = if heading.starts_with("Commands") {
                "Commands"
            } else {
                heading
            };
            lists
                .entry(heading.to_owned())
                .or_default()
                .extend(list_rows(rows));
        }
        Ok(Help {
            about: about.trim().to_owned(),
            usage,
            lists,
            after: blocks
                .filter(|block| !block.starts_with("Global options ("))
                .collect::<Vec<_>>()
                .join("\n\n"),
        })
    }

    pub fn list(&self, heading: &str) -> &[(String, String)] {
        self.lists
            .get(heading)
            .map(Vec::as_slice)
            .unwrap_or_default()
    }
}

pub fn help_text(program: &str, words: &str, flag: &str) -> Result<String> {
    help_in_columns(program, words, flag, 100)
}

/// Runs the program without our environment variables, since clap prints their values.
pub fn help_in_columns(program: &str, words: &str, flag: &str, columns: u32) -> Result<String> {
    let mut command = Command::new(binary(program)?);
    command.env_clear().args(words.split_whitespace()).arg(flag);
    command.env("COLUMNS", columns.to_string());
    run(&mut command)?.expect(0, &[])
}

/// Splits a help text before each paragraph that is not indented.
fn blocks(help: &str) -> Vec<String> {
    let mut blocks: Vec<String> = Vec::new();
    for paragraph in help.trim_end().split("\n\n") {
        match blocks.last_mut() {
            Some(block) if paragraph.starts_with(' ') => *block += &format!("\n\n{paragraph}"),
            _ => blocks.push(paragraph.to_owned()),
        }
    }
    blocks
}

/// Whether a block of a help text lists commands, arguments or options, and not examples.
fn is_list(block: &str) -> bool {
    let (heading, rows) = block.split_once(":\n").unwrap_or_default();
    heading.starts_with("Commands") || rows.trim_start().starts_with(['-', '<', '['])
}

/// Splits a list into names and descriptions. A description begins beside its name or below it.
fn list_rows(list: &str) -> Vec<(String, String)> {
    const NAME_INDENT_MAX: usize = 6; // Of an option without a short form.
    let mut rows: Vec<(String, String)> = Vec::new();
    for line in list.lines().filter(|line| !line.trim().is_empty()) {
        let text = line.trim_start();
        if line.len() - text.len() <= NAME_INDENT_MAX {
            let (name, description) = text.split_once("  ").unwrap_or((text, ""));
            rows.push((name.to_owned(), description.trim().to_owned()));
        } else if let Some((_, description)) = rows.last_mut() {
            let begins_line = text == "Possible values:" || text.starts_with("- ");
            let gap = if begins_line { "<br>" } else { " " };
            *description = format!("{description}{gap}{text}").trim().to_owned();
        }
    }
    rows.retain(|(name, _)| !["help", "-h, --help", "-V, --version"].contains(&name.as_str()));
    rows
}

pub fn arguments<'a>(rows: impl IntoIterator<Item = &'a (String, String)>) -> String {
    let rows = rows.into_iter().map(|(name, description)| {
        // An environment variable is printed with its value, which is empty here.
        vec![code(name), description.replace("=]", "]")]
    });
    table(&["argument", "meaning"], rows)
}

/// A table of flags. A flag with a variable also has a key in the file of `--config`.
pub fn settings(rows: &[(String, String)]) -> String {
    let rows = rows.iter().map(|(name, description)| {
        let (meaning, variable) = take_note(description, "env");
        let (meaning, default) = match variable {
            // Before the variable, a default is part of the sentence.
            Some(_) if description.rfind("[default: ") < description.rfind("[env: ") => {
                (meaning, None)
            }
            _ => take_note(&meaning, "default"),
        };
        let variable = variable.map(|variable| variable.trim_end_matches('=').to_owned());
        let flag = name.split(' ').next().unwrap_or_default();
        let has_key = variable.is_some() && flag != "--config";
        let key = has_key.then(|| flag.trim_start_matches('-').replace('-', "_"));
        let default = default.or_else(|| (name == flag).then(|| "false".to_owned()));
        [Some(name.clone()), variable, key, default]
            .map(|cell| cell.as_deref().map(code).unwrap_or_default())
            .into_iter()
            .chain([meaning])
            .collect()
    });
    table(&["flag", "variable", "key", "default", "meaning"], rows)
}

/// Splits the last note such as `[env: NAME=]` off a description.
fn take_note(description: &str, kind: &str) -> (String, Option<String>) {
    let parts = description.rsplit_once(&format!(" [{kind}: "));
    match parts.and_then(|(before, rest)| Some((before, rest.split_once(']')?))) {
        Some((before, (note, after))) => (format!("{before}{after}"), Some(note.to_owned())),
        None => (description.to_owned(), None),
    }
}

/// Describes a command and its subcommands, without the options in `shared`. Only names those in
/// `common`, which the page describes once.
pub fn command_section(
    program: &str,
    words: &str,
    shared: &[(String, String)],
    common: &[(String, String)],
) -> Result<String> {
    let help = Help::read(program, words)?;
    let level = "#".repeat(1 + words.split(' ').count());
    let mut text = format!("{level} {words}\n\n{}\n\n", help.about);
    let commands = help.list("Commands");
    if commands.is_empty() {
        let usage = format!("{}\n\n{}", help.usage, help.after);
        text += &format!("```text\n{}\n```\n\n", usage.trim_end());
        let (named, own): (Vec<_>, Vec<_>) = help
            .lists
            .values()
            .flatten()
            .filter(|row| !shared.contains(row))
            .partition(|row| common.contains(row));
        if !own.is_empty() {
            text += &arguments(own);
        }
        if !named.is_empty() {
            let flags: Vec<_> = named.iter().map(|(name, _)| code(name)).collect();
            text += &format!("Also {}.\n\n", flags.join(", "));
        }
    }
    for (command, _) in commands {
        text += &command_section(program, &format!("{words} {command}"), shared, common)?;
    }
    Ok(text)
}

/// Fails unless `-h` of each command of these programs fits one screen.
pub fn check_short_helps(programs: &[&str]) -> Result<()> {
    const LINES_MAX: usize = 40;
    let mut unchecked: Vec<_> = programs
        .iter()
        .map(|program| (*program, String::new()))
        .collect();
    let mut long = Vec::new();
    while let Some((program, words)) = unchecked.pop() {
        let lines = help_text(program, &words, "-h")?.lines().count();
        if lines > LINES_MAX {
            long.push(format!("{program}{words} -h has {lines} lines"));
        }
        for (command, _) in Help::read(program, &words)?.list("Commands") {
            unchecked.push((program, format!("{words} {command}")));
        }
    }
    ensure!(long.is_empty(), "{}", long.join("\n"));
    Ok(())
}
