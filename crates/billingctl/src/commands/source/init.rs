//! `billingctl source init`: writes a draft of `billing.toml`, and asks what the database does not
//! show.

use std::fs;
use std::path::{Component, Path, PathBuf};

use billing_source::{
    Answer, Choices, Config, ConfigDraft, Database, Error, FileVersion, Location, QUESTIONS_MAX,
    Question, QuestionRank, Round, Setting, Unit,
};
use clap::Parser;

use super::print;
use super::questions::{Reply, ask, ask_about_list, printed};
use crate::{
    args::{SourceFileVersion, SourceInit, SourceUnit},
    commands::context::Context,
    failure::{Exit, Problem},
    output::json::object,
    text::{counted, quoted},
};

/// Release 0.4 printed its guesses with this mark before the value. Such an option answers nothing.
const GUESS_MARK: char = '?';
/// The options that take a list with commas.
const LIST_FLAGS: [&str; 5] = ["columns", "open", "archived", "confirm", "ignore"];
/// The last line of a draft with questions. A checksum of the lines before it follows.
const SEAL: &str = "# Until you edit this draft, `billingctl source init` may replace it: ";

/// The command's own options, to read the answers of a dialogue as a shell would pass them.
#[derive(Parser)]
#[command(args_override_self = true, no_binary_name = true)]
struct Answers {
    #[command(flatten)]
    args: SourceInit,
}

/// What stays the same while the operator answers.
struct Init<'a> {
    args: &'a SourceInit,
    url: String,
    location: Location,
}

/// The answers so far, and the draft that follows from them.
struct Progress {
    settings: Vec<Setting>,
    draft: ConfigDraft,
}

/// Inspects the database, writes the file, and prints the SQL that prepares the database. Adds the
/// result columns of a version 1 file to the table, with `--add-columns` or after a confirmation.
/// In a terminal it asks its questions, and writes nothing before the last answer. Fails if
/// questions remain. Replaces only an unedited draft, unless `--force` is given.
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
    let init = Init {
        args,
        url: url.clone(),
        location: location.clone(),
    };
    let stored = stored_answers(&args.file);
    let mut progress = init.draft(&choices(args).settings()).await?;
    let is_dialogue = context.streams.stdin_is_terminal && context.streams.stderr_is_terminal;
    if is_dialogue {
        progress = init.keep_answers(context, progress, &stored).await?;
        progress = init.converse(context, progress).await?;
    }
    let Progress {
        settings,
        draft: mut proposal,
    } = progress;
    if let Some(text) = &proposal.text {
        write(context, &args.file, text, proposal.questions.is_empty())?;
        let lost = lost_answers(&stored, &proposal);
        if !lost.is_empty() {
            let lost = options(&lost).join(" ");
            context.say(&format!("the replaced file also had these answers: {lost}"));
        }
    }
    // The questions must not drown in notes. The draft has them as comments.
    for note in &proposal.notes {
        if proposal.questions.is_empty() || note.starts_with("warning") {
            context.say(note);
        }
    }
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
        let command = init.command(&settings, args.force && proposal.text.is_none());
        return Err(open_questions(&file, &proposal, command));
    }
    for line in proposal.sample.lines() {
        context.say(&line);
    }
    if is_dialogue {
        context.say(&format!(
            "to repeat this: {}",
            init.command(&settings, true)
        ));
    }
    context.say("next: billingctl source check, with --expect and the sum that your application shows as owed");
    Ok(Exit::Done)
}

