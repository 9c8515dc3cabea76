//! `billingctl source init`: writes a draft of `billing.toml`, and asks what the database does not
//! show.

use std::fs;
use std::path::{Component, Path, PathBuf};

use billing_source::{
    Choices, ConfigDraft, Database, FileVersion, GUESS_MARK, Location, Unit, option,
};

use super::print;
use crate::{
    args::{SourceFileVersion, SourceInit, SourceUnit},
    commands::context::Context,
    failure::{Exit, Problem},
    output::json::object,
    text::quoted,
};

/// The last line of a draft with questions. A checksum of the lines before it follows.
const SEAL: &str = "# Until you edit this draft, `billingctl source init` may replace it: ";

/// Inspects the database, writes the file, and prints the SQL that prepares the database. Adds the
/// result columns of a version 1 file to the table, with `--add-columns` or after a confirmation.
/// Fails if questions remain, and names the command that answers them. Replaces only an unedited
/// draft, unless `--force` is given.
pub async fn run(context: &mut Context<'_, '_>, args: &SourceInit) -> Result<Exit, Problem> {
    let file = args.file.display().to_string();
    if args.file.exists() && !args.force && !is_unedited_draft(&args.file) {
        return Err(Problem::refused(
            format!("{file} exists"),
            "edit it, or replace it with --force",
        ));
    }
    let url = match &args.url {
        Some(url) => url.clone(),
        None => Location::UrlEnv(args.url_env.clone()).url()?,
    };
    let database = Database::open_in(&url, args.time_zone.as_deref())?;
    let location = match Location::of(&url, &args.url_env)? {
        Location::Sqlite(path) => Location::Sqlite(seen_from(&args.file, &path)?),
        other => other,
    };
    let choices = choices(args)?;
    let mut proposal = ConfigDraft::new(&database, location.clone(), &choices).await?;
    if let Some(text) = &proposal.text {
        write(context, &args.file, text, &proposal.questions)?;
    }
    proposal.notes.iter().for_each(|note| context.say(note));
    if let Location::UrlEnv(variable) = &location
        && location.url().ok() != Some(url)
    {
        context.say(&format!(
            "the URL has a password, so it is not in the file: export it as {variable}"
        ));
    }
    match proposal.version {
        FileVersion::Columns if proposal.preparation.is_empty() => {}
        FileVersion::Columns => {
            if args.add_columns || wants_columns(context, &proposal.preparation) {
                for statement in proposal.preparation.drain(..) {
                    database.query(&statement, &[]).await?;
                }
                context.say("added the result columns");
            }
        }
        FileVersion::Queries if args.add_columns => {
            context
                .say("added no columns: a version 2 file keeps results in billingd's own tables");
        }
        FileVersion::Queries => {}
    }
    if proposal.text.is_some() {
        print_statements(context, &file, &proposal)?;
    }
    if !proposal.questions.is_empty() {
        let command = command(args, &choices, &location, &proposal);
        return Err(questions(&file, &proposal, command));
    }
    context.say("next: billingctl source check, with --expect and the sum that your application shows as owed");
    Ok(Exit::Done)
}

fn choices(args: &SourceInit) -> Result<Choices, Problem> {
    let payers = match &args.payers {
        Some(path) if path != Path::new("stripe") => Some(seen_from(&args.file, path)?),
        other => other.clone(),
    };
    let is_decided = |value: &String| !value.starts_with(GUESS_MARK);
    let decided = |values: &[String]| {
        values
            .iter()
            .filter(|value| is_decided(value))
            .cloned()
            .collect()
    };
    Ok(Choices {
        version: args.file_version.map(|version| match version {
            SourceFileVersion::Columns => FileVersion::Columns,
            SourceFileVersion::Queries => FileVersion::Queries,
        }),
        add_columns: args.add_columns,
        table: args.table.clone(),
        columns: args
            .columns
            .iter()
            .filter(|(_, value)| is_decided(value))
            .cloned()
            .collect(),
        amounts: args.amounts.and_then(|unit| match unit {
            SourceUnit::Minor => Some(Unit::Minor),
            SourceUnit::Decimal => Some(Unit::Decimal),
            SourceUnit::Undecided => None,
        }),
        currency: args.currency.clone().filter(is_decided),
        open: decided(&args.open),
        paid: args.paid.clone().filter(is_decided),
        conditions: decided(&args.conditions),
        deduct: decided(&args.deduct),
        payments: args.payments.clone().filter(is_decided),
        time_zone: args.time_zone.clone(),
        ignore: decided(&args.ignore),
        confirm: decided(&args.confirm),
        payers,
        role: args.role.clone(),
    })
}

