//! Generates the descriptor set from which the Python client builds its messages.

use std::{env, fs};

use anyhow::{Result, ensure};
use billing_proto::{DESCRIPTORS, ERROR_DESCRIPTORS};
use prost::Message;
use prost_types::FileDescriptorSet;

const PATH: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/proto/python/billingd/descriptors.binpb"
);
/// The files whose methods the client calls, and those that they import.
const API_FILES: [&str; 9] = [
    "google/protobuf/timestamp.proto",
    "billing/v1/types.proto",
    "billing/v1/lease.proto",
    "billing/v1/invoice.proto",
    "billing/v1/charge.proto",
    "billing/v1/cluster.proto",
    "billing/v1/own_charge.proto",
    "billing/v1/own_charge_stream.proto",
    "billing/v1/event.proto",
];

#[test]
fn the_python_clients_descriptors_are_current() -> Result<()> {
    let mut set = FileDescriptorSet::decode(DESCRIPTORS)?;
    set.file.retain(|file| API_FILES.contains(&file.name()));
    set.merge(ERROR_DESCRIPTORS)?;
    for file in &mut set.file {
        file.source_code_info = None;
    }
    if env::var_os("UPDATE_GOLDEN").is_some() {
        fs::write(PATH, set.encode_to_vec())?;
    }
    ensure!(
        fs::read(PATH)? == set.encode_to_vec(),
        "{PATH} is out of date. To update it: \
         UPDATE_GOLDEN=1 cargo test --locked --workspace --test reference python"
    );
    Ok(())
}