impl Init<'_> {
    /// Drafts the file that a command with these answers would write. Connects anew, because a
    /// server may close a connection while the operator thinks.
    async fn draft(&self, settings: &[Setting]) -> Result<Progress, Error> {
        let answers = Answers::try_parse_from(settings.iter().map(Setting::argument))
            .map_err(|error| Error::Setup(error.to_string()))?;
        let payers = match &self.args.payers {
            Some(path) if path != Path::new("stripe") => Some(
                seen_from(&self.args.file, path).map_err(|problem| Error::Setup(problem.what()))?,
            ),
            other => other.clone(),
        };
        let choices = Choices {
            add_columns: self.args.add_columns,
            payers,
            role: self.args.role.clone(),
            ..choices(&answers.args)
        };
        let database = Database::open_in(&self.url, choices.time_zone.as_deref())?;
        Ok(Progress {
            draft: ConfigDraft::new(&database, self.location.clone(), &choices).await?,
            settings: choices.settings(),
        })
    }

    /// Drafts with `settings`. If they are wrong, it says why and returns the `earlier` draft.
    async fn redraft(
        &self,
        context: &mut Context<'_, '_>,
        settings: &[Setting],
        earlier: Progress,
    ) -> Result<Progress, Problem> {
        match self.draft(settings).await {
            Ok(progress) => Ok(progress),
            Err(Error::Setup(why) | Error::Refused(why)) => {
                context.say(&format!("that does not work: {why}"));
                Ok(earlier)
            }
            Err(error) => Err(Problem::failed(
                error.to_string(),
                self.command(settings, self.args.force),
            )),
        }
    }

    /// Offers to begin with the answers of the file that will be replaced. The command's own
    /// options win over them.
    async fn keep_answers(
        &self,
        context: &mut Context<'_, '_>,
        progress: Progress,
        stored: &[Setting],
    ) -> Result<Progress, Problem> {
        let mut lost = lost_answers(stored, &progress.draft);
        lost.retain(|old| progress.settings.iter().all(|own| topic(own) != topic(old)));
        if lost.is_empty() {
            return Ok(progress);
        }
        let finding = format!("the file has these answers: {}", options(&lost).join(" "));
        let question = Question::missing_part("Do they still hold?", finding)
            .answer(Answer::edit("yes, ask only about the rest"))
            .answer(Answer::edit("no, ask again"));
        let reply = ask(context, &question).ok_or_else(|| self.ended(&progress.settings))?;
        if reply.position > 0 {
            return Ok(progress);
        }
        let settings = [lost, progress.settings.clone()].concat();
        self.redraft(context, &settings, progress).await
    }

    /// Asks one question at a time, and at last whether the due rows have the right payers. Returns
    /// a draft with questions if the operator chooses to edit it.
    async fn converse(
        &self,
        context: &mut Context<'_, '_>,
        mut progress: Progress,
    ) -> Result<Progress, Problem> {
        let mut is_payer_confirmed = choices(self.args).columns.contains_key("customer");
        let mut places = QUESTIONS_MAX;
        let mut settings = progress.settings.clone();
        let mut open = progress.draft.questions.clone();
        loop {
            let round = Round::new(&open, places);
            let question = round.first.first();
            let reply = match (question, &progress.draft.payer_confirmation) {
                (Some(question), _) => ask(context, question),
                (None, _) if !round.listed.is_empty() => ask_about_list(context, &round),
                (None, Some(confirmation)) if !is_payer_confirmed => {
                    context.say("");
                    for line in progress.draft.sample.lines() {
                        context.say(&line);
                    }
                    let reply = ask(context, confirmation);
                    is_payer_confirmed = reply.as_ref().is_some_and(|reply| reply.position == 0);
                    reply
                }
                (None, _) => return Ok(progress),
            };
            let reply = reply.ok_or_else(|| self.ended(&settings))?;
            if reply.added.is_empty() && reply.withdrawn.is_empty() {
                return self.edited(context, &settings).await;
            }
            if !reply.added.is_empty() {
                context.say(&format!("  = {}", options(&reply.added).join(" ")));
            }
            settings.retain(|setting| !reply.withdrawn.contains(setting));
            settings.extend_from_slice(&reply.added);
            if let Some(question) = question {
                if question.rank != QuestionRank::MissingPart {
                    places = places.saturating_sub(1);
                }
                open.retain(|other| other.headline() != question.headline());
                if leaves_alone(question, &reply, &open) {
                    continue;
                }
            }
            progress = self.redraft(context, &settings, progress).await?;
            settings.clone_from(&progress.settings);
            open.clone_from(&progress.draft.questions);
        }
    }

    /// Returns the draft for an operator who will edit it. It keeps a question, so that a worker
    /// refuses it until then.
    async fn edited(
        &self,
        context: &mut Context<'_, '_>,
        settings: &[Setting],
    ) -> Result<Progress, Problem> {
        let progress = self.draft(settings).await?;
        if progress.draft.questions.is_empty() {
            // Only the payer is left, and the draft has no question about it.
            let mut settings = settings.to_vec();
            settings.push(Setting::new("columns", "customer="));
            return self.redraft(context, &settings, progress).await;
        }
        Ok(progress)
    }

    fn ended(&self, settings: &[Setting]) -> Problem {
        let command = self.command(settings, self.args.force);
        Problem::failed("the input has ended; nothing was written", command)
    }

    /// Returns the command with these answers. It has no password.
    fn command(&self, settings: &[Setting], is_forced: bool) -> String {
        let args = self.args;
        let mut words = vec!["billingctl source init".to_owned()];
        let is_public = !matches!(self.location, Location::UrlEnv(_));
        words.extend(args.url.as_deref().filter(|_| is_public).map(quoted));
        let path = |path: &PathBuf| path.display().to_string();
        for (flag, value, default) in [
            ("url-env", args.url_env.clone(), "DATABASE_URL"),
            ("file", path(&args.file), "billing.toml"),
            ("role", args.role.clone(), "billing_worker"),
            (
                "payers",
                args.payers.as_ref().map(path).unwrap_or_default(),
                "",
            ),
        ] {
            words.extend((value != default).then(|| Setting::new(flag, value).to_string()));
        }
        words.extend(args.add_columns.then(|| "--add-columns".to_owned()));
        words.extend(is_forced.then(|| "--force".to_owned()));
        words.extend(options(settings));
        words.join(" ")
    }
}