/// `path` as `file` must name it. A relative path stays relative, so that a copy of the folder
/// uses its own database.
fn seen_from(file: &Path, path: &Path) -> Result<PathBuf, Problem> {
    let Some(folder) = file
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty())
        .filter(|_| path.is_relative())
    else {
        return Ok(path.to_owned());
    };
    let resolve = |folder: &Path| {
        folder
            .canonicalize()
            .map_err(|error| cannot_write(file, &error))
    };
    let folder = resolve(folder)?;
    let mut target = resolve(Path::new("."))?;
    // The current folder is free of links now, so a leading `..` only shortens it.
    let mut parts = path.components().peekable();
    while let Some(part) =
        parts.next_if(|part| matches!(part, Component::CurDir | Component::ParentDir))
    {
        if part == Component::ParentDir {
            target.pop();
        }
    }
    target.extend(parts);
    let shared = folder
        .components()
        .zip(target.components())
        .take_while(|(a, b)| a == b)
        .count();
    Ok(folder
        .components()
        .skip(shared)
        .map(|_| Component::ParentDir)
        .chain(target.components().skip(shared))
        .collect())
}

fn cannot_write(file: &Path, error: &std::io::Error) -> Problem {
    Problem::failed(format!("cannot write {}: {error}", file.display()), "")
}

fn sealed(text: &str) -> String {
    format!(
        "{text}\n{SEAL}{:.16}\n",
        blake3::hash(text.as_bytes()).to_hex()
    )
}

fn is_unedited_draft(file: &Path) -> bool {
    let text = fs::read_to_string(file).unwrap_or_default();
    (text.rsplit_once(&format!("\n{SEAL}"))).is_some_and(|(draft, _)| sealed(draft) == text)
}

/// Shows a finished file. Of a draft, only the questions are shown.
fn write(
    context: &mut Context<'_, '_>,
    file: &Path,
    text: &str,
    questions: &[String],
) -> Result<(), Problem> {
    if !questions.is_empty() {
        fs::write(file, sealed(text)).map_err(|error| cannot_write(file, &error))?;
        context.say(&format!("wrote a draft to {}", file.display()));
        return Ok(());
    }
    fs::write(file, text).map_err(|error| cannot_write(file, &error))?;
    context.say(&format!("wrote {}:", file.display()));
    for line in text
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
    {
        context.say(&format!("  {line}"));
    }
    Ok(())
}

fn wants_columns(context: &mut Context<'_, '_>, statements: &[String]) -> bool {
    if !context.streams.stdin_is_terminal {
        return false;
    }
    statements
        .iter()
        .for_each(|statement| context.say(statement));
    context
        .confirm("The table needs these columns for the results. billingctl can add them now.")
        .is_ok()
}

