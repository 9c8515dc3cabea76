//! Generates the pages of the reference from the `.proto` files and the help texts of `billingd`
//! and `billingctl`, and compares them with the files. `UPDATE_GOLDEN=1` writes the files. Also
//! checks the examples in those help texts.

#[path = "reference/python_descriptors.rs"]
mod python_descriptors;
#[path = "reference/mod.rs"]
mod shared;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use billing_proto::{
    DESCRIPTORS,
    status::{CODES, CURSOR_GONE, DOMAIN, NOT_APPLIED, OUTCOME_UNKNOWN},
};
use prost::Message;
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    FileDescriptorSet, MethodDescriptorProto, field_descriptor_proto::Label,
};

use shared::{
    examples::check_all_examples,
    help::{Help, arguments, check_short_helps, command_section, help_text, settings},
    page::{Generator, code, table},
};

const GENERATOR: Generator = Generator {
    file: "tests/reference.rs",
    docs: concat!(env!("CARGO_MANIFEST_DIR"), "/docs"),
};
/// The page describes a flag only once if so many commands take it with the same meaning.
const COMMON_FLAG_USES_MIN: usize = 3;
const PROGRAMS: [&str; 2] = ["billingctl", "billingd"];

#[test]
fn the_api_page_is_current() -> Result<()> {
    let set = FileDescriptorSet::decode(DESCRIPTORS)?;
    GENERATOR.check("reference/api.md", &api(&proto_files(&set)))
}

#[test]
fn the_page_of_internal_calls_is_current() -> Result<()> {
    let set = FileDescriptorSet::decode(DESCRIPTORS)?;
    GENERATOR.check("internals/calls.md", &internal_calls(&proto_files(&set)))
}

#[test]
fn each_method_is_on_exactly_one_page() -> Result<()> {
    let set = FileDescriptorSet::decode(DESCRIPTORS)?;
    let pages = read_page("reference/api.md")? + &read_page("internals/calls.md")?;
    for file in proto_files(&set) {
        for call in file.calls() {
            let name = call.method.name();
            let rows = pages.matches(&format!("\n| `{name}` |")).count();
            ensure!(rows == 1, "the two pages have {rows} rows for {name}");
        }
    }
    Ok(())
}

#[test]
fn the_pages_for_grpc_clients_name_no_internal_call() -> Result<()> {
    let set = FileDescriptorSet::decode(DESCRIPTORS)?;
    let files = proto_files(&set);
    for page in [
        "../README.md",
        "clients/leases.md",
        "reference/api.md",
        "reference/errors.md",
        "reference/events.md",
        "reference/grpc.md",
    ] {
        let text = read_page(page)?;
        let words: BTreeSet<&str> = text.split(|c: char| !c.is_alphanumeric()).collect();
        for call in files.iter().flat_map(ProtoFile::calls) {
            let name = call.method.name();
            ensure!(
                call.is_public() || !words.contains(name),
                "docs/{page} names {name}, which api.md lacks"
            );
        }
    }
    Ok(())
}

#[test]
fn the_errors_page_is_current() -> Result<()> {
    let set = FileDescriptorSet::decode(DESCRIPTORS)?;
    GENERATOR.check("reference/errors.md", &errors(&proto_files(&set))?)
}

#[test]
fn the_configuration_page_is_current() -> Result<()> {
    GENERATOR.check("reference/configuration.md", &configuration()?)
}

#[test]
fn the_billingctl_page_is_current() -> Result<()> {
    GENERATOR.check("reference/billingctl.md", &billingctl()?)
}

#[test]
fn every_short_help_fits_one_screen() -> Result<()> {
    check_short_helps(&PROGRAMS)
}

#[test]
#[ignore = "long"]
fn every_example_in_a_help_text_can_be_pasted() -> Result<()> {
    check_all_examples(&PROGRAMS)
}

fn read_page(name: &str) -> Result<String> {
    fs::read_to_string(Path::new(GENERATOR.docs).join(name)).context(name.to_owned())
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

/// A method of a service.
struct Call<'a> {
    service: &'a str,
    method: &'a MethodDescriptorProto,
    /// Its first line marks a call that is not for users: `Internal.`, or `Superseded by NAME.`
    comment: String,
}

impl Call<'_> {
    fn successor(&self) -> Option<&str> {
        let first_line = self.comment.lines().next()?;
        first_line.strip_circumfix("Superseded by ", ".")
    }

    fn is_public(&self) -> bool {
        !self.comment.starts_with("Internal.") && self.successor().is_none()
    }
}

