//! Generates the pages of the reference from the `.proto` files and the help texts of the
//! programs, and compares them with the files. [`REWRITE`] writes the files. Also checks the
//! examples in those help texts.

use std::{collections::BTreeMap, fs, mem, path::Path, process::Command};

use anyhow::{Context, Result, ensure};
use billing_proto::{
    DESCRIPTORS,
    status::{CODES, DOMAIN, NOT_APPLIED, OUTCOME_UNKNOWN},
};
use billing_testkit::harness::{binary, run};
use prost::Message;
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    FileDescriptorSet, ServiceDescriptorProto, field_descriptor_proto::Label,
};

const REWRITE: &str = "make debug && UPDATE_GOLDEN=1 cargo test --locked --test reference";
/// The page describes a flag only once if so many commands take it with the same meaning.
const COMMON_FLAG_USES_MIN: usize = 3;
const PROGRAMS: [&str; 4] = [
    "billingctl",
    "billing-worker",
    "billingd",
    "billing-sandbox",
];

#[test]
fn the_api_page_is_current() -> Result<()> {
    let set = FileDescriptorSet::decode(DESCRIPTORS)?;
    check("reference/api.md", &api(&proto_files(&set)))
}

#[test]
fn the_errors_page_is_current() -> Result<()> {
    let set = FileDescriptorSet::decode(DESCRIPTORS)?;
    check("reference/errors.md", &errors(&proto_files(&set))?)
}

#[test]
fn the_configuration_page_is_current() -> Result<()> {
    check("reference/configuration.md", &configuration()?)
}

#[test]
fn the_billingctl_page_is_current() -> Result<()> {
    check("reference/billingctl.md", &billingctl()?)
}

#[test]
fn the_worker_page_is_current() -> Result<()> {
    check("stripe/reference/worker.md", &worker()?)
}

#[test]
fn the_sandbox_page_is_current() -> Result<()> {
    check("stripe/reference/sandbox.md", &sandbox()?)
}

#[test]
fn every_short_help_fits_one_screen() -> Result<()> {
    const LINES_MAX: usize = 40;
    let mut unchecked = PROGRAMS.map(|program| (program, String::new())).to_vec();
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

/// A user can paste each example into a shell, from a terminal of 80 columns or more.
#[test]
#[ignore = "long"]
fn every_example_in_a_help_text_can_be_pasted() -> Result<()> {
    let mut wrong = Vec::new();
    for program in PROGRAMS {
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

fn check(name: &str, text: &str) -> Result<()> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs");
    let page = format!(
        "<!-- Generated by tests/reference.rs. To update it: {REWRITE} -->\n\n{}\n",
        text.trim_end()
    );
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        return Ok(fs::write(folder.join(name), page)?);
    }
    let file = fs::read_to_string(folder.join(name)).unwrap_or_default();
    let same = page.lines().zip(file.lines()).take_while(|(a, b)| a == b);
    let line = same.count() + 1;
    ensure!(
        page == file,
        "docs/{name} is out of date at line {line}. To update it: {REWRITE}"
    );
    Ok(())
}

fn table(head: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let mut text = format!("| {} |\n|{}\n", head.join(" | "), "---|".repeat(head.len()));
    for row in rows {
        let cells: Vec<String> = row
            .iter()
            .map(|cell| {
                let words: Vec<&str> = cell.split_whitespace().collect();
                words.join(" ").replace('|', "\\|")
            })
            .collect();
        text += &format!("| {} |\n", cells.join(" | "));
    }
    text + "\n"
}

fn code(text: &str) -> String {
    format!("`{text}`")
}

// Field numbers in descriptor.proto. A comment is found by the path of its element, which consists
// of such numbers, each followed by a position.
const FILE_MESSAGE: i32 = 4;
const FILE_ENUM: i32 = 5;
const FILE_SERVICE: i32 = 6;
const SERVICE_METHOD: i32 = 2;
const MESSAGE_FIELD: i32 = 2;
const MESSAGE_NESTED: i32 = 3;
const MESSAGE_ENUM: i32 = 4;
const ENUM_VALUE: i32 = 2;

fn child(path: &[i32], field: i32, position: i32) -> Vec<i32> {
    let mut path = path.to_vec();
    path.extend([field, position]);
    path
}

struct ProtoFile<'a> {
    descriptor: &'a FileDescriptorProto,
    comments: BTreeMap<&'a [i32], &'a str>,
}

