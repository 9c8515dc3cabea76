//! Reads the commands and flags of a program from `--help`, each with its short form, aliases,
//! variable, default and possible values.

use std::process::Command;

use anyhow::Result;
use billing_testkit::harness::{binary, run};

use super::{facts::Facts, features::last_release};

/// The entries of a help text, each with its section and on one line. An entry begins with an
/// indentation of at most 6, and its description continues with more.
fn entries(help: &str) -> Vec<(&str, String)> {
    let mut section = "";
    let mut entries = Vec::<(&str, String)>::new();
    for line in help.lines().filter(|line| !line.trim().is_empty()) {
        let words = line.split_whitespace().collect::<Vec<_>>().join(" ");
        match (line.len() - line.trim_start().len(), entries.last_mut()) {
            (0, _) => section = line,
            (7.., Some((_, entry))) => *entry += &format!(" {words}"),
            _ => entries.push((section, words)),
        }
    }
    entries
}

/// The text between `start` and the next `]`.
fn bracket<'a>(entry: &'a str, start: &str) -> Option<&'a str> {
    entry.split_once(start)?.1.split(']').next()
}

/// Adds what an entry says in brackets and in its list of values.
fn add_details(facts: &mut Facts, subject: &str, entry: &str) {
    if let Some(variable) = bracket(entry, "[env: ").and_then(|setting| setting.split('=').next()) {
        facts.add(subject, format!("variable {variable}"));
    }
    // A default with a space is a sentence, whose words may change.
    if let Some(default) = bracket(entry, "[default: ").filter(|default| !default.contains(' ')) {
        facts.add(subject, format!("default {default}"));
    }
    for (start, kind) in [
        ("[alias: ", "alias"),
        ("[aliases: ", "alias"),
        ("[possible values: ", "value"),
    ] {
        for item in bracket(entry, start)
            .iter()
            .flat_map(|list| list.split(", "))
        {
            facts.add(subject, format!("{kind} {item}"));
        }
    }
    let (_, values) = entry.split_once("Possible values:").unwrap_or_default();
    for value in values.split(" - ").skip(1) {
        let value = value.split([':', ' ']).next().unwrap_or_default();
        facts.add(subject, format!("value {value}"));
    }
}

fn help(command: &str) -> Result<String> {
    let mut words = command.split(' ');
    let mut help = Command::new(binary(words.next().unwrap_or_default())?);
    run(help.args(words).arg("--help"))?.expect(0, &[])
}

/// The entries of the program's help for the options that a subcommand's help only names. Checks
/// that the subcommand takes them.
fn global_entries<'a>(
    command: &str,
    own: &str,
    program: &'a str,
) -> Result<Vec<(&'a str, String)>> {
    let Some((_, note)) = own.split_once("\nGlobal options (") else {
        return Ok(Vec::new());
    };
    let paragraph = note.split("\n\n").next().unwrap_or_default();
    let named: Vec<_> = paragraph.split([' ', ',', '\n']).collect();
    let mut global = Vec::new();
    let mut line = command.to_owned();
    for (section, entry) in entries(program) {
        // The second line of an example can begin with a flag.
        if section.starts_with("Example") {
            continue;
        }
        let mut words = entry.split(' ').skip_while(|word| word.ends_with(','));
        let flag = words
            .next()
            .filter(|word| word.starts_with("--") && named.contains(word));
        let Some(flag) = flag else { continue };
        line += &format!(" {flag}");
        if let Some(value) = words.next().filter(|word| word.starts_with('<')) {
            let example = if value == "<KEY,KEY>" { "a,b" } else { "1" };
            let default = bracket(&entry, "[default: ").filter(|default| !default.contains(' '));
            line += &format!("={}", default.unwrap_or(example));
        }
        global.push((section, entry));
    }
    help(&line)?;
    Ok(global)
}

/// Adds a command and the commands below it. `program` is the help of its program.
fn add_command(facts: &mut Facts, command: &str, program: &str) -> Result<()> {
    let help = help(command)?;
    facts.add(command, "command");
    let mut arguments = 0;
    for (section, entry) in [entries(&help), global_entries(command, &help, program)?].concat() {
        let words: Vec<_> = entry.split(' ').collect();
        let (short, flag, next) = match (section, &words[..]) {
            (_, [name, ..]) if section.starts_with("Commands") && *name != "help" => {
                add_command(facts, &format!("{command} {name}"), program)?;
                continue;
            }
            ("Arguments:", _) => {
                arguments += 1;
                let subject = format!("{command} argument {arguments}");
                facts.add(&subject, "takes a value");
                add_details(facts, &subject, &entry);
                continue;
            }
            (_, [flag, next, ..]) if flag.starts_with("--") => (None, flag, next),
            (_, [short, flag, next, ..]) if short.starts_with('-') && flag.starts_with("--") => {
                (short.strip_suffix(','), flag, next)
            }
            _ => continue,
        };
        let subject = format!("{command} {flag}");
        let takes = if next.starts_with('<') { "a" } else { "no" };
        facts.add(&subject, format!("takes {takes} value"));
        if let Some(short) = short {
            facts.add(&subject, format!("short {short}"));
        }
        add_details(facts, &subject, &entry);
    }
    Ok(())
}

/// Fails unless the programs have all that the last release has recorded for this comparison.
pub fn check_flags(programs: &[&str], comparison: &str) -> Result<()> {
    let mut facts = Facts::default();
    for program in programs {
        add_command(&mut facts, program, &help(program)?)?;
    }
    facts.check(last_release(), comparison)
}
