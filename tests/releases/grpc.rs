//! Programs that were written for a released version work with this one: the gRPC API still has
//! every method, field and enum value of every release.

use std::{collections::BTreeSet, fs, path::Path};

use anyhow::{Result, ensure};
use billing_proto::DESCRIPTORS;
use prost::Message;
use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorSet};

/// One line for each part of the API that a program depends on.
fn api(descriptors: &[u8]) -> Result<BTreeSet<String>> {
    let mut lines = BTreeSet::new();
    for file in FileDescriptorSet::decode(descriptors)?.file {
        let package = file.package();
        for message in &file.message_type {
            add_message(&mut lines, package, message);
        }
        for values in &file.enum_type {
            add_enum(&mut lines, package, values);
        }
        for service in &file.service {
            for method in &service.method {
                lines.insert(format!(
                    "{package}.{}/{}({}, stream {}) returns ({}, stream {})",
                    service.name(),
                    method.name(),
                    method.input_type(),
                    method.client_streaming(),
                    method.output_type(),
                    method.server_streaming()
                ));
            }
        }
    }
    Ok(lines)
}

fn add_message(lines: &mut BTreeSet<String>, scope: &str, message: &DescriptorProto) {
    let scope = format!("{scope}.{}", message.name());
    for field in &message.field {
        let (name, number) = (field.name(), field.number());
        let (label, kind) = (field.label().as_str_name(), field.r#type().as_str_name());
        let of = field.type_name();
        lines.insert(format!("{scope}.{name} = {number}: {label} {kind} {of}"));
    }
    for nested in &message.nested_type {
        add_message(lines, &scope, nested);
    }
    for values in &message.enum_type {
        add_enum(lines, &scope, values);
    }
}

fn add_enum(lines: &mut BTreeSet<String>, scope: &str, values: &EnumDescriptorProto) {
    for value in &values.value {
        let (name, number) = (value.name(), value.number());
        lines.insert(format!("{scope}.{}.{name} = {number}", values.name()));
    }
}

#[test]
fn the_api_of_every_release_is_still_there() -> Result<()> {
    let today = api(DESCRIPTORS)?;
    let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
    for release in fs::read_dir(releases)? {
        let release = release?.path();
        let released = api(&fs::read(release.join("descriptors.binpb"))?)?;
        ensure!(!released.is_empty(), "{} has no API", release.display());
        let gone: Vec<_> = released.difference(&today).collect();
        ensure!(gone.is_empty(), "{}: {gone:#?}", release.display());
    }
    Ok(())
}
