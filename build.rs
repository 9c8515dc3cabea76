//! Compiles `proto/` in-process with protox: a fresh machine has no protoc.

use std::{env, error::Error, fs, path::PathBuf};

use prost::Message;

/// Programs build the messages of these files with literals, and match all values of their enums.
const FROZEN: [&str; 6] = [
    "billing/v1/types.proto",
    "billing/v1/lease.proto",
    "billing/v1/invoice.proto",
    "billing/v1/charge.proto",
    "billing/v1/cluster.proto",
    "raft/v1/raft.proto",
];
/// The messages and enums of these files are `non_exhaustive`, so they can grow.
const GROWING: &[&str] = &[
    "billing/v1/balance.proto",
    "billing/v1/report.proto",
    "billing/v1/debt.proto",
    "billing/v1/journal.proto",
    "billing/v1/collection.proto",
    "billing/v1/node.proto",
    "billing/v1/own_charge.proto",
    "billing/v1/own_charge_stream.proto",
    "billing/v1/replacement.proto",
    "billing/v1/holder.proto",
    "billing/v1/event.proto",
];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=proto/billing");
    println!("cargo:rerun-if-changed=proto/raft");
    let descriptors = protox::compile(FROZEN.iter().chain(GROWING), ["proto"])?;
    let out = PathBuf::from(env::var("OUT_DIR")?);
    // For reflection: clients without generated code read the surface from the server itself.
    fs::write(out.join("descriptors.binpb"), descriptors.encode_to_vec())?;
    let mut builder = tonic_prost_build::configure();
    let files = descriptors.file.iter();
    for file in files.filter(|file| GROWING.contains(&file.name())) {
        let messages = file.message_type.iter().map(|message| message.name());
        for name in messages.chain(file.enum_type.iter().map(|values| values.name())) {
            let path = format!(".{}.{name}", file.package());
            builder = builder.type_attribute(path, "#[non_exhaustive]");
        }
    }
    builder
        // Each service trait is implemented for `Arc<dyn ...>`, so that billing-rpc is compiled without billing-server.
        .trait_attribute(".", "#[async_trait] #[auto_impl::auto_impl(Arc)]")
        // They were released with these traits, which prost drops for a list of messages.
        .type_attribute(".billing.v1.GetLedgerResponse", "#[derive(Eq, Hash)]")
        .message_attribute(".billing.v1.OwnCharge", "#[derive(Eq, Hash)]")
        .message_attribute(".billing.v1.Collection", "#[derive(Eq, Hash)]")
        .message_attribute(".billing.v1.Row", "#[derive(Eq, Hash)]")
        .message_attribute(".billing.v1.Books", "#[derive(Eq, Hash)]")
        .codec_path("crate::codec::SmallBufferCodec")
        .bytes(".raft.v1")
        // An answer over the Pipeline is moved a dozen times between ledger and caller: only what nearly all of them are is
        // held in place, the leases.
        .boxed(".billing.v1.AcquireLeaseResponse.open_attempt")
        .boxed(".billing.v1.PipelineResponse.result.begin_charge")
        .boxed(".billing.v1.PipelineResponse.result.settle_charge")
        .boxed(".billing.v1.PipelineResponse.result.get_lease")
        .boxed(".billing.v1.PipelineResponse.result.get_invoice")
        .compile_fds(descriptors)?;
    Ok(())
}