fn print_statements(
    context: &mut Context<'_, '_>,
    file: &str,
    proposal: &ConfigDraft,
) -> std::io::Result<()> {
    let purpose = match proposal.version {
        FileVersion::Columns => "-- The table needs these columns for the results:",
        FileVersion::Queries => {
            "-- The results go into these tables. A worker creates them if it may:"
        }
    };
    let mut lines = Vec::new();
    for (comment, statements) in [
        (purpose, &proposal.preparation),
        (
            "-- A role for the worker needs only these privileges:",
            &proposal.grants,
        ),
    ] {
        lines.extend(statements.first().map(|_| comment.to_owned()));
        lines.extend(
            statements
                .iter()
                .flat_map(|sql| sql.lines().map(str::to_owned)),
        );
    }
    let json = object! {
        file,
        table: proposal.table.clone(),
        add_columns: proposal.preparation.clone(),
        grants: proposal.grants.clone(),
        questions: proposal.questions.clone(),
    };
    print(context, &lines, file.to_owned(), json)
}

/// The command with the decisions so far, and an answer to each question. It has no password.
fn command(
    args: &SourceInit,
    choices: &Choices,
    location: &Location,
    proposal: &ConfigDraft,
) -> String {
    let mut words = vec!["billingctl source init".to_owned()];
    let url = args
        .url
        .as_deref()
        .filter(|_| !matches!(location, Location::UrlEnv(_)));
    words.extend(url.map(quoted));
    let one = |value: &Option<String>| value.clone().unwrap_or_default();
    let path = |path: &PathBuf| path.display().to_string();
    let columns = choices
        .columns
        .iter()
        .map(|(field, name)| format!("{field}={name}"));
    let version = match choices.version {
        Some(FileVersion::Columns) => "1",
        Some(FileVersion::Queries) => "2",
        None => "",
    };
    let unit = match choices.amounts {
        Some(Unit::Minor) => "minor",
        Some(Unit::Decimal) => "decimal",
        None => "",
    };
    for (name, value, default) in [
        ("url-env", args.url_env.clone(), "DATABASE_URL"),
        ("file", path(&args.file), "billing.toml"),
        ("file-version", version.to_owned(), ""),
        ("role", args.role.clone(), "billing_worker"),
        ("payers", one(&args.payers.as_ref().map(path)), ""),
        ("time-zone", one(&choices.time_zone), ""),
        ("table", one(&choices.table), ""),
        ("columns", columns.collect::<Vec<_>>().join(","), ""),
        ("amounts", unit.to_owned(), ""),
        ("currency", one(&choices.currency), ""),
        ("open", choices.open.join(","), ""),
        ("paid", one(&choices.paid), ""),
        ("payments", one(&choices.payments), ""),
        ("ignore", choices.ignore.join(","), ""),
        ("confirm", choices.confirm.join(","), ""),
    ] {
        words.extend((value != default).then(|| option(name, &value)));
    }
    words.extend(
        choices
            .conditions
            .iter()
            .map(|condition| option("where", condition)),
    );
    words.extend(choices.deduct.iter().map(|column| option("deduct", column)));
    words.extend(args.add_columns.then(|| "--add-columns".to_owned()));
    words.extend((args.force && proposal.text.is_none()).then(|| "--force".to_owned()));
    words.extend_from_slice(&proposal.answers);
    words.join(" ")
}

fn questions(file: &str, proposal: &ConfigDraft, command: String) -> Problem {
    let mut lines = vec![match proposal.questions.len() {
        1 => "1 question decides what is charged".to_owned(),
        count => format!("{count} questions decide what is charged"),
    }];
    let numbered = proposal.questions.iter().zip(1..);
    lines.extend(numbered.map(|(question, number)| format!("{number}. {question}")));
    lines.push(match proposal.text {
        Some(_) => {
            format!("Answer with the command below, or edit {file} and delete its questions.")
        }
        None => "Answer with the command below; nothing was written.".to_owned(),
    });
    if proposal
        .answers
        .iter()
        .any(|answer| answer.contains(GUESS_MARK))
    {
        lines.push(format!("Only you can decide the values with {GUESS_MARK}. Complete or replace each, and remove its mark: until then it answers nothing."));
    }
    Problem::failed(lines.join("\n"), command)
}
