//! The gRPC API still has every method, field and enum value of every release.

use std::fs;

use anyhow::{Result, ensure};
use billing_proto::DESCRIPTORS;
use prost::Message;
use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorSet};

use crate::shared::{facts::Facts, features::RELEASES};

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