/// The files of the API for clients, those with services first.
fn proto_files(set: &FileDescriptorSet) -> Vec<ProtoFile<'_>> {
    let mut files: Vec<ProtoFile<'_>> = set
        .file
        .iter()
        .filter(|file| file.package() == "billing.v1")
        .map(|descriptor| {
            let info = descriptor.source_code_info.iter();
            let locations = info.flat_map(|info| &info.location);
            ProtoFile {
                descriptor,
                comments: locations
                    .map(|location| (location.path.as_slice(), location.leading_comments()))
                    .collect(),
            }
        })
        .collect();
    files.sort_by_key(|file| file.descriptor.service.is_empty());
    files
}

impl ProtoFile<'_> {
    /// Empty if the element has no comment.
    fn comment(&self, path: &[i32]) -> String {
        let comment = self.comments.get(path).copied().unwrap_or_default();
        let lines: Vec<&str> = comment.trim().lines().map(str::trim).collect();
        lines.join("\n")
    }

    fn heading(&self, path: &[i32], name: &str) -> String {
        match self.comment(path).as_str() {
            "" => format!("### {name}\n\n"),
            comment => format!("### {name}\n\n{comment}\n\n"),
        }
    }

    fn service(&self, path: &[i32], service: &ServiceDescriptorProto) -> String {
        let message = |streamed: bool, name: &str| {
            if streamed {
                format!("stream of {}", link(name))
            } else {
                link(name)
            }
        };
        let calls = (0..).zip(&service.method).map(|(position, method)| {
            vec![
                code(method.name()),
                message(method.client_streaming(), method.input_type()),
                message(method.server_streaming(), method.output_type()),
                self.comment(&child(path, SERVICE_METHOD, position)),
            ]
        });
        format!(
            "## {}\n\n{}\n\n{}",
            service.name(),
            self.comment(path),
            table(&["call", "request", "response", "meaning"], calls)
        )
    }

    fn message(&self, path: &[i32], name: &str, message: &DescriptorProto) -> String {
        let mut text = self.heading(path, name);
        if name == "Rejection" {
            return text + "[Errors](errors.md) lists the reasons and their fields.\n\n";
        }
        if message.field.is_empty() {
            text += "No fields.\n\n";
        } else {
            text += &table(&["field", "type", "meaning"], self.fields(path, message));
        }
        for (position, nested) in (0..).zip(&message.nested_type) {
            let name = format!("{name}.{}", nested.name());
            text += &self.message(&child(path, MESSAGE_NESTED, position), &name, nested);
        }
        for (position, nested) in (0..).zip(&message.enum_type) {
            let name = format!("{name}.{}", nested.name());
            text += &self.enumeration(&child(path, MESSAGE_ENUM, position), &name, nested);
        }
        text
    }

    /// One row for each field: its name, type and meaning.
    fn fields(&self, path: &[i32], message: &DescriptorProto) -> Vec<Vec<String>> {
        let row = |(position, field): (i32, &FieldDescriptorProto)| {
            let mut kind = match field.type_name() {
                "" => {
                    let kind = field.r#type().as_str_name();
                    kind.trim_start_matches("TYPE_").to_lowercase()
                }
                name => link(name),
            };
            if field.label() == Label::Repeated {
                kind = format!("repeated {kind}");
            }
            if field.proto3_optional() {
                kind = format!("optional {kind}");
            } else if let Some(index) = field.oneof_index {
                let oneof = message.oneof_decl[index as usize].name();
                kind = format!("{kind}, one of `{oneof}`");
            }
            vec![
                code(field.name()),
                kind,
                self.comment(&child(path, MESSAGE_FIELD, position)),
            ]
        };
        (0..).zip(&message.field).map(row).collect()
    }

    fn enumeration(&self, path: &[i32], name: &str, values: &EnumDescriptorProto) -> String {
        let rows = (0..).zip(&values.value).map(|(position, value)| {
            vec![
                code(value.name()),
                value.number().to_string(),
                self.comment(&child(path, ENUM_VALUE, position)),
            ]
        });
        self.heading(path, name) + &table(&["value", "number", "meaning"], rows)
    }
}

