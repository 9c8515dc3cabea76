//! The gRPC API still has every method, field and enum value of every release, and Rust programs
//! that use the generated code still compile.

use std::fs;

use anyhow::{Context, Result, ensure};
use billing_proto::DESCRIPTORS;
use prost::Message;
use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorSet};

use crate::shared::{facts::Facts, features::RELEASES};

/// These files have `non_exhaustive` messages and enums, which may grow.
const GROWING: [&str; 11] = [
    "billing/v1/journal.proto",
    "billing/v1/debt.proto",
    "billing/v1/balance.proto",
    "billing/v1/report.proto",
    "billing/v1/collection.proto",
    "billing/v1/node.proto",
    "billing/v1/own_charge.proto",
    "billing/v1/own_charge_stream.proto",
    "billing/v1/replacement.proto",
    "billing/v1/holder.proto",
    "billing/v1/event.proto",
];

/// Adds the members of each message, enum and service. Of the files in `services_only`, it leaves
/// out the messages and enums.
fn add_api(api: &mut Facts, descriptors: &[u8], services_only: &[&str]) -> Result<()> {
    let files = FileDescriptorSet::decode(descriptors)?.file;
    ensure!(!files.is_empty(), "no descriptors");
    for file in files {
        let package = file.package();
        if !services_only.contains(&file.name()) {
            for message in &file.message_type {
                add_message(api, package, message);
            }
            for values in &file.enum_type {
                add_enum(api, package, values);
            }
        }
        for service in &file.service {
            for method in &service.method {
                let signature = format!(
                    "{}({}, stream {}) returns ({}, stream {})",
                    method.name(),
                    method.input_type(),
                    method.client_streaming(),
                    method.output_type(),
                    method.server_streaming()
                );
                api.add(&format!("{package}.{}", service.name()), signature);
            }
        }
    }
    Ok(())
}

fn add_message(api: &mut Facts, scope: &str, message: &DescriptorProto) {
    let scope = format!("{scope}.{}", message.name());
    api.add(&scope, "message");
    for field in &message.field {
        let name = field.name();
        let number = field.number();
        let json = field.json_name();
        let label = field.label().as_str_name();
        let kind = field.r#type().as_str_name();
        let of = field.type_name();
        // An `optional` field is in a oneof of its own.
        let oneof = field
            .oneof_index
            .map(|index| index as usize)
            .map(|index| message.oneof_decl[index].name());
        let fact = format!("{name} = {number}: {label} {kind} {of}, JSON {json}, oneof {oneof:?}");
        api.add(&scope, fact);
    }
    for nested in &message.nested_type {
        add_message(api, &scope, nested);
    }
    for values in &message.enum_type {
        add_enum(api, &scope, values);
    }
}

fn add_enum(api: &mut Facts, scope: &str, values: &EnumDescriptorProto) {
    for value in &values.value {
        let fact = format!("{} = {}", value.name(), value.number());
        api.add(&format!("{scope}.{}", values.name()), fact);
    }
}

/// The API of all releases together, and today's.
fn apis(services_only: &[&str]) -> Result<(Facts, Facts)> {
    let mut released = Facts::default();
    let mut today = Facts::default();
    for release in &RELEASES {
        let descriptors = fs::read(release.folder().join("descriptors.binpb"))?;
        add_api(&mut released, &descriptors, services_only)?;
    }
    add_api(&mut today, DESCRIPTORS, services_only)?;
    Ok((released, today))
}

#[test]
fn the_api_of_every_release_is_still_there() -> Result<()> {
    let (released, today) = apis(&[])?;
    today.check_includes(&released)
}

/// A new field breaks a struct literal, a new value a `match`, and a new method an `impl` of the
/// service. New messages and services break nothing. `billing-client` exports only `billing.v1`.
#[test]
fn no_released_message_enum_or_service_has_a_new_member() -> Result<()> {
    let (released, mut today) = apis(&GROWING)?;
    let exported = |name: &str| name.starts_with("billing.v1.") && released.0.contains_key(name);
    today.0.retain(|name, _| exported(name));
    let new = today.missing_in(&released);
    ensure!(new.is_empty(), "Rust programs stop compiling: {new:#?}");
    Ok(())
}

/// The descriptors do not show what `build.rs` and prost decide: boxes, byte types, derived traits.
#[test]
fn generated_types_keep_their_fields_and_traits() -> Result<()> {
    let generated = include_str!(concat!(env!("OUT_DIR"), "/billing.v1.rs"));
    let code: String = generated
        .lines()
        .filter(|line| !line.trim().starts_with("//"))
        .flat_map(str::split_whitespace)
        .collect();
    let code = code.replace(",>", ">").replace(",)", ")");
    // `build.rs` adds traits in an attribute of its own.
    let code = code.replace(")]#[derive(", ",");
    let mut types = Facts::default();
    for item in code.split("#[derive(").skip(1) {
        let (traits, item) = item.split_once(")]").context("a list of traits")?;
        let (name, item) = item.split_once('{').context("a name")?;
        let (fields, _) = item.split_once('}').context("a body")?;
        for fact in traits.split(',').chain(fields.split("#[prost").skip(1)) {
            types.add(name, fact);
            for earlier in with_fewer_tags(fact) {
                types.add(name, earlier);
            }
        }
    }
    types.check_all("generated.txt")
}

/// Returns the field of a `oneof` as it was before each of its cases was added. The test above says
/// which `oneof` may grow.
fn with_fewer_tags(field: &str) -> Vec<String> {
    let Some((before, rest)) = field.split_once("tags=\"") else {
        return Vec::new();
    };
    let (tags, after) = rest.split_once('"').unwrap_or_default();
    tags.match_indices(',')
        .map(|(end, _)| format!("{before}tags=\"{}\"{after}", &tags[..end]))
        .collect()
}