/// The files of the API for clients.
fn proto_files(set: &FileDescriptorSet) -> Vec<ProtoFile<'_>> {
    set.file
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
        .collect()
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

    fn calls(&self) -> Vec<Call<'_>> {
        let mut calls = Vec::new();
        for (position, service) in (0..).zip(&self.descriptor.service) {
            let path = [FILE_SERVICE, position];
            for (position, method) in (0..).zip(&service.method) {
                calls.push(Call {
                    service: service.name(),
                    method,
                    comment: self.comment(&child(&path, SERVICE_METHOD, position)),
                });
            }
        }
        calls
    }

    /// A section for each service that has a public call.
    fn services(&self) -> String {
        let message = |streamed: bool, name: &str| {
            if streamed {
                format!("stream of {}", link(name))
            } else {
                link(name)
            }
        };
        let mut text = String::new();
        for (position, service) in (0..).zip(&self.descriptor.service) {
            let rows: Vec<Vec<String>> = self
                .calls()
                .into_iter()
                .filter(|call| call.service == service.name() && call.is_public())
                .map(|call| {
                    let method = call.method;
                    vec![
                        code(method.name()),
                        message(method.client_streaming(), method.input_type()),
                        message(method.server_streaming(), method.output_type()),
                        call.comment,
                    ]
                })
                .collect();
            if !rows.is_empty() {
                let comment = self.comment(&[FILE_SERVICE, position]);
                text += &format!("## {}\n\n{comment}\n\n", service.name());
                text += &table(&["call", "request", "response", "meaning"], rows);
            }
        }
        text
    }

    /// A section for each message and enum with one of these names.
    fn types(&self, names: &BTreeSet<&str>) -> String {
        let mut text = String::new();
        for (position, message) in (0..).zip(&self.descriptor.message_type) {
            if names.contains(message.name()) {
                text += &self.message(&[FILE_MESSAGE, position], message.name(), message);
            }
        }
        for (position, values) in (0..).zip(&self.descriptor.enum_type) {
            if names.contains(values.name()) {
                text += &self.enumeration(&[FILE_ENUM, position], values.name(), values);
            }
        }
        text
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

/// The names of the top-level messages and enums that the public calls and their errors need.
fn public_types<'a>(files: &'a [ProtoFile<'_>]) -> BTreeSet<&'a str> {
    let messages: BTreeMap<&str, &DescriptorProto> = files
        .iter()
        .flat_map(|file| &file.descriptor.message_type)
        .map(|message| (message.name(), message))
        .collect();
    let mut unvisited: Vec<&str> = files
        .iter()
        .flat_map(ProtoFile::calls)
        .filter(Call::is_public)
        .flat_map(|call| [call.method.input_type(), call.method.output_type()])
        .chain([".billing.v1.Rejection"])
        .collect();
    let mut needed = BTreeSet::new();
    while let Some(full_name) = unvisited.pop() {
        let Some(name) = full_name.strip_prefix(".billing.v1.") else {
            continue;
        };
        let top_level = name.split_once('.').map_or(name, |(outer, _)| outer);
        if needed.insert(top_level)
            && let Some(message) = messages.get(top_level)
        {
            unvisited.extend(field_types(message));
        }
    }
    needed
}

/// The types of a message's fields, and of those of its nested messages.
fn field_types(message: &DescriptorProto) -> Vec<&str> {
    let own = message.field.iter().map(FieldDescriptorProto::type_name);
    own.chain(message.nested_type.iter().flat_map(field_types))
        .collect()
}

fn api(files: &[ProtoFile<'_>]) -> String {
    let mut page = "\
# API

The calls for applications and operators in the gRPC package `billing.v1`, as defined in
[`proto/billing/v1`](../../proto/billing/v1). [gRPC from any language](grpc.md) shows how to call them, and
[errors](errors.md) lists why a call fails. The package's other calls are [internal](../internals/calls.md).

Fields that end in `_ms` are milliseconds. Of the fields that are marked `one of` the same name, at
most one is set.

"
    .to_owned();
    let needed = public_types(files);
    let mut shared = String::new();
    for file in files {
        let services = file.services();
        if services.is_empty() {
            shared += &file.types(&needed);
        } else {
            page += &services;
            page += &file.types(&needed);
        }
    }
    page + "## Shared types\n\n" + &shared
}

fn internal_calls(files: &[ProtoFile<'_>]) -> String {
    let mut rows = Vec::new();
    for file in files {
        let path = file.descriptor.name();
        for call in file.calls().iter().filter(|call| !call.is_public()) {
            rows.push(vec![
                code(call.method.name()),
                format!("[{}](../../proto/{path})", call.service),
                call.successor().unwrap_or_default().to_owned(),
            ]);
        }
    }
    let intro = "\
# Internal calls

These gRPC calls are only for billingd's own programs, or a newer call has superseded them. **They and their messages may
change or go from the next release on.** Use the [API](../reference/api.md) or
[`billingctl`](../reference/billingctl.md) instead.

Each call is described in its `.proto` file, where the first line of its comment puts it on this page.

";
    intro.to_owned() + &table(&["call", "service", "superseded by"], rows)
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
| `{CURSOR_GONE}` | `OUT_OF_RANGE` | the cursor of events is too old, or from before a restore | [begin again](events.md#begin-again) |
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

A refusal also carries a `billing.v1.Rejection` in the details, with the fields below. It is empty
with `CURSOR_GONE`, and if `OVERLOADED` refuses a new invoice at the leader's `--memory-max`. Only the
message names that limit, and the refusal lasts until other invoices are paid.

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