/// Whether the dialogue can go on with the `open` questions, without reading the database again.
/// To ignore an unread column changes no other question. An answer that another question shares
/// would end that one unseen.
fn leaves_alone(question: &Question, reply: &Reply, open: &[Question]) -> bool {
    let only_ignores = question.rank != QuestionRank::MissingPart
        && question.rank != QuestionRank::Booking
        && reply.withdrawn.is_empty()
        && reply.added.iter().all(|setting| setting.flag == "ignore");
    let confirms = reply.added.iter().any(|setting| setting.flag == "confirm");
    let mut answers = open.iter().flat_map(|other| &other.answers);
    only_ignores && !open.is_empty()
        || confirms && answers.any(|answer| answer.settings == reply.added)
}

/// Returns the options for a shell, with one list for neighbours that allow it.
fn options(settings: &[Setting]) -> Vec<String> {
    let is_one_list = |a: &Setting, b: &Setting| a.flag == b.flag && LIST_FLAGS.contains(&&*a.flag);
    let option = |list: &[Setting]| {
        let values: Vec<_> = list.iter().map(|setting| &*setting.value).collect();
        Setting::new(&list[0].flag, values.join(",")).to_string()
    };
    settings.chunk_by(is_one_list).map(option).collect()
}

/// Returns the answers in an existing file. A file that cannot be read has none.
fn stored_answers(file: &Path) -> Vec<Setting> {
    let Ok(config) = Config::read(file) else {
        return Vec::new();
    };
    let answers = config
        .answers()
        .iter()
        .filter_map(|text| Setting::parse(text));
    let ignored = config.ignored().iter();
    answers
        .chain(ignored.map(|name| Setting::new("ignore", name)))
        .collect()
}

/// Returns the matter that an option decides. Two options with one topic are rival answers, as
/// `--only type=10` and `--skip type=11` are.
fn topic(setting: &Setting) -> (&str, &str) {
    let Setting { flag, value } = setting;
    let name = value.split_once('=').map_or(&**value, |(name, _)| name);
    match &**flag {
        "only" | "skip" | "add" | "deduct" | "ignore" => ("", name),
        "columns" | "count" | "payment-value" => (flag, name),
        "where" | "confirm" => (flag, value),
        _ => (flag, ""),
    }
}

fn lost_answers(stored: &[Setting], draft: &ConfigDraft) -> Vec<Setting> {
    let mut lost = stored.to_vec();
    lost.retain(|setting| !draft.answers.contains(setting));
    lost
}

/// Returns the answers among the options.
fn choices(args: &SourceInit) -> Choices {
    let is_decided = |value: &String| !value.starts_with(GUESS_MARK);
    let decided = |values: &[String]| {
        values
            .iter()
            .filter(|value| is_decided(value))
            .cloned()
            .collect()
    };
    Choices {
        version: args.file_version.map(|version| match version {
            SourceFileVersion::Columns => FileVersion::Columns,
            SourceFileVersion::Queries => FileVersion::Queries,
        }),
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
        archived: args.archived.clone(),
        conditions: decided(&args.conditions),
        only: args.only.clone(),
        skip: args.skip.clone(),
        count: args.count.clone(),
        add: args.add.clone(),
        deduct: decided(&args.deduct),
        payments: args.payments.clone().filter(is_decided),
        payment_values: args.payment_values.iter().cloned().collect(),
        time_zone: args.time_zone.clone(),
        ignore: decided(&args.ignore),
        confirm: decided(&args.confirm),
        ..Choices::default()
    }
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
    text.rsplit_once(&format!("\n{SEAL}"))
        .is_some_and(|(draft, _)| sealed(draft) == text)
}

/// Shows a finished file. Of a draft, only the questions are shown.
fn write(
    context: &mut Context<'_, '_>,
    file: &Path,
    text: &str,
    is_finished: bool,
) -> Result<(), Problem> {
    if !is_finished {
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
    // The privileges depend on the answers.
    if !proposal.questions.is_empty() {
        lines.clear();
    }
    let json = object! {
        file,
        table: proposal.table.clone(),
        add_columns: proposal.preparation.clone(),
        grants: proposal.grants.clone(),
        questions: proposal.question_texts(),
    };
    print(context, &lines, file.to_owned(), json)
}

fn open_questions(file: &str, proposal: &ConfigDraft, command: String) -> Problem {
    let round = Round::new(&proposal.questions, QUESTIONS_MAX);
    let questions = counted(round.first.len() as u64, "question");
    let mut lines = vec![match (round.first.len(), round.listed.len()) {
        (0, _) => "a list decides what is charged".to_owned(),
        (1, 0) => format!("{questions} decides what is charged"),
        (_, 0) => format!("{questions} decide what is charged"),
        (_, _) => format!("{questions} and a list decide what is charged"),
    }];
    lines.extend(printed(&round));
    lines.push(match proposal.text {
        Some(_) => format!(
            "Add the options of your answers to the command below, or edit {file} and delete its questions."
        ),
        None => {
            "Add the options of your answers to the command below; nothing was written.".to_owned()
        }
    });
    Problem::failed(lines.join("\n"), command)
}