/// Links a type to its section. Types of other packages, such as Timestamp, have none.
fn link(type_name: &str) -> String {
    let Some(name) = type_name.strip_prefix(".billing.v1.") else {
        return type_name.trim_start_matches('.').to_owned();
    };
    let page = if name.starts_with("Rejection.") {
        "errors.md"
    } else {
        "api.md"
    };
    let anchor = name.to_lowercase().replace('.', "");
    format!("[{name}]({page}#{anchor})")
}

fn api(files: &[ProtoFile<'_>]) -> String {
    let mut page = "\
# API

The gRPC package `billing.v1`, as defined in [`proto/billing/v1`](../../proto/billing/v1).
[gRPC from any language](grpc.md) shows how to call it, and [errors](errors.md) lists why
a call fails.

Fields that end in `_ms` are milliseconds. Of the fields that are marked `one of` the same name, at
most one is set. [Upgrades](upgrade.md#newer-fields-of-the-api) says which versions count as older.

"
    .to_owned();
    for file in files {
        let descriptor = file.descriptor;
        if descriptor.service.is_empty() {
            page += "## Shared types\n\n";
        }
        for (position, service) in (0..).zip(&descriptor.service) {
            page += &file.service(&[FILE_SERVICE, position], service);
        }
        for (position, message) in (0..).zip(&descriptor.message_type) {
            page += &file.message(&[FILE_MESSAGE, position], message.name(), message);
        }
        for (position, values) in (0..).zip(&descriptor.enum_type) {
            page += &file.enumeration(&[FILE_ENUM, position], values.name(), values);
        }
    }
    page
}

fn errors(files: &[ProtoFile<'_>]) -> Result<String> {
    let found = files.iter().find_map(|file| {
        let found = (0..)
            .zip(&file.descriptor.message_type)
            .find(|(_, message)| message.name() == "Rejection");
        found.map(|(position, message)| (file, [FILE_MESSAGE, position], message))
    });
    let (file, path, rejection) = found.context("no message Rejection")?;
    let mut reasons = Vec::new();
    for (position, field) in (0..).zip(&rejection.field) {
        let reason = field.name().to_uppercase();
        let comment = file.comment(&child(&path, MESSAGE_FIELD, position));
        let (meaning, next) = comment
            .split_once("\n\n")
            .with_context(|| format!("the comment of {reason} does not say what to do"))?;
        let (_, status) = CODES
            .iter()
            .find(|(name, _)| upper_snake(name) == reason)
            .with_context(|| format!("{reason} has no gRPC status"))?;
        reasons.push(vec![
            code(&reason),
            code(&upper_snake(&format!("{status:?}"))),
            meaning.to_owned(),
            next.to_owned(),
        ]);
    }
    let mut facts = Vec::new();
    for (position, message) in (0..).zip(&rejection.nested_type) {
        for field in file.fields(&child(&path, MESSAGE_NESTED, position), message) {
            let mut row = vec![code(&upper_snake(message.name()))];
            row.extend(field);
            facts.push(row);
        }
    }
    let mut page = format!(
        "\
# Errors

The details of an error (`grpc-status-details-bin`, a `google.rpc.Status`) hold a
`google.rpc.ErrorInfo` of domain `{DOMAIN}`. Its `reason` says whether anything happened:

| reason | gRPC status | what happened | what to do |
|---|---|---|---|
| `{NOT_APPLIED}` | `UNAVAILABLE`, or `RESOURCE_EXHAUSTED` if a queue or the disks are full | the request was not applied | repeat it |
| `{OUTCOME_UNKNOWN}` | `UNKNOWN` | the request may have been applied | repeat it if the [call](api.md) is safe to repeat; otherwise read the invoice first |
| one from the next table | as the table says | the cluster refused the request, and nothing changed | as the table says |
| none | `UNIMPLEMENTED`, `UNAUTHENTICATED`, `PERMISSION_DENIED` | the request was not applied | correct the client or the connection |
| none | any other | the request may have been applied | as for `{OUTCOME_UNKNOWN}` |

In a batch, on a `KeepAlive` stream and on a `Pipeline`, each item has its own
[ItemError](api.md#itemerror).

## Refusals

"
    );
    page += &table(&["reason", "gRPC status", "meaning", "what to do"], reasons);
    page += "\
## Fields of the refusals

A refusal also carries a `billing.v1.Rejection` in the details, with these fields:

";
    page += &table(&["reason", "field", "type", "meaning"], facts);
    for (position, values) in (0..).zip(&rejection.enum_type) {
        let name = format!("Rejection.{}", values.name());
        page += &file.enumeration(&child(&path, MESSAGE_ENUM, position), &name, values);
    }
    Ok(page)
}

/// `HeldByOther` becomes `HELD_BY_OTHER`.
fn upper_snake(name: &str) -> String {
    let mut text = String::new();
    for letter in name.chars() {
        if letter.is_uppercase() && !text.is_empty() {
            text.push('_');
        }
        text.extend(letter.to_uppercase());
    }
    text
}

/// The help text of a command, as clap prints it.
struct Help {
    /// The full description, without a heading.
    about: String,
    usage: String,
    /// The commands, arguments and options by heading, each with its description.
    lists: BTreeMap<String, Vec<(String, String)>>,
    /// Examples and exit codes.
    after: String,
}

impl Help {
    /// `words` are the subcommands, separated by spaces.
    fn read(program: &str, words: &str) -> Result<Help> {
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

    fn list(&self, heading: &str) -> &[(String, String)] {
        self.lists
            .get(heading)
            .map(Vec::as_slice)
            .unwrap_or_default()
    }
}

fn help_text(program: &str, words: &str, flag: &str) -> Result<String> {
    help_in_columns(program, words, flag, 100)
}

/// Runs the program without our environment variables, since clap prints their values.
fn help_in_columns(program: &str, words: &str, flag: &str, columns: u32) -> Result<String> {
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

fn arguments<'a>(rows: impl IntoIterator<Item = &'a (String, String)>) -> String {
    let rows = rows.into_iter().map(|(name, description)| {
        // An environment variable is printed with its value, which is empty here.
        vec![code(name), description.replace("=]", "]")]
    });
    table(&["argument", "meaning"], rows)
}

/// A table of flags. A flag with a variable also has a key in the file of `--config`.
fn settings(rows: &[(String, String)]) -> String {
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

fn configuration() -> Result<String> {
    let help = Help::read("billingd", "")?;
    let options = help.list("Options");
    ensure!(!options.is_empty(), "billingd --help lists no options");
    for (name, description) in options {
        ensure!(
            description.contains(" [env: "),
            "{name} has no environment variable"
        );
    }
    let mut page = "\
# Configuration of billingd

Each setting can be a flag, an environment variable or a key of the TOML file that `--config` names.
Flags win over the environment, and the environment wins over the file. `node_id` and `data_dir` are
required.

`billingd check-config` prints the settings that apply as such a file, each with its source, and
starts nothing. [`billingctl cluster setup`](../operate/install.md) writes a file for each node.

"
    .to_owned();
    page += &settings(options);
    page += "\
In the file, numbers, `true` and `false` stand without quotes, `peers` is a list of strings, and all
other values are strings, such as `heartbeat = \"250ms\"`. Relative paths start at the working
directory. As a flag or a variable, `peers` separates the nodes by commas.

## A new cluster

These flags are given once, at the first start of each node. They have no variable and no key.

";
    page += &arguments(help.list("A new cluster"));
    for command in ["join", "restore"] {
        let own = Help::read("billingd", command)?;
        let common: Vec<&(String, String)> = help.lists.values().flatten().collect();
        let rows = own
            .lists
            .values()
            .flatten()
            .filter(|(name, _)| !common.iter().any(|(known, _)| known == name));
        page += &format!("## billingd {command}\n\n{}\n\n", own.about);
        page += "The command takes the settings above, and:\n\n";
        page += &arguments(rows);
    }
    page += "\
[Troubleshooting](../operate/troubleshooting.md#exit-codes-of-billingd) lists the exit codes.
";
    Ok(page)
}

fn billingctl() -> Result<String> {
    let help = Help::read("billingctl", "")?;
    let mut page = format!(
        "# billingctl\n\n{}\n\nEvery command takes these options:\n\n",
        help.about
    );
    let global = ["Global options", "TLS and identity"]
        .map(|heading| help.list(heading))
        .concat();
    page += &arguments(&global);
    let long = help_text("billingctl", "", "--help")?;
    let (_, after) = long
        .split_once("\nExit codes:\n")
        .context("no exit codes")?;
    page += &format!("```text\nExit codes:\n{}\n```\n\n", after.trim_end());
    let mut uses = BTreeMap::new();
    count_flags("billingctl", "", &mut uses)?;
    let mut common: Vec<_> = uses
        .into_iter()
        .filter(|(flag, count)| *count >= COMMON_FLAG_USES_MIN && !global.contains(flag))
        .map(|(flag, _)| flag)
        .collect();
    // A command only names a common flag, so the table may have only one meaning for each name.
    common.dedup_by(|later, earlier| later.0 == earlier.0);
    page += "Several commands take these flags, and name them after \"Also\":\n\n";
    page += &arguments(&common);
    for (command, _) in help.list("Commands") {
        page += &command_section("billingctl", command, &global, &common)?;
    }
    Ok(page)
}

/// Counts for each flag, with its description, the commands at or below `words` that take it.
fn count_flags(
    program: &str,
    words: &str,
    uses: &mut BTreeMap<(String, String), usize>,
) -> Result<()> {
    let help = Help::read(program, words)?;
    let rows = help.lists.values().flatten();
    for flag in rows.filter(|(name, _)| name.starts_with('-')) {
        *uses.entry(flag.clone()).or_default() += 1;
    }
    for (command, _) in help.list("Commands") {
        count_flags(program, &format!("{words} {command}"), uses)?;
    }
    Ok(())
}

fn worker() -> Result<String> {
    let introduction = "\
[Connect Stripe](../charge.md) shows how to use it.

A setting with a key can also stand in the TOML file that `--config` names. Flags win over the
environment, and the environment wins over the file. In the file, numbers, `true` and `false` stand
without quotes, `endpoints` is a list of strings, and all other values are strings. Relative paths
start at the file's folder. [Settings in a file](../charge.md#settings-in-a-file) has an example.

The provider's key and the webhooks' secret are never a flag or a key. They come from a file of
their own, or from `BILLING_PROVIDER_KEY` and `BILLING_WEBHOOK_SECRET`.

`reconcile` and `recover` use the settings for the cluster, the provider's account and the log.
`charge-one` uses all settings but the ports.
`check-provider` uses those for the provider and the log. These flags may stand before or after the
command.";
    program("billing-worker", introduction, settings)
}

fn sandbox() -> Result<String> {
    let introduction = "\
[Connect Stripe](../charge.md) and
[the verdict](verdict.md) show how to use it.";
    program("billing-sandbox", introduction, |rows| arguments(rows))
}

/// The page of a program that has options of its own beside its subcommands.
fn program(
    name: &str,
    introduction: &str,
    table: fn(&[(String, String)]) -> String,
) -> Result<String> {
    let mut help = Help::read(name, "")?;
    let commands = help.lists.remove("Commands").context("no commands")?;
    let mut page = format!("# {name}\n\n{}\n\n{introduction}\n\n", help.about);
    // At the usual width, clap would break the commands of the examples.
    let unwrapped = help_in_columns(name, "", "--help", 1_000)?;
    let (_, examples) = unwrapped
        .split_once("\nExamples:\n")
        .context("no examples")?;
    for block in examples.trim_end().split("\n\n") {
        page += &if block.starts_with(' ') {
            format!("```text\n{block}\n```\n\n")
        } else {
            format!("{block}\n\n")
        };
    }
    let mut lists: Vec<_> = help.lists.iter().collect();
    lists.sort_by_key(|(heading, _)| *heading != "Options");
    for (heading, rows) in lists {
        page += &format!("## {heading}\n\n{}", table(rows));
    }
    let shared: Vec<_> = help.lists.into_values().flatten().collect();
    for (command, _) in commands {
        page += &command_section(name, &command, &shared, &[])?;
    }
    Ok(page)
}

/// Describes a command and its subcommands, without the options in `shared`. Only names those in
/// `common`, which the page describes once.
fn command_section(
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
