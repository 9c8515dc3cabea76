//! The gRPC API still has every method, field and enum value of the last release, with the same
//! names, numbers and types.

use std::fs;

use anyhow::{Result, ensure};
use billing_proto::DESCRIPTORS;
use prost::Message;
use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorSet};

use crate::shared::{facts::Facts, features::last_release};

/// Returns the members of each message, enum and service.
fn api(descriptors: &[u8]) -> Result<Facts> {
    let mut api = Facts::default();
    let files = FileDescriptorSet::decode(descriptors)?.file;
    ensure!(!files.is_empty(), "no descriptors");
    for file in files {
        let package = file.package();
        for message in &file.message_type {
            add_message(&mut api, package, message);
        }
        for values in &file.enum_type {
            add_enum(&mut api, package, values);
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
    Ok(api)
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

#[test]
fn the_api_of_the_last_release_is_still_there() -> Result<()> {
    let release = last_release();
    let released = api(&fs::read(release.folder().join("descriptors.binpb"))?)?;
    api(DESCRIPTORS)?.check_includes(&released, release, "grpc")
}
