//! Checks what `billingctl` says about an endpoint that is an HTTP port.

use std::path::Path;

use anyhow::Result;
use billing_testkit::harness::steps::run_in;

/// Creates the certificates in `tls`. The node's is also valid for 127.0.0.1.
pub fn create_certificates(folder: &Path) -> Result<()> {
    let line = "billingctl cluster init-tls --dir tls --node 1=127.0.0.1";
    run_in(folder, line)?.expect(0, &[])?;
    Ok(())
}

/// Tries each way in which billingctl connects, with and without TLS.
pub fn expect_http_port(folder: &Path, address: &str) -> Result<()> {
    for flags in ["", "--cacert tls/ca.crt"] {
        for words in ["invoice list", "cluster status", "doctor"] {
            let line = format!("billingctl --endpoints {address} {flags} {words}");
            run_in(folder, &line)?.expect(2, &["this is an HTTP port", "next: name a node's"])?;
        }
    }
    Ok(())
}
