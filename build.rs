//! Compiles `proto/` in-process with protox: a fresh machine has no protoc.

use std::{env, error::Error, fs, path::PathBuf};

use prost::Message;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=proto/billing");
    println!("cargo:rerun-if-changed=proto/raft");
    let mut files = vec![PathBuf::from("proto/raft/v1/raft.proto")];
    for file in fs::read_dir("proto/billing/v1")? {
        files.push(file?.path());
    }
    files.retain(|file| file.extension() == Some("proto".as_ref()));
    files.sort();
    let descriptors = protox::compile(files, ["proto"])?;
    let out = PathBuf::from(env::var("OUT_DIR")?);
    // For reflection: clients without generated code read the surface from the server itself.
    fs::write(out.join("descriptors.binpb"), descriptors.encode_to_vec())?;
    tonic_prost_build::configure()
        // Each service trait is implemented for `Arc<dyn ...>`, so that billing-rpc is compiled without billing-server.
        .trait_attribute(".", "#[async_trait] #[auto_impl::auto_impl(Arc)]")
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
