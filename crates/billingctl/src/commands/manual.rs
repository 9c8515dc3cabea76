//! `billingctl manual`: writes the manual pages. Those of the other programs come from their
//! `--help`, because billingctl does not link their code.

use std::{fs, io, path::Path, process::Command};

use clap::CommandFactory;
use clap_mangen::roff::{Roff, roman};

use crate::{
    args::Cli,
    failure::{Exit, Problem},
};

const OTHER_PROGRAMS: [&str; 3] = ["billingd", "billing-worker", "billing-sandbox"];
/// `man` indents the text by seven of its 78 columns.
const HELP_COLUMNS: &str = "70";
/// A longer line that ends with a colon is a sentence.
const HEADING_WORDS_MAX: usize = 3;

/// Creates `folder`, and writes a page for each of the four programs and each subcommand.
pub fn write(folder: &Path) -> Result<Exit, Problem> {
    let programs = billing_env::find_programs(OTHER_PROGRAMS)?;
    let write = || {
        fs::create_dir_all(folder)?;
        clap_mangen::generate_to(Cli::command(), folder)?;
        programs
            .iter()
            .zip(OTHER_PROGRAMS)
            .try_for_each(|(program, name)| write_from_help(program, &[name], folder))
    };
    write().map(|()| Exit::Done).map_err(|error| {
        let folder = folder.display();
        Problem::failed(format!("cannot write the pages to {folder}: {error}"), "")
    })
}

/// Writes the page of a command such as `["billingd", "join"]`, and those of its subcommands.
fn write_from_help(program: &Path, words: &[&str], folder: &Path) -> io::Result<()> {
    let mut command = Command::new(program);
    // The help would show the values of environment variables.
    command.env_clear().env("COLUMNS", HELP_COLUMNS);
    let output = command.args(&words[1..]).arg("--help").output()?;
    if !output.status.success() {
        let words = words.join(" ");
        return Err(io::Error::other(format!("`{words} --help` failed")));
    }
    let name = words.join("-");
    let help = String::from_utf8_lossy(&output.stdout);
    let first_paragraph = help
        .lines()
        .take_while(|line| !line.is_empty())
        .collect::<Vec<_>>()
        .join(" ");
    let summary = first_paragraph.split(". ").next().unwrap_or_default();
    let source = format!("billingd {}", billing_env::VERSION);
    let mut page = Roff::new();
    page.control("TH", [&name, "1", "\"\"", &source])
        .control("SH", ["NAME"])
        .text([roman(format!("{name} - {summary}"))])
        .control("SH", ["DESCRIPTION"])
        .control("nf", []);
    let mut section = "";
    let mut previous = "";
    for line in help.lines() {
        let begins_paragraph = std::mem::replace(&mut previous, line).is_empty();
        if let Some(heading) = line.strip_suffix(':')
            && begins_paragraph
            && !heading.starts_with(' ')
            && heading.split(' ').count() <= HEADING_WORDS_MAX
        {
            section = heading;
            page.control("SH", [&*heading.to_uppercase()])
                .control("nf", []);
            continue;
        }
        page.text([roman(line)]);
        // A wrapped description is indented further.
        let first_word = line
            .strip_prefix("  ")
            .and_then(|row| row.split(' ').next());
        if let ("Commands", Some(word)) = (section, first_word)
            && !["", "help"].contains(&word)
        {
            write_from_help(program, &[words, &[word]].concat(), folder)?;
        }
    }
    fs::write(folder.join(format!("{name}.1")), page.render())
}
